//! A typed message over REST, and the pages and metrics that show it.

use serde_json::{Value, json};

use crate::support::examples::broker_with_contract;
use crate::support::http::ask;

#[test]
fn a_message_published_as_json_is_fetched_and_shown() {
    let broker = broker_with_contract();
    let post = |route: &str, body: Value| {
        let path = format!("/api/v1/queues/orders/{route}");
        ask(
            broker.http,
            "POST",
            &path,
            &[("content-type", "application/json")],
            body.to_string().as_bytes(),
        )
        .ok()
    };

    post("messages", json!({"body": {"id": "o-1"}}));
    let fetched = post("fetch", json!({"group": "billing", "wait_ms": 50_000}));
    assert_eq!(fetched["messages"][0]["body"]["id"], "o-1");

    for page in ["/queues/orders", "/metrics"] {
        let (status, text) = broker.get(page);
        assert_eq!(status, 200, "{page}");
        assert!(text.contains("billing"), "{page}: {text}");
    }
}
