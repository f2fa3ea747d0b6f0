//! Listing, redriving and purging dead letters.

use std::io::Write;

use serde_json::{Value, json};

use super::{get, post, send};
use crate::support::broker::Broker;
use crate::support::patience::{connect, until};

/// Publishes and rejects `count` messages, and returns the dead letters.
fn rejected(broker: &Broker, queue: &str, count: usize) -> Vec<Value> {
    let batch: Vec<_> = (0..count).map(|n| json!({"payload_text": n.to_string()})).collect();
    post(broker, &format!("/api/v1/queues/{queue}/messages"), &json!(batch)).ok();
    let fetched = post(
        broker,
        &format!("/api/v1/queues/{queue}/fetch"),
        &json!({"max": count, "group": "billing"}),
    )
    .ok();
    let leases: Vec<_> = fetched["messages"]
        .as_array()
        .expect("a list")
        .iter()
        .map(|message| message["lease_id"].clone())
        .collect();
    let reject = json!({"lease_ids": leases, "reason": "no such customer"});
    assert_eq!(
        post(broker, &format!("/api/v1/queues/{queue}/reject"), &reject).ok()["settled"],
        count
    );

    get(broker, &format!("/api/v1/queues/{queue}/dlq")).ok()["letters"]
        .as_array()
        .expect("a list")
        .clone()
}

#[test]
fn dead_letters_are_listed_with_reason_and_payload() {
    let broker = Broker::start(&[]);
    let letters = rejected(&broker, "q", 3);
    assert_eq!(letters.len(), 3);
    let letter = &letters[0];
    for (key, value) in [
        ("reason", "rejected"),
        ("error", "no such customer"),
        ("source_queue", "q"),
        ("group", "billing"),
        ("queue", "q.dlq"),
        ("payload_text", "0"),
    ] {
        assert_eq!(letter[key], value, "{key}");
    }

    assert_eq!((&letter["source_seq"], &letter["attempts"]), (&json!(0), &json!(1)));
    let page = get(&broker, "/api/v1/queues/q/dlq?limit=2").ok();
    let next = page["next"].as_u64().expect("there are more");
    let rest = get(&broker, &format!("/api/v1/queues/q.dlq/dlq?from_seq={next}")).ok();
    assert_eq!(rest["letters"][0]["payload_text"], "2");
    assert_eq!(get(&broker, "/api/v1/queues/q/dlq?reason=expired").ok()["letters"], json!([]));
}

#[test]
fn one_some_or_all_dead_letters_can_be_redriven() {
    let broker = Broker::start(&[]);
    let letters = rejected(&broker, "q", 5);
    let one = json!({"ids": [letters[3]["id"]]});
    assert_eq!(
        post(&broker, "/api/v1/queues/q/dlq/redrive", &one).ok(),
        json!({"redriven": 1, "refused": 0, "refusal": null})
    );
    assert_eq!(
        post(&broker, "/api/v1/queues/q/dlq/redrive", &json!({"max": 2})).ok()["redriven"],
        2
    );

    send(&broker, "PUT", "/api/v1/queues/other", &json!({})).ok();
    assert_eq!(
        post(
            &broker,
            "/api/v1/queues/q/dlq/redrive",
            &json!({"reason": "rejected", "to": "other"})
        )
        .ok()["redriven"],
        2
    );
    assert_eq!(get(&broker, "/api/v1/queues/other").ok()["depth"], 2);
    assert_eq!(get(&broker, "/api/v1/queues/q.dlq").ok()["depth"], 0);

    let again =
        post(&broker, "/api/v1/queues/q/fetch", &json!({"max": 10, "group": "billing"})).ok();
    assert_eq!(again["messages"].as_array().map(Vec::len), Some(3));
}

#[test]
fn a_replacement_payload_in_a_redrive_is_validated() {
    let broker = Broker::start(&[]);
    super::register_order(&broker, "orders");
    post(&broker, "/api/v1/queues/orders/messages", &json!({"body": {"id": "o-1"}})).ok();
    let fetched = post(&broker, "/api/v1/queues/orders/fetch", &json!({"group": "billing"})).ok();
    post(
        &broker,
        "/api/v1/queues/orders/reject",
        &json!({"lease_ids": [fetched["messages"][0]["lease_id"]], "reason": "no"}),
    )
    .ok();
    let id = fetched["messages"][0]["id"].clone();
    let redrive = |request| post(&broker, "/api/v1/queues/orders/dlq/redrive", &request);
    let refused = redrive(json!({"ids": [id], "body": {"id": 5}})).problem(422, "schema-violation");
    assert_eq!(refused["details"]["path"], "id");

    let broken = redrive(json!({"ids": [id], "payload_base64": "CgU="})).ok();
    assert_eq!(
        (&broken["refused"], &broken["refusal"]["details"]["path"]),
        (&json!(1), &json!("id"))
    );

    redrive(json!({"body": {"id": "o-2"}})).problem(400, "invalid-argument");
    assert_eq!(redrive(json!({"ids": [id], "body": {"id": "o-2"}})).ok()["redriven"], 1);
    let again = post(&broker, "/api/v1/queues/orders/fetch", &json!({"group": "billing"})).ok();
    assert_eq!(
        (&again["messages"][0]["body"], &again["messages"][0]["id"]),
        (&json!({"id": "o-2"}), &id)
    );
}

#[test]
fn one_some_or_all_dead_letters_can_be_purged() {
    let broker = Broker::start(&[]);
    let letters = rejected(&broker, "q", 4);
    assert_eq!(
        post(&broker, "/api/v1/queues/q/dlq/purge", &json!({"ids": [letters[0]["id"]]})).ok(),
        json!({"purged": 1})
    );
    assert_eq!(
        post(&broker, "/api/v1/queues/q/dlq/purge", &json!({"ids": []})).ok(),
        json!({"purged": 0})
    );
    assert_eq!(
        post(&broker, "/api/v1/queues/q/dlq/purge", &json!({"max": 1})).ok(),
        json!({"purged": 1})
    );
    assert_eq!(post(&broker, "/api/v1/queues/q/dlq/purge", &json!({})).ok(), json!({"purged": 2}));
    post(&broker, "/api/v1/queues/q/dlq/purge", &json!({"ids": ["nothing"]}))
        .problem(400, "invalid-argument");
}

#[test]
fn dead_letters_are_counted_and_selected_by_error() {
    let broker = Broker::start(&[]);
    let letters = rejected(&broker, "q", 3);
    let error = "no such customer";
    let first_at = &letters[0]["failed_at"];
    let last_at = &letters[2]["failed_at"];
    let kind = json!({"reason": "rejected", "error": error, "example": error, "count": 3, "first_at": first_at, "last_at": last_at});
    assert_eq!(
        get(&broker, "/api/v1/queues/q/dlq/by-error").ok(),
        json!({"kinds": [kind], "others": 0})
    );
    assert_eq!(get(&broker, "/api/v1/queues/q/dlq?error=other").ok()["letters"], json!([]));
    assert_eq!(
        post(&broker, "/api/v1/queues/q/dlq/purge", &json!({"error": "other"})).ok(),
        json!({"purged": 0})
    );
    assert_eq!(
        post(&broker, "/api/v1/queues/q/dlq/redrive", &json!({"error": "other"})).ok()["redriven"],
        0
    );
    assert_eq!(
        post(&broker, "/api/v1/queues/q/dlq/redrive", &json!({"error": error})).ok()["redriven"],
        3
    );
}

#[test]
fn a_rate_limited_redrive_returns_a_cursor_and_a_wait_time() {
    let broker = Broker::start(&[]);
    rejected(&broker, "q", 4);
    let redrive = |request| post(&broker, "/api/v1/queues/q/dlq/redrive", &request);
    let first = redrive(json!({"rate": "1/m"})).ok();
    assert!(
        first["redriven"] == 1 && first["wait_ms"].as_u64().is_some_and(|ms| ms <= 60_000),
        "{first}"
    );

    // The redriven message fails again, and this redrive must skip its new dead letter.
    let fetched = post(&broker, "/api/v1/queues/q/fetch", &json!({"group": "billing"})).ok();
    post(
        &broker,
        "/api/v1/queues/q/reject",
        &json!({"lease_ids": [fetched["messages"][0]["lease_id"]]}),
    )
    .ok();
    assert_eq!(
        redrive(json!({"rate": "20/s", "after": first["next"]})).ok(),
        json!({"redriven": 3, "refused": 0, "refusal": null})
    );
    for wrong in [
        json!({"rate": "fast"}),
        json!({"after": "1-4"}),
        json!({"duration_ms": 500}),
        json!({"rate": "1/s", "after": "x"}),
        json!({"rate": "1/s", "ids": []}),
    ] {
        redrive(wrong).problem(400, "invalid-argument");
    }
    assert_eq!(get(&broker, "/api/v1/queues/q.dlq").ok()["depth"], 1);
}

#[test]
fn a_rate_limited_redrive_stops_when_its_client_disconnects() {
    let broker = Broker::start(&[]);
    rejected(&broker, "q", 100);
    rejected(&broker, "clock", 11);
    let moved = || get(&broker, "/api/v1/queues/q").ok()["depth"].as_u64().expect("a count");
    let body = json!({"rate": "20/s"}).to_string();
    let mut client = connect(broker.http);
    let request = format!(
        "POST /api/v1/queues/q/dlq/redrive HTTP/1.1\r\nHost: localhost\r\nContent-Type: \
         application/json\r\nContent-Length: {}\r\n\r\n{body}",
        body.len()
    );
    client.write_all(request.as_bytes()).expect("the broker reads");
    until("the redrive has begun", || moved() > 0);
    drop(client);
    let before = moved();

    // A redrive that went on would move twenty more while this one runs.
    let other = post(&broker, "/api/v1/queues/clock/dlq/redrive", &json!({"rate": "10/s"})).ok();
    assert_eq!(other["redriven"], 11);
    assert!(moved() <= before + 6, "{} have moved, {before} before the disconnect", moved());
}
