//! Changes that delete nothing, but would stop publishers, starve a group, or show a secret.

use qwerq_proto::{Opcode, wire};

use super::{apply, exits_with, queue};
use crate::support::broker::Broker;
use crate::support::cli::{contains_all, fails, run_ok, stdout, words};
use crate::support::http::ask;
use crate::support::patience::until;
use crate::support::project::{Project, order};
use crate::support::raw::Raw;

const CHECK: [&str; 2] = ["apply", "--check"];
const REGION: &str = "string region = 2;";

/// A repository whose queue `orders` has these keys, and whose type has these further fields.
fn project(keys: &str, fields: &str) -> Project {
    let project = Project::new(&(queue("orders", "shop.v1.Order") + keys));
    project.write("order.proto", &order(fields));
    project
}

/// Publishes orders of the region `EU`, which take 4 bytes each.
fn publish(broker: &Broker, count: usize) {
    let items =
        vec![wire::PublishItem { payload: b"\x12\x02EU"[..].into(), ..Default::default() }; count];
    let publish = wire::Publish { queue: "orders".to_owned(), items, ..Default::default() };
    let results = Raw::hello(broker.address).publish(&publish);
    assert!(results.iter().all(|result| result.error.is_none()), "{results:?}");
}

/// Returns the text of `status` about a problem of this kind.
fn problem(broker: &Broker, kind: &str) -> Option<String> {
    let status = stdout(&broker.run(&["status", "--json"]));
    status.contains(&format!("\"{kind}\"")).then_some(status)
}

#[test]
fn a_limit_that_the_stored_messages_exceed_is_refused_by_every_route() {
    let group = "group = [{ name = 'g' }]\n";
    let cases = [
        ("", "max_messages = 11", "max_messages = 10"),
        ("", "max_bytes = '1KiB'", "max_bytes = 20"),
        ("", "max_message_bytes = 1000", "max_message_bytes = 3"),
        ("mode = 'stream'\n", "max_messages = 11", "max_messages = 5"),
        ("max_messages = 10\n", "on_full = 'drop-oldest'", "on_full = 'reject'"),
    ];
    for (common, fits, refuses) in cases {
        let broker = Broker::start(&[]);
        let file = |key: &str| project(&format!("{common}{key}\n{group}"), REGION);
        apply(&broker, &file(""), &[]);
        publish(&broker, 10);
        apply(&broker, &file(fits), &[]);
        contains_all(&exits_with(1, &broker, &file(refuses), &CHECK), &["[limit-refuses]"]);
        publish(&broker, 1);
    }

    let broker = Broker::start(&[]);
    apply(&broker, &project(group, REGION), &[]);
    publish(&broker, 10);
    contains_all(
        &fails(&broker, 2, &words("queue update orders --max-messages 5")),
        &["[limit-refuses]"],
    );
    let headers = [("content-type", "application/json")];
    ask(broker.http, "PATCH", "/api/v1/queues/orders", &headers, br#"{"max_messages": 5}"#)
        .problem(409, "harmful-change");
}

#[test]
fn a_ttl_below_the_wait_of_the_backlog_is_refused_and_reported_once_it_is_forced() {
    let broker = Broker::start(&[]);
    let file = |ttl: &str| {
        project(&format!("message_ttl = '{ttl}'\ngroup = [{{ name = 'g' }}]\n"), REGION)
    };
    apply(&broker, &file("2h"), &[]);
    exits_with(0, &broker, &file("1ms"), &CHECK);
    publish(&broker, 1);
    exits_with(0, &broker, &file("1h"), &CHECK);
    contains_all(&exits_with(1, &broker, &file("1ms"), &CHECK), &["[ttl-expires]"]);

    apply(&broker, &file("1ms"), &["--force", "orders"]);
    assert_eq!(problem(&broker, "expiring"), None);
    publish(&broker, 20);
    until("status reports it", || problem(&broker, "expiring").is_some());
    contains_all(&problem(&broker, "expiring").expect("it stays"), &["raise message_ttl"]);
}

fn with_filter(mode: &str, filter: &str) -> Project {
    let keys = format!("mode = '{mode}'\ngroup = [{{ name = 'vat', where = \"{filter}\" }}]\n");
    project(&keys, REGION)
}

#[test]
fn a_filter_that_matches_no_event_of_a_stream_is_refused_if_the_old_one_matched_some() {
    for (old, exit) in [("region == 'EU'", 1), ("none", 1), ("region == 'US'", 0)] {
        let broker = Broker::start(&[]);
        apply(&broker, &with_filter("stream", old), &[]);
        publish(&broker, 3);
        run_ok(&broker, &words("group seek orders -g vat --from end --yes"));

        exits_with(0, &broker, &with_filter("stream", "region in ['EU', 'UK']"), &CHECK);
        let said = exits_with(exit, &broker, &with_filter("stream", "region == 'eu'"), &CHECK);
        assert_eq!(said.contains("gets 3 stored events [filter-matches-nothing]"), exit == 1);
    }
}

#[test]
fn status_warns_of_a_changed_filter_until_it_matches_a_message() {
    let broker = Broker::start(&[]);
    apply(&broker, &with_filter("queue", "region == 'EU'"), &[]);
    let mut vat = Raw::hello(broker.address);
    vat.consume("orders", "vat", 1);
    publish(&broker, 1);
    let delivered = vat.take_one();
    vat.ack(&delivered);

    apply(&broker, &with_filter("queue", "region == 'eu'"), &[]);
    let kind = "filter-matches-nothing";
    publish(&broker, 99);
    until("they are filtered", || Raw::hello(broker.address).info("orders").depth == 0);
    assert_eq!(problem(&broker, kind), None);
    publish(&broker, 1);
    until("status reports it", || problem(&broker, kind).is_some());

    run_ok(&broker, &["publish", "orders", r#"{"region": "eu"}"#]);
    until("it has matched", || problem(&broker, kind).is_none());
}

#[test]
fn a_secret_field_keeps_its_mark_unless_it_is_removed_or_rolled_back() {
    let fields = |card: &str, mark: &str| {
        format!("message {card} {{ string number = 1 {mark}; }} repeated {card} cards = 2;")
    };
    let mark = "[debug_redact = true]";
    let broker = Broker::start(&[]);
    let first = project("", &fields("Card", ""));
    apply(&broker, &first, &[]);
    apply(&broker, &project("", &fields("Card", mark)), &[]);

    for card in ["Card", "Payment"] {
        let plain = project("", &(fields(card, "") + "bool gift = 3;"));
        let said = exits_with(1, &broker, &plain, &CHECK);
        contains_all(&said, &[&format!("Order.{card}.number: the field loses"), "[secret-shown]"]);
    }
    let whole = fields("Card", "").replace("cards = 2", &format!("cards = 2 {mark}"));
    exits_with(0, &broker, &project("", &whole), &CHECK);
    exits_with(0, &broker, &project("", "reserved 2; reserved 'cards';"), &CHECK);

    apply(&broker, &first, &[]);
    run_ok(&broker, &["publish", "orders", r#"{"cards": [{"number": "4111"}]}"#]);
    assert!(!run_ok(&broker, &words("peek orders")).contains("4111"));
}

#[test]
fn a_field_cannot_become_optional_while_a_message_has_its_zero() {
    let fields = |label: &str| {
        format!("message Line {{ {label} int32 count = 1; }} repeated Line lines = 2;")
    };
    let broker = Broker::start(&[]);
    apply(&broker, &project("", &fields("")), &[]);
    let optional = project("", &fields("optional"));
    for harmless in [r#"{"id": "a"}"#, r#"{"lines": [{"count": 2}]}"#] {
        run_ok(&broker, &["publish", "orders", harmless]);
    }
    exits_with(0, &broker, &optional, &CHECK);

    run_ok(&broker, &["publish", "orders", r#"{"lines": [{"count": 2}, {"count": 0}]}"#]);
    let said = exits_with(1, &broker, &optional, &CHECK);
    contains_all(&said, &["Order.Line.count", "[zero-unset]", "messages: 1 waiting in orders"]);
}

/// Fetches for a group over REST, as a library that sends its own name.
fn fetch(broker: &Broker, group: &str) {
    let headers = [("content-type", "application/json"), ("user-agent", "Ruby")];
    let body = serde_json::json!({"group": group}).to_string();
    ask(broker.http, "POST", "/api/v1/queues/orders/fetch", &headers, body.as_bytes()).ok();
}

#[test]
fn workers_over_rest_are_named_by_their_groups_and_count_beside_a_newer_build() {
    let broker = Broker::start(&[]);
    let groups = "group = [{ name = 'billing' }, { name = 'mailer' }]\n";
    let kinds = |more: &str| format!("oneof kind {{ string card = 3; {more} }}");
    apply(&broker, &project(groups, &(kinds("") + REGION)), &[]);
    fetch(&broker, "billing");
    fetch(&broker, "mailer");
    let mut newer = Raw::hello(broker.address);
    let reads = Some(wire::Reads { fields: vec!["id".to_owned()] });
    let (queue, group) = ("orders".to_owned(), "billing".to_owned());
    newer.consume_as(&wire::Consume { subscription: 1, queue, group, reads, ..Default::default() });

    let removed = project(groups, &(kinds("") + "reserved 2; reserved 'region';"));
    contains_all(
        &exits_with(1, &broker, &removed, &CHECK),
        &["`Ruby` consumes orders in group billing", "`Ruby` consumes orders in group mailer"],
    );
    let added = project(groups, &(kinds("bool cash = 4;") + REGION));
    contains_all(
        &exits_with(0, &broker, &added, &CHECK),
        &["[oneof-member-added]", "`Ruby` in group billing", "`Ruby` in group mailer"],
    );
}

#[test]
fn status_says_that_a_rollback_has_left_a_group_behind_also_after_a_restart() {
    let mut broker = Broker::start(&[]);
    let first = project("", "");
    apply(&broker, &first, &[]);
    apply(
        &broker,
        &project("group = [{ name = 'eu', where = \"region == 'EU'\" }]\n", REGION),
        &[],
    );
    contains_all(&apply(&broker, &first, &[]), &["`qwer-q group delete eu -q orders`"]);
    broker.kill();
    broker.restart();
    let status = problem(&broker, "paused").expect("its filter has lost its field");
    contains_all(&status, &["that `apply` has rolled back", "group delete"]);
}

#[test]
fn a_queue_that_a_consumer_has_created_is_missing_for_typed_publishers_until_it_is_declared() {
    let try_publish = |broker: &Broker, contract: &'static [u8]| {
        let items = vec![wire::PublishItem::default()];
        let publish = wire::Publish {
            queue: "orders".to_owned(),
            items,
            contract: contract.into(),
            ..Default::default()
        };
        let mut raw = Raw::hello(broker.address);
        raw.send(Opcode::Publish, Some(1), &publish);
        let frame = raw.next().expect("a reply");
        !String::from_utf8_lossy(&frame.payload).contains("queue-not-found")
    };
    let declarations: [fn(&Broker); 3] = [
        |broker| drop(apply(broker, &project("mode = 'stream'\n", ""), &[])),
        |broker| {
            drop(apply(broker, &Project::new("[[queue]]\nname = 'orders'\nmode = 'queue'\n"), &[]))
        },
        |broker| drop(run_ok(broker, &words("queue update orders --max-deliveries 3"))),
    ];
    for declare in declarations {
        let mut broker = Broker::start(&[]);
        let consumer = "owner = 'billing'\n[[queue]]\nname = 'orders'\ngroup = [{ name = 'g' }]\n";
        apply(&broker, &Project::new(consumer), &[]);
        broker.kill();
        broker.restart();
        assert!(!try_publish(&broker, &[7; 32]));

        declare(&broker);
        assert!(try_publish(&broker, &[7; 32]));
    }
}
