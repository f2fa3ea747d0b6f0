//! Calls over HTTP.

use qwerq_proto::{ErrorCode, Opcode, wire};
use serde_json::{Value, json};

use super::{post, register_order, send};
use crate::support::broker::Broker;
use crate::support::cli::{contains_all, run_ok, words};
use crate::support::http::{Answer, ask};
use crate::support::raw::Raw;

/// Runs `call` while a responder answers one call with `reply`. If an assertion in `reply` fails,
/// the call gets no reply.
fn answered(
    broker: &Broker,
    queue: &str,
    reply: impl FnOnce(&wire::Call) -> wire::CallResponse + Send + 'static,
    call: impl FnOnce() -> Answer,
) -> Answer {
    let mut responder = Raw::hello(broker.address);
    let serve = wire::Consume {
        subscription: 1,
        queue: queue.to_owned(),
        role: wire::Role::Serve as i32,
        ..wire::Consume::default()
    };
    responder.consume_as(&serve);
    std::thread::spawn(move || {
        let asked: wire::Call = responder.expect(Opcode::Call);
        let response = wire::CallResponse { call_id: asked.call_id.clone(), ..reply(&asked) };
        responder.send(Opcode::CallResponse, None, &response);
        // Keep the connection open until the broker exits, so that the reply is not lost. A test
        // can therefore use each queue only once.
        while responder.next().is_some() {}
    });
    call()
}

#[test]
fn a_call_obeys_the_size_limit_of_its_queue() {
    let broker = Broker::start(&[]);
    run_ok(&broker, &words("queue create raised --max-message-bytes 3MiB"));
    run_ok(&broker, &words("queue create lowered --max-message-bytes 100"));
    let call = |queue: &str, bytes: usize| {
        let request = json!({"payload_text": "x".repeat(bytes), "timeout_ms": 60_000});
        post(&broker, &format!("/api/v1/queues/{queue}/call"), &request)
    };
    let twice = |asked: &wire::Call| wire::CallResponse {
        payload: asked.payload.repeat(2).into(),
        ..wire::CallResponse::default()
    };

    let reply = answered(&broker, "raised", twice, || call("raised", 3 << 19)).ok();
    assert_eq!(reply["payload_text"].as_str().map(str::len), Some(3 << 20));
    call("raised", (3 << 20) + 1).problem(413, "message-too-large");
    call("lowered", 101).problem(413, "message-too-large");
    let refusal = answered(&broker, "lowered", twice, || call("lowered", 100));
    contains_all(refusal.text(), &["message-too-large", "the reply has 200 bytes"]);
}

#[test]
fn a_call_has_request_and_reply_in_json() {
    let broker = Broker::start(&[]);
    register_order(&broker, "orders");
    register_order(&broker, "raw");
    let http = broker.http;
    let reply = |asked: &wire::Call| {
        assert_eq!(&*asked.payload, b"\x0a\x03o-1");
        assert_eq!(asked.headers[0].name, "source");
        let header = wire::Header { name: "took".to_owned(), value: "1 ms".to_owned() };
        wire::CallResponse {
            payload: b"\x0a\x03o-1".as_slice().into(),
            headers: vec![header],
            ..wire::CallResponse::default()
        }
    };
    let body = json!({"body": {"id": "o-1"}, "headers": {"source": "web"}, "timeout_ms": 60_000})
        .to_string();
    let answer = answered(&broker, "orders", reply, move || {
        ask(http, "POST", "/api/v1/queues/orders/call", &[super::JSON], body.as_bytes())
    });
    assert_eq!(
        answer.ok(),
        json!({"body": {"orderId": "o-1"}, "headers": {"took": "1 ms"}, "schema_version": 1})
    );

    let raw = |asked: &wire::Call| wire::CallResponse {
        payload: asked.payload.clone(),
        ..wire::CallResponse::default()
    };
    let answer = answered(&broker, "raw", raw, || {
        let headers =
            [("content-type", "application/x-protobuf"), ("accept", "application/x-protobuf")];
        ask(http, "POST", "/api/v1/queues/raw/call", &headers, b"\x0a\x03o-2")
    });
    assert_eq!((answer.status, &*answer.body), (200, &b"\x0a\x03o-2"[..]));

    let about: Value =
        serde_json::from_str(answer.header("qwerq-message").expect("the rest")).expect("JSON");
    assert_eq!(about["schema_version"], 1);
}

#[test]
fn a_failed_call_returns_the_reason() {
    let broker = Broker::start(&[]);
    send(&broker, "PUT", "/api/v1/queues/q", &json!({})).ok();
    post(&broker, "/api/v1/queues/q/call", &json!({})).problem(424, "no-responders");
    post(&broker, "/api/v1/queues/q/call", &json!({"timeout_ms": 0}))
        .problem(400, "invalid-argument");
    register_order(&broker, "orders");
    post(&broker, "/api/v1/queues/orders/call", &json!({"body": {"id": 1}}))
        .problem(422, "schema-violation");
    let http = broker.http;
    let failed = |_: &wire::Call| {
        let error =
            wire::Error { message: "no such order".to_owned(), ..ErrorCode::Internal.with("") };
        wire::CallResponse { error: Some(error), ..wire::CallResponse::default() }
    };
    let answer = answered(&broker, "orders", failed, || {
        ask(http, "POST", "/api/v1/queues/orders/call", &[super::JSON], b"{}")
    });
    assert_eq!(answer.status, 424, "{}", answer.text());

    let problem = answer.json();
    assert_eq!(
        (&problem["detail"], &problem["details"]["side"]),
        (&json!("no such order"), &json!("responder")),
        "{problem}"
    );
}

#[test]
fn an_application_error_is_a_424_with_its_code_and_details() {
    let broker = Broker::start(&[]);
    let not_found = |_: &wire::Call| {
        let error = wire::Error {
            code: qwerq_proto::APPLICATION_ERROR,
            name: "not-found".to_owned(),
            ..wire::Error::default()
        };
        wire::CallResponse { error: Some(error.detail("id", 7)), ..wire::CallResponse::default() }
    };
    let answer =
        answered(&broker, "q", not_found, || post(&broker, "/api/v1/queues/q/call", &json!({})));
    let problem = answer.json();
    assert_eq!((answer.status, &problem["code"]), (424, &json!("not-found")));
    assert_eq!(
        problem["details"],
        json!({"id": "7", "handler": "q", "queue": "q", "side": "responder"})
    );
    assert!(problem["type"].as_str().is_some_and(|page| page.ends_with("#application-errors")));
}
