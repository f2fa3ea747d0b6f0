//! The spans that a collector receives for a traced message.

use std::io::Write;
use std::net::TcpListener;
use std::sync::mpsc::channel;
use std::time::{Duration, Instant};

use bytes::Bytes;
use qwerq_proto::wire;

use crate::support::broker::Broker;
use crate::support::collector::{Span, collector, request};
use crate::support::patience::{next, until};
use crate::support::raw::Raw;

fn item(payload: &'static [u8], traceparent: &str) -> wire::PublishItem {
    let header = wire::Header { name: "traceparent".to_owned(), value: traceparent.to_owned() };
    wire::PublishItem {
        payload: Bytes::from_static(payload),
        headers: vec![header],
        ..wire::PublishItem::default()
    }
}

#[test]
fn a_traced_message_is_followed_from_publish_to_ack() {
    const TRACE: &str = "4bf92f3577b34da6a3ce929d0e0e4736";
    const PUBLISHER: &str = "00f067aa0ba902b7";
    let (address, spans) = collector();
    let mut broker = Broker::start(&["--otlp-endpoint", &format!("http://{address}")]);
    let folder = tempfile::tempdir().expect("a temporary directory");
    let file = folder.path().join("shop.proto");
    std::fs::write(&file, "syntax = \"proto3\"; message Order { string id = 1; }")
        .expect("writable");
    let done = broker.run(&[
        "schema",
        "register",
        "-q",
        "orders",
        "-p",
        file.to_str().expect("UTF-8"),
        "-m",
        "Order",
    ]);
    assert!(done.status.success(), "{done:?}");

    let mut raw = Raw::hello(broker.address);
    let traced = format!("00-{TRACE}-{PUBLISHER}-01");
    let other = TRACE.replace('4', "5");
    let items = vec![
        item(b"\x0a\x01a", &traced),
        item(b"\x0a\x01b", &format!("00-{TRACE}-{PUBLISHER}-00")),
        item(b"\x08\x01", &format!("00-{other}-{PUBLISHER}-01")),
        item(b"\x0a\x01c", "nonsense"),
    ];
    let results = raw.publish(&wire::Publish {
        queue: "orders".to_owned(),
        items,
        ..wire::Publish::default()
    });
    raw.consume("orders", "billing", 10);
    for message in raw.take(3) {
        raw.ack(&message);
    }

    drop(raw);
    // A shutdown flushes the pending spans.
    assert!(broker.terminate().success());
    let spans: Vec<Span> = spans.try_iter().collect();
    assert!(spans.iter().all(|span| span.service == "qwer-q"), "{spans:#?}");

    let named = |trace: &str, name: &str| -> Span {
        let found: Vec<_> =
            spans.iter().filter(|span| span.trace_id == trace && span.name == name).collect();
        assert_eq!(found.len(), 1, "{name} in {spans:#?}");
        found[0].clone()
    };
    let publish = named(TRACE, "publish orders");
    let validate = named(TRACE, "validate");
    let commit = named(TRACE, "commit");
    let deliver = named(TRACE, "deliver orders");
    let ack = named(TRACE, "ack orders");
    assert_eq!((publish.parent.as_str(), deliver.parent.as_str()), (PUBLISHER, PUBLISHER));
    assert_eq!(
        (&validate.parent, &commit.parent, &ack.parent),
        (&publish.span_id, &publish.span_id, &deliver.span_id)
    );
    assert!(
        publish.start <= validate.start
            && validate.end <= commit.start
            && commit.end <= publish.end,
        "{spans:#?}"
    );
    assert!(
        publish.end <= deliver.start + 1_000_000
            && deliver.start <= deliver.end
            && deliver.start <= ack.start
            && ack.start <= ack.end
    );

    let id = hex::encode(&results[0].id);
    for span in [&publish, &commit, &deliver, &ack] {
        assert_eq!(span.attributes["messaging.message.id"], id, "{span:?}");
        assert_eq!(span.attributes["messaging.system"], "qwerq");
        assert_eq!(
            (span.attributes["messaging.destination.name"].as_str(), span.failed),
            ("orders", false)
        );
    }

    assert_eq!(deliver.attributes["qwerq.attempt"], "1");
    // The trace of a refused message ends with its validation.
    let refused = named(&other, "publish orders");
    let checked = named(&other, "validate");
    assert!(refused.failed && checked.failed);
    assert_eq!(refused.attributes["error.type"], "schema-violation");
    assert_eq!(spans.len(), 7, "{spans:#?}");
}

#[test]
fn an_unreachable_collector_blocks_neither_publishes_nor_shutdown() {
    let nobody = TcpListener::bind("127.0.0.1:0")
        .and_then(|listener| listener.local_addr())
        .expect("a free port");
    let mut broker = Broker::start(&["--otlp-endpoint", &format!("http://{nobody}")]);
    let mut raw = Raw::hello(broker.address);
    let traced = item(b"x", "00-4bf92f3577b34da6a3ce929d0e0e4736-00f067aa0ba902b7-01");
    raw.publish(&wire::Publish {
        queue: "orders".to_owned(),
        items: vec![traced],
        ..wire::Publish::default()
    });
    drop(raw);
    assert!(broker.terminate().success());
}

/// Traces one publish to a collector that sends these responses in turn, and then 200. An empty
/// status closes the connection. Returns the arrival times of the first request and its retries,
/// and the number of dropped spans.
fn answered_with(answers: &'static [(&str, &[u8])]) -> (Vec<Instant>, f64) {
    let listener = TcpListener::bind("127.0.0.1:0").expect("a free port");
    let broker = Broker::start(&[
        "--otlp-endpoint",
        &format!("http://{}", listener.local_addr().expect("a bound address")),
    ]);
    let (arrived, requests) = channel();
    std::thread::spawn(move || {
        for (stream, (status, body)) in
            listener.incoming().zip(answers.iter().chain(std::iter::repeat(&("200 OK", &b""[..]))))
        {
            let mut stream = stream.expect("a connection");
            if arrived.send((request(&mut stream).1, Instant::now())).is_ok() && !status.is_empty()
            {
                let head = format!("HTTP/1.1 {status}\r\nContent-Length: {}\r\n\r\n", body.len());
                stream.write_all(&[head.as_bytes(), body].concat()).expect("the broker reads");
            }
        }
    });
    let traced = item(b"x", "00-4bf92f3577b34da6a3ce929d0e0e4736-00f067aa0ba902b7-01");
    Raw::hello(broker.address).publish(&wire::Publish {
        queue: "orders".to_owned(),
        items: vec![traced],
        ..wire::Publish::default()
    });
    let (first, at) = next("spans come", &requests).expect("a request");
    until("the spans are counted", || {
        broker.metric("qwerq_spans_exported_total") + broker.metric("qwerq_spans_dropped_total")
            > 0.0
    });
    let repeats = requests.try_iter().filter(|(body, _)| *body == first).map(|(_, at)| at);
    (std::iter::once(at).chain(repeats).collect(), broker.metric("qwerq_spans_dropped_total"))
}

#[test]
fn spans_are_resent_after_retryable_collector_errors() {
    let (came, dropped) = answered_with(&[
        ("", b""),
        ("429 Busy\r\nRetry-After: 1", b""),
        ("502 Down\r\nRetry-After: 0", b""),
        ("503 Down\r\nRetry-After: 0", b""),
        ("504 Down\r\nRetry-After: 0", b""),
    ]);
    assert_eq!((came.len(), dropped), (6, 0.0));
    assert!(came[2] - came[1] >= Duration::from_secs(1), "{came:?}");
}

#[test]
fn spans_that_the_collector_rejects_are_counted_and_not_sent_again() {
    // `partial_success { rejected_spans: 1 }`
    let (came, dropped) = answered_with(&[("200 OK", b"\x0a\x02\x08\x01")]);
    assert_eq!((came.len(), dropped), (1, 1.0));
    let (came, dropped) = answered_with(&[("500 Broken\r\nRetry-After: 0", b"")]);
    assert!(came.len() == 1 && dropped > 0.0, "{came:?}, {dropped} dropped");
}
