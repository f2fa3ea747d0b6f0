//! Group filters: which messages are delivered, which are removed, and how filters restrict
//! contract changes.

use qwerq_proto::wire::control::Change;
use qwerq_proto::{Opcode, wire};
use serde_json::{Value, json};

use crate::support::broker::Broker;
use crate::support::cli::{contains_all, fails, json_lines, run_ok, stderr};
use crate::support::patience::{until, until_count};
use crate::support::raw::{Raw, header};
use crate::support::regions::{
    CONTRACT, DIVIDING, EU, drain, fetch, numbers, order, publish, publish_items, register,
    registration,
};

/// Creates a group of `orders` with a filter. Returns the command's stderr.
fn create(broker: &Broker, name: &str, filter: &str) {
    run_ok(broker, &["group", "create", name, "-q", "orders", "--where", filter]);
}

/// The queue `orders`, whose group `eu` has a filter.
fn routed() -> (Broker, Raw) {
    let broker = Broker::start(&["--on-unmatched", "drop"]);
    let raw = register(broker.address, "orders");
    create(&broker, "eu", EU);
    (broker, raw)
}

fn group(broker: &Broker, name: &str) -> Value {
    json_lines(broker, &["group", "info", name, "-q", "orders", "--json"]).remove(0)
}

fn update(filter: &str) -> [&str; 8] {
    ["group", "update", "eu", "-q", "orders", "--where", filter, "--yes"]
}

fn control(group: &str, filter: &str) -> wire::Control {
    let change = Some(Change::Update(wire::OptionChanges {
        filter: Some(filter.to_owned()),
        ..wire::OptionChanges::default()
    }));
    wire::Control {
        queue: "orders".to_owned(),
        group: group.to_owned(),
        change,
        ..wire::Control::default()
    }
}

#[test]
fn unmatched_messages_are_settled_and_counted_without_a_consumer() {
    let broker = Broker::start(&["--on-unmatched", "drop"]);
    let mut raw = register(broker.address, "orders");
    create(&broker, "eu", EU);
    create(&broker, "large", "total_cents > 600");
    publish(&mut raw, "orders", 0..10);
    until("the orders 1, 3 and 5 have left", || raw.info("orders").depth == 7);
    let eu = group(&broker, "eu");
    assert_eq!(
        (&eu["where"], &eu["filtered"], &eu["lag"], &eu["where_error"]),
        (&json!(EU), &json!(5), &json!(5), &Value::Null)
    );
    assert_eq!(broker.metric("qwerq_messages_filtered_total"), 12.0);
    assert_eq!(broker.metric("qwerq_group_filtered_total{queue=\"orders\",group=\"large\"}"), 7.0);

    contains_all(&run_ok(&broker, &["group", "list", "orders"]), &[EU, "where total_cents > 600"]);
    contains_all(
        &run_ok(&broker, &["group", "info", "eu", "-q", "orders"]),
        &[EU, "filtered     5"],
    );
    contains_all(
        &run_ok(&broker, &["explain", "orders", "-g", "eu"]),
        &["it gets only messages where", EU],
    );
    contains_all(
        &run_ok(&broker, &["explain", "orders", "-g", "eu", "--seq", "7"]),
        &["does not match the filter"],
    );
    contains_all(&run_ok(&broker, &["audit", "--json"]), &["group.update", "total_cents > 600"]);

    assert_eq!(drain(&mut raw, "orders", "large"), [7, 8, 9]);
    raw.consume("orders", "eu", 10);
    let delivered = raw.take(5);
    assert_eq!(numbers(&delivered), [0, 2, 4, 6, 8]);
    assert!(delivered.iter().all(|message| message.attempt == 1));
    for message in &delivered {
        raw.ack(message);
    }
    assert_eq!(raw.info("orders").depth, 0);
}

#[test]
fn groups_that_compare_the_same_field_each_get_exactly_their_messages() {
    type Takes = fn(&u32) -> bool;

    let broker = Broker::start(&["--on-unmatched", "dlq"]);
    let mut raw = register(broker.address, "orders");
    let groups: [(&str, &str, Takes); 6] = [
        ("eu", EU, |n| n.is_multiple_of(2)),
        ("first", "number in [0, 255, 256, 599]", |n| [0, 255, 256, 599].contains(n)),
        ("large-us", "customer.region == 'US' && number > 500", |n| {
            !n.is_multiple_of(2) && *n > 500
        }),
        ("none", "customer.region == 'CH'", |_| false),
        ("second", "number == 1 || number == 300", |n| [1, 300].contains(n)),
        ("small", "number < 100", |n| *n < 100),
    ];
    for (name, filter, _) in groups {
        create(&broker, name, filter);
    }
    publish(&mut raw, "orders", 0..600);

    for (name, _, takes) in groups {
        assert_eq!(
            drain(&mut raw, "orders", name),
            Vec::from_iter((0..600).filter(takes)),
            "{name}"
        );
    }
    // No group takes the odd numbers from 101 to 499, except 255.
    until("the unmatched orders have left", || raw.info("orders").depth == 0);
    assert_eq!(raw.info("orders.dlq").depth, 199);
}

#[test]
fn a_message_that_the_filter_cannot_evaluate_is_a_dead_letter_of_that_group_alone() {
    for mode in ["queue", "stream"] {
        let broker = Broker::start(&["--mode", mode, "--on-unmatched", "drop"]);
        let untyped = br#"{"from": "before the contract"}"#;
        Raw::hello(broker.address).publish_payloads("orders", &[untyped]);
        let mut raw = register(broker.address, "orders");
        run_ok(&broker, &["group", "create", "odd", "-q", "orders", "--from", "beginning"]);
        run_ok(&broker, &["group", "update", "odd", "-q", "orders", "--where", DIVIDING, "--yes"]);
        until("the backlog is evaluated", || raw.dead_letters("orders").len() == 1);
        let later = ["group", "create", "eu", "-q", "orders", "--where", EU, "--from", "offset=1"];
        run_ok(&broker, &later);
        publish(&mut raw, "orders", 1..8);
        until("order 3 is a dead letter", || raw.dead_letters("orders").len() == 2);
        assert_eq!(drain(&mut raw, "orders", "odd"), [4, 5], "{mode}");
        assert_eq!(drain(&mut raw, "orders", "eu"), [2, 4, 6], "{mode}");
        for letter in raw.dead_letters("orders") {
            let headers = ["qwerq-reason", "qwerq-group"].map(|name| header(&letter, name));
            assert_eq!(headers, [Some("unevaluated"), Some("odd")], "{mode}");
        }
        assert_eq!(group(&broker, "odd")["unevaluated"], 2);
        assert!(broker.metric("qwerq_messages_unevaluated_total") >= 2.0);

        // A redrive needs a filter that takes the message.
        let redrive = ["dlq", "redrive", "orders", "--where", "number == 3u"];
        contains_all(&stderr(&broker.run(&redrive)), &["stays a dead letter"]);
        run_ok(&broker, &["group", "update", "odd", "-q", "orders", "--where", "number == 3u"]);
        assert!(broker.run(&redrive).status.success());
        assert_eq!(drain(&mut raw, "orders", "odd"), [3], "{mode}");
    }
}

#[test]
fn a_filter_change_applies_to_waiting_and_retried_messages() {
    let (broker, mut raw) = routed();
    publish(&mut raw, "orders", 0..4);
    let held = fetch(&mut raw, "orders", "eu");
    publish(&mut raw, "orders", 4..8);
    run_ok(&broker, &update(r#"customer.region == "EU" && number > 5u"#));
    assert_eq!(
        raw.settle(Opcode::Ack, &held[0], wire::Settle::default()).0.settled,
        1,
        "its consumer may finish it"
    );

    raw.settle(
        Opcode::Nack,
        &held[1],
        wire::Settle { delay_ms: Some(0), ..wire::Settle::default() },
    );
    assert_eq!(drain(&mut raw, "orders", "eu"), [6]);

    run_ok(&broker, &update("none"));
    publish(&mut raw, "orders", 8..10);
    assert_eq!(drain(&mut raw, "orders", "eu"), [8, 9]);
    assert_eq!((&group(&broker, "eu")["where"], raw.info("orders").depth), (&Value::Null, 0));
}

#[test]
fn delayed_and_scheduled_messages_are_filtered_and_the_schedule_goes_on() {
    let (broker, mut raw) = routed();
    let later = |number| wire::PublishItem {
        delay_ms: Some(20),
        ordering_key: "one".to_owned(),
        ..order(number)
    };
    publish_items(&mut raw, "orders", vec![later(1), later(2)]);
    run_ok(
        &broker,
        &[
            "schedule",
            "create",
            "us",
            "-q",
            "orders",
            "--every",
            "1s",
            "--body",
            r#"{"customer": {"region": "US"}}"#,
        ],
    );
    until_count("two runs were filtered", 3, || {
        group(&broker, "eu")["filtered"].as_u64().expect("a count").min(3)
    });
    assert_eq!(drain(&mut raw, "orders", "eu"), [2]);
}

#[test]
fn a_seek_in_a_stream_applies_the_current_filter() {
    let broker = Broker::start(&[]);
    run_ok(&broker, &["queue", "create", "orders", "--mode", "stream"]);
    let mut raw = register(broker.address, "orders");
    create(&broker, "eu", EU);
    publish(&mut raw, "orders", 0..6);
    assert_eq!(drain(&mut raw, "orders", "eu"), [0, 2, 4]);
    run_ok(&broker, &update("number >= 3u"));
    run_ok(&broker, &["group", "seek", "eu", "-q", "orders", "--from", "beginning"]);
    assert_eq!(drain(&mut raw, "orders", "eu"), [3, 4, 5]);
    assert_eq!(raw.info("orders").depth, 6);
}

#[test]
fn the_first_fetch_finds_the_one_match_behind_a_long_backlog_also_after_a_restart() {
    let mut broker = Broker::start(&[]);
    let mut raw = register(broker.address, "orders");
    run_ok(&broker, &["group", "create", "all", "-q", "orders"]);
    publish(&mut raw, "orders", 0..60_000);
    let creation = wire::Control {
        create_at: Some(wire::StartAt::default()),
        ..control("last", "number == 59999u")
    };
    let _: wire::Controlled = raw.ask(Opcode::Control, &creation, Opcode::Controlled);
    broker.kill();
    broker.restart();
    assert_eq!(drain(&mut Raw::hello(broker.address), "orders", "last"), [59_999]);
    assert_eq!(
        (&group(&broker, "last")["filtered"], &group(&broker, "all")["lag"]),
        (&json!(59_999), &json!(60_000))
    );
}

#[test]
fn filtered_messages_do_not_count_toward_max_unsettled() {
    let (broker, mut raw) = routed();
    run_ok(&broker, &["queue", "update", "orders", "--max-unsettled", "2"]);
    publish(&mut raw, "orders", 0..1_000);
    until("the other half has left", || raw.info("orders").depth == 500);
    assert_eq!(drain(&mut raw, "orders", "eu"), Vec::from_iter((0..1_000).step_by(2)));
}

#[test]
fn each_of_many_groups_gets_its_own_messages() {
    let broker = Broker::start(&["--durability", "none"]);
    let mut raw = register(broker.address, "orders");
    for rest in 0..200 {
        let creation = control(&format!("g{rest}"), &format!("number % 200u == {rest}u"));
        let _: wire::Controlled = raw.ask(
            Opcode::Control,
            &wire::Control { create_at: Some(wire::StartAt::default()), ..creation },
            Opcode::Controlled,
        );
    }
    publish(&mut raw, "orders", 0..600);
    for rest in 0..200 {
        assert_eq!(drain(&mut raw, "orders", &format!("g{rest}")), [rest, rest + 200, rest + 400]);
    }
    until("all have left", || raw.info("orders").depth == 0);
}

#[test]
fn a_wrong_filter_is_refused_and_creates_no_group() {
    let (broker, mut raw) = routed();
    run_ok(&broker, &["queue", "create", "plain"]);
    let refusal = |exit, queue, filter| {
        fails(&broker, exit, &["group", "create", "new", "-q", queue, "--where", filter])
    };
    let misspelt = refusal(1, "orders", "number > 1u && total_cent > 5");
    contains_all(
        &misspelt,
        &[
            "invalid-expression",
            "total_cents",
            "\n  number > 1u && total_cent > 5\n                 ^\n",
        ],
    );
    contains_all(&refusal(1, "orders", "customer.region == 7"), &["invalid-expression", "string"]);
    contains_all(
        &refusal(1, "orders", "now > timestamp('2026-01-01T00:00:00Z')"),
        &["may not use `now`"],
    );
    contains_all(&refusal(1, "plain", EU), &["contract-required", "queue `plain` has none"]);
    contains_all(&refusal(2, "orders", " "), &["it is empty"]);
    assert_eq!(raw.info("orders").groups.len(), 1);

    for request in
        [wire::Control { lane: Some("a".to_owned()), ..control("eu", EU) }, control("", EU)]
    {
        raw.send(Opcode::Control, None, &request);
        raw.expect_error("invalid-argument");
    }

    for role in [wire::Role::Consume, wire::Role::Serve] {
        let consume = wire::Consume {
            queue: "orders".to_owned(),
            group: "new".to_owned(),
            filter: EU.to_owned(),
            ..wire::Consume::default()
        };
        raw.send(Opcode::Consume, None, &wire::Consume { role: role.into(), ..consume });
        contains_all(&raw.expect_error("invalid-argument").message, &["only a tail"]);
    }
    assert_eq!(raw.info("orders").groups.len(), 1);
}

#[test]
fn a_version_that_breaks_a_filter_is_refused_and_names_the_group() {
    let broker = Broker::start(&[]);
    let mut raw = Raw::hello(broker.address);
    let forced = |text: &str| wire::SchemaRegister { force: true, ..registration("orders", text) };
    let removed = CONTRACT.replace("string region = 1;", "reserved 1;");
    let retyped = CONTRACT.replace("string region", "int32 region");
    for text in [&removed, CONTRACT] {
        let _: wire::SchemaResponse =
            raw.ask(Opcode::SchemaRegister, &forced(text), Opcode::SchemaResponse);
    }

    create(&broker, "eu", EU);
    // The filter compiles with this version, but stored messages would lose their region.
    let renumbered = CONTRACT.replace("string region = 1;", "reserved 1; string region = 2;");
    for text in [&removed, &retyped, &renumbered] {
        raw.send(Opcode::SchemaRegister, None, &forced(text));
        contains_all(
            &raw.expect_error("schema-incompatible").message,
            &["group eu", "even with --force", "--where"],
        );
    }

    let dry_run = wire::SchemaRegister { dry_run: true, ..registration("orders", &removed) };
    let checked: wire::SchemaResponse =
        raw.ask(Opcode::SchemaRegister, &dry_run, Opcode::SchemaResponse);
    assert!(
        checked.refused
            && checked
                .findings
                .iter()
                .any(|finding| finding.rule == "group-filter" && finding.path == "group eu")
    );

    raw.send(
        Opcode::SchemaActivate,
        None,
        &wire::SchemaSelect {
            queue: "orders".to_owned(),
            version: 1,
            force: true,
            ..Default::default()
        },
    );
    contains_all(&raw.expect_error("schema-incompatible").message, &["group eu"]);
    contains_all(
        &fails(&broker, 1, &["schema", "delete", "orders", "--yes"]),
        &["the filter of group `eu`", "--where none"],
    );

    // Older messages are decoded with the new version, so the new field has its default value.
    publish(&mut raw, "orders", 0..4);
    let added = CONTRACT.replace("int64 total_cents = 3;", "int64 total_cents = 3; bool gift = 4;");
    let _: wire::SchemaResponse =
        raw.ask(Opcode::SchemaRegister, &registration("orders", &added), Opcode::SchemaResponse);
    run_ok(&broker, &update("!gift && number > 0u"));
    assert_eq!(drain(&mut raw, "orders", "eu"), [2]);
    run_ok(&broker, &update("none"));
    run_ok(&broker, &["schema", "delete", "orders", "--yes"]);
}

#[test]
fn a_dlq_filter_uses_the_source_contract_and_passes_everything_without_it() {
    let broker = Broker::start(&[]);
    let mut raw = register(broker.address, "orders");
    publish(&mut raw, "orders", 0..4);
    crate::support::regions::reject_all(&mut raw, "orders", "billing");
    run_ok(&broker, &["group", "create", "all", "-q", "orders.dlq"]);
    run_ok(&broker, &["group", "create", "eu", "-q", "orders.dlq", "--where", EU]);
    assert_eq!(drain(&mut raw, "orders.dlq", "eu"), [0, 2]);

    contains_all(
        &fails(&broker, 1, &["schema", "delete", "orders", "--yes"]),
        &["group update eu -q orders.dlq"],
    );
    let _: wire::Done =
        raw.ask(Opcode::QueueDelete, &wire::QueueName { name: "orders".to_owned() }, Opcode::Done);
    run_ok(&broker, &["group", "seek", "eu", "-q", "orders.dlq", "--from", "beginning"]);
    assert!(drain(&mut raw, "orders.dlq", "eu").is_empty());
    assert_eq!(drain(&mut raw, "orders.dlq", "all"), [0, 1, 2, 3]);

    contains_all(
        &run_ok(&broker, &["group", "info", "eu", "-q", "orders.dlq"]),
        &["the filter does not compile, so the group gets no"],
    );
}

#[test]
fn another_client_does_not_wait_behind_many_purges_with_a_costly_filter() {
    const PURGES: usize = 500;
    let broker = Broker::start(&[]);
    let mut raw = register(broker.address, "orders");
    run_ok(
        &broker,
        &[
            "publish",
            "orders",
            "--body",
            &json!({"customer": {"region": "a".repeat(20_000)}}).to_string(),
        ],
    );
    crate::support::regions::reject_all(&mut raw, "orders", "billing");
    let mut other = Raw::hello(broker.address);

    // This pattern exhausts the evaluation budget of a message.
    let filter = r#"customer.region.matches(r"(a?){900}b\b")"#.to_owned();
    let purge =
        wire::DeadLetters { queue: "orders".to_owned(), filter, ..wire::DeadLetters::default() };
    let mut frames = Vec::new();
    for _ in 0..PURGES {
        qwerq_proto::encode_frame(&mut frames, Opcode::DeadLettersPurge, None, &purge);
    }

    qwerq_proto::encode_frame(
        &mut frames,
        Opcode::QueueCreate,
        None,
        &wire::QueueCreate { name: "last".to_owned(), options: None, sets_up: false },
    );
    assert!(raw.write(&frames));
    let first: wire::Purged = raw.expect(Opcode::QueuePurged);
    assert_eq!(first.searched.map(|searched| searched.unevaluated), Some(1));

    other.send(Opcode::QueueInfo, None, &wire::QueueName { name: "last".to_owned() });
    other.expect_error("queue-not-found");
}

#[test]
fn a_purge_leaves_a_dead_letter_that_the_contract_has_refused() {
    let broker = Broker::start(&[]);
    let mut raw = register(broker.address, "orders");
    run_ok(&broker, &["queue", "update", "orders", "--on-invalid", "dlq"]);
    // A message of another type: its field 2 is a number, and it has no field 3.
    run_ok(&broker, &["publish", "orders", "--hex", "1001"]);
    let purge = wire::DeadLetters {
        queue: "orders".to_owned(),
        filter: "total_cents == 0".to_owned(),
        ..wire::DeadLetters::default()
    };
    let purged: wire::Purged = raw.ask(Opcode::DeadLettersPurge, &purge, Opcode::QueuePurged);
    assert_eq!(
        (purged.messages, purged.searched.map(|searched| searched.unevaluated)),
        (0, Some(1))
    );
    assert_eq!(raw.dead_letters("orders").len(), 1);
}

#[test]
fn a_costly_filter_runs_on_its_own_thread_and_keeps_the_order() {
    let broker = Broker::start(&[]);
    let mut raw = Raw::hello(broker.address);
    let text = CONTRACT
        .replace("int64 total_cents = 3;", "int64 total_cents = 3; repeated string skus = 4;");
    let _: wire::SchemaResponse =
        raw.ask(Opcode::SchemaRegister, &registration("orders", &text), Opcode::SchemaResponse);
    create(&broker, "eu", &format!("skus.all(a, skus.exists_one(b, a == b)) && {EU}"));
    create(&broker, "all", "number >= 0u");
    let skus: Vec<u8> =
        (0..160).flat_map(|sku| format!("\x22\x40{sku:064}").into_bytes()).collect();
    let with_skus = |number| wire::PublishItem {
        payload: [&order(number).payload[..], &skus].concat().into(),
        ..order(number)
    };
    publish_items(&mut raw, "orders", (0..10).map(with_skus).collect());
    assert_eq!(drain(&mut raw, "orders", "eu"), [0, 2, 4, 6, 8]);

    // Only Linux shows the names of threads.
    if let Ok(threads) = std::fs::read_dir(format!("/proc/{}/task", broker.pid())) {
        assert!(threads.flatten().any(|thread| {
            std::fs::read(thread.path().join("comm")).is_ok_and(|name| name == b"filters\n")
        }));
    }
}
