//! How a message gets its lane and priority: `--lane-by`, `--lane-max-messages`, streams and dead
//! letters. These tests check the stored messages, and `flow.rs` checks the delivery order.

use qwerq_proto::{Opcode, wire};
use serde_json::json;

use crate::support::broker::Broker;
use crate::support::cli::{contains_all, fails, json_lines, run_ok, stderr};
use crate::support::http::ask;
use crate::support::patience::until;
use crate::support::raw::Raw;

/// The fields of a mail: `customer.id` is 1.1.
const FIRST: &str = "Customer customer = 1; string region = 2;";

/// A payload with `customer.id` and `region`.
fn mail(customer: &str, region: &str) -> wire::PublishItem {
    let length = |text: &str, more| u8::try_from(text.len() + more).expect("it is short");
    let customer =
        [&[0x0a, length(customer, 2), 0x0a, length(customer, 0)], customer.as_bytes()].concat();
    let payload = [&customer[..], &[0x12, length(region, 0)], region.as_bytes()].concat();
    wire::PublishItem {
        payload: payload.into(),
        lane: "named".to_owned(),
        ..wire::PublishItem::default()
    }
}

fn in_lane(lane: &str) -> wire::PublishItem {
    wire::PublishItem { lane: lane.to_owned(), ..wire::PublishItem::default() }
}

fn request(queue: &str, items: impl IntoIterator<Item = wire::PublishItem>) -> wire::Publish {
    wire::Publish {
        queue: queue.to_owned(),
        items: items.into_iter().collect(),
        ..wire::Publish::default()
    }
}

/// `ok`, or the name of the error, for each item.
fn outcomes(results: &[wire::PublishResult]) -> Vec<&str> {
    results
        .iter()
        .map(|result| result.error.as_ref().map_or("ok", |error| error.name.as_str()))
        .collect()
}

fn lanes(messages: &[wire::Delivered]) -> Vec<&str> {
    messages.iter().map(|message| message.lane.as_str()).collect()
}

fn words(line: &str) -> Vec<&str> {
    line.split(' ').collect()
}

/// Runs `qwer-q schema COMMAND` on a message `Mail` with these fields. Returns stderr as the error.
fn schema(broker: &Broker, command: &str, fields: &str) -> Result<(), String> {
    let folder = tempfile::tempdir().expect("a temporary directory");
    let file = folder.path().join("mail.proto");
    let text = format!(
        "syntax = \"proto3\"; message Customer {{ string id = 1; }} message Mail {{ {fields} }}"
    );
    std::fs::write(&file, text).expect("the folder is ours");
    let output = broker.run(
        &[&["schema"], &words(command)[..], &["-m", "Mail", "-p", &file.display().to_string()]]
            .concat(),
    );
    if output.status.success() { Ok(()) } else { Err(stderr(&output)) }
}

/// Fetches `max` messages for the group `g`, and settles them with `opcode`.
fn settle(raw: &mut Raw, queue: &str, opcode: Opcode, max: u32) {
    let fetch = wire::Fetch {
        queue: queue.to_owned(),
        group: "g".to_owned(),
        max,
        wait_ms: 60_000,
        ..wire::Fetch::default()
    };
    let mut left = max;
    while left > 0 {
        raw.send(Opcode::Fetch, Some(1), &wire::Fetch { max: left, ..fetch.clone() });
        for message in raw.expect::<wire::Fetched>(Opcode::Fetched).messages {
            assert_eq!(raw.settle(opcode, &message, wire::Settle::default()).0.settled, 1);
            left -= 1;
        }
    }
}

fn redrive(raw: &mut Raw, from: &str, to: &str) -> wire::Redriven {
    let letters =
        Some(wire::DeadLetters { queue: from.to_owned(), ..wire::DeadLetters::default() });
    raw.ask(
        Opcode::Redrive,
        &wire::Redrive { letters, to: to.to_owned(), ..wire::Redrive::default() },
        Opcode::Redriven,
    )
}

#[test]
fn lane_by_applies_from_the_next_publish_and_after_a_restart() {
    let mut broker = Broker::start(&[]);
    schema(&broker, "register mails", FIRST).expect("a first version");
    let mut raw = Raw::hello(broker.address);
    // The requests are pipelined, so the connection may read a publish before the shard has applied
    // the update.
    for path in ["customer.id", "region", "none", "customer.id"] {
        let options = Some(wire::QueueOptions {
            lane_by: Some(path.to_owned()),
            ..wire::QueueOptions::default()
        });
        raw.send(
            Opcode::QueueUpdate,
            None,
            &wire::QueueUpdate {
                name: "mails".to_owned(),
                options,
                ..wire::QueueUpdate::default()
            },
        );
        raw.send(Opcode::Publish, None, &request("mails", [mail("acme", "eu"), mail("", "us")]));
    }

    for _ in 0..4 {
        raw.expect::<wire::QueueInfo>(Opcode::QueueInfoResponse);
        assert_eq!(
            outcomes(&raw.expect::<wire::PublishAck>(Opcode::PublishAck).results),
            ["ok", "ok"]
        );
    }

    broker.kill();
    broker.restart();
    let mut raw = Raw::hello(broker.address);
    raw.publish(&request("mails", [mail("zeta", "eu")]));
    assert_eq!(
        lanes(&raw.stored("mails")),
        ["acme", "", "eu", "us", "named", "named", "acme", "", "zeta"]
    );

    contains_all(
        &run_ok(&broker, &words("queue update mails --lane-by region")),
        &["9 messages are stored", "keep their lanes"],
    );
    contains_all(&run_ok(&broker, &words("audit -q mails")), &["lane_by", "customer.id", "region"]);
}

#[test]
fn an_invalid_lane_by_path_is_refused_and_changes_nothing() {
    let broker = Broker::start(&[]);
    run_ok(&broker, &words("queue create mails"));
    contains_all(
        &fails(&broker, 1, &words("queue update mails --lane-by customer.id")),
        &["has none", "qwer-q contract register -q mails"],
    );
    schema(&broker, "register mails", FIRST).expect("a first version");
    let long = "a".repeat(257);
    for (path, said) in [
        ("custmer.id", "did you mean `customer.id`?"),
        ("customer", "is a message"),
        ("$.region", "dot-separated"),
        (&long, "256"),
    ] {
        contains_all(
            &fails(&broker, 1, &["queue", "update", "mails", "--rate", "5/s", "--lane-by", path]),
            &[said],
        );
    }

    contains_all(
        &fails(&broker, 1, &words("queue create mails --lane-by customer.id")),
        &["qwer-q queue update"],
    );
    let options = &json_lines(&broker, &words("queue info mails --json"))[0]["options"];
    assert_eq!(
        (options["lane_by"].as_str(), options["rate"].as_str()),
        (Some("none"), Some("none"))
    );
}

#[test]
fn a_queue_created_with_lane_by_requires_a_contract_with_that_field() {
    let broker = Broker::start(&[]);
    contains_all(
        &run_ok(&broker, &words("queue create mails --lane-by custmer.id")),
        &["is ready", "qwer-q contract register -q mails"],
    );
    let mut raw = Raw::hello(broker.address);
    assert_eq!(
        outcomes(&raw.publish(&request("mails", [mail("acme", "eu")]))),
        ["contract-required"]
    );

    let refused = schema(&broker, "register mails", FIRST).expect_err("it has no such field");
    contains_all(&refused, &["did you mean `customer.id`?", "qwer-q queue update mails --lane-by"]);
    run_ok(&broker, &words("queue update mails --lane-by customer.id"));
    schema(&broker, "register mails", FIRST).expect("it has the field");
    assert_eq!(
        run_ok(&broker, &words("queue create mails --lane-by customer.id")),
        "queue mails is ready\n"
    );
    raw.publish(&request("mails", [mail("acme", "eu")]));
    assert_eq!(lanes(&raw.stored("mails")), ["acme"]);
}

#[test]
fn the_lane_field_cannot_be_removed_and_is_read_from_older_versions() {
    let broker = Broker::start(&[]);
    let mut raw = Raw::hello(broker.address);
    // Three versions: the field has another name, then another number, and then matches the option.
    let mut fingerprints = Vec::new();
    for fields in [
        "Customer customer = 1; string area = 2;",
        "Customer customer = 1; string region = 3;",
        FIRST,
    ] {
        schema(&broker, "register mails --force", fields).expect("it is forced");
        fingerprints.push(raw.info("mails").contract.expect("a contract").fingerprint);
    }

    run_ok(&broker, &words("queue update mails --lane-by region"));
    for contract in fingerprints {
        let item = wire::PublishItem {
            payload: b"\x12\x03two\x1a\x05three".as_slice().into(),
            ..wire::PublishItem::default()
        };
        raw.publish(&wire::Publish { contract, ..request("mails", [item]) });
    }
    assert_eq!(lanes(&raw.stored("mails")), ["two", "three", "two"]);

    let mut refusals = ["schema rollback mails --version 1 --force", "schema delete mails --yes"]
        .map(|line| fails(&broker, 1, &words(line)))
        .to_vec();
    for (command, fields) in [
        ("check mails", "reserved 2;"),
        ("register mails --force", ""),
        ("register mails --force", "bytes region = 2;"),
    ] {
        refusals.push(schema(&broker, command, fields).expect_err("the field is gone"));
    }

    let candidate =
        json!({"files": {"mail.proto": "syntax = \"proto3\"; message Mail {}"}}).to_string();
    let verdict = ask(
        broker.http,
        "POST",
        "/api/v1/schemas/mails/check",
        &[("content-type", "application/json")],
        candidate.as_bytes(),
    )
    .ok();
    assert_eq!(
        (&verdict["allowed"], &verdict["breaks"][0]["rule"]),
        (&json!(false), &json!("lane-field"))
    );

    for refusal in &refusals {
        contains_all(refusal, &["`region`", "qwer-q queue update mails --lane-by"]);
    }
    assert_eq!(raw.info("mails").contract.expect("a contract").version, 3);
    run_ok(&broker, &words("queue update mails --lane-by none"));
    run_ok(&broker, &words("schema rollback mails --version 1 --force"));
    run_ok(&broker, &words("schema delete mails --yes"));
}

#[test]
fn a_full_lane_refuses_publishes_while_other_lanes_accept_them() {
    let mut broker = Broker::start(&[]);
    let mut raw = Raw::hello(broker.address);
    let delayed = |lane| wire::PublishItem { delay_ms: Some(3_600_000), ..in_lane(lane) };
    raw.publish(&request("q", [in_lane("a"), delayed("a"), in_lane("")]));
    run_ok(&broker, &words("queue update q --lane-max-messages 2"));
    let results = raw.publish(&request(
        "q",
        [in_lane("a"), in_lane(""), in_lane(""), delayed("b"), in_lane("b"), in_lane("b")],
    ));
    assert_eq!(outcomes(&results), ["queue-full", "ok", "queue-full", "ok", "ok", "queue-full"]);

    let error = results[0].error.as_ref().expect("it is refused");
    contains_all(&error.message, &["lane `a` of queue `q` is full", "raise the limit"]);
    assert_eq!(
        (error.details["lane"].as_str(), error.details["limit"].as_str()),
        ("a", "lane_max_messages")
    );

    let atomic =
        |items: Vec<wire::PublishItem>| wire::Publish { atomic: true, ..request("q", items) };
    assert_eq!(
        outcomes(&raw.publish(&atomic(vec![in_lane("c"); 3]))),
        ["atomic-refused", "atomic-refused", "queue-full"]
    );

    // A duplicate does not count toward the limit.
    let once = wire::PublishItem { idempotency_key: "once".to_owned(), ..in_lane("c") };
    assert_eq!(
        outcomes(&raw.publish(&atomic(vec![once.clone(), once.clone(), once, in_lane("c")]))),
        ["ok"; 4]
    );

    // Publishes count toward the limit before they are durable.
    (0..20).for_each(|_| raw.send(Opcode::Publish, None, &request("q", [in_lane("d")])));
    let results: Vec<_> =
        (0..20).flat_map(|_| raw.expect::<wire::PublishAck>(Opcode::PublishAck).results).collect();
    assert_eq!(outcomes(&results), [&["ok"; 2][..], &["queue-full"; 18]].concat());

    assert!(broker.terminate().success());
    broker.restart();
    let mut raw = Raw::hello(broker.address);
    let each = request("q", ["a", "a", "", "b", "d"].map(in_lane));
    assert_eq!(outcomes(&raw.publish(&each)), ["queue-full"; 5]);

    settle(&mut raw, "q", Opcode::Ack, 8);
    assert_eq!(outcomes(&raw.publish(&each)), ["ok", "queue-full", "ok", "ok", "ok"]);
    run_ok(&broker, &words("queue purge q --yes"));
    assert_eq!(outcomes(&raw.publish(&each)), ["ok"; 5]);
}

#[test]
fn lane_and_priority_survive_a_delay_a_dead_letter_and_its_redrive() {
    let broker = Broker::start(&[]);
    run_ok(&broker, &words("queue create q --lane-max-messages 2"));
    let mut raw = Raw::hello(broker.address);
    let item = |priority| wire::PublishItem {
        lane: "a".to_owned(),
        priority: Some(priority),
        delay_ms: Some(1),
        ..mail("acme", "eu")
    };
    raw.publish(&request("q", [item(0), item(9)]));
    until("both are due", || raw.info("q").ready == 2);
    settle(&mut raw, "q", Opcode::Reject, 2);
    let marks = |messages: Vec<wire::Delivered>| {
        messages.into_iter().map(|message| (message.lane, message.priority)).collect::<Vec<_>>()
    };
    let mut letters = marks(raw.dead_letters("q"));
    let first = letters[0].clone();
    letters.sort();
    assert_eq!(letters, [("a".to_owned(), Some(0)), ("a".to_owned(), Some(9))]);

    contains_all(
        &fails(&broker, 1, &words("queue update q.dlq --lane-rate 5/s")),
        &["ignores lanes", "`q`"],
    );
    run_ok(&broker, &words("queue update q.dlq --rate 5/s"));

    run_ok(&broker, &words("queue create events --mode stream"));
    let refused = redrive(&mut raw, "q", "events");
    assert_eq!(
        (refused.redriven, refused.refusal.expect("a reason").name.as_str()),
        (0, "wrong-mode")
    );

    // After this publish, the lane has space for only one of the dead letters.
    raw.publish(&request("q", [in_lane("a")]));
    let some = redrive(&mut raw, "q", "");
    assert_eq!((some.redriven, some.refusal.expect("a reason").name.as_str()), (1, "queue-full"));
    assert_eq!(marks(raw.stored("q")), [("a".to_owned(), None), first.clone()]);

    schema(&broker, "register mails", FIRST).expect("a first version");
    run_ok(&broker, &words("queue update mails --lane-by customer.id"));
    assert_eq!(redrive(&mut raw, "q", "mails").redriven, 1);
    assert_eq!(
        marks(raw.stored("mails")),
        [("acme".to_owned(), first.1.map(|priority| 9 - priority))]
    );
}

#[test]
fn an_invalid_dead_letter_keeps_its_lane_without_counting_toward_its_limit() {
    let broker = Broker::start(&[]);
    schema(&broker, "register mails", FIRST).expect("a first version");
    run_ok(
        &broker,
        &words("queue update mails --lane-by customer.id --on-invalid dlq --lane-max-messages 1"),
    );
    let mut raw = Raw::hello(broker.address);
    let good = wire::PublishItem { priority: Some(7), ..mail("acme", "eu") };
    let invalid = |payload: Vec<u8>| wire::PublishItem { payload: payload.into(), ..good.clone() };
    let results = raw.publish(&request(
        "mails",
        [invalid([&good.payload[..], b"\x12\x09"].concat()), invalid(vec![0xff]), good.clone()],
    ));
    assert_eq!(
        results.iter().map(|result| (result.dead_lettered, result.seq)).collect::<Vec<_>>(),
        [(true, None), (true, None), (false, Some(0))]
    );
    let letters = raw.dead_letters("mails");
    assert_eq!((lanes(&letters), letters[0].priority), (vec!["acme", ""], Some(7)));
}

#[test]
fn a_stream_refuses_lanes_and_priorities_and_ignores_their_defaults() {
    let broker = Broker::start(&words("--lane-max-messages 7 --lane-rate 5/s --rate 100/s"));
    run_ok(&broker, &words("queue create events --mode stream --max-in-flight 5"));
    let mut raw = Raw::hello(broker.address);
    let stream = raw.info("events").options.expect("options");
    let queue = raw.create("q", Default::default()).options.expect("options");
    assert_eq!(
        (stream.lane_max_messages(), stream.lane_rate(), stream.rate()),
        (0, "none", "100/s")
    );
    assert_eq!((queue.lane_max_messages(), queue.lane_rate(), queue.rate()), (7, "5/s", "100/s"));
    for option in
        ["--lane-by id", "--lane-max-messages 5", "--lane-max-in-flight 5", "--lane-rate 5/s"]
    {
        for command in ["queue update events", "queue create other --mode stream"] {
            contains_all(
                &fails(&broker, 1, &words(&format!("{command} {option}"))),
                &["wrong-mode", "use a queue"],
            );
        }
    }

    let with = |priority| wire::PublishItem { priority: Some(priority), ..in_lane("") };
    assert_eq!(
        outcomes(&raw.publish(&request("events", [in_lane("a"), with(0), with(4)]))),
        ["wrong-mode", "wrong-mode", "ok"]
    );

    let results = raw
        .publish(&request("q", [in_lane(&"a".repeat(129)), with(10), in_lane(&"a".repeat(128))]));
    assert_eq!(outcomes(&results), ["invalid-argument", "invalid-argument", "ok"]);

    // The directory is in use, so a broker that accepted these flags would fail with a different
    // error.
    let data = broker.data().display().to_string();
    for (flags, said) in [
        ("--lane-by id", "qwer-q queue update QUEUE --lane-by"),
        ("--mode stream --lane-rate 5/s", "has no lanes"),
    ] {
        let args =
            [&words("serve --port 0 --metrics-port 0 --data-dir")[..], &[&data], &words(flags)]
                .concat();
        contains_all(&fails(&broker, 2, &args), &[said]);
    }
}
