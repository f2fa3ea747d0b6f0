//! Requests at the limits of lists and batches, and requests in which one field multiplies another.

use qwerq_proto::{Opcode, PUBLISH_ITEMS_MAX, wire};
use serde_json::json;

use super::protocol::contract;
use super::{BUDGET_BYTES, peak_bytes};
use crate::support::broker::Broker;
use crate::support::http::{Answer, ask};
use crate::support::raw::Raw;

fn post(broker: &Broker, path: &str, body: &str) -> Answer {
    ask(
        broker.http,
        "POST",
        &format!("/api/v1/queues/orders/{path}"),
        &[("content-type", "application/json")],
        body.as_bytes(),
    )
}

fn publish(queue: &str, item: wire::PublishItem, items: usize) -> wire::Publish {
    wire::Publish { queue: queue.to_owned(), items: vec![item; items], ..wire::Publish::default() }
}

#[test]
fn a_list_above_its_limit_is_refused_unless_it_is_in_a_payload() {
    let broker = Broker::start(&[]);
    let list = |entry: &str, entries: usize| format!("[{}]", vec![entry; entries].join(","));
    for (path, body, limit) in [
        ("messages", list("{}", PUBLISH_ITEMS_MAX + 1), "65536"),
        ("ack", format!("{{\"lease_ids\": {}}}", list("\"\"", 100_000)), "100000"),
    ] {
        assert_eq!(
            post(&broker, path, &body).problem(400, "invalid-argument")["details"]["limit"],
            limit
        );
    }

    let mostly_wrong = list("{}", 10_001).replacen('[', "[{\"payload_text\": \"right\"},", 1);
    assert_eq!(
        post(&broker, "messages", &mostly_wrong).problem(400, "invalid-argument")["details"]["index"],
        "1"
    );
    assert_eq!(
        post(&broker, "messages", &format!("{{\"body\": {}}}", list("0", 200_000))).ok()["seq"],
        0
    );

    let mut raw = Raw::hello(broker.address);
    let headers = vec![wire::Header::default(); 65_537];
    raw.send(
        Opcode::Call,
        Some(1),
        &wire::Call { queue: "orders".to_owned(), headers, ..wire::Call::default() },
    );
    assert!(raw.expect_error("invalid-argument").message.contains("65537 headers, at most 65536"));
    assert_eq!(raw.info("orders").depth, 1, "the connection goes on");
}

#[test]
fn the_definitions_of_a_contract_are_counted_before_they_are_decoded() {
    let broker = Broker::start(&[]);
    let mut raw = Raw::hello(broker.address);
    let before = peak_bytes(&broker);
    let field = |number, bytes: Vec<u8>| {
        let mut encoded = Vec::new();
        prost::encoding::bytes::encode(number, &bytes, &mut encoded);
        encoded
    };
    let many = |number| field(number, Vec::new()).repeat(1_000_001);

    // Empty messages, reserved names of a message, and options of a field.
    for file in [many(4), field(4, many(10)), field(4, field(2, field(8, many(999))))] {
        raw.send(
            Opcode::SchemaRegister,
            None,
            &wire::SchemaRegister { descriptor_set: field(1, file).into(), ..contract("orders") },
        );
        assert!(raw.expect_error("schema-invalid").message.contains("the limit is 1000000"));
    }

    let check = |text: String| {
        let body =
            json!({"files": {"order.proto": format!("syntax = 'proto3'; {text}")}}).to_string();
        ask(
            broker.http,
            "POST",
            "/api/v1/schemas/orders/check",
            &[("content-type", "application/json")],
            body.as_bytes(),
        )
    };
    let list = "1,".repeat(500_000);
    let refused =
        check(format!("option go_package = '\\'/*'; message Order {{ reserved {list}1; }}"));
    assert!(
        refused.problem(422, "schema-invalid")["detail"]
            .to_string()
            .contains("the limit is 1000000")
    );
    assert_eq!(check(format!("/* {list} */ message Order {{}}")).status, 200);
    assert!(peak_bytes(&broker) - before < BUDGET_BYTES);
}

#[test]
fn a_long_text_is_not_copied_for_each_entry_of_a_list() {
    let broker = Broker::start(&[]);
    let mut raw = Raw::hello(broker.address);
    let before = peak_bytes(&broker);
    let long = "x".repeat(1 << 20);
    let refused =
        raw.publish(&publish(&format!("{long}.dlq"), wire::PublishItem::default(), 20_000));
    assert!(
        refused.len() == 20_000
            && refused.iter().all(|result| result
                .error
                .as_ref()
                .is_some_and(|error| error.name == "reserved-queue"))
    );

    raw.publish(&publish("orders", wire::PublishItem::default(), 300));
    let fetch = wire::Fetch { queue: "orders".to_owned(), max: 300, ..wire::Fetch::default() };
    let fetched: wire::Fetched = raw.ask(Opcode::Fetch, &fetch, Opcode::Fetched);
    let lease_ids = fetched.messages.into_iter().map(|message| message.lease_id).collect();
    let reject =
        wire::Settle { lease_ids, confirm: true, reason: long.clone(), ..wire::Settle::default() };
    assert_eq!(raw.ask::<wire::Settled>(Opcode::Reject, &reject, Opcode::Settled).settled, 300);

    let purge = json!({"group": long, "ids": vec!["01KBCS6XTW0000000000000001"; 300], "max": 0});
    assert_eq!(post(&broker, "dlq/purge", &purge.to_string()).ok()["purged"], 0);
    assert!(peak_bytes(&broker) - before < BUDGET_BYTES);
}

#[test]
fn entries_that_do_not_fit_one_batch_are_written_in_several() {
    let mut broker = Broker::start(&[]);
    let mut raw = Raw::hello(broker.address);
    // The files fit in a frame. With their hashes and entry headers, they exceed a journal segment.
    let source = |number: usize| wire::SourceFile {
        path: number.to_string(),
        text: format!("{number:240}"),
    };
    let register =
        wire::SchemaRegister { sources: (0..65_000).map(source).collect(), ..contract("typed") };
    let _: wire::SchemaResponse =
        raw.ask(Opcode::SchemaRegister, &register, Opcode::SchemaResponse);

    // Each dead letter with the id gets the new payload.
    let id = "01KBCS6XTW0000000000000001";
    post(
        &broker,
        "messages",
        &json!(vec![json!({"id": id, "payload_text": "old"}); 30]).to_string(),
    )
    .ok();
    let fetched = post(&broker, "fetch", r#"{"max": 30}"#).ok();
    let leases: Vec<_> = fetched["messages"]
        .as_array()
        .expect("messages")
        .iter()
        .map(|message| &message["lease_id"])
        .collect();
    post(&broker, "reject", &json!({"lease_ids": leases}).to_string()).ok();
    assert_eq!(
        post(
            &broker,
            "dlq/redrive",
            &json!({"ids": [id], "payload_text": "n".repeat(900_000)}).to_string()
        )
        .ok()["redriven"],
        30
    );

    broker.kill();
    broker.restart();
    let mut raw = Raw::hello(broker.address);
    assert_eq!(raw.info("orders").bytes, 30 * 900_000);
    let get = wire::SchemaGet { queue: "typed".to_owned(), ..wire::SchemaGet::default() };
    assert!(
        raw.ask::<wire::SchemaResponse>(Opcode::SchemaGet, &get, Opcode::SchemaResponse).sources
            == register.sources
    );
}
