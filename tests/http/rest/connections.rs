//! Requests that follow each other on one connection, as those of a pool or a proxy do.

use serde_json::{Value, json};

use super::JSON;
use crate::support::broker::Broker;
use crate::support::http::{Answer, Connection, ask};
use crate::support::patience::until;

const MESSAGES: &str = "/api/v1/queues/jobs/messages";
const MESSAGE: &[u8] = br#"{"payload_text": "a"}"#;

fn as_admin(broker: &Broker, method: &str, path: &str, body: &Value) -> Answer {
    let body = if body.is_null() { String::new() } else { body.to_string() };
    ask(broker.http, method, path, &[JSON, ("authorization", "Bearer admin")], body.as_bytes())
}

/// Creates a token, and returns its Authorization header.
fn token(broker: &Broker, name: &str, right: &str, queues: &str) -> String {
    let token = json!({"name": name, "rights": [{"right": right, "queues": queues}]});
    let created = as_admin(broker, "POST", "/api/v1/tokens", &token).json();
    format!("Bearer {}", created["secret"].as_str().expect("a secret"))
}

fn revoke(broker: &Broker, name: &str) {
    let revoked = as_admin(broker, "DELETE", &format!("/api/v1/tokens/{name}"), &Value::Null);
    assert!(revoked.status < 300, "{}", revoked.text());
}

#[test]
fn each_request_of_a_connection_has_its_own_token_and_name() {
    let broker = Broker::start(&["--auth-token", "admin"]);
    as_admin(&broker, "PUT", "/api/v1/queues/jobs", &json!({}));
    let shop = token(&broker, "shop", "publish", "jobs");
    let other = token(&broker, "other", "publish", "other");
    let mut proxy = Connection::open(broker.http);
    let mut publish = |token: &str, agent: &str| {
        proxy.ask(
            "POST",
            MESSAGES,
            &[JSON, ("authorization", token), ("user-agent", agent)],
            MESSAGE,
        )
    };

    // The connection keeps fewer sessions than it has clients.
    let agents: Vec<String> = (10..30).map(|number| format!("shop/{number}")).collect();
    for agent in agents.iter().chain(&agents) {
        publish(&shop, agent).ok();
        publish(&other, agent).problem(403, "forbidden");
    }

    // A token that takes the name of a revoked one has only its own permissions.
    revoke(&broker, "shop");
    publish(&shop, "shop/29").problem(401, "unauthorized");
    publish(&token(&broker, "shop", "publish", "other"), "shop/29").problem(403, "forbidden");

    let clients = || {
        let listed = as_admin(&broker, "GET", "/api/v1/schemas/jobs/clients", &Value::Null).ok();
        listed["clients"].as_array().expect("a list").clone()
    };
    let mut names: Vec<_> = clients().iter().map(|client| client["client"].to_string()).collect();
    names.sort();
    assert_eq!(names, agents.iter().map(|agent| format!("{agent:?}")).collect::<Vec<_>>());
    drop(proxy);
    until("no client is connected", || clients().iter().all(|client| client["connected"] == false));
}

#[test]
fn revoking_a_token_ends_its_waiting_fetch_although_the_connection_stays() {
    let broker = Broker::start(&["--auth-token", "admin"]);
    as_admin(&broker, "PUT", "/api/v1/queues/jobs", &json!({}));
    let worker = token(&broker, "worker", "consume", "jobs");
    let mut connection = Connection::open(broker.http);
    let fetch = "/api/v1/queues/jobs/fetch";
    connection.send("POST", fetch, &[JSON, ("authorization", &worker)], br#"{"wait_ms": 60000}"#);
    until("the fetch waits", || {
        let queue = as_admin(&broker, "GET", "/api/v1/queues/jobs", &Value::Null).ok();
        queue["groups"][0]["consumers"] == 1
    });

    revoke(&broker, "worker");
    connection.receive().problem(401, "unauthorized");
    let admin = [JSON, ("authorization", "Bearer admin")];
    connection.ask("POST", MESSAGES, &admin, MESSAGE).ok();
    assert_eq!(connection.ask("POST", fetch, &admin, b"{}").ok()["messages"][0]["attempt"], 1);
}

#[test]
fn a_request_reveals_masked_fields_only_to_itself() {
    let broker = Broker::start(&[]);
    let proto = r#"syntax = "proto3"; message Card { string number = 1 [debug_redact = true]; }"#;
    super::post(&broker, "/api/v1/schemas/jobs", &json!({"files": {"card.proto": proto}})).ok();
    let mut connection = Connection::open(broker.http);
    let card = br#"{"body": {"number": "4111"}}"#;
    connection.ask("POST", "/api/v1/queues/%6Aobs/messages?reveal=true", &[JSON], card).ok();

    for (query, number) in [("?reveal=true", "4111"), ("", "[masked]")] {
        let page = connection.ask("GET", &format!("{MESSAGES}{query}"), &[], b"").ok();
        assert_eq!(page["messages"][0]["body"]["number"], number);
    }
}
