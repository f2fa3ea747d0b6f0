//! `--dead-letter-queue`: valid targets, the messages that arrive there, and how `qwer-q dlq` finds
//! them.

use qwerq_proto::{Opcode, wire};
use serde_json::{Value, json};

use crate::support::broker::Broker;
use crate::support::cli::{contains_all, fails, json_lines, run_ok, stderr, stdout};
use crate::support::project::register;
use crate::support::raw::{Raw, header};
use crate::support::{groups, http, regions};

/// Runs a command line that must succeed. Quotes are not supported.
fn run(broker: &Broker, command: &str) -> String {
    run_ok(broker, &command.split(' ').collect::<Vec<_>>())
}

/// Runs a command line that must fail, and returns its stderr.
fn refused(broker: &Broker, command: &str) -> String {
    let output = broker.run(&command.split(' ').collect::<Vec<_>>());
    assert!(!output.status.success(), "{command}");
    stderr(&output)
}

/// Starts a broker whose queues `orders` and `mails` send their dead letters to `failed`, which is
/// created with `flags`.
fn sharing(flags: &str) -> (Broker, Raw) {
    let broker = Broker::start(&[]);
    run(&broker, format!("queue create failed {flags}").trim_end());
    for source in ["orders", "mails"] {
        run(&broker, &format!("queue create {source} --dead-letter-queue failed"));
    }
    let raw = Raw::hello(broker.address);
    (broker, raw)
}

/// Rejects the ready messages of a queue.
fn reject_all(raw: &mut Raw, queue: &str) {
    for message in regions::fetch(raw, queue, "workers") {
        assert_eq!(raw.settle(Opcode::Reject, &message, wire::Settle::default()).0.settled, 1);
    }
}

fn make_dead_letters(raw: &mut Raw, queue: &str, payloads: &[&[u8]]) {
    raw.publish_payloads(queue, payloads);
    reject_all(raw, queue);
}

fn payloads(messages: Vec<wire::Delivered>) -> Vec<String> {
    messages.iter().map(|message| String::from_utf8_lossy(&message.payload).into_owned()).collect()
}

#[test]
fn each_source_of_a_shared_dead_letter_queue_sees_only_its_own_dead_letters() {
    let (mut broker, mut raw) = sharing("");
    make_dead_letters(&mut raw, "orders", &[b"o1", b"o2"]);
    make_dead_letters(&mut raw, "mails", &[b"m1"]);
    raw.publish_payloads("failed", &[b"direct"]);
    broker.kill();
    broker.restart();
    let mut raw = Raw::hello(broker.address);
    assert_eq!(payloads(raw.stored("failed")), ["o1", "o2", "m1", "direct"]);
    assert_eq!(
        (
            payloads(raw.dead_letters("orders")),
            json_lines(&broker, &["dlq", "list", "mails", "--json"]).len()
        ),
        (vec!["o1".into(), "o2".into()], 1)
    );

    contains_all(&run(&broker, "explain orders --seq 0"), &["message 0 of `failed`"]);
    contains_all(
        &stdout(&broker.run(&["status"])),
        &["failed", "4 dead letters", "dlq redrive orders"],
    );
    assert_eq!(broker.metric("qwerq_dead_letters"), 4.0);

    contains_all(&stderr(&broker.run(&["dlq", "list", "failed"])), &["qwer-q dlq list orders"]);
    let [source, target] =
        ["orders", "failed"].map(|queue| broker.get(&format!("/queues/{queue}/dead-letters")).1);
    assert!(source.contains("o2") && !source.contains("No dead letters"), "{source}");
    contains_all(&target, &["No dead letters of its own", "href=\"/queues/mails?state=dead\""]);

    contains_all(
        &stderr(&broker.run(&["dlq", "redrive", "failed"])),
        &["qwer-q dlq redrive orders"],
    );
    run(&broker, "dlq redrive orders");
    run(&broker, "dlq purge mails --yes");
    assert_eq!(payloads(raw.stored("failed")), ["direct"]);

    let back = regions::fetch(&mut raw, "orders", "workers");
    assert_eq!(
        back.iter().map(|message| (message.attempt, message.headers.len())).collect::<Vec<_>>(),
        [(1, 0), (1, 0)]
    );
}

#[test]
fn a_dead_letter_chain_keeps_the_message_and_adds_up_its_attempts() {
    let (broker, mut raw) = sharing("");
    run(&broker, "queue create last");
    run(&broker, "queue update failed --dead-letter-queue last");
    let headers = vec![wire::Header { name: "trace".into(), value: "t".into() }];
    let ordering_key = "k".to_owned();
    let lane = "acme".to_owned();
    let item = wire::PublishItem {
        payload: "p".into(),
        headers,
        ordering_key,
        lane,
        priority: Some(9),
        ..Default::default()
    };
    let id = raw
        .publish(&wire::Publish { queue: "orders".into(), items: vec![item], ..Default::default() })
        .remove(0)
        .id;
    reject_all(&mut raw, "orders");
    contains_all(&run(&broker, "lane list failed"), &["acme"]);
    reject_all(&mut raw, "failed");
    let message = raw.stored("last").remove(0);
    assert_eq!(
        (
            &message.id,
            &*message.ordering_key,
            &*message.lane,
            message.priority,
            message.headers.len()
        ),
        (&id, "k", "acme", Some(9), 9)
    );
    assert_eq!(
        ["trace", "qwerq-source-queue", "qwerq-attempts"].map(|name| header(&message, name)),
        ["t", "failed", "2"].map(Some)
    );

    let size =
        message.headers.iter().map(|header| header.name.len() + header.value.len()).sum::<usize>()
            + 1;
    assert_eq!(raw.info("last").bytes, size as u64);
}

#[test]
fn a_full_queue_accepts_dead_letters_and_a_redrive_clears_its_ttl() {
    let (broker, mut raw) = sharing("--max-messages 1 --message-ttl 1h");
    make_dead_letters(&mut raw, "orders", &[b"a", b"b"]);
    assert_eq!(
        raw.publish_payloads("failed", &[b"c"])[0].error.as_ref().map(|error| &*error.name),
        Some("queue-full")
    );

    let mut expire = |queue: &str| {
        let page: wire::StoredPage = raw.ask(
            Opcode::Dump,
            &wire::Dump { queue: queue.into(), ..Default::default() },
            Opcode::StoredPage,
        );
        page.messages.iter().map(|message| message.expires_at_ms.is_some()).collect::<Vec<_>>()
    };
    assert_eq!(expire("failed"), [true, true]);
    run(&broker, "dlq redrive orders");
    assert_eq!(expire("orders"), [false, false]);
}

/// A broker whose queue `orders` has the dead letters `a`, `b` and `c` in `orders.dlq`, and `named`
/// in `failed`.
fn in_both_places(named: &[&[u8]]) -> (Broker, Raw) {
    let (broker, mut raw) = sharing("");
    run(&broker, "queue update orders --dead-letter-queue none");
    make_dead_letters(&mut raw, "orders", &[b"a", b"b", b"c"]);
    run(&broker, "queue update orders --dead-letter-queue failed");
    make_dead_letters(&mut raw, "mails", &[b"other"]);
    if !named.is_empty() {
        make_dead_letters(&mut raw, "orders", named);
    }
    (broker, raw)
}

#[test]
fn lists_combine_the_default_and_the_named_dead_letter_queue() {
    let (broker, mut raw) = in_both_places(&[]);
    assert_eq!(payloads(raw.dead_letters("orders")), ["a", "b", "c"]);
    make_dead_letters(&mut raw, "orders", &[b"x"]);
    let listed = json_lines(&broker, &["dlq", "list", "orders", "--json"]);
    assert_eq!(
        listed.iter().map(|letter| json!([letter["seq"], letter["source_seq"]])).collect::<Value>(),
        json!([[1, 3], [0, 0], [1, 1], [2, 2]])
    );
    assert_eq!(json_lines(&broker, &["dlq", "peek", "orders", "-n", "2"]).len(), 2);
    assert_eq!(
        json_lines(&broker, &["dlq", "list", "orders", "--by-error", "--json"])[0]["count"],
        4
    );

    contains_all(&run(&broker, "explain orders --seq 1"), &["orders.dlq"]);
    contains_all(
        &broker.get("/queues/orders/dead-letters").1,
        &[">\nx</textarea>", ">\nc</textarea>"],
    );
    let page = |query: &str| {
        http::ask(broker.http, "GET", &format!("/api/v1/queues/orders/dlq?{query}"), &[], b"").ok()
    };
    let places = |page: &Value| -> Value {
        page["letters"]
            .as_array()
            .expect("a list")
            .iter()
            .map(|letter| json!([letter["queue"], letter["seq"]]))
            .collect()
    };
    let first = page("limit=2");
    assert_eq!(places(&first), json!([["failed", 1], ["orders.dlq", 0]]));

    let rest = page(&format!("from_seq={}", first["next"]));
    assert_eq!(
        (places(&rest), &rest["next"]),
        (json!([["orders.dlq", 1], ["orders.dlq", 2]]), &Value::Null)
    );
}

#[test]
fn a_purge_keeps_the_default_dead_letter_queue_unless_it_is_named() {
    let (broker, mut raw) = in_both_places(&[]);
    contains_all(
        &run(&broker, "dlq purge orders --yes"),
        &["kept 3 dead letters", "qwer-q dlq purge orders.dlq"],
    );
    let kept = json!({"purged": 0, "kept": 3});
    assert_eq!(
        json_lines(&broker, &["dlq", "purge", "orders", "--reason", "rejected", "--json", "--yes"])
            [0],
        kept
    );
    assert_eq!(
        http::ask(
            broker.http,
            "POST",
            "/api/v1/queues/orders/dlq/purge",
            &[("Content-Type", "application/json")],
            b"{}"
        )
        .ok(),
        kept
    );

    let listed = json_lines(&broker, &["dlq", "list", "orders", "--json"]);
    run(
        &broker,
        &format!("dlq purge orders --id {} --yes", listed[0]["id"].as_str().expect("an id")),
    );
    assert_eq!(payloads(raw.stored("orders.dlq")), ["b", "c"]);
    assert_eq!(
        json_lines(&broker, &["dlq", "purge", "orders.dlq", "--json", "--yes"])[0],
        json!({"purged": 2})
    );
}

#[test]
fn a_redrive_covers_both_dead_letter_queues_and_a_purge_only_the_named_one() {
    for (command, back, own) in [
        ("redrive orders", &["x", "y", "a", "b", "c"][..], 0),
        ("redrive orders --rate 20/s", &["x", "y", "a", "b", "c"], 0),
        ("redrive orders -n 3", &["x", "y", "a"], 2),
        ("purge orders -n 2 --yes", &[], 3),
        ("purge orders --yes", &[], 3),
    ] {
        let (broker, mut raw) = in_both_places(&[b"x", b"y"]);
        run(&broker, &format!("dlq {command}"));
        assert_eq!(payloads(raw.stored("orders")), back, "{command}");
        assert_eq!(
            (raw.info("orders.dlq").depth, payloads(raw.stored("failed"))),
            (own, vec!["other".into()]),
            "{command}"
        );
    }

    let (broker, _) = in_both_places(&[b"x"]);
    let json = [("Content-Type", "application/json")];
    assert_eq!(
        http::ask(
            broker.http,
            "POST",
            "/api/v1/queues/orders/dlq/redrive",
            &json,
            br#"{"rate": "20/s"}"#
        )
        .ok()["redriven"],
        4
    );
}

#[test]
fn dead_letters_use_the_default_queue_while_the_named_one_is_missing() {
    let (broker, mut raw) = sharing("");
    run(&broker, "queue delete failed --yes");
    make_dead_letters(&mut raw, "orders", &[b"meanwhile"]);
    run(&broker, "queue update orders --max-deliveries 2");
    assert_eq!(payloads(raw.dead_letters("orders")), ["meanwhile"]);

    run(&broker, "queue create failed");
    make_dead_letters(&mut raw, "orders", &[b"later"]);
    assert_eq!(
        (payloads(raw.dead_letters("orders")), payloads(raw.dead_letters("orders.dlq"))),
        (vec!["later".into()], vec!["meanwhile".into()])
    );

    contains_all(&stdout(&broker.run(&["status"])), &["dlq redrive orders.dlq"]);
    for (name, holder, payload) in
        [("orders", "failed", "later"), ("orders.dlq", "orders.dlq", "meanwhile")]
    {
        let first = http::ask(broker.http, "GET", &format!("/api/v1/queues/{name}/dlq"), &[], b"")
            .ok()["letters"][0]
            .take();
        assert_eq!(json!([first["queue"], first["payload_text"]]), json!([holder, payload]));
    }

    run(&broker, "dlq redrive orders.dlq");
    assert_eq!(
        (payloads(raw.stored("orders")), payloads(raw.stored("failed"))),
        (vec!["meanwhile".into()], vec!["later".into()])
    );
}

#[test]
fn a_missing_stream_dlq_or_cyclic_target_is_refused() {
    let (broker, mut raw) = sharing("");
    run(&broker, "queue create events --mode stream");
    run(&broker, "queue create first --dead-letter-queue orders");
    for (target, says) in [
        ("nowhere", "`qwer-q queue create nowhere`"),
        ("events", "stream"),
        ("a.dlq", "belongs to one queue"),
        ("failed", "circle"),
        ("first", "circle"),
    ] {
        contains_all(
            &refused(&broker, &format!("queue update failed --dead-letter-queue {target}")),
            &[says],
        );
    }

    fails(&broker, 2, &["queue", "update", "failed", "--dead-letter-queue", "a b"]);
    // The sources still name the deleted queue, so recreating it could also close a cycle.
    run(&broker, "queue delete failed --yes");
    contains_all(&refused(&broker, "queue create failed --dead-letter-queue first"), &["circle"]);
    run(&broker, "queue update orders --dead-letter-queue none");
    assert_eq!(raw.info("orders").options.unwrap_or_default().dead_letter_queue(), "none");
}

#[test]
fn naming_a_dead_letter_queue_requires_permission_to_publish_to_it() {
    let (broker, _) = sharing("");
    groups::create_tokens(broker.address);
    let create = |name: &str, rights: &[&str]| {
        let made = json_lines(
            &broker,
            &[
                &[
                    "token",
                    "create",
                    name,
                    "--manage",
                    "new",
                    "--json",
                    "--auth-token",
                    groups::OPS,
                ],
                rights,
            ]
            .concat(),
        );
        made[0]["secret"].as_str().expect("a secret").to_owned()
    };
    let without = create("without", &[]);
    let with = create("with", &["--publish", "failed"]);
    for verb in ["create", "update"] {
        let command = |secret: &str| {
            format!("queue {verb} new --dead-letter-queue failed --auth-token {secret}")
        };
        contains_all(&refused(&broker, &command(&without)), &["forbidden", "failed"]);
        run(&broker, &command(&with));
    }
}

#[test]
fn the_contract_of_a_named_dead_letter_queue_must_match_its_sources() {
    let (broker, _) = sharing("");
    let register_refused = |queue: &str, text: &str| {
        let mut raw = Raw::hello(broker.address);
        raw.send(
            Opcode::SchemaRegister,
            None,
            &wire::SchemaRegister { force: true, ..regions::registration(queue, text) },
        );
        raw.expect_error("schema-incompatible").message
    };
    let other = "syntax = \"proto3\"; package shop; message Order { int32 number = 1; }";
    contains_all(&register_refused("failed", other), &["dead letters of `mails`"]);
    let dry_run = wire::SchemaRegister { dry_run: true, ..regions::registration("failed", other) };
    let checked: wire::SchemaResponse =
        Raw::hello(broker.address).ask(Opcode::SchemaRegister, &dry_run, Opcode::SchemaResponse);
    assert_eq!((checked.refused, &*checked.findings[0].rule), (true, "dead-letter-queue"));

    for queue in ["orders", "mails", "failed"] {
        register(&broker, queue, "", &[]);
    }
    contains_all(&register_refused("orders", other), &["dead letters of `orders`"]);
    register(&broker, "failed", "  bool paid = 2;\n", &[]);
    register(&broker, "orders", "  bool paid = 2;\n", &[]);
    contains_all(
        &refused(&broker, "schema delete -q orders --yes"),
        &["`failed`, which has a contract"],
    );

    register(&broker, "refunds", "  int64 cents = 2;\n", &[]);
    run(&broker, "queue create plain");
    for queue in ["refunds", "plain"] {
        contains_all(
            &refused(&broker, &format!("queue update {queue} --dead-letter-queue failed")),
            &["a different contract"],
        );
    }
}

#[test]
fn a_typed_dead_letter_queue_uses_its_own_version_numbers_and_gets_no_invalid_messages() {
    let (broker, mut raw) = sharing("");
    run(&broker, "queue update orders --on-invalid dlq");
    register(&broker, "orders", "", &[]);
    raw.publish_payloads("orders", &[b"\xffirst"]);
    assert_eq!(raw.info("failed").depth, 1);
    // The invalid letter is a harm of the first contract of `failed`.
    for (queue, flags) in [("orders", &[][..]), ("mails", &[]), ("failed", &["--force"])] {
        register(&broker, queue, "  bool paid = 2;\n", flags);
    }
    make_dead_letters(&mut raw, "orders", &[b"\xffsecond", b"\x10\x01"]);
    assert_eq!((raw.info("failed").depth, raw.info("orders.dlq").depth), (2, 1));
    assert_eq!(
        (raw.stored("failed")[1].schema_version, raw.dead_letters("orders")[1].schema_version),
        (1, 2)
    );
}
