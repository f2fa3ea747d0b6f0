//! The recent refusals of a queue, as REST and the command line list them.

use qwerq_proto::{Opcode, wire};
use serde_json::{Value, json};

use super::{JSON, get, post, register_order, send};
use crate::rights::{self, ADMIN, request, token};
use crate::support::broker::Broker;
use crate::support::cli::{contains_all, fails, json_lines, run_ok};
use crate::support::http::ask;
use crate::support::patience::until;
use crate::support::raw::Raw;

/// An order whose `id` is a number.
const WRONG_ID: &[u8] = b"\x08\x01";

pub(super) fn named(broker: &Broker, name: &str) -> Raw {
    let mut raw = Raw::connect(broker.address);
    let hello = wire::Hello {
        min_protocol: 1,
        max_protocol: 1,
        client_name: name.to_owned(),
        ..wire::Hello::default()
    };
    raw.ask::<wire::HelloAck>(Opcode::Hello, &hello, Opcode::HelloAck);
    raw
}

fn refusals(broker: &Broker, queue: &str) -> Vec<Value> {
    serde_json::from_value(
        get(broker, &format!("/api/v1/queues/{queue}/refusals")).ok()["refusals"].take(),
    )
    .expect("a list")
}

/// Client, outcome, code, field and count of each row.
fn rows(broker: &Broker, queue: &str) -> Value {
    refusals(broker, queue)
        .iter()
        .map(|row| json!([row["client"], row["outcome"], row["code"], row["field"], row["count"]]))
        .collect()
}

#[test]
fn refusals_are_grouped_by_client_code_and_field() {
    let broker = Broker::start(&[]);
    register_order(&broker, "orders");
    contains_all(&run_ok(&broker, &["queue", "refusals", "orders"]), &["orders has no refusals"]);
    let mut shop = named(&broker, "shop");
    let mut till = named(&broker, "till\x1b[2J\n");
    shop.publish_payloads("orders", &[WRONG_ID, b"", WRONG_ID, b"\x12\x00"]);
    till.publish_payloads("orders", &[WRONG_ID]);
    shop.publish_payloads("orders", &[WRONG_ID]);
    let expected = json!([
        ["shop", "refused", "schema-violation", "id", 3],
        ["till\x1b[2J\n", "refused", "schema-violation", "id", 1],
        ["shop", "refused", "schema-violation", "quantity", 1],
    ]);
    assert_eq!(rows(&broker, "orders"), expected);

    let listed = refusals(&broker, "orders");
    assert_eq!(json_lines(&broker, &["queue", "refusals", "orders", "--json"]), listed);
    assert_eq!(
        (&listed[0]["payload_base64"], &listed[0]["payload_text"]),
        (&json!("CAE="), &Value::Null)
    );
    assert!(listed[0]["first_at"].as_str() <= listed[1]["last_at"].as_str(), "{listed:?}");

    let shown = run_ok(&broker, &["queue", "refusals", "-q", "orders"]);
    contains_all(
        &shown,
        &[
            "3 messages refused: schema-violation at field id\n",
            "shop from 127.0.0.1:",
            r"2 B: \x08\x01",
            r"till\u001b[2J\n",
        ],
    );

    assert_eq!(send(&broker, "DELETE", "/api/v1/queues/orders", &json!({})).status, 204);
    contains_all(
        &fails(&broker, 1, &["queue", "refusals", "orders"]),
        &["there is no queue `orders`"],
    );
    register_order(&broker, "orders");
    assert_eq!(rows(&broker, "orders"), json!([]));
}

#[test]
fn json_that_rest_refuses_is_listed_without_its_indexes_and_keys() {
    let broker = Broker::start(&[]);
    let cart = "syntax = \"proto3\"; message Line { int32 units = 1; } message Cart { repeated \
        Line lines = 1; map<string, Line> gifts = 2; }";
    post(
        &broker,
        "/api/v1/schemas/carts",
        &json!({"files": {"cart.proto": cart}, "message_type": "Cart"}),
    )
    .ok();
    let publish = |body: &str| {
        ask(
            broker.http,
            "POST",
            "/api/v1/queues/carts/messages",
            &[JSON, ("user-agent", "web")],
            body.as_bytes(),
        )
    };
    publish("{").problem(400, "invalid-argument");
    let gift = |key: String| json!({"body": {"gifts": {key: {"units": "many"}}}});
    publish(
        &(0..100)
            .map(|n| gift(format!("for [{n}]!")))
            .chain([json!({"body": {}})])
            .collect::<Value>()
            .to_string(),
    )
    .ok();
    let line = r#"{"body": {"lines": [{}, {"units": true}]}}"#;
    publish(line).problem(422, "schema-violation");
    let expected = json!([
        ["web", "refused", "schema-violation", "lines.units", 1],
        ["web", "refused", "schema-violation", "gifts.units", 100],
        ["web", "refused", "invalid-argument", null, 1],
    ]);
    assert_eq!(rows(&broker, "carts"), expected);
    assert_eq!(refusals(&broker, "carts")[0]["payload_text"], line);
}

#[test]
fn full_queues_large_messages_and_missing_queues_are_listed() {
    let broker = Broker::start(&["--auto-create", "false"]);
    run_ok(&broker, &["queue", "create", "jobs", "--max-messages", "1"]);
    let mut shop = named(&broker, "shop");
    let large = vec![b'x'; 8 << 20];
    shop.publish_payloads("jobs", &[b"1", b"2", b"3", &large]);
    assert_eq!(
        rows(&broker, "jobs"),
        json!([
            ["shop", "refused", "message-too-large", null, 1],
            ["shop", "refused", "queue-full", null, 2]
        ])
    );

    let too_large = &refusals(&broker, "jobs")[0];
    assert_eq!(
        (&too_large["payload_text"], &too_large["payload_bytes"]),
        (&json!("x".repeat(256)), &json!(8 << 20))
    );

    for n in 0..300 {
        shop.publish_payloads(&format!("job{n}"), &[b"1", b"2"]);
    }
    assert_eq!(rows(&broker, "job299"), json!([["shop", "refused", "queue-not-found", null, 2]]));
    assert_eq!(refusals(&broker, "jobs").len(), 2, "names of no queue push out no queue");

    run_ok(&broker, &["schedule", "create", "tick", "-q", "jobs", "--every", "1s", "--body", "{}"]);
    until("the schedule is refused", || refusals(&broker, "jobs").len() == 3);
    assert_eq!(
        rows(&broker, "jobs")[0],
        json!(["schedule tick", "refused", "queue-full", null, 1])
    );
}

#[test]
fn dead_letters_unknown_contracts_and_calls_are_listed() {
    let broker = Broker::start(&["--on-invalid", "dlq"]);
    register_order(&broker, "orders");
    let mut shop = named(&broker, "shop");
    let publish = |payloads: &[&'static [u8]]| {
        let items = payloads.iter().map(|payload| wire::PublishItem {
            payload: (*payload).into(),
            ..wire::PublishItem::default()
        });
        wire::Publish {
            queue: "orders".to_owned(),
            items: items.collect(),
            ..wire::Publish::default()
        }
    };
    shop.publish(&publish(&[WRONG_ID]));
    shop.publish(&wire::Publish { contract: vec![7; 32].into(), ..publish(&[b"", b""]) });
    shop.publish(&wire::Publish { atomic: true, ..publish(&[b"", b"\x12\x00"]) });
    for payload in [WRONG_ID, b""] {
        shop.send(
            Opcode::Call,
            Some(1),
            &wire::Call {
                queue: "orders".to_owned(),
                payload: payload.into(),
                ..wire::Call::default()
            },
        );
        shop.expect::<wire::Error>(Opcode::Error);
    }

    post(&broker, "/api/v1/queues/orders/call", &json!({"body": {"state": "LOST"}}))
        .problem(422, "schema-violation");
    let expected = json!([
        ["http", "refused", "schema-violation", "state", 1],
        ["shop", "refused", "no-responders", null, 1],
        ["shop", "refused", "schema-violation", "id", 1],
        ["shop", "refused", "schema-violation", "quantity", 1],
        ["shop", "accepted", "contract-unknown", null, 2],
        ["shop", "dead-lettered", "schema-violation", "id", 1],
    ]);
    assert_eq!(rows(&broker, "orders"), expected);
}

#[test]
fn a_client_without_permission_neither_adds_nor_sees_refusals() {
    let broker = rights::start();
    request(&broker, ADMIN, "PUT", "/api/v1/queues/orders", &json!({})).ok();
    let looker = token(&broker, "looker", &[("look", "orders")]);
    let publisher = token(&broker, "publisher", &[("publish", "orders")]);
    let path = "/api/v1/queues/orders/messages";
    request(&broker, &looker, "POST", path, &json!({"planted": 1})).problem(403, "forbidden");
    ask(
        broker.http,
        "POST",
        path,
        &[("authorization", &format!("Bearer {looker}")), ("content-type", "text/html")],
        b"planted",
    )
    .problem(415, "unsupported");
    let mut raw = rights::connected(&broker, &looker);
    rights::send(&mut raw, Opcode::Publish, 1);
    assert_eq!(
        rights::answer(&mut raw, 1).map_err(|error| error.name),
        Err("forbidden".to_owned())
    );

    let list = |secret: &str| {
        request(&broker, secret, "GET", "/api/v1/queues/orders/refusals", &Value::Null)
    };
    assert_eq!(list(&looker).ok(), json!({"refusals": []}));

    request(&broker, &publisher, "POST", path, &json!({})).problem(400, "invalid-argument");
    list(&publisher).problem(403, "forbidden");
    assert_eq!(list(&looker).ok()["refusals"][0]["payload_text"], "{}");
}
