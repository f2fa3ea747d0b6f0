//! The queue option `--groups declared`: consumers cannot create groups through any interface.

use qwerq_proto::{Opcode, wire};

use crate::support::broker::Broker;
use crate::support::cli::{contains_all, fails, run_ok};
use crate::support::http::ask;
use crate::support::raw::Raw;

fn consume(queue: &str, group: &str) -> wire::Consume {
    wire::Consume {
        subscription: 9,
        queue: queue.to_owned(),
        group: group.to_owned(),
        ..wire::Consume::default()
    }
}

fn groups(raw: &mut Raw, queue: &str) -> Vec<String> {
    raw.info(queue).groups.into_iter().map(|group| group.name).collect()
}

#[test]
fn an_undeclared_group_is_refused_with_a_hint_on_every_route() {
    let broker = Broker::start(&[]);
    run_ok(&broker, &["queue", "create", "orders", "--groups", "declared"]);
    let mut raw = Raw::hello(broker.address);
    raw.publish_payloads("orders", &[b"before the first group"]);
    raw.send(Opcode::Consume, None, &consume("orders", "billing"));
    contains_all(
        &raw.expect_error("group-not-declared").message,
        &["no group `billing`", "`qwer-q group create billing -q orders`"],
    );

    run_ok(&broker, &["group", "create", "billing", "-q", "orders"]);
    run_ok(&broker, &["group", "create", "mailer", "-q", "orders"]);
    raw.send(Opcode::Consume, None, &consume("orders", "biling"));
    let error = raw.expect_error("group-not-declared");
    contains_all(&error.message, &["no group `biling`", "(`billing`, `mailer`)", "qwerq.toml"]);
    assert_eq!((error.subscription, &*error.details["group"]), (Some(9), "biling"));

    raw.send(Opcode::Consume, None, &consume("orders", ""));
    raw.expect_error("group-required");
    raw.send(
        Opcode::Fetch,
        None,
        &wire::Fetch {
            queue: "orders".to_owned(),
            group: "biling".to_owned(),
            ..wire::Fetch::default()
        },
    );
    raw.expect_error("group-not-declared");
    let json = [("content-type", "application/json")];
    ask(broker.http, "POST", "/api/v1/queues/orders/fetch", &json, br#"{"group": "biling"}"#)
        .problem(404, "group-not-declared");
    contains_all(
        &fails(&broker, 1, &["consume", "orders", "-g", "biling", "--ack"]),
        &["group-not-declared", "`billing`"],
    );

    assert_eq!(groups(&mut raw, "orders"), ["billing", "mailer"]);
    raw.consume("orders", "billing", 1);
    assert_eq!(raw.take_one().payload, "before the first group");
}

#[test]
fn a_consume_pipelined_behind_the_option_change_creates_no_group() {
    let broker = Broker::start(&[]);
    let mut raw = Raw::hello(broker.address);
    let options = Some(wire::QueueOptions {
        groups: Some("declared".to_owned()),
        ..wire::QueueOptions::default()
    });
    raw.send(
        Opcode::Consume,
        None,
        &wire::Consume { subscription: 1, ..consume("orders", "early") },
    );
    raw.send(
        Opcode::QueueUpdate,
        None,
        &wire::QueueUpdate { name: "orders".to_owned(), options, ..wire::QueueUpdate::default() },
    );
    raw.send(Opcode::Consume, None, &consume("orders", "late"));
    let _: wire::ConsumeAck = raw.expect(Opcode::ConsumeAck);
    let _: wire::QueueInfo = raw.expect(Opcode::QueueInfoResponse);
    raw.expect_error("group-not-declared");
    assert_eq!(groups(&mut raw, "orders"), ["early"]);
    run_ok(&broker, &["queue", "update", "orders", "--groups", "auto"]);
    assert!(!raw.consume_as(&consume("orders", "late")).group_existed);
}

#[test]
fn readers_without_a_group_and_consumers_of_dead_letters_need_no_declaration() {
    let broker = Broker::start(&["--groups", "declared"]);
    run_ok(&broker, &["queue", "create", "events", "--mode", "stream"]);
    let mut reader = Raw::hello(broker.address);
    reader.send(Opcode::Consume, None, &consume("events", "billing"));
    reader.expect_error("group-not-declared");
    reader.consume("events", "", 1);
    let mut raw = Raw::hello(broker.address);
    raw.publish_payloads("events", &[b"read"]);
    assert_eq!(reader.take_one().payload, "read");

    raw.publish_payloads("orders", &[b"bad"]);
    run_ok(&broker, &["group", "create", "billing", "-q", "orders"]);
    raw.consume("orders", "billing", 1);
    let bad = raw.take_one();
    raw.settle(Opcode::Reject, &bad, wire::Settle::default());
    assert_eq!(raw.dead_letters("orders").len(), 1);
    raw.consume_as(&consume("orders.dlq", "triage"));
    assert_eq!(raw.take_one().payload, "bad");
}
