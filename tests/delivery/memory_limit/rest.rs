//! REST near the memory limit: responses stay complete, and large contracts are accepted.

use std::net::SocketAddr;

use serde_json::{Value, json};

use super::{LIMIT, fill};
use crate::support::broker::Broker;
use crate::support::cli::{run_ok, words};
use crate::support::http::{Answer, ask};
use crate::support::raw::Raw;

pub(super) fn send(http: SocketAddr, method: &str, path: &str, body: &Value) -> Answer {
    let body = if body.is_null() { String::new() } else { body.to_string() };
    ask(http, method, path, &[("Content-Type", "application/json")], body.as_bytes())
}

fn get(broker: &Broker, path: &str) -> Answer {
    send(broker.http, "GET", path, &Value::Null)
}

/// Returns the registration of a type with lists of `parts` other types, which have ten fields
/// each.
pub(super) fn contract(name: &str, parts: usize) -> Value {
    let fields: Vec<_> = (1..=10).map(|n| format!("string field_{n} = {n};")).collect();
    let lists: Vec<_> = (1..=parts).map(|n| format!("repeated Part{n} part_{n} = {n};")).collect();
    let mut text = format!("syntax = 'proto3'; message {name} {{ {} }}", lists.concat());
    for n in 1..=parts {
        text.push_str(&format!("message Part{n} {{ {} }}", fields.concat()));
    }
    json!({ "files": { "shop.proto": text }, "message_type": name })
}

#[test]
fn a_full_broker_answers_in_pieces_and_accepts_large_contracts() {
    let broker = Broker::start(&["--memory-limit", &LIMIT.to_string(), "--durability", "none"]);
    let post = |path: &str, body: &Value| send(broker.http, "POST", path, body);
    let document = json!({ "part1": [{ "field1": "a".repeat(50_000) }] });
    assert!(post("/api/v1/schemas/catalogs", &contract("Catalog", 1)).status < 300);
    for _ in 0..20 {
        post("/api/v1/queues/catalogs/messages", &json!({ "body": document })).ok();
    }
    let mut client = Raw::hello(broker.address);
    client.create("reminders", Default::default());
    for number in 0..400 {
        client.create(&format!("q{number:0100}"), Default::default());
    }
    let whole = get(&broker, "/api/v1/asyncapi.json").ok();
    let whole_page = get(&broker, "/api/v1/queues/catalogs/messages?limit=30").ok();
    fill(&mut client, 0);

    let in_pieces = get(&broker, "/api/v1/asyncapi.json");
    assert_eq!(in_pieces.header("transfer-encoding"), Some("chunked"));
    assert_eq!(in_pieces.ok(), whole);

    let listed = get(&broker, "/api/v1/queues/catalogs/messages?limit=30");
    assert_eq!(listed.header("transfer-encoding"), Some("chunked"));
    assert_eq!(listed.ok(), whole_page);
    assert_eq!(whole_page["messages"][19]["body"], document);

    let fetched = post("/api/v1/queues/catalogs/fetch", &json!({ "max": 20 })).ok();
    let messages = fetched["messages"].as_array().expect("a list");
    assert!((1..20).contains(&messages.len()), "{} messages", messages.len());
    assert!(messages.iter().all(|message| message["body"] == document));

    let registered = post("/api/v1/schemas/large", &contract("Large", 400));
    assert!(registered.status < 300, "{}", registered.text());
}

#[test]
fn a_full_broker_finds_a_dead_letter_behind_large_ones_in_a_named_queue() {
    let broker = Broker::start(&["--memory-limit", &LIMIT.to_string(), "--durability", "none"]);
    let post = |path: &str, body: Value| send(broker.http, "POST", path, &body).ok();
    run_ok(&broker, &words("queue create failed"));
    run_ok(&broker, &words("queue create scans --dead-letter-queue failed"));

    let mut path = String::new();
    for _ in 0..3 {
        post("/api/v1/queues/scans/messages", json!({ "payload_base64": "A".repeat(400_000) }));
        let fetched = post("/api/v1/queues/scans/fetch", json!({}));
        let message = &fetched["messages"][0];
        post("/api/v1/queues/scans/reject", json!({ "lease_ids": [message["lease_id"]] }));
        path = format!("/api/v1/queues/scans/dlq?id={}", message["id"].as_str().expect("an id"));
    }
    fill(&mut Raw::hello(broker.address), 0);

    let page = get(&broker, &path).ok();
    assert_eq!(page["letters"].as_array().expect("a list").len(), 1);
}
