//! Messages continue the trace of the request that publishes them.

use serde_json::{Value, json};

use super::{JSON, post, send};
use crate::support::broker::Broker;
use crate::support::http::ask;

const PARENT: &str = "00-4e1c0a9b7d3f46a28c5b90e1f2a37d64-5d2e8f1a6b3c9047-00";

/// Publishes messages in a request with these headers, and returns the headers that each gets.
fn headers_after(broker: &Broker, request: &[(&str, &str)], messages: &Value) -> Vec<Value> {
    let headers = [&[JSON], request].concat();
    let body = messages.to_string();
    let answer = ask(broker.http, "POST", "/api/v1/queues/q/messages", &headers, body.as_bytes());
    assert_eq!(answer.ok()["refused"], 0);
    let fetched = post(broker, "/api/v1/queues/q/fetch", &json!({"max": 10})).ok();
    fetched["messages"].as_array().expect("a list").iter().map(|it| it["headers"].clone()).collect()
}

#[test]
fn a_message_takes_the_requests_trace_unless_it_has_one_or_is_at_a_limit() {
    let broker = Broker::start(&[]);
    send(&broker, "PUT", "/api/v1/queues/q", &json!({"max_message_bytes": 1024})).ok();
    let full: Value = (0..64).map(|number| (format!("h{number}"), "")).collect();
    let text = |bytes| json!({"payload_text": "x".repeat(bytes)});
    let messages = json!([
        text(1),
        {"body": 1, "headers": {"traceparent": "own"}},
        {"body": 1, "headers": full},
        text(1024 - "traceparent".len() - PARENT.len()),
        text(1024),
    ]);
    let request = [("traceparent", PARENT), ("tracestate", "a=1"), ("tracestate", "b=2")];
    assert_eq!(
        headers_after(&broker, &request, &messages),
        [
            json!({"traceparent": PARENT, "tracestate": "a=1,b=2"}),
            json!({"traceparent": "own"}),
            full,
            json!({"traceparent": PARENT}),
            json!({}),
        ]
    );

    let invalid = [("traceparent", "00-1-2-01"), ("tracestate", "a=1")];
    assert_eq!(headers_after(&broker, &invalid, &json!([text(1)])), [json!({})]);
}
