//! `apply --check` for changes that harm only the stored messages with certain values.

use qwerq_proto::{Opcode, wire};

use super::{apply, exits_with, queue};
use crate::support::broker::Broker;
use crate::support::cli::{contains_all, run_ok, words};
use crate::support::patience::until;
use crate::support::project::{Project, order};
use crate::support::raw::Raw;

const CHECK: [&str; 2] = ["apply", "--check"];

fn project(config: &str, fields: &str) -> Project {
    let project = Project::new(config);
    project.write("order.proto", &order(fields));
    project
}

#[test]
fn a_oneof_member_or_enum_value_stays_while_a_message_has_it() {
    let all = "enum Size { NONE = 0; SMALL = 1; LARGE = 2; } message Box { repeated Size sizes = 1; }
        oneof kind { string card = 2; string cash = 3; } map<string, Box> boxes = 4; bool gift = 5;";
    let config = queue("orders", "shop.v1.Order");
    let without = |from, to| project(&config, &all.replace(from, to));
    let no_cash = without("string cash = 3; }", "} reserved 3; reserved 'cash';");
    let no_large = without("LARGE = 2;", "reserved 2; reserved 'LARGE';");
    let no_gift = without("bool gift = 5;", "reserved 5; reserved 'gift';");

    let broker = Broker::start(&[]);
    apply(&broker, &project(&config, all), &[]);
    let harmless = r#"{"card": "visa", "gift": true, "boxes": {"a": {"sizes": ["SMALL"]}}}"#;
    run_ok(&broker, &["publish", "orders", harmless]);
    for project in [&no_cash, &no_large, &no_gift] {
        exits_with(0, &broker, project, &CHECK);
    }

    run_ok(&broker, &["publish", "orders", r#"{"cash": ""}"#]);
    let large = r#"{"boxes": {"a": {"sizes": ["SMALL", "LARGE"]}}}"#;
    run_ok(&broker, &["publish", "orders", large, "--delay", "1h"]);
    let said = exits_with(1, &broker, &no_cash, &CHECK);
    contains_all(&said, &["string cash = 3", "[choice-removed]", "messages: 1 waiting in orders"]);
    let said = exits_with(1, &broker, &no_large, &CHECK);
    contains_all(&said, &["`LARGE = 2` is removed", "messages: 1 delayed in orders"]);
    exits_with(0, &broker, &no_gift, &CHECK);
}

/// Publishes a message, and rejects it into `failed`.
fn reject(broker: &Broker, queue: &str, body: &str) {
    let mut raw = Raw::hello(broker.address);
    let before = raw.info("failed").depth;
    run_ok(broker, &["publish", queue, body]);
    raw.consume(queue, "", 1);
    let delivered = raw.take_one();
    raw.settle(Opcode::Reject, &delivered, wire::Settle::default());
    until("it is a dead letter", || raw.info("failed").depth > before);
}

#[test]
fn only_the_queues_own_letters_in_a_shared_dead_letter_queue_count() {
    for is_typed in [false, true] {
        let broker = Broker::start(&[]);
        let register =
            |queue, fields| crate::support::project::register(&broker, queue, fields, &[]);
        run_ok(&broker, &words("queue create failed"));
        for queue in ["orders", "refunds"] {
            // The dead letter queue then has other version numbers.
            register(queue, "");
            register(queue, "int64 total = 2;");
            run_ok(&broker, &["queue", "update", queue, "--dead-letter-queue", "failed"]);
        }
        if is_typed {
            register("failed", "int64 total = 2;");
        }

        let config = queue("orders", "shop.v1.Order") + "dead_letter_queue = 'failed'\n";
        let unsigned = project(&config, "uint64 total = 2;");
        reject(&broker, "orders", r#"{"total": 5}"#);
        reject(&broker, "refunds", r#"{"total": -5}"#);
        exits_with(0, &broker, &unsigned, &CHECK);
        reject(&broker, "orders", r#"{"total": -5}"#);
        let said = exits_with(1, &broker, &unsigned, &CHECK);
        contains_all(&said, &["messages: 1 dead in orders (contract version 2)"]);
    }
}
