//! The effect of `rules = off`, `warn` and `enforce` on every way to publish. The rules themselves
//! are tested in `broker/contracts`.

use std::fs;
use std::path::Path;
use std::process::{Command, Output};

use bytes::Bytes;
use qwerq_proto::{Opcode, encode_frame, wire};
use serde_json::{Value, json};

use crate::support::broker::{Broker, binary};
use crate::support::child::Finish;
use crate::support::cli::{contains_all, fails, json_lines, run_ok, stderr, stdout};
use crate::support::http::{Answer, ask};
use crate::support::patience::until;
use crate::support::raw::{Raw, header};

const ORDER: &str = "string email = 1 [(buf.validate.field).string.email = true];
  int64 total_cents = 2 [(buf.validate.field).int64.gt = 0];";

const PLAIN: &str = "string email = 1; int64 total_cents = 2;";

/// A rule whose cost is quadratic in the length of the list.
const SLOW: &str = r#"repeated int32 numbers = 1 [(buf.validate.field).cel = { id: "sums", expression: "this.all(a, this.all(b, a + b >= 0))" }];"#;

/// A file whose message `Order` begins on line 3, and has these fields from line 4 on.
fn text(fields: &str) -> String {
    format!(
        "syntax = \"proto3\";\nimport \"buf/validate/validate.proto\";\nmessage Order {{\n  \
         {fields}\n}}\n"
    )
}

/// Runs `schema VERB` with a file.
fn with_file(broker: &Broker, verb: &str, queue: &str, text: &str, flags: &[&str]) -> Output {
    let folder = tempfile::tempdir().expect("a temporary directory");
    let file = folder.path().join("order.proto");
    fs::write(&file, text).expect("the folder takes files");
    broker.run(
        &[
            &["schema", verb, queue, "-p", file.to_str().expect("a plain name"), "-m", "Order"],
            flags,
        ]
        .concat(),
    )
}

#[track_caller]
fn expect_exit(output: &Output, exit: i32) -> String {
    let said = stdout(output) + &stderr(output);
    assert_eq!(output.status.code(), Some(exit), "{said}");
    said
}

#[track_caller]
fn register(broker: &Broker, queue: &str, fields: &str, flags: &[&str]) -> String {
    expect_exit(&with_file(broker, "register", queue, &text(fields), flags), 0)
}

/// Encodes an order with a valid email address. `total_cents` must be below 128.
fn order(total_cents: u8) -> Vec<u8> {
    [b"\x0a\x05a@b.c\x10", &[total_cents][..]].concat()
}

/// A payload of [`SLOW`] with 200 numbers.
fn numbers() -> Vec<u8> {
    [&[0x0a, 0xc8, 0x01][..], &[1; 200]].concat()
}

fn publish(queue: &str, payloads: &[Vec<u8>]) -> wire::Publish {
    let item = |payload: &Vec<u8>| wire::PublishItem {
        payload: Bytes::copy_from_slice(payload),
        ..wire::PublishItem::default()
    };
    wire::Publish {
        queue: queue.to_owned(),
        items: payloads.iter().map(item).collect(),
        ..wire::Publish::default()
    }
}

/// Returns the name of each item's error, or an empty string if it was accepted.
fn errors(results: &[wire::PublishResult]) -> Vec<&str> {
    results.iter().map(|result| result.error.as_ref().map_or("", |error| &error.name)).collect()
}

fn rules_of(broker: &Broker, queue: &str) -> String {
    Raw::hello(broker.address).info(queue).options.expect("a queue has options").rules().to_owned()
}

fn refusals(broker: &Broker, queue: &str) -> Vec<wire::Refusal> {
    let name = wire::QueueName { name: queue.to_owned() };
    Raw::hello(broker.address)
        .ask::<wire::Refusals>(Opcode::RefusalsGet, &name, Opcode::Refusals)
        .refusals
}

fn warnings(broker: &Broker, queue: &str) -> f64 {
    broker.metric(&format!("qwerq_rule_warnings_total{{queue=\"{queue}\"}}"))
}

fn post(broker: &Broker, path: &str, body: &Value) -> Answer {
    ask(
        broker.http,
        "POST",
        &format!("/api/v1{path}"),
        &[("content-type", "application/json")],
        body.to_string().as_bytes(),
    )
}

#[test]
fn warn_accepts_a_violation_and_shows_it_with_client_and_field() {
    let broker = Broker::start(&["--rules", "warn"]);
    contains_all(
        &register(&broker, "orders", ORDER, &[]),
        &["2 value rules; violations are accepted"],
    );
    let mut raw = Raw::hello(broker.address);
    let results = raw.publish(&publish("orders", &[order(0), order(1), order(0), vec![0x12, 0]]));
    assert_eq!(
        errors(&results),
        ["", "", "", "schema-violation"],
        "a wrong form is refused as before"
    );

    let listed = refusals(&broker, "orders");
    let row =
        listed.iter().find(|row| row.outcome == "accepted").expect("the violations are listed");
    assert_eq!(
        (&*row.client, &*row.field, &*row.rule, row.count),
        ("test", "total_cents", "int64.gt", 2)
    );
    assert_eq!(warnings(&broker, "orders"), 2.0);
    assert_eq!(
        broker
            .metric("qwerq_validation_failures_total{queue=\"orders\",code=\"schema-violation\"}"),
        1.0
    );
    assert_eq!(broker.metric("qwerq_refusals_total{code=\"schema-violation\"}"), 1.0);

    // Neither a message that was refused for another reason nor one under `off` counts.
    let atomic = wire::Publish { atomic: true, ..publish("orders", &[order(0), vec![0x12, 0]]) };
    assert_eq!(errors(&raw.publish(&atomic)), ["atomic-refused", "schema-violation"]);
    run_ok(&broker, &["queue", "update", "orders", "--rules", "off"]);
    assert_eq!(errors(&raw.publish(&publish("orders", &[order(0)]))), [""]);
    assert_eq!(warnings(&broker, "orders"), 2.0);
}

#[test]
fn enforce_refuses_with_path_rule_and_message_also_after_a_kill() {
    let mut broker = Broker::start(&[]);
    register(&broker, "orders", ORDER, &[]);
    contains_all(
        &register(&broker, "orders", ORDER, &["--rules", "enforce"]),
        &["known before", "2 value rules, enforced"],
    );
    broker.kill();
    broker.restart();
    let refused = fails(&broker, 1, &["publish", "orders", r#"{"email": "a@b.c"}"#]);
    contains_all(
        &refused,
        &["schema-violation", "path: total_cents", "rule: int64.gt", "must be greater than 0"],
    );
    let mut raw = Raw::hello(broker.address);
    assert_eq!(
        errors(&raw.publish(&publish("orders", &[order(0), order(1)]))),
        ["schema-violation", ""]
    );

    let atomic = wire::Publish { atomic: true, ..publish("orders", &[order(1), order(0)]) };
    assert_eq!(errors(&raw.publish(&atomic)), ["atomic-refused", "schema-violation"]);
    let problem =
        post(&broker, "/queues/orders/messages", &json!({"body": {"email": "a", "totalCents": 1}}))
            .problem(422, "schema-violation");
    assert_eq!(
        (&problem["details"]["path"], &problem["details"]["rule"]),
        (&json!("email"), &json!("string.email"))
    );
    assert_eq!(raw.info("orders").depth, 1);
}

#[test]
fn a_refusal_lists_all_broken_rules_until_the_batchs_errors_reach_their_size_limit() {
    let broker = Broker::start(&["--rules", "enforce"]);
    register(&broker, "orders", ORDER, &[]);
    let mut payloads = vec![b"\x0a\x01a".to_vec(); 5_000];
    payloads[0] = order(0);
    let results = Raw::hello(broker.address).publish(&publish("orders", &payloads));
    let details = |at: usize| {
        let details = &results[at].error.as_ref().expect("it is refused").details;
        ["path", "path.2", "rule.2", "broken_rules"]
            .map(|name| details.get(name).map_or("", String::as_str))
    };
    assert_eq!(details(0), ["total_cents", "", "", ""]);
    assert_eq!(details(1), ["email", "total_cents", "int64.gt", "2"]);
    assert_eq!(details(4_999), ["email", "", "", ""]);
}

#[test]
fn a_violation_becomes_a_dead_letter_and_a_redrive_checks_it_again() {
    let broker = Broker::start(&["--rules", "enforce", "--on-invalid", "dlq"]);
    register(&broker, "orders", ORDER, &[]);
    let mut raw = Raw::hello(broker.address);
    assert!(raw.publish(&publish("orders", &[order(0)]))[0].dead_lettered);
    contains_all(
        header(&raw.dead_letters("orders")[0], "qwerq-error").expect("it says why"),
        &["total_cents", "int64.gt"],
    );
    assert_eq!(rules_of(&broker, "orders.dlq"), "off");

    let redrive = wire::Redrive {
        letters: Some(wire::DeadLetters { queue: "orders".into(), ..Default::default() }),
        ..Default::default()
    };
    let redriven: wire::Redriven = raw.ask(Opcode::Redrive, &redrive, Opcode::Redriven);
    assert_eq!(
        (redriven.redriven, &*redriven.refusal.expect("it is refused").details["rule"]),
        (0, "int64.gt")
    );

    run_ok(&broker, &["queue", "update", "orders", "--rules", "warn"]);
    assert_eq!(raw.ask::<wire::Redriven>(Opcode::Redrive, &redrive, Opcode::Redriven).redriven, 1);
    assert_eq!(warnings(&broker, "orders"), 1.0);
}

#[test]
fn the_rules_of_the_active_version_hold_for_the_publishers_of_every_version() {
    let broker = Broker::start(&["--rules", "warn"]);
    register(&broker, "orders", PLAIN, &[]);
    let mut raw = Raw::hello(broker.address);
    let fingerprint = |raw: &mut Raw| raw.info("orders").contract.expect("it has one").fingerprint;
    let first = fingerprint(&mut raw);
    register(&broker, "orders", &format!("{ORDER} string note = 3;"), &["--rules", "enforce"]);
    let second = fingerprint(&mut raw);

    // The first version does not know field 3, and the active one cannot read it as a number.
    let unreadable = [order(0), vec![0x18, 1]].concat();
    let results = raw.publish(&wire::Publish {
        contract: first,
        ..publish("orders", &[order(0), order(1), unreadable])
    });
    assert_eq!(errors(&results), ["schema-violation", "", "schema-violation"]);
    assert_eq!(raw.stored("orders")[0].schema_version, 1);

    contains_all(
        &fails(&broker, 1, &["schema", "validate", "orders", "--version", "1", "--hex", ""]),
        &["contract version 2"],
    );

    register(&broker, "orders", &format!("{PLAIN} string note = 3;"), &[]);
    assert_eq!(
        errors(&raw.publish(&wire::Publish { contract: second, ..publish("orders", &[order(0)]) })),
        [""]
    );
}

#[test]
fn a_publish_pipelined_after_enforce_is_refused() {
    let broker = Broker::start(&[]);
    register(&broker, "orders", ORDER, &[]);
    let mut raw = Raw::hello(broker.address);
    for before in ["off", "warn"] {
        run_ok(&broker, &["queue", "update", "orders", "--rules", before]);
        let options = Some(wire::QueueOptions {
            rules: Some("enforce".to_owned()),
            ..wire::QueueOptions::default()
        });
        let mut frames = Vec::new();
        encode_frame(
            &mut frames,
            Opcode::QueueUpdate,
            None,
            &wire::QueueUpdate {
                name: "orders".to_owned(),
                options,
                ..wire::QueueUpdate::default()
            },
        );
        encode_frame(
            &mut frames,
            Opcode::Publish,
            None,
            &publish("orders", &[order(0), vec![0x12, 0], order(1)]),
        );
        assert!(raw.write(&frames));

        let _: wire::QueueInfo = raw.expect(Opcode::QueueInfoResponse);
        assert_eq!(
            errors(&raw.expect::<wire::PublishAck>(Opcode::PublishAck).results),
            ["schema-violation", "schema-violation", ""]
        );
    }
}

#[test]
fn a_repeated_publish_is_a_duplicate_although_it_breaks_a_rule_by_now() {
    let broker = Broker::start(&["--rules", "warn"]);
    register(&broker, "orders", ORDER, &[]);
    let mut raw = Raw::hello(broker.address);
    let mut once = publish("orders", &[order(0)]);
    once.items[0].idempotency_key = "o-1".to_owned();
    raw.publish(&once);
    run_ok(&broker, &["queue", "update", "orders", "--rules", "enforce"]);
    assert!(raw.publish(&once)[0].duplicate);
    assert!(raw.publish(&wire::Publish { atomic: true, ..once })[0].duplicate);
}

#[test]
fn lt_now_accepts_the_publishers_current_time() {
    let broker = Broker::start(&[]);
    let file =
        text("google.protobuf.Timestamp at = 1 [(buf.validate.field).timestamp.lt_now = true];");
    let file = file.replace("message", "import \"google/protobuf/timestamp.proto\"; message");
    expect_exit(&with_file(&broker, "register", "orders", &file, &["--rules", "enforce"]), 0);
    let mut raw = Raw::hello(broker.address);
    let mut publish_in = |ahead: u64| {
        let at = qwerq::prost_types::Timestamp::from(
            std::time::SystemTime::now() + std::time::Duration::from_secs(ahead),
        );
        raw.publish(&publish(
            "orders",
            &[[vec![0x0a], prost::Message::encode_length_delimited_to_vec(&at)].concat()],
        ))[0]
            .error
            .is_none()
    };
    assert!((0..50).all(|_| publish_in(0)));
    assert!(!publish_in(3_600));
}

#[test]
fn value_rules_apply_to_requests_and_replies() {
    let broker = Broker::start(&["--rules", "warn"]);
    register(&broker, "quotes", ORDER, &["--reply", "Order"]);
    let mut caller = Raw::hello(broker.address);
    let mut responder = Raw::hello(broker.address);
    let role = wire::Role::Serve as i32;
    responder.consume_as(&wire::Consume {
        subscription: 1,
        queue: "quotes".to_owned(),
        prefetch: 8,
        role,
        ..wire::Consume::default()
    });
    let call = |total| wire::Call {
        queue: "quotes".to_owned(),
        payload: order(total).into(),
        ..wire::Call::default()
    };
    let mut answer_wrongly = || {
        let wire::Call { call_id, .. } = responder.expect(Opcode::Call);
        responder.send(
            Opcode::CallResponse,
            None,
            &wire::CallResponse { call_id, payload: order(0).into(), ..Default::default() },
        );
    };
    caller.send(Opcode::Call, Some(1), &call(0));
    answer_wrongly();
    let _: wire::CallResponse = caller.expect(Opcode::CallResponse);
    assert_eq!(warnings(&broker, "quotes"), 2.0);

    run_ok(&broker, &["queue", "update", "quotes", "--rules", "enforce"]);
    caller.send(Opcode::Call, Some(2), &call(0));
    assert_eq!(caller.expect_error("schema-violation").details["side"], "request");
    caller.send(Opcode::Call, Some(3), &call(1));
    answer_wrongly();
    let error = caller.expect_error("schema-violation");
    assert_eq!((&*error.details["side"], &*error.details["rule"]), ("reply", "int64.gt"));
}

#[test]
fn a_change_that_would_invalidate_a_schedules_message_is_refused() {
    let broker = Broker::start(&["--rules", "warn"]);
    register(&broker, "orders", ORDER, &[]);
    let create = [
        "schedule",
        "create",
        "tick",
        "-q",
        "orders",
        "--every",
        "7d",
        "--body",
        r#"{"email": "a@b.c"}"#,
    ];
    run_ok(&broker, &create);
    run_ok(&broker, &["schedule", "run", "tick", "-q", "orders"]);
    assert_eq!(refusals(&broker, "orders")[0].client, "schedule tick");

    contains_all(
        &fails(&broker, 1, &["queue", "update", "orders", "--rules", "enforce"]),
        &["schedule tick", "total_cents"],
    );
    contains_all(
        &expect_exit(
            &with_file(
                &broker,
                "register",
                "orders",
                &text(ORDER),
                &["--rules", "enforce", "--force"],
            ),
            1,
        ),
        &["schedule tick"],
    );
    assert_eq!(rules_of(&broker, "orders"), "warn");

    register(&broker, "orders", PLAIN, &["--rules", "enforce"]);
    contains_all(
        &expect_exit(&with_file(&broker, "register", "orders", &text(ORDER), &["--force"]), 1),
        &["schedule tick"],
    );
    contains_all(
        &fails(&broker, 1, &["schema", "rollback", "orders", "--version", "1", "--force"]),
        &["schedule tick"],
    );
    register(&broker, "others", ORDER, &["--rules", "enforce"]);
    contains_all(
        &fails(&broker, 1, &create.map(|word| if word == "orders" { "others" } else { word })),
        &["int64.gt"],
    );
}

#[test]
fn an_invalid_rule_is_a_warning_and_cannot_be_enforced() {
    let broker = Broker::start(&["--rules", "warn"]);
    let senseless = ORDER.replace("string.email = true", "int64.gte = 1");
    let refused = expect_exit(
        &with_file(
            &broker,
            "register",
            "orders",
            &text(&senseless),
            &["--rules", "enforce", "--force"],
        ),
        1,
    );
    contains_all(&refused, &["schema-invalid", "order.proto:4", "email"]);
    contains_all(&fails(&broker, 1, &["queue", "info", "orders"]), &["queue-not-found"]);
    contains_all(
        &register(&broker, "orders", &senseless, &[]),
        &["warning: order.proto:4", "1 value rule;"],
    );

    // Errors use each queue's own, newest text, even if the same contract is on other lines
    // elsewhere.
    register(&broker, "others", &format!("\n\n{senseless}"), &[]);
    contains_all(
        &fails(&broker, 1, &["queue", "update", "others", "--rules", "enforce"]),
        &["order.proto:6"],
    );
    register(&broker, "orders", &format!("\n{senseless}"), &[]);
    contains_all(
        &fails(&broker, 1, &["queue", "update", "orders", "--rules", "enforce"]),
        &["order.proto:5"],
    );
    register(&broker, "orders", ORDER, &["--rules", "enforce"]);
    contains_all(
        &fails(&broker, 1, &["schema", "rollback", "orders", "--version", "1", "--force"]),
        &["order.proto:5"],
    );
}

#[test]
fn a_predefined_rule_keeps_the_expression_that_its_queue_got_first() {
    let file = |limit: u8| {
        format!(
            "syntax = \"proto2\"; import \"buf/validate/validate.proto\";
            extend buf.validate.Int64Rules {{
              optional bool small = 1801 [(buf.validate.predefined).cel = {{ id: \"small\", expression: \"this < {limit}\" }}];
            }}
            message Order {{ optional string email = 1; optional int64 total_cents = 2 [(buf.validate.field).int64.(small) = true]; }}"
        )
    };
    let mut broker = Broker::start(&["--rules", "warn"]);
    expect_exit(&with_file(&broker, "register", "narrow", &file(10), &[]), 0);
    expect_exit(&with_file(&broker, "register", "wide", &file(100), &["--rules", "enforce"]), 0);
    contains_all(
        &expect_exit(&with_file(&broker, "register", "narrow", &file(100), &[]), 0),
        &["(small)", "no effect"],
    );
    contains_all(
        &expect_exit(&with_file(&broker, "register", "wide", &file(10), &["--force"]), 1),
        &["(small)", "another field number"],
    );
    run_ok(&broker, &["queue", "update", "narrow", "--rules", "enforce"]);
    for _ in 0..2 {
        let mut raw = Raw::hello(broker.address);
        assert_eq!(errors(&raw.publish(&publish("narrow", &[order(50)]))), ["schema-violation"]);
        assert_eq!(errors(&raw.publish(&publish("wide", &[order(50)]))), [""]);
        broker.kill();
        broker.restart();
    }

    contains_all(
        &expect_exit(
            &with_file(
                &broker,
                "register",
                "narrow",
                &file(100).replace("1801", "1802"),
                &["--force"],
            ),
            0,
        ),
        &["version 2 (new)"],
    );
}

#[test]
fn validate_lists_all_violations_and_fails_only_under_enforce() {
    let broker = Broker::start(&["--rules", "warn"]);
    let registered = post(
        &broker,
        "/schemas/orders",
        &json!({"files": {"order.proto": text(ORDER)}, "rules": "off"}),
    )
    .ok();
    assert_eq!(
        (&registered["verdict"]["value_rules"], &registered["verdict"]["rules"]),
        (&json!(2), &json!("off"))
    );

    post(
        &broker,
        "/schemas/orders",
        &json!({"files": {"order.proto": text(ORDER)}, "rules": "on"}),
    )
    .problem(400, "invalid-argument");
    let validate = ["schema", "validate", "orders", r#"{"email": "a"}"#];
    let body = json!({"body": {"email": "a"}});
    let rules = |answer: &Value| {
        answer["violations"]
            .as_array()
            .expect("a list")
            .iter()
            .map(|one| one["rule"].clone())
            .collect::<Vec<_>>()
    };
    contains_all(&run_ok(&broker, &validate), &["accepted", "string.email", "int64.gt"]);
    let verdict = &json_lines(&broker, &[&validate[..], &["--json"]].concat())[0];
    assert_eq!((&verdict["accepted"], &verdict["violation"]), (&json!(true), &Value::Null));
    assert_eq!(rules(verdict), ["string.email", "int64.gt"]);
    assert_eq!(
        rules(&post(&broker, "/schemas/orders/validate", &body).ok()),
        ["string.email", "int64.gt"]
    );

    run_ok(&broker, &["queue", "update", "orders", "--rules", "enforce"]);
    contains_all(&fails(&broker, 1, &validate), &["schema-violation", "string.email", "int64.gt"]);
    assert_eq!(
        rules(&post(&broker, "/schemas/orders/validate", &body).problem(422, "schema-violation")),
        ["string.email", "int64.gt"]
    );
}

#[test]
fn a_stricter_rule_is_reported_and_refuses_a_version_only_under_enforce() {
    let broker = Broker::start(&["--rules", "warn", "--compatibility", "wire-json,full,all"]);
    register(&broker, "orders", ORDER, &[]);
    Raw::hello(broker.address).publish(&publish("orders", &[order(5), order(50), order(7)]));
    let stricter = text(&ORDER.replace("gt = 0", "gt = 10"));
    let report = [
        "Order.total_cents",
        "value-rule-stricter",
        "int64.gt = 10",
        "order.proto:5",
        "2 of 3 messages would break a value rule",
    ];
    contains_all(
        &expect_exit(&with_file(&broker, "check", "orders", &stricter, &["--last", "10"]), 0),
        &report,
    );
    let checked =
        post(&broker, "/schemas/orders/check", &json!({"files": {"order.proto": stricter}})).ok();
    assert_eq!(
        (&checked["allowed"], &checked["warnings"][0]["rule"]),
        (&json!(true), &json!("value-rule-stricter"))
    );

    run_ok(&broker, &["queue", "update", "orders", "--rules", "enforce"]);
    contains_all(
        &expect_exit(&with_file(&broker, "check", "orders", &stricter, &["--last", "10"]), 1),
        &report,
    );
    contains_all(
        &expect_exit(&with_file(&broker, "register", "orders", &stricter, &[]), 1),
        &["schema-incompatible", "value-rule-stricter"],
    );
    expect_exit(&with_file(&broker, "register", "orders", &stricter, &["--force"]), 0);

    // This is still stricter than the first version, but that version's rules no longer apply.
    assert!(
        !register(&broker, "orders", &ORDER.replace("gt = 0", "gt = 5"), &[])
            .contains("value-rule-stricter")
    );

    contains_all(
        &fails(&broker, 1, &["schema", "rollback", "orders", "--version", "2"]),
        &["value-rule-stricter"],
    );
}

#[test]
fn contract_breaking_warns_of_a_stricter_rule_and_exits_with_0() {
    let home = tempfile::tempdir().expect("a temporary directory");
    for (folder, fields) in [("old", PLAIN), ("new", ORDER)] {
        fs::create_dir(home.path().join(folder)).expect("the folder takes folders");
        fs::write(home.path().join(folder).join("order.proto"), text(fields))
            .expect("the folder takes files");
    }
    let args =
        ["schema", "breaking", "--from", "new", "--against", "./old", "--annotations", "github"];
    let output = Command::new(binary()).args(args).current_dir(home.path()).finish();
    contains_all(
        &expect_exit(&output, 0),
        &["::warning ", "line=5,", "value-rule-stricter", "string.email = true"],
    );
}

#[test]
fn slow_rules_do_not_hold_up_another_client() {
    let broker = Broker::start_with(&[], &[("TOKIO_WORKER_THREADS", "1")]);
    register(&broker, "slow", SLOW, &[]);
    let mut slow = Raw::hello(broker.address);
    let mut other = Raw::hello(broker.address);
    let before = broker.cpu();
    slow.send(Opcode::Publish, None, &publish("slow", &vec![numbers(); 30_000]));
    until("the broker evaluates", || broker.cpu() > before + 50);
    assert_eq!(errors(&other.publish(&publish("other", &[order(1)]))), [""]);
    assert_eq!(other.info("slow").depth, 0, "the other client came first");
}

#[test]
fn a_publish_with_slow_rules_yields_memory_to_another_client() {
    let broker = Broker::start(&["--memory-budget", "32MiB"]);
    for (rules, last) in [("warn", ""), ("enforce", "overloaded")] {
        register(&broker, "slow", SLOW, &["--rules", rules]);
        let mut slow = Raw::hello(broker.address);
        let mut other = Raw::hello(broker.address);
        let before = broker.cpu();
        slow.send(Opcode::Publish, None, &publish("slow", &vec![numbers(); 30_000]));
        until("the broker evaluates", || broker.cpu() > before + 50);
        assert_eq!(errors(&other.publish(&publish("other", &vec![vec![0; 900_000]; 5]))), [""; 5]);
        assert_eq!(
            errors(&slow.expect::<wire::PublishAck>(Opcode::PublishAck).results).last(),
            Some(&last)
        );
    }
}

#[test]
fn a_redrive_with_slow_rules_completes_in_steps() {
    let broker = Broker::start(&["--rules", "warn", "--on-invalid", "dlq"]);
    register(&broker, "slow", "string numbers = 1;", &[]);
    let mut raw = Raw::hello(broker.address);
    let not_text = [numbers(), vec![0x0a, 2, 0x80, 1]].concat();
    assert!(
        raw.publish(&publish("slow", &vec![not_text; 200]))
            .iter()
            .all(|result| result.dead_lettered)
    );

    register(&broker, "slow", SLOW, &["--force"]);
    let redrive = wire::Redrive {
        letters: Some(wire::DeadLetters { queue: "slow".into(), ..Default::default() }),
        ..Default::default()
    };
    let first: wire::Redriven = raw.ask(Opcode::Redrive, &redrive, Opcode::Redriven);
    assert_eq!(first.next_seq, Some(first.redriven), "{first:?}");
    expect_exit(&broker.run(&["dlq", "redrive", "slow"]), 0);
    // The first connection sends no heartbeats, so a slow redrive may have outlasted it.
    assert_eq!(Raw::hello(broker.address).info("slow").depth, 200);
}

#[test]
fn contracts_of_an_older_version_load_as_before() {
    let home = tempfile::tempdir().expect("a temporary directory");
    let archive =
        Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/data/contracts/stored-by-a5a4c78.tar.xz");
    assert!(
        Command::new("tar")
            .arg("-xJf")
            .arg(archive)
            .arg("-C")
            .arg(home.path())
            .status()
            .expect("tar is installed")
            .success()
    );

    let mut broker = Broker::start_via(Vec::new(), home.path().to_owned());
    for queue in ["wrong-type", "pattern", "cel", "sound", "reserved"] {
        run_ok(&broker, &["queue", "create", queue]);
        run_ok(&broker, &["publish", queue, "{}"]);
        assert_eq!(
            (rules_of(&broker, queue), Raw::hello(broker.address).info(queue).depth),
            ("off".to_owned(), 2)
        );
        assert_eq!(refusals(&broker, queue), []);
    }

    for queue in ["wrong-type", "pattern", "cel"] {
        contains_all(
            &fails(&broker, 1, &["queue", "update", queue, "--rules", "enforce"]),
            &[&format!("{queue}.proto:4")],
        );
    }

    run_ok(&broker, &["queue", "create", "new"]);
    assert_eq!(rules_of(&broker, "new"), "enforce");
    run_ok(&broker, &["queue", "update", "reserved", "--rules", "enforce", "--max-in-flight", "5"]);
    broker.kill();
    broker.restart();
    contains_all(&fails(&broker, 1, &["publish", "reserved", "{}"]), &["string.min_len"]);
    run_ok(&broker, &["queue", "update", "reserved", "--rules", "warn"]);
    broker.kill();
    broker.restart();
    assert_eq!(rules_of(&broker, "reserved"), "warn");
}

#[test]
fn registration_warns_of_nested_loops_unless_the_list_is_bounded() {
    let broker = Broker::start(&[]);
    contains_all(
        &register(&broker, "slow", SLOW, &["--rules", "enforce"]),
        &["warning: Order.numbers: the rule `sums` has a loop in a loop"],
    );
    let short = SLOW.replace("}]", "}, (buf.validate.field).repeated.max_items = 20]");
    assert!(!register(&broker, "short", &short, &["--rules", "enforce"]).contains("warning"));
}
