//! A queue with only a name and a type loses and corrupts nothing, and a stored queue keeps the
//! values that it was created with.

use qwerq_proto::{Opcode, wire};
use serde_json::{Value, json};

use super::{apply, exits_with, export_and_compare, queue};
use crate::support::broker::Broker;
use crate::support::cli::{contains_all, fails, json_lines, run_ok, words};
use crate::support::http::ask;
use crate::support::patience::until_count;
use crate::support::project::Project;
use crate::support::raw::{Raw, header};

const OPTIONS: [&str; 6] = [
    "max_deliveries",
    "retry_backoff_first_ms",
    "retry_backoff_max_ms",
    "rules",
    "on_incompatible",
    "on_unmatched",
];

/// The flags for the values of [`lenient`].
const LENIENT_FLAGS: &str = "--max-deliveries 5 --retry-backoff 1s..60s --rules warn \
    --on-incompatible deliver --on-unmatched drop";

const PLAIN: &str = "string region = 1; int64 total_cents = 2;";
const INVALID_RULE: &str = "string region = 1 [(buf.validate.field).int64.gt = 0];";

fn safe() -> Value {
    json!([30, 1_000, 3_600_000, "enforce", "dlq", "dlq"])
}

fn lenient() -> Value {
    json!([5, 1_000, 60_000, "warn", "deliver", "drop"])
}

fn options(broker: &Broker, queue: &str) -> Value {
    let info = json_lines(broker, &["queue", "info", queue, "--json"]).remove(0);
    OPTIONS.iter().map(|name| info["options"][name].clone()).collect()
}

fn write_order(project: &Project, fields: &str) {
    let imports = "syntax = \"proto3\"; import \"buf/validate/validate.proto\";";
    project.write("order.proto", &format!("{imports} message Order {{ {fields} }}"));
}

/// A repository with the queue `orders`, whose table also has `keys`.
fn repository(fields: &str, keys: &str) -> Project {
    let project = Project::new(&(queue("orders", "Order") + keys));
    write_order(&project, fields);
    project
}

fn dead_letter_reasons(broker: &Broker) -> Vec<String> {
    let letters = Raw::hello(broker.address).dead_letters("orders");
    let reason = |letter| header(letter, "qwerq-reason").expect("a reason").to_owned();
    letters.iter().map(reason).collect()
}

#[test]
fn every_way_to_create_a_queue_gives_it_the_safe_defaults() {
    let broker = Broker::start(&[]);
    let project = repository(PLAIN, "");
    apply(&broker, &project, &[]);
    for line in [
        "queue create created",
        "queue create events --mode stream",
        "publish published hello",
        "contract register registered -p order.proto -m Order",
    ] {
        exits_with(0, &broker, &project, &words(line));
    }
    Raw::hello(broker.address).consume("consumed", "", 1);
    let json = [("content-type", "application/json")];
    ask(
        broker.http,
        "POST",
        "/api/v1/queues/posted/messages",
        &json,
        br#"{"payload_text": "hello"}"#,
    );

    for name in ["orders", "created", "events", "published", "registered", "consumed", "posted"] {
        assert_eq!(options(&broker, name), safe(), "{name}");
    }
}

#[test]
fn a_failing_message_gets_thirty_attempts() {
    let broker = Broker::start(&[]);
    run_ok(&broker, &words("publish orders hello"));
    let mut consumer = Raw::hello(broker.address);
    consumer.consume("orders", "", 1);

    for attempt in 1..=30 {
        let delivered = consumer.take_one();
        assert_eq!(delivered.attempt, attempt);
        // The delay replaces the backoff, which would take hours.
        let nack = wire::Settle {
            lease_ids: vec![delivered.lease_id],
            delay_ms: Some(0),
            ..wire::Settle::default()
        };
        consumer.send(Opcode::Nack, None, &nack);
    }

    until_count("the dead letter arrives", 1, || dead_letter_reasons(&broker).len() as u64);
    assert_eq!(dead_letter_reasons(&broker), ["max-deliveries"]);
}

#[test]
fn a_value_that_breaks_a_rule_is_refused() {
    let broker = Broker::start(&[]);
    let fields = "int64 total_cents = 1 [(buf.validate.field).int64.gt = 0];";
    apply(&broker, &repository(fields, ""), &[]);

    let refusal = fails(&broker, 1, &["publish", "orders", r#"{"totalCents": -5}"#]);
    contains_all(&refusal, &["schema-violation", "int64.gt"]);
    run_ok(&broker, &["publish", "orders", r#"{"totalCents": 5}"#]);
}

#[test]
fn a_rule_that_cannot_be_enforced_is_refused_with_a_remedy_that_works() {
    let broker = Broker::start(&[]);
    let project = repository(INVALID_RULE, "");
    contains_all(&exits_with(1, &broker, &project, &["apply"]), &["set `rules = \"warn\"`"]);
    apply(&broker, &repository(INVALID_RULE, "rules = 'warn'\n"), &[]);

    run_ok(&broker, &words("queue create old"));
    for (name, verb) in [("new", "create"), ("old", "update")] {
        let register = format!("contract register {name} -p order.proto -m Order");
        let remedy = format!("queue {verb} {name} --rules warn");
        contains_all(&exits_with(1, &broker, &project, &words(&register)), &[&remedy]);
        run_ok(&broker, &words(&remedy));
        exits_with(0, &broker, &project, &words(&register));
    }
}

#[test]
fn apply_plans_a_new_queue_with_the_defaults_of_its_broker() {
    let broker = Broker::start(&words(LENIENT_FLAGS));
    apply(&broker, &repository(INVALID_RULE, ""), &[]);
    assert_eq!(options(&broker, "orders"), lenient());
}

#[test]
fn a_value_that_the_consumer_would_misread_becomes_a_dead_letter() {
    let broker = Broker::start(&[]);
    let project = repository(PLAIN, "");
    apply(&broker, &project, &[]);
    for body in [r#"{"totalCents": -500}"#, r#"{"totalCents": 99}"#] {
        run_ok(&broker, &["publish", "orders", body]);
    }
    write_order(&project, &PLAIN.replace("int64", "uint64"));
    apply(&broker, &project, &["--force", "orders"]);

    let mut consumer = Raw::hello(broker.address);
    let contract = consumer.info("orders").contract.expect("a contract").fingerprint;
    let queue = "orders".to_owned();
    consumer.consume_as(&wire::Consume { subscription: 1, queue, contract, ..Default::default() });

    assert_eq!(consumer.take_one().payload, [0x10, 99][..]);
    until_count("the dead letter arrives", 1, || dead_letter_reasons(&broker).len() as u64);
    assert_eq!(dead_letter_reasons(&broker), ["incompatible"]);
}

#[test]
fn an_unmatched_message_becomes_a_dead_letter_except_in_a_stream() {
    let group = "group = [{ name = 'eu', where = 'region == \"EU\"' }]\n";
    let stream = queue("events", "Order") + "mode = 'stream'\n" + group;
    let broker = Broker::start(&[]);
    apply(&broker, &repository(PLAIN, &(group.to_owned() + &stream)), &[]);

    for name in ["events", "orders"] {
        for body in [r#"{"region": "UK"}"#, r#"{"region": "EU"}"#] {
            run_ok(&broker, &["publish", name, body]);
        }
        contains_all(&run_ok(&broker, &["consume", name, "-g", "eu", "-n", "1"]), &["EU"]);
    }

    until_count("the dead letter arrives", 1, || dead_letter_reasons(&broker).len() as u64);
    assert_eq!(dead_letter_reasons(&broker), ["unmatched"]);
    let mut raw = Raw::hello(broker.address);
    assert_eq!(raw.stored("events").len(), 2);
    assert!(json_lines(&broker, &words("dlq list events --json")).is_empty());
}

#[test]
fn a_stored_queue_keeps_its_values_until_it_is_pruned() {
    let mut former = Broker::start(&words(LENIENT_FLAGS));
    let project = repository(PLAIN, "");
    apply(&former, &project, &[]);
    former.kill();

    let broker = Broker::start_via(Vec::new(), former.data().to_owned());
    apply(&broker, &project, &[]);
    assert_eq!(options(&broker, "orders"), lenient());
    export_and_compare(&broker);

    apply(&broker, &project, &["--prune"]);
    assert_eq!(options(&broker, "orders"), safe());
    let (exported, _) = export_and_compare(&broker);
    assert!(!exported.read("qwerq.toml").contains("max_deliveries"));
}
