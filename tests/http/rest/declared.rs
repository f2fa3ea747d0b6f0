//! Publishers and workers that declare their contract version and their name.

use serde_json::{Value, json};

use super::{get, post};
use crate::support::broker::Broker;
use crate::support::http::{Answer, ask};

const BILLS: &str = "/api/v1/queues/bills";

fn register(broker: &Broker, fields: &str, force: bool) -> Answer {
    let file = format!("syntax = \"proto3\"; message Bill {{ string id = 1; {fields} }}");
    post(broker, "/api/v1/schemas/bills", &json!({"files": {"bill.proto": file}, "force": force}))
}

/// Registers a version by force, and returns its fingerprint.
fn version(broker: &Broker, fields: &str) -> String {
    let registered = register(broker, fields, true).ok();
    registered["fingerprint"].as_str().expect("a fingerprint").to_owned()
}

fn publish(broker: &Broker, query: &str, body: &Value) -> Answer {
    post(broker, &format!("{BILLS}/messages?{query}"), &json!({"body": body}))
}

fn fetch(broker: &Broker, request: &Value) -> Value {
    post(broker, &format!("{BILLS}/fetch"), request).ok()["messages"].take()
}

#[test]
fn a_worker_gets_no_message_that_it_would_misread() {
    let broker = Broker::start(&[]);
    let old = version(&broker, "int64 seconds = 2;");
    version(&broker, "sint64 seconds = 2;");
    for id in ["a", "b"] {
        publish(&broker, "", &json!({"id": id, "seconds": 60})).ok();
    }

    let only_ids = fetch(&broker, &json!({"contract": old, "reads": ["id"]}));
    assert_eq!(only_ids[0]["body"]["id"], "a");
    let headers = [("content-type", "application/json"), ("accept", "application/x-protobuf")];
    let request = json!({"contract": old}).to_string();
    let raw = ask(broker.http, "POST", &format!("{BILLS}/fetch"), &headers, request.as_bytes());
    assert_eq!(raw.status, 204);
    let letters = get(&broker, &format!("{BILLS}/dlq")).ok();
    assert_eq!(letters["letters"][0]["body"], json!({"id": "b", "seconds": "60"}));
}

#[test]
fn json_has_the_field_names_of_the_declared_version() {
    let broker = Broker::start(&[]);
    let old = version(&broker, "int32 seconds = 2;");
    version(&broker, "int32 duration = 2;");

    let published = publish(&broker, &format!("contract={old}"), &json!({"seconds": 1})).ok();
    assert_eq!(published["version"], 1);
    publish(&broker, "", &json!({"duration": 2})).ok();
    let messages = fetch(&broker, &json!({"contract": old, "max": 2}));
    assert_eq!(messages[0]["body"], json!({"seconds": 1}));
    assert_eq!(messages[1]["body"], json!({"seconds": 2}));
}

#[test]
fn a_worker_is_listed_by_its_name_and_blocks_only_the_fields_that_it_reads() {
    let broker = Broker::start(&[]);
    let first = version(&broker, "int32 seconds = 2; string note = 3;");
    let named = json!({"contract": first, "reads": ["seconds"], "client": "billing", "client_version": "1.4"});
    fetch(&broker, &named);
    let query = format!("contract={first}&client=meter&client_version=2");
    let raw = [("content-type", "application/x-protobuf")];
    ask(broker.http, "POST", &format!("{BILLS}/messages?{query}"), &raw, b"\n\x01a").ok();

    let listed = get(&broker, "/api/v1/schemas/bills/clients").ok();
    let clients = listed["clients"].as_array().expect("a list").iter();
    let builds: Vec<_> =
        clients.map(|it| json!([it["client"], it["client_version"], it["version"]])).collect();
    assert_eq!(builds, [json!(["billing", "1.4", 1]), json!(["meter", "2", 1])]);

    let refused = register(&broker, "reserved 2; string note = 3;", false);
    assert!(
        refused.status == 409 && refused.text().contains("`billing` 1.4"),
        "{}",
        refused.text()
    );
    register(&broker, "int32 seconds = 2; reserved 3; reserved \"note\";", false).ok();
}

#[test]
fn a_refusal_shows_an_admin_the_token_and_group_of_a_worker_without_a_name() {
    const ADMIN: &str = "the-admin-token-of-this-test";
    let broker = Broker::start(&["--auth-token", ADMIN]);
    let send = |token: &str, path: &str, body: Value| {
        let bearer = format!("Bearer {token}");
        let headers = [super::JSON, ("authorization", &bearer), ("user-agent", "Ruby")];
        ask(broker.http, "POST", &format!("/api/v1/{path}"), &headers, body.to_string().as_bytes())
    };
    let token = |name, flag| {
        let created = broker.run(&["token", "create", name, flag, "bills", "--auth-token", ADMIN]);
        crate::support::cli::stdout(&created).trim().to_owned()
    };
    let contract = |fields| json!({"files": {"bill.proto": format!("syntax = \"proto3\"; message Bill {{ {fields} }}")}});
    send(ADMIN, "schemas/bills", contract("string id = 1;")).ok();
    send(&token("archiver", "--consume"), "queues/bills/fetch", json!({"group": "archive"})).ok();

    let for_admin = send(ADMIN, "schemas/bills", contract("reserved 1;"));
    let named = "in group archive with the token archiver";
    assert!(for_admin.text().contains(named), "{}", for_admin.text());
    let for_team = send(&token("team", "--contract"), "schemas/bills", contract("reserved 1;"));
    assert!(for_team.status == 409 && !for_team.text().contains("archiver"), "{}", for_team.text());
}

#[test]
fn a_request_that_declares_a_contract_creates_no_queue() {
    let broker = Broker::start(&[]);
    let fingerprint = "ab".repeat(32);
    let fetch = |contract: &str| {
        post(&broker, &format!("{BILLS}/fetch"), &json!({"contract": contract, "wait_ms": 60_000}))
    };
    fetch(&fingerprint).problem(404, "queue-not-found");
    publish(&broker, &format!("contract={fingerprint}"), &json!({}))
        .problem(404, "queue-not-found");
    // An unset variable, and the short form that tables show.
    for wrong in ["", &fingerprint[..12]] {
        fetch(wrong).problem(400, "invalid-argument");
        publish(&broker, &format!("contract={wrong}"), &json!({})).problem(400, "invalid-argument");
    }
    get(&broker, BILLS).problem(404, "queue-not-found");
}
