//! `where`: searches among messages and dead letters, and the filter of a group.

use serde_json::{Value, json};

use super::{get, post, send};
use crate::support::broker::Broker;
use crate::support::http::ask;
use crate::support::regions::{DIVIDING, EU, drain, publish, register, reject_all};

/// Percent-encodes an expression for a query string.
fn encoded(expression: &str) -> String {
    expression.bytes().map(|byte| format!("%{byte:02X}")).collect()
}

fn seqs(list: &Value) -> Vec<u64> {
    list.as_array()
        .expect("a list")
        .iter()
        .map(|message| message["seq"].as_u64().expect("a position"))
        .collect()
}

#[test]
fn messages_and_streams_are_searched() {
    let broker = Broker::start(&[]);
    send(&broker, "PUT", "/api/v1/queues/events", &json!({"mode": "stream"})).ok();
    publish(&mut register(broker.address, "events"), "events", 0..8);
    let search = |route: &str, expression: &str| {
        get(&broker, &format!("/api/v1/{route}/events/messages?where={}", encoded(expression)))
    };
    for (route, next) in [("queues", Value::Null), ("streams", json!(8))] {
        let page = search(route, DIVIDING).ok();
        assert_eq!((seqs(&page["messages"]), &page["next"]), (vec![4, 5], &next));
        assert_eq!(
            (&page["searched"]["read"], &page["searched"]["unevaluated"]),
            (&json!(8), &json!(1))
        );

        let details = search(route, "number > 1u && totl_cents > 1")
            .problem(400, "invalid-expression")["details"]
            .clone();
        assert_eq!((&details["line"], &details["column"]), (&json!("1"), &json!("16")));
        assert!(
            details["suggestion"]
                .as_str()
                .is_some_and(|suggestion| suggestion.contains("total_cents")),
            "{details}"
        );
        search(route, "").problem(400, "invalid-expression");
    }

    let page = get(
        &broker,
        &format!("/api/v1/queues/events/messages?limit=2&from_seq=1&where={}", encoded(EU)),
    )
    .ok();
    assert_eq!((seqs(&page["messages"]), &page["next"]), (vec![2, 4], &json!(5)));

    let path = format!("/api/v1/queues/events/messages?where={}", encoded("number == 7u"));
    assert_eq!(
        ask(broker.http, "GET", &path, &[("accept", "application/x-protobuf")], b"").body[..2],
        [8, 7]
    );
}

#[test]
fn dead_letters_are_searched_counted_redriven_and_purged() {
    let broker = Broker::start(&[]);
    let mut raw = register(broker.address, "orders");
    publish(&mut raw, "orders", 0..1_200);
    reject_all(&mut raw, "orders", "billing");
    let page = get(
        &broker,
        &format!("/api/v1/queues/orders/dlq?where={}", encoded("number % 1100u == 50u")),
    )
    .ok();
    assert_eq!((seqs(&page["letters"]), &page["next"]), (vec![50, 1_150], &Value::Null));
    assert_eq!(
        get(&broker, &format!("/api/v1/queues/orders/dlq/by-error?where={}", encoded(EU))).ok()["kinds"]
            [0]["count"],
        600
    );

    let redriven =
        post(&broker, "/api/v1/queues/orders/dlq/redrive", &json!({"where": DIVIDING})).ok();
    assert_eq!(
        (&redriven["redriven"], &redriven["searched"]["unevaluated"]),
        (&json!(2), &json!(1))
    );
    assert_eq!(drain(&mut raw, "orders", "billing"), [4, 5]);

    post(&broker, "/api/v1/queues/orders/dlq/purge", &json!({"where": ""}))
        .problem(400, "invalid-expression");
    assert_eq!(
        post(&broker, "/api/v1/queues/orders/dlq/purge", &json!({"where": EU})).ok()["purged"],
        599
    );
}

#[test]
fn a_group_filter_can_be_set_and_removed() {
    let broker = Broker::start(&["--on-unmatched", "drop"]);
    let mut raw = register(broker.address, "orders");
    let change =
        |method, body: Value| send(&broker, method, "/api/v1/queues/orders/groups/eu", &body);
    change("PUT", json!({"where": "nothing"})).problem(400, "invalid-expression");
    assert_eq!(
        change("PUT", json!({"where": EU, "options": {"max_in_flight": 5}})).ok()["where"],
        EU
    );

    publish(&mut raw, "orders", 0..4);
    assert_eq!(drain(&mut raw, "orders", "eu"), [0, 2]);
    let group = change("PATCH", json!({"max_in_flight": 6})).ok();
    assert_eq!((&group["where"], &group["filtered"]), (&json!(EU), &json!(2)));
    assert_eq!(change("PATCH", json!({"where": null})).ok()["where"], Value::Null);

    let of_lane = json!({"lane": "a", "options": {"where": EU}});
    send(&broker, "PATCH", "/api/v1/queues/orders/lanes", &of_lane)
        .problem(400, "invalid-argument");
}
