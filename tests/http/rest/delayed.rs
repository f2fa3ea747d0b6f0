//! Delayed messages: listing them page by page, and cancelling one.

use serde_json::json;

use super::{get, post, register_order};
use crate::support::broker::Broker;
use crate::support::cli::contains_all;

#[test]
fn delayed_messages_are_listed_by_due_time_and_cancelled_by_key_or_id() {
    let broker = Broker::start(&[]);
    register_order(&broker, "orders");
    for (id, days) in [("<b>late", 3), ("early", 1), ("middle", 2)] {
        post(
            &broker,
            "/api/v1/queues/orders/messages",
            &json!({"body": {"id": id}, "delay_key": id, "delay_ms": days * 86_400_000}),
        )
        .ok();
    }

    let list = |query: &str| get(&broker, &format!("/api/v1/queues/orders/delayed?{query}"));
    let first = list("limit=2").ok();
    let second =
        list(&format!("after={}", first["next"].as_str().expect("there is a next page"))).ok();
    let early = &first["messages"][0];
    let middle = &first["messages"][1];
    let late = &second["messages"][0];
    assert_eq!(
        [&early["body"]["id"], &middle["delay_key"], &late["delay_key"]],
        ["early", "middle", "<b>late"]
    );
    assert!(
        early["due_at"].as_str() < late["due_at"].as_str() && second["next"].is_null(),
        "{first} {second}"
    );
    assert_eq!(list("delay_key=middle").ok()["messages"], json!([middle]));
    list("after=yesterday").problem(400, "invalid-argument");

    let page = get(&broker, "/queues/orders/delayed");
    contains_all(
        page.text(),
        &[
            "<span>Delayed</span> <b>3</b>",
            "delay key early",
            "Cancel message",
            early["id"].as_str().expect("an id"),
        ],
    );
    assert!(!page.text().contains("<b>late"));

    let cancel = |body| post(&broker, "/api/v1/queues/orders/delayed/cancel", &body);
    for (body, removed) in [
        (json!({"delay_key": "early"}), true),
        (json!({"id": early["id"]}), false),
        (json!({"id": late["id"]}), true),
    ] {
        assert_eq!(cancel(body).ok(), json!({"removed": removed}));
    }
    cancel(json!({})).problem(400, "invalid-argument");
    assert_eq!(list("").ok()["messages"], json!([middle]));
}
