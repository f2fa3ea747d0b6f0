//! An operator pauses queues and groups, and gives groups their own options.

use qwerq_proto::{Opcode, wire};
use serde_json::{Value, json};

use crate::support::broker::Broker;
use crate::support::cli::{contains_all, fails, json_lines, run_ok, words};
use crate::support::patience::until;
use crate::support::raw::Raw;

/// The queue `orders` with the groups `crm` and `mail`.
fn with_groups() -> Broker {
    let broker = Broker::start(&[]);
    for line in ["queue create orders", "group create crm -q orders", "group create mail -q orders"]
    {
        run_ok(&broker, &words(line));
    }
    broker
}

fn group(broker: &Broker, name: &str) -> Value {
    json_lines(broker, &["group", "info", name, "-q", "orders", "--json"]).remove(0)
}

fn audit_records(broker: &Broker, action: &str) -> Vec<Value> {
    json_lines(broker, &["audit", "--json"])
        .into_iter()
        .filter(|record| record["action"] == action)
        .collect()
}

fn fetch(raw: &mut Raw, group: &str, max: u32, wait_ms: u64) -> Vec<wire::Delivered> {
    let fetch = wire::Fetch {
        queue: "orders".to_owned(),
        group: group.to_owned(),
        max,
        wait_ms,
        ..wire::Fetch::default()
    };
    raw.send(Opcode::Fetch, Some(1), &fetch);
    raw.expect::<wire::Fetched>(Opcode::Fetched).messages
}

#[test]
fn a_group_has_its_own_options_until_it_inherits_again() {
    let broker = with_groups();
    run_ok(&broker, &words("queue update orders --max-in-flight 9 --rate 5/s"));
    let update = "group update crm -q orders --rate 100/s --max-in-flight none --max-deliveries 2 \
        --retry-backoff 2s";
    assert_eq!(run_ok(&broker, &words(update)), "group crm of orders is updated\n");

    let crm = group(&broker, "crm");
    let options = json!({"rate": "100/s", "max_in_flight": 0, "lane_rate": "none", "lane_max_in_flight": 0, "max_deliveries": 2,
        "burst": 0, "lane_burst": 0,
        "retry_backoff_first_ms": 2_000, "retry_backoff_max_ms": 3_600_000, "visibility_timeout_ms": 30_000});
    assert_eq!(crm["options"], options);
    assert_eq!(
        crm["own_options"],
        json!([
            "max_deliveries",
            "retry_backoff_first_ms",
            "retry_backoff_max_ms",
            "max_in_flight",
            "rate"
        ])
    );

    let info = run_ok(&broker, &words("group info crm -q orders"))
        .split_whitespace()
        .collect::<Vec<_>>()
        .join(" ");
    contains_all(
        &info,
        &["rate 100/s group", "retry_backoff 2s..1h group", "visibility_timeout 30s queue"],
    );
    contains_all(
        &run_ok(&broker, &words("queue info orders")),
        &["max_in_flight none (own), rate 100/s (own)", "max_in_flight 9, rate 5/s"],
    );

    run_ok(&broker, &words("group update crm -q orders --rate inherit --retry-backoff inherit"));
    let crm = group(&broker, "crm");
    assert_eq!(
        (&crm["options"]["rate"], &crm["own_options"]),
        (&json!("5/s"), &json!(["max_deliveries", "max_in_flight"]))
    );

    let record = audit_records(&broker, "group.update")
        .into_iter()
        .find(|record| record["changes"][2]["after"] == "inherit");
    assert_eq!(
        record.expect("it is recorded")["changes"][2],
        json!({"name": "rate", "before": "100/s", "after": "inherit"})
    );
}

#[test]
fn a_wrong_value_changes_nothing_and_creates_no_group() {
    let broker = with_groups();
    run_ok(&broker, &words("queue create log --mode stream"));
    for (exit, line, says) in [
        (2, "group update crm -q orders --max-in-flight 5 --rate 1/2h", "less than one an hour"),
        (2, "group update crm -q orders --max-deliveries none", "whole number"),
        (2, "group update crm -q orders", "nothing would change"),
        (2, "group pause crm -q orders --for 0", "longer than 0"),
        (1, "group pause crm -q orders --for 9999999d", "leave its length out"),
        (1, "group pause mails -q orders", "did you mean mail?"),
        (1, "group update audit -q orders --rate 1/s", "`qwer-q group create audit -q orders`"),
        (1, "group create crm -q orders --rate 1/s", "`qwer-q group update`"),
        (
            1,
            "group create reader -q log --rate 1/s --lane-rate 1/s",
            "is a stream, which has no lanes",
        ),
        (1, "queue pause order", "did you mean orders?"),
    ] {
        contains_all(&fails(&broker, exit, &words(line)), &[says]);
    }

    let crm = group(&broker, "crm");
    assert_eq!((&crm["own_options"], &crm["paused"]), (&json!([]), &json!(false)));
    assert_eq!(run_ok(&broker, &words("group list log --json")), "");
    run_ok(&broker, &words("group create reader -q log --rate 1/s"));
    assert_eq!(
        json_lines(&broker, &words("group list log --json"))[0]["own_options"],
        json!(["rate"])
    );
}

#[test]
fn a_resume_names_the_pauses_that_remain_and_repeating_is_no_error() {
    let broker = with_groups();
    assert_eq!(run_ok(&broker, &words("queue resume orders")), "queue orders is resumed\n");
    for _ in 0..2 {
        assert_eq!(
            run_ok(&broker, &words("queue pause orders")),
            "queue orders is paused until resumed\n"
        );
    }

    assert_eq!(
        (audit_records(&broker, "queue.pause").len(), audit_records(&broker, "queue.resume").len()),
        (1, 0)
    );
    let said = run_ok(&broker, &words("group pause crm -q orders --for 1h"));
    let pauses = group(&broker, "crm")["pauses"].clone();
    assert_eq!(
        (&pauses[0], &pauses[1]["group"]),
        (&json!({"group": null, "until": null}), &json!("crm"))
    );

    contains_all(&said, &["group crm of orders is paused until 2"]);
    let until = qwerq_broker::timestamp::parse_ms(pauses[1]["until"].as_str().expect("a time"))
        .expect("RFC 3339");
    let created = json_lines(&broker, &words("queue info orders --json")).remove(0);
    assert!(
        until
            >= qwerq_broker::timestamp::parse_ms(created["created_at"].as_str().expect("a time"))
                .expect("RFC 3339")
                + 3_500_000
    );

    contains_all(&run_ok(&broker, &words("queue list")), &["PAUSED", "until resumed"]);
    contains_all(&run_ok(&broker, &words("group list orders")), &["until resumed (queue)"]);
    contains_all(
        &run_ok(&broker, &words("group resume mail -q orders")),
        &["queue orders is still paused until resumed", "queue resume orders"],
    );
    contains_all(
        &run_ok(&broker, &words("queue resume orders")),
        &["group crm of orders is still paused until 2"],
    );
    assert_eq!(
        [group(&broker, "crm")["paused"].clone(), group(&broker, "mail")["paused"].clone()],
        [true, false]
    );
}

#[test]
fn a_pause_ends_on_expiry_or_group_deletion_but_not_on_seek() {
    let broker = with_groups();
    run_ok(&broker, &words("group pause crm -q orders"));
    contains_all(
        &run_ok(&broker, &words("group pause crm -q orders --for 1ms")),
        &["replaces its pause until resumed"],
    );
    until("the pause ends", || group(&broker, "crm")["paused"] == false);
    for line in ["group pause crm -q orders", "group seek crm -q orders --from end"] {
        run_ok(&broker, &words(line));
    }
    assert_eq!(group(&broker, "crm")["paused"], true);
    for line in ["group delete crm -q orders", "group create crm -q orders"] {
        run_ok(&broker, &words(line));
    }
    assert_eq!(group(&broker, "crm")["paused"], false);
}

#[test]
fn a_pause_outlives_a_kill_stops_only_its_group_and_a_resume_wakes_its_consumer() {
    let mut broker = with_groups();
    run_ok(&broker, &words("group pause crm -q orders"));
    broker.kill();
    broker.restart();
    let mut raw = Raw::hello(broker.address);
    let mut worker = Raw::hello(broker.address);
    raw.publish_payloads("orders", &[b"a", b"b"]);
    worker.consume("orders", "crm", 10);
    assert_eq!((fetch(&mut raw, "crm", 10, 0).len(), fetch(&mut raw, "mail", 10, 0).len()), (0, 2));
    assert_eq!(group(&broker, "crm")["in_flight"], 0);
    run_ok(&broker, &words("group resume crm -q orders"));
    assert_eq!(worker.take(2).len(), 2);
}

#[test]
fn group_options_survive_a_kill_and_affect_no_other_group() {
    let mut broker = with_groups();
    run_ok(&broker, &words("queue update orders --retry-backoff none --visibility-timeout 1h"));
    run_ok(
        &broker,
        &words("group update crm -q orders --rate 10/s --max-deliveries 1 --visibility-timeout 2h"),
    );
    Raw::hello(broker.address).publish_payloads("orders", &[&b"x"[..]; 4]);
    broker.kill();
    broker.restart();
    let mut raw = Raw::hello(broker.address);
    let began = std::time::Instant::now();
    let crm: Vec<_> = (0..4).map(|_| fetch(&mut raw, "crm", 1, 50_000).remove(0)).collect();
    assert!(began.elapsed().as_millis() >= 250, "four deliveries at 10/s take three intervals");

    let mail = fetch(&mut raw, "mail", 4, 0);
    assert_eq!((mail.len(), crm[0].lease_ms, mail[0].lease_ms), (4, 7_200_000, 3_600_000));
    for delivered in [&crm[0], &mail[0]] {
        raw.settle(Opcode::Nack, delivered, wire::Settle::default());
    }

    assert_eq!(fetch(&mut raw, "mail", 1, 50_000)[0].attempt, 2);
    let letters = json_lines(&broker, &words("dlq list orders --json"));
    assert_eq!(
        letters.iter().map(|letter| letter.to_string().contains("\"crm\"")).collect::<Vec<_>>(),
        [true]
    );
}

#[test]
fn bursts_of_queues_groups_and_lanes_are_delivered_at_once_and_persist() {
    let mut broker = Broker::start(&[]);
    for line in [
        "queue create slow --rate 1/m --burst 2",
        "group create usual -q slow",
        "group create own -q slow --burst 4",
        "group create lanes -q slow --rate none --lane-rate 1/m",
        "lane update a -q slow -g lanes --burst 3",
    ] {
        run_ok(&broker, &words(line));
    }

    let mut raw = Raw::hello(broker.address);
    let items = vec![wire::PublishItem { lane: "a".to_owned(), ..wire::PublishItem::default() }; 9];
    raw.publish(&wire::Publish { queue: "slow".to_owned(), items, ..wire::Publish::default() });
    for (group, count) in [("usual", 3), ("own", 5), ("lanes", 4)] {
        let fetch = wire::Fetch {
            queue: "slow".to_owned(),
            group: group.to_owned(),
            max: 9,
            ..wire::Fetch::default()
        };
        assert_eq!(
            raw.ask::<wire::Fetched>(Opcode::Fetch, &fetch, Opcode::Fetched).messages.len(),
            count,
            "{group}"
        );
    }

    broker.kill();
    broker.restart();
    assert_eq!(
        json_lines(&broker, &words("group info own -q slow --json"))[0]["options"]["burst"],
        4
    );
    assert_eq!(
        json_lines(&broker, &words("lane list slow -g lanes --json"))[0]["options"]["burst"],
        3
    );
}
