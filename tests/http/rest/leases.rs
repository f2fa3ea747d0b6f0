//! Fetching and settling: leases that belong to no connection.

use std::io::{Read, Write};
use std::net::Shutdown;

use serde_json::{Value, json};

use super::{get, post, register_order, send};
use crate::support::broker::Broker;
use crate::support::certificates::Certificates;
use crate::support::http::ask;
use crate::support::patience::{TimeoutReader, connect, until};
use crate::support::raw::Raw;

fn fetch(broker: &Broker, request: &Value) -> Vec<Value> {
    let answer = post(broker, "/api/v1/queues/q/fetch", request).ok();
    answer["messages"].as_array().expect("a list").clone()
}

fn lease(message: &Value) -> Value {
    json!({"lease_ids": [message["lease_id"]]})
}

#[test]
fn a_lease_can_be_acknowledged_only_once() {
    let broker = Broker::start(&[]);
    register_order(&broker, "q");
    post(
        &broker,
        "/api/v1/queues/q/messages",
        &json!([{"body": {"id": "a"}}, {"body": {"id": "b"}}]),
    )
    .ok();
    let messages = fetch(&broker, &json!({"max": 10}));
    assert_eq!(messages.len(), 2);
    assert_eq!(
        (&messages[0]["body"], &messages[0]["attempt"], &messages[0]["lease_ms"]),
        (&json!({"id": "a"}), &json!(1), &json!(30_000))
    );
    assert_eq!(fetch(&broker, &json!({})), [] as [Value; 0]);
    assert_eq!(
        post(&broker, "/api/v1/queues/q/ack", &lease(&messages[0])).ok(),
        json!({"settled": 1, "refused": []})
    );

    let stale =
        post(&broker, "/api/v1/queues/q/ack", &lease(&messages[0])).problem(409, "stale-lease");
    assert_eq!(stale["details"]["lease_id"], messages[0]["lease_id"]);
    let both = json!({"lease_ids": [messages[0]["lease_id"], messages[1]["lease_id"]]});
    let answer = post(&broker, "/api/v1/queues/q/ack", &both).ok();
    assert_eq!(
        (&answer["settled"], &answer["refused"][0]["error"]["code"]),
        (&json!(1), &json!("stale-lease"))
    );
    assert_eq!(get(&broker, "/api/v1/queues/q").ok()["depth"], 0);
}

#[test]
fn a_lease_cannot_be_settled_through_another_queue() {
    let broker = Broker::start(&[]);
    for queue in ["q", "other"] {
        post(&broker, &format!("/api/v1/queues/{queue}/messages"), &json!({"payload_text": "a"}))
            .ok();
    }
    let message = fetch(&broker, &json!({})).remove(0);
    for verb in ["ack", "nack", "reject", "release", "extend"] {
        let refused = post(&broker, &format!("/api/v1/queues/other/{verb}"), &lease(&message))
            .problem(409, "stale-lease");
        assert_eq!(refused["detail"], "the lease does not belong to queue `other`", "{verb}");
    }
    assert_eq!(post(&broker, "/api/v1/queues/q/ack", &lease(&message)).ok()["settled"], 1);
}

#[test]
fn a_lease_can_be_nacked_released_extended_and_rejected() {
    let broker = Broker::start(&[]);
    post(&broker, "/api/v1/queues/q/messages", &json!({"payload_text": "a"})).ok();
    let first = fetch(&broker, &json!({})).remove(0);
    let mut nack = lease(&first);
    nack["delay_ms"] = json!(0);
    assert_eq!(post(&broker, "/api/v1/queues/q/nack", &nack).ok()["settled"], 1);

    let second = fetch(&broker, &json!({"wait_ms": 10_000})).remove(0);
    assert_eq!(second["attempt"], 2);
    let mut with_result = lease(&second);
    with_result["result"] = json!({"payload_text": "done"});
    let refused = post(&broker, "/api/v1/queues/q/release", &with_result);
    assert!(
        refused.status == 400 && refused.text().contains("a release cannot include a result"),
        "{}",
        refused.text()
    );
    assert_eq!(post(&broker, "/api/v1/queues/q/release", &lease(&second)).ok()["settled"], 1);

    let third = fetch(&broker, &json!({"wait_ms": 10_000})).remove(0);
    assert_eq!(third["attempt"], 2, "a release counts no attempt");
    let mut extend = lease(&third);
    extend["visibility_timeout_ms"] = json!(600_000);
    assert_eq!(post(&broker, "/api/v1/queues/q/extend", &extend).ok()["settled"], 1);

    let mut reject = lease(&third);
    reject["reason"] = json!("no such customer");
    assert_eq!(post(&broker, "/api/v1/queues/q/reject", &reject).ok()["settled"], 1);
    let letters = get(&broker, "/api/v1/queues/q/dlq").ok();
    assert_eq!(
        (&letters["letters"][0]["reason"], &letters["letters"][0]["error"]),
        (&json!("rejected"), &json!("no such customer"))
    );
}

#[test]
fn a_disconnect_during_a_fetch_leases_nothing() {
    let broker = Broker::start(&[]);
    post(&broker, "/api/v1/queues/q/messages", &json!({"payload_text": "first"})).ok();
    let first = fetch(&broker, &json!({})).remove(0);
    post(&broker, "/api/v1/queues/q/ack", &lease(&first)).ok();
    let mut client = connect(broker.http);
    client.write_all(waiting_fetch().as_bytes()).expect("the broker reads");
    until("the fetch waits", || broker.metric("qwerq_consumers") > 0.0);
    drop(client);
    until("the fetch is given up", || broker.metric("qwerq_consumers") == 0.0);
    post(&broker, "/api/v1/queues/q/messages", &json!({"payload_text": "second"})).ok();
    let second = fetch(&broker, &json!({})).remove(0);
    assert_eq!((&second["payload_text"], &second["attempt"]), (&json!("second"), &json!(1)));
}

/// A request for a fetch that waits.
fn waiting_fetch() -> String {
    let body = r#"{"wait_ms": 60000}"#;
    let head = "POST /api/v1/queues/q/fetch HTTP/1.1\r\nHost: localhost\r\nContent-Type: \
        application/json\r\nContent-Length:";
    format!("{head} {}\r\n\r\n{body}", body.len())
}

/// Publishes a message once the fetch is waiting, and reads until the broker closes the connection.
fn answer_after_publish(broker: &Broker, mut client: impl Read) -> String {
    until("the fetch waits", || broker.metric("qwerq_consumers") > 0.0);
    post(broker, "/api/v1/queues/q/messages", &json!({"payload_text": "work"})).ok();
    let mut answer = String::new();
    client.read_to_string(&mut answer).expect("an answer");
    answer
}

#[test]
fn a_half_closed_connection_still_gets_its_fetch_response() {
    let certificates = Certificates::new();
    let flags = certificates.flags();
    let broker = Broker::start(
        &[flags.iter().map(String::as_str).collect(), vec!["--tls", "optional"]].concat(),
    );
    for is_encrypted in [false, true] {
        let socket = connect(broker.http);
        let patient =
            TimeoutReader::new("the fetch is answered", socket.try_clone().expect("a descriptor"));
        let mut client: Box<dyn Read> = if is_encrypted {
            let mut client = certificates.wrap_tls(patient);
            client.write_all(waiting_fetch().as_bytes()).expect("the broker reads");
            client.conn.send_close_notify();
            client.flush().expect("the broker reads");
            Box::new(client)
        } else {
            (&socket).write_all(waiting_fetch().as_bytes()).expect("the broker reads");
            Box::new(patient)
        };
        socket.shutdown(Shutdown::Write).expect("it is open");

        // The broker has seen the end of the stream when it sends the first byte.
        let mut first = [0];
        client.read_exact(&mut first).expect("the broker probes");
        let answer = answer_after_publish(&broker, first.chain(client));
        assert!(
            answer.starts_with("HTTP/1.1 200 OK\r\n")
                && answer.contains(r#""payload_text":"work""#),
            "{answer}"
        );
    }
}

#[test]
fn a_request_behind_a_waiting_fetch_is_answered() {
    let broker = Broker::start(&[]);
    let mut client = connect(broker.http);
    client.write_all(waiting_fetch().as_bytes()).expect("the broker reads");
    until("the fetch waits", || broker.metric("qwerq_consumers") > 0.0);
    client
        .write_all(b"GET /healthz HTTP/1.1\r\nHost: localhost\r\nConnection: close\r\n\r\n")
        .expect("the broker reads");
    let answer = answer_after_publish(&broker, TimeoutReader::new("both are answered", client));
    assert!(
        answer.matches("HTTP/1.1 200 OK\r\n").count() == 2 && answer.ends_with("ok\n"),
        "{answer}"
    );
}

#[test]
fn a_waiting_fetch_can_return_a_raw_payload() {
    let broker = Broker::start(&[]);
    send(&broker, "PUT", "/api/v1/queues/q", &json!({})).ok();
    let http = broker.http;
    let waiting = std::thread::spawn(move || {
        let headers = [super::JSON, ("accept", "application/octet-stream")];
        ask(http, "POST", "/api/v1/queues/q/fetch", &headers, br#"{"wait_ms": 60000}"#)
    });
    post(&broker, "/api/v1/queues/q/messages", &json!({"payload_text": "hello"})).ok();
    let answer = waiting.join().expect("the fetch is answered");
    assert_eq!((answer.status, &*answer.body), (200, &b"hello"[..]));
    let about: Value =
        serde_json::from_str(answer.header("qwerq-message").expect("the rest")).expect("JSON");
    assert_eq!(post(&broker, "/api/v1/queues/q/ack", &lease(&about)).ok()["settled"], 1);
    let headers = [super::JSON, ("accept", "application/octet-stream")];
    assert_eq!(ask(http, "POST", "/api/v1/queues/q/fetch", &headers, b"{}").status, 204);
}

#[test]
fn invalid_fetch_and_settle_requests_are_refused() {
    let broker = Broker::start(&[]);
    send(&broker, "PUT", "/api/v1/queues/q", &json!({})).ok();
    post(&broker, "/api/v1/queues/q/fetch", &json!({"max": 0})).problem(400, "invalid-argument");
    post(&broker, "/api/v1/queues/q/fetch", &json!({"max": 1001})).problem(400, "invalid-argument");
    post(&broker, "/api/v1/queues/q/fetch", &json!({"wait_ms": 60_001}))
        .problem(400, "invalid-argument");
    post(&broker, "/api/v1/queues/q/ack", &json!({"lease_ids": ["xyz"]}))
        .problem(400, "invalid-argument");
    post(&broker, "/api/v1/queues/q/ack", &json!({"lease_ids": ["ab"]}))
        .problem(409, "stale-lease");
    post(&broker, "/api/v1/queues/nothing/ack", &json!({"lease_ids": []}))
        .problem(404, "queue-not-found");
    send(&broker, "PUT", "/api/v1/queues/log", &json!({"mode": "stream"})).ok();
    post(&broker, "/api/v1/queues/log/fetch", &json!({})).problem(400, "group-required");
}

#[test]
fn waiting_fetches_do_not_block_large_publishes() {
    let broker = Broker::start(&["--memory-budget", "32MiB"]);
    post(&broker, "/api/v1/queues/q/messages", &json!({"payload_text": "first"})).ok();
    let body = r#"{"wait_ms":60000}"#;
    let waiting = [(); 5].map(|()| {
        let mut socket = connect(broker.http);
        // Some clients send JSON in chunks, without a Content-Length.
        let head = "POST /api/v1/queues/q/fetch HTTP/1.1\r\nHost: localhost\r\nContent-Type: \
             application/json\r\nTransfer-Encoding: chunked";
        write!(socket, "{head}\r\n\r\n{:x}\r\n{body}\r\n0\r\n\r\n", body.len())
            .expect("the broker reads");
        socket
    });
    until("one of them has the message", || {
        get(&broker, "/api/v1/queues/q").ok()["groups"][0]["in_flight"] == 1
    });
    let published = Raw::hello(broker.address).publish_payloads("others", &[&[7; 1_000_000]]);
    assert!(published.iter().all(|result| result.error.is_none()));
    drop(waiting);
}

#[test]
fn a_lease_survives_a_stop_and_a_kill_with_its_key_its_queue_and_its_extension() {
    let mut broker = Broker::start(&[]);
    let event = json!({"body": 1, "ordering_key": "k"});
    post(&broker, "/api/v1/queues/q/messages", &json!([event, event])).ok();
    post(&broker, "/api/v1/queues/other/messages", &event).ok();
    let job = fetch(&broker, &json!({"visibility_timeout_ms": 60_000})).remove(0);
    assert!(broker.terminate().success());
    broker.restart();

    let hour = json!({"lease_ids": [job["lease_id"]], "visibility_timeout_ms": 3_600_000});
    post(&broker, "/api/v1/queues/q/extend", &hour).ok();
    broker.kill();
    broker.restart();

    assert_eq!(fetch(&broker, &json!({})), [] as [Value; 0]);
    let explained = get(&broker, "/api/v1/queues/q/explain?seq=0").ok().to_string();
    assert!(explained.contains(r#""remaining_ms":"35"#), "{explained}");
    post(&broker, "/api/v1/queues/other/ack", &lease(&job)).problem(409, "stale-lease");
    post(&broker, "/api/v1/queues/q/ack", &lease(&job)).ok();
    assert_eq!(fetch(&broker, &json!({}))[0]["seq"], 1);
}
