//! A stream's history in every reading route: redriven copies, gaps, and the warnings about changes
//! that lose a group's messages or position.

use qwerq_proto::wire::start_at::At;
use qwerq_proto::{Opcode, wire};
use serde_json::{Value, json};

use crate::support::broker::Broker;
use crate::support::cli::{contains_all, json_lines, run_ok, stderr, stdout, words};
use crate::support::patience::until;
use crate::support::raw::{Raw, header};
use crate::support::regions::{EU, drain, fetch, publish, register};

/// Runs a command that must succeed, and returns its stdout and stderr.
fn run(broker: &Broker, args: &[&str]) -> String {
    let output = broker.run(args);
    assert!(output.status.success(), "{output:?}");
    stdout(&output) + &stderr(&output)
}

/// Starts a broker with the typed stream `orders` and its group `mail`.
fn stream(flags: &str) -> (Broker, Raw) {
    let broker = Broker::start(&[]);
    run(&broker, &words(&format!("queue create orders --mode stream {flags}")));
    run(&broker, &words("group create mail -q orders"));
    let raw = register(broker.address, "orders");
    (broker, raw)
}

/// Dead-letters a message for `mail`, and returns the output of its redrive.
fn redrive(broker: &Broker, seq: u64) -> String {
    run(broker, &words(&format!("message reject orders -g mail --seq {seq}")));
    run(broker, &words("dlq redrive orders"))
}

fn open_reader(broker: &Broker, at: At) -> (Raw, wire::ConsumeAck) {
    let mut raw = Raw::hello(broker.address);
    let ack = raw.consume_as(&wire::Consume {
        queue: "orders".to_owned(),
        start_at: Some(wire::StartAt { at: Some(at) }),
        ..wire::Consume::default()
    });
    (raw, ack)
}

fn get(broker: &Broker, path: &str) -> Value {
    serde_json::from_str(&broker.get(path).1).expect("REST answers with JSON")
}

fn seqs(messages: &[Value]) -> Vec<u64> {
    messages.iter().filter_map(|message| message["seq"].as_u64()).collect()
}

#[test]
fn only_its_group_reads_a_redriven_copy() {
    let (mut broker, mut raw) = stream("--redrive-scope group");
    publish(&mut raw, "orders", 0..2);
    assert!(!redrive(&broker, 0).contains("warning"));
    redrive(&broker, 2);
    publish(&mut raw, "orders", 2..3);
    broker.kill();
    broker.restart();

    let read = open_reader(&broker, At::Beginning(true)).0.take(3);
    let read: Vec<_> = read.iter().map(|message| (message.seq, message.skipped)).collect();
    assert_eq!(read, [(0, 0), (1, 0), (4, 0)]);
    for command in ["peek orders -n 9", "peek orders -n 9 --where total_cents>=0"] {
        assert_eq!(seqs(&json_lines(&broker, &words(command))), [0, 1, 4], "{command}");
    }
    contains_all(&run(&broker, &words("queue dump orders")), &["\"end_of_dump\":3"]);
    let page = get(&broker, "/api/v1/streams/orders/messages");
    assert_eq!(seqs(page["messages"].as_array().unwrap()), [0, 1, 4]);
    let mut raw = Raw::hello(broker.address);
    run(&broker, &words("group create late -q orders"));
    assert_eq!(drain(&mut raw, "orders", "late"), [0, 1, 2]);

    let waiting = words("message list orders -g mail --state waiting --json");
    assert_eq!(seqs(&json_lines(&broker, &waiting)), [1, 3, 4]);
    let copy = &fetch(&mut raw, "orders", "mail")[1];
    assert_eq!(header(copy, "qwerq-redrive-group"), Some("mail"));
    assert_eq!(header(copy, "qwerq-redrive-offset"), Some("0"), "it names the first original");

    let item = wire::PublishItem { headers: copy.headers.clone(), ..wire::PublishItem::default() };
    raw.publish(&wire::Publish {
        queue: "forwarded".to_owned(),
        items: vec![item],
        ..wire::Publish::default()
    });
    assert_eq!(raw.stored("forwarded")[0].headers, []);
    let schedule = "schedule create again -q forwarded --every 1h --body x";
    run(&broker, &words(&format!("{schedule} --header qwerq-redrive-group=mail")));
}

#[test]
fn without_the_option_a_redrive_warns_and_adds_no_headers() {
    let (broker, mut raw) = stream("--redrive-scope stream");
    publish(&mut raw, "orders", 0..1);
    contains_all(&redrive(&broker, 0), &["warning", "queue update orders --redrive-scope group"]);

    let stored = raw.stored("orders");
    assert_eq!(stored[1].headers, stored[0].headers);
}

#[test]
fn removing_the_option_reveals_the_copies_until_it_is_set_again() {
    let (broker, mut raw) = stream("--redrive-scope group");
    // The search for the copy takes several steps.
    publish(&mut raw, "orders", 0..2_500);
    redrive(&broker, 0);
    run(&broker, &words("queue update orders --redrive-scope stream"));
    run(&broker, &words("group create late -q orders --from offset=2499"));
    let tail = || {
        let page = get(&broker, "/api/v1/streams/orders/messages?from=offset=2499");
        seqs(page["messages"].as_array().unwrap())
    };
    assert_eq!(tail(), [2_499, 2_500]);

    run(&broker, &words("queue update orders --redrive-scope group"));
    assert_eq!(tail(), [2_499]);
    assert_eq!(drain(&mut raw, "orders", "late"), [2_499]);
    assert_eq!(broker.metric("qwerq_group_lag{queue=\"orders\",group=\"mail\"}"), 2_500.0);
}

#[test]
fn a_gap_of_a_group_is_counted_and_noted_but_is_no_problem() {
    let (mut broker, mut raw) = stream("--max-messages 10");
    let counter = "qwerq_group_skipped_total{queue=\"orders\",group=\"mail\"}";
    assert_eq!(broker.metric(counter), 0.0);
    assert_eq!(get(&broker, "/api/v1/status")["notes"], json!([]));
    publish(&mut raw, "orders", 0..100);
    until("90 messages are counted", || broker.metric(counter) == 90.0);

    broker.kill();
    broker.restart();
    assert_eq!(drain(&mut Raw::hello(broker.address), "orders", "mail").len(), 10);
    let status = run_ok(&broker, &["status", "--check"]);
    contains_all(&status, &["No problems", "orders (group mail) has missed 90 messages"]);
    assert_eq!(get(&broker, "/api/v1/status")["notes"][0]["details"]["skipped"], "90");
    for page in ["/", "/queues/orders"] {
        contains_all(&broker.get(page).1, &["data-severity=\"note\"", "90 messages"]);
    }
}

#[test]
fn a_reader_learns_where_it_begins_and_what_it_has_missed() {
    let (broker, mut raw) = stream("--max-messages 2");
    publish(&mut raw, "orders", 0..7);
    until("retention has run", || raw.info("orders").depth == 2);
    for (at, start, skipped) in [
        (At::Beginning(true), 5, Some(0)),
        (At::Offset(1), 1, Some(4)),
        (At::End(true), 7, None),
        (At::Offset(99), 7, None),
    ] {
        let (mut reader, ack) = open_reader(&broker, at);
        assert_eq!((ack.start_offset, ack.end_offset), (Some(start), Some(7)), "{at:?}");
        if let Some(skipped) = skipped {
            assert_eq!(
                reader.expect::<wire::Deliver>(Opcode::Message).messages[0].skipped,
                skipped
            );
        }
    }
    let page = get(&broker, "/api/v1/streams/orders/messages?from=offset=1");
    assert_eq!(page["messages"][0]["skipped"], 4);
    let consumed = run(&broker, &words("consume orders --from offset=1 -n 1"));
    contains_all(&consumed, &["\"skipped\":4", "warning"]);

    run(&broker, &words("queue purge orders --yes"));
    let empty = get(&broker, "/api/v1/streams/orders/messages?from=offset=1");
    assert_eq!(empty, json!({ "messages": [], "next": 7, "skipped": 6 }));
}

#[test]
fn a_wider_filter_names_the_seek_that_brings_back_its_messages() {
    let (broker, mut raw) = stream("--redrive-scope group");
    let filter = |filter: &str| {
        run(&broker, &["group", "update", "mail", "-q", "orders", "--where", filter])
    };
    assert!(!filter(EU).contains("warning"));
    publish(&mut raw, "orders", 0..3);
    assert_eq!(drain(&mut raw, "orders", "mail"), [0, 2]);
    assert!(!filter(&format!("{EU} && total_cents > 5")).contains("warning"));

    let seek = "group seek orders -g mail --from beginning";
    contains_all(&filter("none"), &["warning", seek]);
    run(&broker, &words(seek));
    assert_eq!(drain(&mut raw, "orders", "mail"), [0, 1, 2]);
}

#[test]
fn group_expiry_warns_only_of_groups_that_would_lose_their_settings() {
    let (broker, _raw) = stream("--redrive-scope group");
    let expire = words("queue update orders --group-expiry 1h");
    assert!(!run(&broker, &expire).contains("warning"));

    let remedy = "queue update orders --group-expiry none";
    let created = run(&broker, &["group", "create", "eu", "-q", "orders", "--where", EU]);
    contains_all(&created, &["warning", remedy]);
    contains_all(&run(&broker, &expire), &["warning", "such as eu", remedy]);
    assert!(!run(&broker, &words(remedy)).contains("warning"));
}

#[test]
fn a_seek_into_deleted_history_says_where_the_group_starts() {
    let (broker, mut raw) = stream("--max-messages 2");
    let seek = |to: &str| run(&broker, &words(&format!("group seek orders -g mail --from {to}")));
    publish(&mut raw, "orders", 0..2);
    assert!(!seek("beginning").contains("warning"));

    publish(&mut raw, "orders", 2..7);
    until("retention has run", || get(&broker, "/api/v1/queues/orders")["first_seq"] == 5);
    for (to, deleted) in [
        ("beginning", "the 5 messages before it"),
        ("offset=4 --dry-run", "the 1 message before it"),
        ("time=2020-01-01T00:00:00Z", "the messages before it"),
    ] {
        contains_all(&seek(to), &["warning: group mail starts at offset 5", deleted, "max_bytes"]);
    }
    for to in ["offset=5", "offset=6", "end", "time=2999-01-01T00:00:00Z"] {
        assert!(!seek(to).contains("warning"), "{to}");
    }

    let preview = get(&broker, "/api/v1/queues/orders/groups/mail/preview?from=beginning");
    contains_all(&preview["notes"].to_string(), &["starts at offset 5"]);
}

#[test]
fn a_seek_names_the_dead_letters_of_its_group_that_it_replays() {
    for named in ["none", "failed"] {
        let (broker, mut raw) = stream("--redrive-scope group");
        run(&broker, &words("queue create failed"));
        run(&broker, &words(&format!("queue update orders --dead-letter-queue {named}")));
        run(&broker, &words("group create audit -q orders"));
        let reject = |group: &str, seq: u64| {
            run(&broker, &words(&format!("message reject orders -g {group} --seq {seq}")));
        };
        let seek =
            |to: &str| run(&broker, &words(&format!("group seek orders -g mail --from {to}")));

        // The message at offset 1 fails again as the copy at offset 4.
        publish(&mut raw, "orders", 0..4);
        redrive(&broker, 1);
        reject("mail", 4);
        reject("mail", 2);
        reject("audit", 3);

        let purge = "`qwer-q dlq purge orders -g mail`";
        contains_all(&seek("beginning"), &["warning", "2 dead letters (offsets 1, 2)", purge]);
        contains_all(&seek("offset=2"), &["1 dead letter (offset 2)", "--id ID"]);
        assert!(!seek("offset=3").contains("warning"));

        run(&broker, &words("dlq purge orders -g mail --yes"));
        assert!(!seek("beginning").contains("warning"));
    }
}
