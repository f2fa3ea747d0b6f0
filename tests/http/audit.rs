//! The audit trail records each token's changes and refusals, on every interface.

use qwerq_proto::{Opcode, wire};
use serde_json::{Value, json};

use crate::rights::{ADMIN, answer, body, connected, request, send, start, token};
use crate::support::broker::Broker;
use crate::support::http::ask;

/// The whole trail, the newest first.
fn trail(broker: &Broker) -> Vec<Value> {
    let mut records = Vec::new();
    let mut before = String::new();
    loop {
        let page = request(
            broker,
            ADMIN,
            "GET",
            &format!("/api/v1/audit?limit=1000{before}"),
            &Value::Null,
        )
        .ok();
        records.extend(page["records"].as_array().expect("a list").iter().cloned());
        let Some(next) = page["next"].as_u64() else { return records };
        before = format!("&before={next}");
    }
}

/// Returns the token, action, queue and outcome of each record that matches `is_wanted`, sorted.
fn told(broker: &Broker, is_wanted: impl Fn(&Value) -> bool) -> Vec<String> {
    let words = |record: &Value| {
        ["who", "action", "queue", "outcome"]
            .map(|name| record[name].as_str().unwrap_or("-").to_owned())
            .join(" ")
    };
    let mut told: Vec<String> =
        trail(broker).iter().filter(|record| is_wanted(record)).map(words).collect();
    told.sort();
    told
}

#[test]
fn a_forbidden_route_is_recorded_once_with_its_token_action_and_queue() {
    let broker = start();
    let mut expected = Vec::new();
    for (number, (method, path, action)) in [
        ("PUT", "queues/{queue}", "queue.create"),
        ("PATCH", "queues/{queue}", "queue.update"),
        ("DELETE", "queues/{queue}", "queue.delete"),
        ("GET", "queues/{queue}", "queue.info"),
        ("GET", "streams/{queue}/messages", "queue.info"),
        ("GET", "schemas/{queue}/clients", "schema.clients"),
        ("POST", "queues/{queue}/purge", "queue.purge"),
        ("POST", "queues/{queue}/messages", "publish"),
        ("POST", "queues/{queue}/call", "call"),
        ("POST", "queues/{queue}/fetch", "fetch"),
        ("POST", "queues/{queue}/ack", "ack"),
        ("PUT", "queues/{queue}/groups/billing", "group.create"),
        ("DELETE", "queues/{queue}/groups/billing", "group.delete"),
        ("POST", "queues/{queue}/groups/billing/seek", "group.seek"),
        ("POST", "queues/{queue}/dlq/redrive", "dlq.redrive"),
        ("POST", "queues/{queue}/dlq/purge", "dlq.purge"),
        ("POST", "schemas/{queue}", "contract.register"),
        ("POST", "schemas/{queue}/check", "contract.check"),
        ("DELETE", "schemas/{queue}", "contract.delete"),
        ("POST", "schemas/{queue}/versions/1/activate", "contract.activate"),
        ("POST", "schemas/{queue}/versions/1/retire", "contract.retire"),
        ("POST", "tokens", "token.create"),
        ("POST", "tokens/other/rotate", "token.rotate"),
        ("DELETE", "tokens/other", "token.revoke"),
        ("POST", "cluster/members", "cluster.add"),
        ("DELETE", "cluster/members/2", "cluster.remove"),
        ("GET", "connections", "connection.list"),
    ]
    .into_iter()
    .enumerate()
    {
        let name = format!("t{number:02}");
        let secret = token(&broker, &name, &[("publish", "others")]);
        let target = format!("/api/v1/{}", path.replace("{queue}", "orders"));
        request(&broker, &secret, method, &target, &body(method, path)).problem(403, "forbidden");
        expected.push(format!(
            "{name} {action} {} forbidden",
            if path.contains("{queue}") { "orders" } else { "-" }
        ));
    }
    assert_eq!(told(&broker, |record| record["outcome"] != "done"), expected);
    assert!(trail(&broker).iter().all(|record| record["count"] == 1));

    let foreign =
        [("authorization", &*format!("Bearer {ADMIN}")), ("origin", "https://other.example")];
    ask(broker.http, "DELETE", "/api/v1/queues/orders", &foreign, b"")
        .problem(403, "origin-refused");
    request(&broker, ADMIN, "PUT", "/api/v1/queues/orders.dlq", &json!({}))
        .problem(403, "reserved-queue");
    let others = told(&broker, |record| {
        !["done", "forbidden"].map(Value::from).contains(&record["outcome"])
    });
    assert_eq!(
        others,
        [" connect - origin-refused", "admin queue.create orders.dlq reserved-queue"]
    );
}

#[test]
fn a_refused_request_of_the_protocol_is_recorded_under_its_action() {
    let broker = start();
    let mut raw = connected(&broker, &token(&broker, "shop", &[("publish", "others")]));
    for opcode in [Opcode::QueueDelete, Opcode::QueuePurge, Opcode::Publish] {
        send(&mut raw, opcode, 1);
        answer(&mut raw, 1).expect_err("it has no right");
    }

    raw.send(
        Opcode::ClusterChange,
        Some(1),
        &wire::ClusterChange { change: Some(wire::cluster_change::Change::Remove(2)) },
    );
    answer(&mut raw, 1).expect_err("it has no right");
    let refused =
        ["cluster.remove -", "publish orders", "queue.delete orders", "queue.purge orders"];
    assert_eq!(
        told(&broker, |record| record["who"] == "shop"),
        refused.map(|what| format!("shop {what} forbidden"))
    );
}

#[test]
fn permissions_new_groups_and_replaced_payloads_are_recorded_with_their_token() {
    let broker = start();
    let secret = token(
        &broker,
        "ops",
        &[("publish", "orders"), ("consume", "orders"), ("manage", "order*")],
    );
    let post = |path: &str, body: Value| {
        request(&broker, &secret, "POST", &format!("/api/v1/queues/orders/{path}"), &body).ok()
    };
    let id = post("messages", json!({"payload_text": "wrong"}))["id"].clone();
    let lease = post("fetch", json!({"group": "mistyped"}))["messages"][0]["lease_id"].clone();
    post("reject", json!({"lease_ids": [lease]}));
    post("dlq/redrive", json!({"ids": [id], "payload_text": "mended"}));
    let mut raw = connected(&broker, &secret);
    send(&mut raw, Opcode::Consume, 1);
    answer(&mut raw, 1).expect("it consumes");

    let summary = |record: &Value| {
        let changes = record["changes"]
            .as_array()
            .expect("a list")
            .iter()
            .map(|change| format!(" {}={}", change["name"], change["after"]));
        format!(
            "{} {} {}{}",
            record["who"],
            record["action"],
            record["subject"],
            String::from_iter(changes)
        )
        .replace('"', "")
    };
    assert_eq!(
        trail(&broker).iter().rev().map(summary).collect::<Vec<_>>(),
        [
            "admin token.create ops publish=orders consume=orders manage=order*",
            "ops queue.create null",
            "ops group.create mistyped position=0",
            &format!(
                "ops dlq.redrive null letters=null payload=of {} replaced by 6 bytes",
                id.as_str().expect("an id")
            ),
            "ops group.create billing position=1",
        ]
    );
}

#[test]
fn a_flood_of_records_pushes_out_no_change_of_another_token() {
    let broker = start();
    let mut flooder = connected(&broker, &token(&broker, "flooder", &[("admin", "")]));
    // The permissions of one token fill many records.
    let rights =
        vec![wire::TokenRight { right: "look".to_owned(), queues: "q".repeat(251) }; 1_000];
    for number in 0..36_u8 {
        let create = wire::TokenCreate {
            name: format!("t{number}"),
            rights: rights.clone(),
            secret_hash: vec![number; 32].into(),
            valid_ms: 0,
        };
        flooder.send(Opcode::TokenCreate, Some(1), &create);
        answer(&mut flooder, 1).expect("an admin creates tokens");
    }

    let trail = trail(&broker);
    let rights_of = |name: &str| {
        let records = trail.iter().filter(|record| record["subject"] == name);
        records.map(|record| record["changes"].as_array().expect("a list").len()).sum::<usize>()
    };
    assert_eq!(["flooder", "t0", "t35"].map(rights_of), [1, 0, 1_000]);
}
