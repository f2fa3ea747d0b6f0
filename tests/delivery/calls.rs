//! CALL through a running broker: routing, every outcome of a call, and that calls leave no state
//! behind.

use std::collections::HashMap;
use std::io::Write;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use crate::support::broker::Broker;
use crate::support::cli::{run_ok, words};
use crate::support::patience::{awaited, until};
use crate::support::raw::Raw;
use bytes::Bytes;
use prost::Message as _;
use qwerq::{Client, ErrorCode, Message, ServeOptions};
use qwerq_proto::{Opcode, wire};
use serde_json::Value;

const PRICING: &str = "syntax = \"proto3\"; package shop.v1;
    message QuoteRequest { string article = 1; uint32 quantity = 2; }
    message Quote { uint64 cents = 1; string note = 2; }";

/// `QuoteRequest { article: "A-1" }`.
const REQUEST: &[u8] = b"\x0a\x03A-1";
/// `Quote { cents: 1000 }`.
const QUOTE: &[u8] = b"\x08\xe8\x07";

fn register(broker: &Broker, queue: &str, reply: &[&str]) {
    let mut file = tempfile::Builder::new().suffix(".proto").tempfile().expect("a file");
    file.write_all(PRICING.as_bytes()).expect("written");
    let path = file.path().display().to_string();
    let args =
        [&["schema", "register", "-q", queue, "-p", &path, "-m", "shop.v1.QuoteRequest"], reply]
            .concat();
    let output = broker.run(&args);
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
}

fn serve(raw: &mut Raw, subscription: u32, queue: &str, prefetch: u32) {
    raw.send(Opcode::Consume, Some(u32::MAX), &consume_serve(subscription, queue, prefetch));
    let ack: wire::ConsumeAck = raw.expect(Opcode::ConsumeAck);
    assert_eq!(ack, wire::ConsumeAck { subscription, ..wire::ConsumeAck::default() });
}

fn consume_serve(subscription: u32, queue: &str, prefetch: u32) -> wire::Consume {
    wire::Consume {
        subscription,
        queue: queue.to_owned(),
        prefetch,
        role: wire::Role::Serve as i32,
        ..wire::Consume::default()
    }
}

fn ask(raw: &mut Raw, request_id: u32, queue: &str, payload: &[u8], timeout_ms: u64) {
    let call = wire::Call {
        queue: queue.to_owned(),
        payload: Bytes::copy_from_slice(payload),
        timeout_ms,
        ..wire::Call::default()
    };
    raw.send(Opcode::Call, Some(request_id), &call);
}

fn answer(raw: &mut Raw, call: &wire::Call, payload: &[u8]) {
    let response = wire::CallResponse {
        call_id: call.call_id.clone(),
        payload: Bytes::copy_from_slice(payload),
        ..wire::CallResponse::default()
    };
    raw.send(Opcode::CallResponse, None, &response);
}

/// Reads the outcome of `request_id` from the next frame: the reply's payload, or the error.
fn outcome(raw: &mut Raw, request_id: u32) -> Result<Bytes, wire::Error> {
    let (id, outcome) = next_outcome(raw);
    assert_eq!(id, request_id, "{outcome:?}");
    outcome
}

fn next_outcome(raw: &mut Raw) -> (u32, Result<Bytes, wire::Error>) {
    let frame = raw.next().expect("the connection is open");
    let id = frame.request_id.expect("an answer to a request");
    if frame.opcode == Opcode::Error as u8 {
        return (id, Err(wire::Error::decode(frame.payload).expect("an ERROR")));
    }
    assert_eq!(frame.opcode, Opcode::CallResponse as u8);
    let response = wire::CallResponse::decode(frame.payload).expect("a CALL_RESPONSE");
    assert!(response.call_id.is_empty() && response.error.is_none(), "{response:?}");
    (id, Ok(response.payload))
}

fn refused(raw: &mut Raw, request_id: u32, name: &str) -> wire::Error {
    let error = outcome(raw, request_id).expect_err(name);
    assert_eq!(error.name, name, "{error:?}");
    error
}

fn queues(broker: &Broker) -> String {
    String::from_utf8(broker.run(&["queue", "list", "--json"]).stdout).expect("text")
}

#[test]
fn the_late_reply_to_a_call_that_timed_out_does_not_reach_the_next_one() {
    let broker = Broker::start(&[]);
    let mut caller = Raw::hello(broker.address);
    let mut responder = Raw::hello(broker.address);
    serve(&mut responder, 1, "q", 1);
    ask(&mut caller, 7, "q", b"A", 20);
    let a: wire::Call = responder.expect(Opcode::Call);
    let error = refused(&mut caller, 7, "timeout");
    assert_eq!(error.details["handed"], "true");

    // Clients may reuse a request id.
    ask(&mut caller, 7, "q", b"B", 60_000);
    let b: wire::Call = responder.expect(Opcode::Call);
    assert_ne!(a.call_id, b.call_id);
    answer(&mut responder, &a, b"late reply to A");
    answer(&mut responder, &b, b"reply to B");
    assert_eq!(outcome(&mut caller, 7).expect("a reply"), "reply to B");
    assert_eq!(broker.metric("qwerq_calls_total{outcome=\"timeout\"}"), 1.0);
    assert_eq!(broker.metric("qwerq_calls_total{outcome=\"replied\"}"), 1.0);
    assert_eq!(broker.metric("qwerq_calls_in_flight"), 0.0);
}

#[test]
fn requests_and_replies_obey_the_size_limit_of_their_queue_also_after_a_restart() {
    const MIB: usize = 1 << 20;
    let mut broker = Broker::start(&[]);
    run_ok(&broker, &words("queue create raised --max-message-bytes 3MiB"));
    run_ok(&broker, &words("queue create lowered"));
    run_ok(&broker, &words("queue update lowered --max-message-bytes 100"));
    run_ok(&broker, &words("queue create deleted --max-message-bytes 100"));
    run_ok(&broker, &words("queue delete deleted --yes"));

    for _ in 0..2 {
        for (queue, limit) in [("raised", 3 * MIB), ("lowered", 100), ("deleted", MIB)] {
            let mut caller = Raw::hello(broker.address);
            let mut responder = Raw::hello(broker.address);
            serve(&mut responder, 1, queue, 1);
            let bytes = vec![b'x'; limit + 1];
            ask(&mut caller, 1, queue, &bytes, 60_000);
            let error = refused(&mut caller, 1, "message-too-large");
            assert_eq!(error.details["limit"], limit.to_string());

            ask(&mut caller, 2, queue, &bytes[..limit], 60_000);
            let call: wire::Call = responder.expect(Opcode::Call);
            answer(&mut responder, &call, &call.payload);
            assert_eq!(outcome(&mut caller, 2).expect("a reply").len(), limit);

            ask(&mut caller, 3, queue, b"small", 60_000);
            let call: wire::Call = responder.expect(Opcode::Call);
            answer(&mut responder, &call, &bytes);
            let error = refused(&mut caller, 3, "message-too-large");
            assert!(error.message.contains("the reply has"), "{error:?}");
        }
        broker.kill();
        broker.restart();
    }
}

/// Resident memory, in bytes.
fn memory(broker: &Broker) -> u64 {
    let status =
        std::fs::read_to_string(format!("/proc/{}/status", broker.pid())).expect("the broker runs");
    let line = status.lines().find_map(|line| line.strip_prefix("VmRSS:")).expect("VmRSS");
    line.trim().trim_end_matches(" kB").parse::<u64>().expect("a number") << 10
}

/// Returns the size of every file in a directory, by path.
fn files(directory: &Path) -> HashMap<String, u64> {
    let mut found = HashMap::new();
    for entry in std::fs::read_dir(directory).expect("a directory") {
        let entry = entry.expect("an entry");
        let metadata = entry.metadata().expect("metadata");
        if metadata.is_dir() {
            found.extend(files(&entry.path()));
        } else {
            found.insert(entry.path().display().to_string(), metadata.len());
        }
    }
    found
}

/// Only an optimised build handles 100,000 calls quickly.
const MANY_CALLS: u64 = if cfg!(debug_assertions) { 8_000 } else { 100_000 };

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn of_many_calls_with_random_delays_no_reply_reaches_the_wrong_caller() {
    awaited("the next answer comes", async {
        const CALLERS: u64 = 64;
        let broker = Broker::start(&[]);
        let mut serving = Vec::new();
        for _ in 0..3 {
            let client = Client::connect(&broker.broker()).await.expect("a broker");
            let mut responder = client
                .serve("q", ServeOptions { concurrency: 16, ..ServeOptions::default() })
                .await
                .expect("served");
            serving.push(tokio::spawn(async move {
                let mut served = 0_u64;
                while let Some(call) = responder.next().await {
                    let call = call.expect("a call");
                    served += 1;
                    tokio::spawn(async move {
                        // The delay is part of the test: replies overtake each other, and some
                        // arrive too late.
                        tokio::time::sleep(Duration::from_micros(rand_micros(served))).await;
                        let payload = call.payload.clone();
                        call.reply(Message::new(payload)).expect("the client is open");
                    });
                }
            }));
        }

        let clients = [
            Client::connect(&broker.broker()).await.expect("a broker"),
            Client::connect(&broker.broker()).await.expect("a broker"),
        ];
        let replied = Arc::new(AtomicU64::new(0));
        let late = Arc::new(AtomicU64::new(0));
        let callers: Vec<_> = (0..CALLERS)
            .map(|caller| {
                let client = clients[usize::try_from(caller).expect("64") % clients.len()].clone();
                let replied = Arc::clone(&replied);
                let late = Arc::clone(&late);
                tokio::spawn(async move {
                    for n in 0..MANY_CALLS / CALLERS {
                        let question = format!("caller {caller} call {n}");
                        let timeout = if n % 8 == 0 {
                            Duration::from_millis(1)
                        } else {
                            Duration::from_secs(60)
                        };
                        match client.call("q", Message::new(question.clone()), timeout).await {
                            Ok(reply) => {
                                assert_eq!(
                                    reply.payload, question,
                                    "a reply reaches the caller of its own call"
                                );
                                replied.fetch_add(1, Ordering::Relaxed);
                            }
                            Err(error) => {
                                assert_eq!(
                                    (error.code(), n % 8),
                                    (Some(ErrorCode::Timeout), 0),
                                    "{error}"
                                );
                                late.fetch_add(1, Ordering::Relaxed);
                            }
                        }
                    }
                })
            })
            .collect();
        for caller in callers {
            caller.await.expect("all calls end");
        }

        let replied = replied.load(Ordering::Relaxed);
        let late = late.load(Ordering::Relaxed);
        assert_eq!(replied + late, MANY_CALLS / CALLERS * CALLERS);
        assert!(
            replied >= MANY_CALLS / 8 * 6 && late > 0,
            "{replied} replies, {late} came too late"
        );
        assert_eq!(broker.metric("qwerq_calls_in_flight"), 0.0);
        for task in serving {
            task.abort();
        }
    })
    .await;
}

/// Returns a pseudo-random delay below 3 ms, in microseconds.
fn rand_micros(seed: u64) -> u64 {
    let mixed = seed.wrapping_mul(0x9e37_79b9_7f4a_7c15);
    (mixed ^ (mixed >> 31)) % 3_000
}

#[test]
fn a_call_without_responders_fails_at_once_and_creates_no_queue() {
    let broker = Broker::start(&[]);
    let mut caller = Raw::hello(broker.address);
    ask(&mut caller, 1, "nobody.home", b"x", 60_000);
    let error = refused(&mut caller, 1, "no-responders");
    assert_eq!(error.details["queue"], "nobody.home");
    ask(&mut caller, 2, "../etc", b"x", 60_000);
    refused(&mut caller, 2, "invalid-name");
    let mut responder = Raw::hello(broker.address);
    serve(&mut responder, 1, "nobody.home", 1);
    assert_eq!(queues(&broker), "", "serving makes no queue either");
}

#[test]
fn calls_of_a_disconnected_responder_fail_at_once_without_a_retry() {
    let broker = Broker::start(&[]);
    let mut caller = Raw::hello(broker.address);
    let mut first = Raw::hello(broker.address);
    let mut second = Raw::hello(broker.address);
    serve(&mut first, 1, "q", 1);
    ask(&mut caller, 1, "q", b"lost", 60_000);
    let _: wire::Call = first.expect(Opcode::Call);
    serve(&mut second, 1, "q", 1);
    drop(first);
    refused(&mut caller, 1, "responder-lost");
    ask(&mut caller, 2, "q", b"next", 60_000);
    let call: wire::Call = second.expect(Opcode::Call);
    assert_eq!(call.payload, "next");

    // When a caller disconnects, its responder is free for new calls once it has replied.
    drop(caller);
    let mut caller = Raw::hello(broker.address);
    ask(&mut caller, 1, "q", b"after", 60_000);
    answer(&mut second, &call, b"to nobody");
    let after: wire::Call = second.expect(Opcode::Call);
    answer(&mut second, &after, b"fine");
    assert_eq!(outcome(&mut caller, 1).expect("a reply"), "fine");
}

#[test]
fn a_thousand_calls_wait_for_busy_responders_and_the_next_is_refused() {
    let broker = Broker::start(&[]);
    let mut caller = Raw::hello(broker.address);
    let mut responder = Raw::hello(broker.address);
    serve(&mut responder, 1, "q", 1);
    for id in 0..=1_000 {
        ask(&mut caller, id, "q", &id.to_be_bytes(), 60_000);
    }

    ask(&mut caller, 5_000, "q", b"one too many", 60_000);
    let error = refused(&mut caller, 5_000, "overloaded");
    assert!(error.retry_after_ms > 0 && error.details["waiting"] == "1000", "{error:?}");
    for id in 0..=1_000_u32 {
        let call: wire::Call = responder.expect(Opcode::Call);
        assert_eq!(
            &call.payload[..],
            id.to_be_bytes(),
            "they are served in the order in which they came"
        );
        answer(&mut responder, &call, &call.payload);
        assert_eq!(&outcome(&mut caller, id).expect("a reply")[..], id.to_be_bytes());
        // On a slow machine, the broker would otherwise disconnect the idle caller.
        caller.send(Opcode::Heartbeat, None, &wire::Heartbeat {});
    }
}

#[test]
fn the_responder_receives_the_remaining_timeout() {
    let broker = Broker::start(&[]);
    let mut caller = Raw::hello(broker.address);
    let mut responder = Raw::hello(broker.address);
    serve(&mut responder, 1, "q", 1);
    ask(&mut caller, 1, "q", b"first", 60_000);
    let first: wire::Call = responder.expect(Opcode::Call);
    assert!((59_000..=60_000).contains(&first.timeout_ms), "{}", first.timeout_ms);

    ask(&mut caller, 2, "q", b"second", 60_000);
    ask(&mut caller, 3, "q", b"third", 5);
    // The third call times out in the broker, so the second has lost at least as much time.
    let error = refused(&mut caller, 3, "timeout");
    assert_eq!(error.details["handed"], "false", "it never reached a handler");

    answer(&mut responder, &first, b"1");
    let second: wire::Call = responder.expect(Opcode::Call);
    assert_eq!(second.payload, "second");
    assert!((1..=59_996).contains(&second.timeout_ms), "{}", second.timeout_ms);
    answer(&mut responder, &second, b"2");
    assert_eq!(outcome(&mut caller, 1).expect("a reply"), "1");
    assert_eq!(outcome(&mut caller, 2).expect("a reply"), "2");
}

#[test]
fn a_running_call_whose_caller_gave_up_lets_no_abandoned_call_start() {
    let broker = Broker::start(&[]);
    let mut caller = Raw::hello(broker.address);
    let mut responder = Raw::hello(broker.address);
    let consume = wire::Consume { limits_handlers: true, ..consume_serve(1, "q", 1) };
    responder.send(Opcode::Consume, Some(1), &consume);
    responder.expect::<wire::ConsumeAck>(Opcode::ConsumeAck);
    for request_id in 1..=3 {
        ask(&mut caller, request_id, "q", b"abandoned", 600_000);
    }
    let running: wire::Call = responder.expect(Opcode::Call);
    for request_id in 1..=3 {
        caller.send(Opcode::Cancel, None, &wire::Cancel { request_id });
        refused(&mut caller, request_id, "cancelled");
    }

    ask(&mut caller, 1, "q", b"wanted", 600_000);
    answer(&mut responder, &running, b"too late");
    let next: wire::Call = responder.expect(Opcode::Call);
    assert_eq!(next.payload, "wanted");
    answer(&mut responder, &next, b"in time");
    assert_eq!(outcome(&mut caller, 1).expect("a reply"), "in time");
}

#[test]
fn a_cancelled_long_poll_frees_its_slot_unless_the_responder_limits_its_handlers() {
    let broker = Broker::start(&[]);
    let mut caller = Raw::hello(broker.address);
    let mut responder = Raw::hello(broker.address);
    serve(&mut responder, 1, "q", 1);
    ask(&mut caller, 1, "q", b"poll", 600_000);
    responder.expect::<wire::Call>(Opcode::Call);
    caller.send(Opcode::Cancel, None, &wire::Cancel { request_id: 1 });
    refused(&mut caller, 1, "cancelled");

    ask(&mut caller, 2, "q", b"wanted", 600_000);
    assert_eq!(responder.expect::<wire::Call>(Opcode::Call).payload, "wanted");
}

#[test]
fn a_cancelled_call_gets_one_reply_and_never_reaches_a_handler() {
    let broker = Broker::start(&[]);
    let mut caller = Raw::hello(broker.address);
    let mut responder = Raw::hello(broker.address);
    serve(&mut responder, 1, "q", 1);
    ask(&mut caller, 1, "q", b"first", 60_000);
    let first: wire::Call = responder.expect(Opcode::Call);
    ask(&mut caller, 2, "q", b"second", 60_000);
    ask(&mut caller, 3, "q", b"third", 60_000);
    caller.send(Opcode::Cancel, None, &wire::Cancel { request_id: 2 });
    refused(&mut caller, 2, "cancelled");
    answer(&mut responder, &first, b"1");
    assert_eq!(outcome(&mut caller, 1).expect("a reply"), "1");

    // Cancelling a finished call produces no reply.
    caller.send(Opcode::Cancel, None, &wire::Cancel { request_id: 1 });
    let third: wire::Call = responder.expect(Opcode::Call);
    assert_eq!(third.payload, "third");
    answer(&mut responder, &third, b"3");
    assert_eq!(outcome(&mut caller, 3).expect("a reply"), "3");
}

#[test]
fn requests_and_replies_are_validated_against_the_contract() {
    let broker = Broker::start(&[]);
    register(&broker, "pricing.get_quote", &["--reply", "shop.v1.Quote"]);
    let mut caller = Raw::hello(broker.address);
    let mut responder = Raw::hello(broker.address);
    serve(&mut responder, 1, "pricing.get_quote", 4);
    let bad: &[u8] = b"\x08\x01";
    ask(&mut caller, 1, "pricing.get_quote", bad, 60_000);
    let error = refused(&mut caller, 1, "schema-violation");
    assert_eq!(
        (error.details["path"].as_str(), error.details["side"].as_str()),
        ("article", "request")
    );

    ask(&mut caller, 2, "pricing.get_quote", REQUEST, 60_000);
    let call: wire::Call = responder.expect(Opcode::Call);
    assert_eq!(
        (&call.payload[..], call.schema_version),
        (REQUEST, 1),
        "the bad one never came here"
    );

    answer(&mut responder, &call, b"\x12\x01\xff");
    let error = refused(&mut caller, 2, "schema-violation");
    assert_eq!((error.details["path"].as_str(), error.details["side"].as_str()), ("note", "reply"));
    let error = responder.expect_error("schema-violation");
    assert_eq!(error.details["path"], "note");
    let call_id = hex::encode(&call.call_id);
    assert_eq!(error.details["call"], call_id, "the responder learns which");

    ask(&mut caller, 3, "pricing.get_quote", REQUEST, 60_000);
    let call: wire::Call = responder.expect(Opcode::Call);
    answer(&mut responder, &call, QUOTE);
    assert_eq!(&outcome(&mut caller, 3).expect("a reply")[..], QUOTE);

    // A responder's own error is forwarded with a mark.
    ask(&mut caller, 4, "pricing.get_quote", REQUEST, 60_000);
    let call: wire::Call = responder.expect(Opcode::Call);
    let error = ErrorCode::InvalidArgument.with("no such article").detail("article", "A-1");
    let response = wire::CallResponse {
        call_id: call.call_id,
        error: Some(error.clone()),
        ..wire::CallResponse::default()
    };
    responder.send(Opcode::CallResponse, None, &response);
    let frame = caller.next().expect("open");
    assert_eq!(frame.request_id, Some(4));
    assert_eq!(
        wire::CallResponse::decode(frame.payload).expect("a CALL_RESPONSE").error,
        Some(error.detail("handler", "pricing.get_quote"))
    );
}

#[test]
fn a_contract_without_a_reply_type_cannot_be_called() {
    let broker = Broker::start(&[]);
    register(&broker, "orders", &[]);
    let mut raw = Raw::hello(broker.address);
    ask(&mut raw, 1, "orders", REQUEST, 60_000);
    let error = refused(&mut raw, 1, "reply-type-missing");
    assert!(error.message.contains("--reply"), "{}", error.message);
    raw.send(Opcode::Consume, None, &consume_serve(3, "orders", 1));
    let error = raw.expect_error("reply-type-missing");
    assert_eq!(error.subscription, Some(3));
}

#[test]
fn strict_mode_requires_a_contract_for_calls() {
    let broker = Broker::start(&["--schema-mode", "strict"]);
    let mut caller = Raw::hello(broker.address);
    let mut responder = Raw::hello(broker.address);
    ask(&mut caller, 1, "untyped", b"x", 60_000);
    refused(&mut caller, 1, "contract-required");
    responder.send(Opcode::Consume, None, &consume_serve(1, "untyped", 1));
    responder.expect_error("contract-required");
    register(&broker, "pricing.get_quote", &["--reply", "shop.v1.Quote"]);
    serve(&mut responder, 1, "pricing.get_quote", 1);
    ask(&mut caller, 2, "pricing.get_quote", REQUEST, 60_000);
    let call: wire::Call = responder.expect(Opcode::Call);
    answer(&mut responder, &call, QUOTE);
    assert_eq!(&outcome(&mut caller, 2).expect("a reply")[..], QUOTE);

    // Field 3 of a Quote is unknown.
    ask(&mut caller, 3, "pricing.get_quote", REQUEST, 60_000);
    let call: wire::Call = responder.expect(Opcode::Call);
    answer(&mut responder, &call, b"\x18\x01");
    assert_eq!(refused(&mut caller, 3, "schema-violation").details["path"], "3");

    let unknown = wire::Call {
        contract: vec![9; 32].into(),
        queue: "pricing.get_quote".to_owned(),
        ..wire::Call::default()
    };
    caller.send(Opcode::Call, Some(4), &unknown);
    refused(&mut caller, 4, "contract-unknown");
}

#[test]
fn a_call_goes_to_a_responder_and_never_to_a_consumer() {
    let broker = Broker::start(&[]);
    let mut caller = Raw::hello(broker.address);
    let mut both = Raw::hello(broker.address);
    both.send(
        Opcode::Consume,
        None,
        &wire::Consume { queue: "q".to_owned(), subscription: 1, ..wire::Consume::default() },
    );
    let _: wire::ConsumeAck = both.expect(Opcode::ConsumeAck);
    ask(&mut caller, 1, "q", b"x", 60_000);
    refused(&mut caller, 1, "no-responders");

    // Subscription numbers are unique within a connection, regardless of role.
    both.send(Opcode::Consume, None, &consume_serve(1, "q", 1));
    both.expect_error("subscription-exists");
    serve(&mut both, 2, "q", 1);
    for role in [wire::Role::Serve, wire::Role::Consume] {
        both.send(
            Opcode::Consume,
            None,
            &wire::Consume { role: role as i32, ..consume_serve(2, "q", 1) },
        );
        both.expect_error("subscription-exists");
    }

    ask(&mut caller, 2, "q", b"x", 60_000);
    let call: wire::Call = both.expect(Opcode::Call);
    assert_eq!(call.subscription, 2);
    answer(&mut both, &call, b"y");
    assert_eq!(outcome(&mut caller, 2).expect("a reply"), "y");
    assert_eq!(broker.metric("qwerq_queue_depth{queue=\"q\"}"), 0.0);
}

#[test]
fn credit_pauses_a_responder_and_unsubscribing_ends_it() {
    let broker = Broker::start(&[]);
    let mut caller = Raw::hello(broker.address);
    let mut responder = Raw::hello(broker.address);
    serve(&mut responder, 1, "q", 1);
    let credit = |prefetch| wire::Credit { subscription: 1, prefetch, ..wire::Credit::default() };
    responder.send(Opcode::Credit, None, &credit(0));

    // The reply to this request proves that the credit has been applied.
    responder.send(Opcode::QueueList, None, &wire::QueueList::default());
    let _: wire::QueueListResponse = responder.expect(Opcode::QueueListResponse);
    ask(&mut caller, 1, "q", b"1", 60_000);
    ask(&mut caller, 2, "q", b"2", 60_000);
    responder.send(Opcode::Credit, None, &credit(2));
    let first: wire::Call = responder.expect(Opcode::Call);
    let second: wire::Call = responder.expect(Opcode::Call);

    // With `keep_leases`, running calls can still be answered, but no new ones arrive.
    responder.send(
        Opcode::Unsubscribe,
        None,
        &wire::Unsubscribe { subscription: 1, keep_leases: true },
    );
    let _: wire::SubscriptionEnded = responder.expect(Opcode::SubscriptionEnded);
    ask(&mut caller, 3, "q", b"3", 60_000);
    refused(&mut caller, 3, "no-responders");
    answer(&mut responder, &first, b"one");
    assert_eq!(outcome(&mut caller, 1).expect("a reply"), "one");

    // The number can be reused. Without `keep_leases`, running calls fail.
    serve(&mut responder, 1, "q", 1);
    ask(&mut caller, 4, "q", b"4", 60_000);
    let _: wire::Call = responder.expect(Opcode::Call);
    responder.send(
        Opcode::Unsubscribe,
        None,
        &wire::Unsubscribe { subscription: 1, keep_leases: false },
    );
    let _: wire::SubscriptionEnded = responder.expect(Opcode::SubscriptionEnded);
    refused(&mut caller, 4, "responder-lost");
    answer(&mut responder, &second, b"two");
    assert_eq!(outcome(&mut caller, 2).expect("a reply"), "two");

    responder.send(
        Opcode::Unsubscribe,
        None,
        &wire::Unsubscribe { subscription: 1, keep_leases: false },
    );
    responder.expect_error("unknown-subscription");
}

#[test]
fn a_call_without_a_request_id_closes_the_connection() {
    let broker = Broker::start(&[]);
    let mut raw = Raw::hello(broker.address);
    raw.send(Opcode::Call, None, &wire::Call { queue: "q".to_owned(), ..wire::Call::default() });
    raw.expect_error("correlation-required");
    assert!(raw.next().is_none(), "the connection closes");
}

#[test]
fn a_call_in_flight_is_finished_while_the_broker_drains() {
    let mut broker = Broker::start(&[]);
    let mut caller = Raw::hello(broker.address);
    let mut responder = Raw::hello(broker.address);
    serve(&mut responder, 1, "q", 2);
    ask(&mut caller, 1, "q", b"x", 60_000);
    ask(&mut caller, 2, "q", b"never", 60_000);
    let call: wire::Call = responder.expect(Opcode::Call);
    let _: wire::Call = responder.expect(Opcode::Call);
    let stopping = std::thread::spawn(move || broker.terminate());
    let _: wire::GoAway = responder.expect(Opcode::GoAway);
    let _: wire::GoAway = caller.expect(Opcode::GoAway);
    ask(&mut caller, 3, "q", b"too late", 60_000);
    assert!(refused(&mut caller, 3, "draining").call_not_started);
    answer(&mut responder, &call, b"y");
    assert_eq!(outcome(&mut caller, 1).expect("a reply"), "y");

    let wire::Error { name, call_not_started, .. } =
        outcome(&mut caller, 2).expect_err("nobody replies");
    assert!(name == "draining" || name == "responder-lost", "{name}");
    assert!(!call_not_started);
    assert!(caller.next().is_none());
    assert!(stopping.join().expect("joined").success());
}

#[test]
fn a_responder_cannot_mark_a_call_as_not_started() {
    let broker = Broker::start(&[]);
    let mut caller = Raw::hello(broker.address);
    let mut responder = Raw::hello(broker.address);
    serve(&mut responder, 1, "q", 1);
    ask(&mut caller, 1, "q", b"x", 60_000);
    let wire::Call { call_id, .. } = responder.expect(Opcode::Call);

    let relayed = qwerq_proto::ErrorCode::Draining.with("the nested call was turned away");
    let error = Some(wire::Error { call_not_started: true, ..relayed });
    let response = wire::CallResponse { call_id, error, ..wire::CallResponse::default() };
    responder.send(Opcode::CallResponse, None, &response);

    let response: wire::CallResponse = caller.expect(Opcode::CallResponse);
    assert!(!response.error.expect("the handler has failed").call_not_started);
}

#[test]
fn a_service_becomes_one_queue_for_each_rpc() {
    let broker = Broker::start(&["--schema-mode", "strict"]);
    let directory = tempfile::tempdir().expect("a directory");
    let path = directory.path().join("pricing.proto");
    let register = |services: &str, flags: &[&str]| {
        std::fs::write(&path, format!("{PRICING}\n{services}")).expect("written");
        broker.run(&[&["schema", "register", "-p", &path.display().to_string()], flags].concat())
    };
    let pricing = "service Pricing { rpc GetQuote (QuoteRequest) returns (Quote); rpc Explain \
        (Quote) returns (QuoteRequest); }";
    let flags = ["--service", "shop.v1.Pricing"];
    for _ in 0..2 {
        let output = register(pricing, &flags);
        assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    }

    let output = register(pricing, &[&flags[..], &["-q", "eu"]].concat());
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    let list = String::from_utf8(broker.run(&["schema", "list", "--json"]).stdout).expect("JSON");
    let mut found: Vec<(String, String, String)> = list
        .lines()
        .map(|line| {
            let version: Value = serde_json::from_str(line).expect("an object a line");
            let text = |key: &str| version[key].as_str().expect("text").to_owned();
            (text("queue"), text("message_type"), text("reply_type"))
        })
        .collect();
    found.sort();
    let row = |queue: &str, request: &str, reply: &str| {
        (queue.to_owned(), format!("shop.v1.{request}"), format!("shop.v1.{reply}"))
    };
    let expected = [
        row("eu.explain", "Quote", "QuoteRequest"),
        row("eu.get_quote", "QuoteRequest", "Quote"),
        row("pricing.explain", "Quote", "QuoteRequest"),
        row("pricing.get_quote", "QuoteRequest", "Quote"),
    ];
    assert_eq!(found, expected);

    let output = register(
        "service Feed { rpc Get (QuoteRequest) returns (Quote); rpc Watch (QuoteRequest) returns \
         (stream Quote); }",
        &["--service", "shop.v1.Feed"],
    );
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    assert!(
        String::from_utf8_lossy(&output.stderr).contains("Watch"),
        "it says what it leaves out"
    );

    let queues = queues(&broker);
    assert!(queues.contains("feed.get") && !queues.contains("feed.watch"), "{queues}");
    assert_eq!(
        register(pricing, &["-q", "half"]).status.code(),
        Some(2),
        "a message or a service must be named"
    );
}

#[test]
fn the_command_line_calls_and_prints_the_reply() {
    let broker = Broker::start(&[]);
    register(&broker, "pricing.get_quote", &["--reply", "shop.v1.Quote"]);
    let mut responder = Raw::hello(broker.address);
    serve(&mut responder, 1, "pricing.get_quote", 4);
    serve(&mut responder, 2, "echo", 4);
    let serving = std::thread::spawn(move || {
        // Serve until the test's last call, which gets no reply.
        loop {
            let call: wire::Call = responder.expect(Opcode::Call);
            match (call.subscription, &call.payload[..]) {
                (1, payload) => {
                    assert_eq!(payload, REQUEST);
                    answer(&mut responder, &call, QUOTE);
                }
                (_, b"silence") => return responder,
                (_, payload) => answer(&mut responder, &call, payload),
            }
        }
    });
    let article = ["call", "-q", "pricing.get_quote", "--body", "{\"article\": \"A-1\"}"];
    let output = broker.run(&article);
    assert_eq!(
        String::from_utf8_lossy(&output.stdout),
        "{\"cents\":\"1000\"}\n",
        "{}",
        String::from_utf8_lossy(&output.stderr)
    );

    let output = broker.run(&[&article[..], &["--json", "--timeout", "20s"]].concat());
    let object: Value = serde_json::from_slice(&output.stdout).expect("one object");
    assert_eq!(
        object,
        serde_json::json!({"body": {"cents": "1000"}, "headers": {}, "schema_version": 1})
    );

    let output = broker.run(&["call", "-q", "echo", "--body", "hello"]);
    assert_eq!(String::from_utf8_lossy(&output.stdout), "hello\n");
    let output = broker.run(&["call", "-q", "echo", "--hex", "ff00", "--json"]);
    let object: Value = serde_json::from_slice(&output.stdout).expect("one object");
    assert_eq!(object["payload_base64"], "/wA=");

    for (args, code, says) in [
        (&["call", "-q", "pricing.get_quote", "--body", "{\"art\": 1}"][..], 1, "art"),
        (&["call", "-q", "nobody", "--body", "x"], 1, "no-responders"),
        (&["call", "-q", "echo", "--body", "x", "--timeout", "0"], 2, "longer than 0"),
        (&["call", "-q", "echo", "--body", "x", "--broker", "127.0.0.1:1"], 3, "cannot reach"),
        (&["call", "-q", "echo", "--body", "silence", "--timeout", "50ms"], 1, "timeout"),
    ] {
        let output = broker.run(args);
        let errors = String::from_utf8_lossy(&output.stderr);
        assert_eq!(output.status.code(), Some(code), "{args:?}: {errors}");
        assert!(errors.contains(says), "{args:?}: {errors}");
        assert!(output.stdout.is_empty(), "{args:?}");
    }
    drop(serving.join().expect("the responder served"));
}

#[test]
fn after_a_crash_calls_wait_for_a_known_responder() {
    let mut broker = Broker::start(&[]);
    for queue in ["served", "unserved"] {
        register(&broker, queue, &["--reply", "shop.v1.Quote"]);
    }
    let mut responder = Raw::hello(broker.address);
    serve(&mut responder, 1, "served", 1);
    broker.kill();
    broker.restart();

    let mut caller = Raw::hello(broker.address);
    ask(&mut caller, 1, "served", REQUEST, 60_000);
    ask(&mut caller, 2, "unserved", REQUEST, 60_000);
    refused(&mut caller, 2, "no-responders");
    ask(&mut caller, 3, "served", REQUEST, 120);
    refused(&mut caller, 3, "no-responders");

    let mut responder = Raw::hello(broker.address);
    serve(&mut responder, 1, "served", 1);
    let call = responder.expect(Opcode::Call);
    answer(&mut responder, &call, QUOTE);
    assert_eq!(outcome(&mut caller, 1).expect("a reply"), QUOTE);
}

#[test]
fn after_a_restart_calls_wait_for_the_responder_of_an_undeclared_queue() {
    let mut broker = Broker::start(&[]);
    // A busy machine may miss the seconds for which calls wait.
    until("a call has waited", || {
        broker.kill();
        broker.restart();
        let mut client = Raw::hello(broker.address);
        ask(&mut client, 1, "undeclared", b"x", 60_000);
        client.send(Opcode::Consume, Some(2), &consume_serve(1, "undeclared", 1));
        let opcodes = [(); 2].map(|()| client.next().expect("the connection is open").opcode);
        opcodes.contains(&(Opcode::Call as u8))
    });
}

#[test]
fn after_a_restart_a_call_without_room_may_be_resent() {
    let mut broker = Broker::start(&[]);
    // A busy machine may miss the second for which a line may stand still.
    until("a refusal permits a resend", || {
        broker.kill();
        broker.restart();
        let mut client = Raw::hello(broker.address);
        serve(&mut client, 1, "q", 1);
        let mut caller = Raw::hello(broker.address);
        let call = wire::Call { queue: "q".to_owned(), can_resend: true, ..wire::Call::default() };
        for request_id in 1..=1_002 {
            caller.send(Opcode::Call, Some(request_id), &call);
        }
        refused(&mut caller, 1_002, "overloaded").call_not_started
    });
}

/// Runs `qwer-q call` against a handler that fails with `error`, and returns its stderr.
fn call_failing(broker: &Broker, responder: &mut Raw, error: wire::Error) -> String {
    std::thread::scope(|scope| {
        scope.spawn(|| {
            let wire::Call { call_id, .. } = responder.expect(Opcode::Call);
            let response = wire::CallResponse { call_id, error: Some(error), ..Default::default() };
            responder.send(Opcode::CallResponse, None, &response);
        });
        let output = broker.run(&["call", "quote", "{}"]);
        assert_eq!(output.status.code(), Some(1));
        String::from_utf8(output.stderr).expect("text")
    })
}

#[test]
fn faults_and_application_errors_are_reported_apart() {
    let broker = Broker::start(&[]);
    register(&broker, "quote", &["--reply", "shop.v1.Quote"]);
    let mut responder = Raw::hello(broker.address);
    serve(&mut responder, 1, "quote", 1);
    let stdout = |args: &[&str]| String::from_utf8(broker.run(args).stdout).expect("text");

    let not_found = wire::Error {
        code: qwerq_proto::APPLICATION_ERROR,
        name: "not-found".to_owned(),
        message: "no such\narticle".to_owned(),
        ..wire::Error::default()
    };
    assert_eq!(
        call_failing(&broker, &mut responder, not_found),
        "error: not-found: no such\\narticle\n  handler: quote\n"
    );
    assert!(stdout(&["status"]).contains("1 queue healthy"));

    let relayed = ErrorCode::NoResponders.with("<down>").detail("handler", "stock");
    assert_eq!(
        call_failing(&broker, &mut responder, relayed),
        "error: no-responders: <down>\n  handler: quote\n  \
         next: the handler of `quote` returned this error; check its log\n"
    );
    let status = stdout(&["status"]);
    assert!(status.contains("quote has failed 1 of 2 calls"), "{status}");
    assert!(status.contains("0 queues healthy"), "{status}");
    assert!(broker.run(&["status", "--check"]).status.success());

    let info: Value =
        serde_json::from_str(&stdout(&["queue", "info", "quote", "--json"])).expect("JSON");
    assert_eq!(info["calls"]["outcomes"], serde_json::json!({"application-error": 1, "failed": 1}));
    let (_, page) = broker.get("/queues/quote");
    assert!(page.contains("<dt>Application error</dt><dd>1</dd>"), "{page}");
    assert!(!page.contains("<down>"), "{page}");
    for (series, value) in [
        (r#"qwerq_calls_total{outcome="failed"}"#, 2.0),
        (r#"qwerq_queue_calls_total{queue="quote",outcome="failed"}"#, 1.0),
        (r#"qwerq_call_duration_seconds_count{queue="quote"}"#, 2.0),
    ] {
        assert_eq!(broker.metric(series), value, "{series}");
    }
}

#[test]
fn an_unsent_reply_and_a_relayed_departure_are_faults_of_the_handler() {
    let broker = Broker::start(&[]);
    register(&broker, "quote", &["--reply", "shop.v1.Quote"]);
    let mut responder = Raw::hello(broker.address);
    serve(&mut responder, 1, "quote", 1);

    let departure = ErrorCode::ResponderLost.with("the responder is leaving; call again");
    for error in [
        ErrorCode::InvalidArgument.with("cannot encode Quote.cents").detail("path", "cents"),
        ErrorCode::MessageTooLarge.with("send less at once"),
        departure.detail("handler", "stock"),
        ErrorCode::InvalidArgument.with("no such article").detail("path", "article"),
    ] {
        let printed = call_failing(&broker, &mut responder, error);
        assert!(printed.contains("handler: quote"), "{printed}");
    }
    assert_eq!(broker.metric(r#"qwerq_queue_calls_total{queue="quote",outcome="failed"}"#), 3.0);
}

#[test]
fn arbitrary_names_share_a_series_and_leave_room_for_methods() {
    let broker = Broker::start(&[]);
    let mut raw = Raw::hello(broker.address);
    ask(&mut raw, 1, "nobody", b"", 60_000);
    refused(&mut raw, 1, "no-responders");
    for number in 0..510 {
        let queue = format!("q{number}");
        serve(&mut raw, number, &queue, 1);
        ask(&mut raw, 1, &queue, b"", 60_000);
        let call = raw.expect(Opcode::Call);
        answer(&mut raw, &call, b"");
        outcome(&mut raw, 1).expect("a reply");
    }
    register(&broker, "quote", &["--reply", "shop.v1.Quote"]);
    ask(&mut raw, 1, "quote", REQUEST, 60_000);
    refused(&mut raw, 1, "no-responders");

    for (queue, outcome, count) in [
        ("_other", "no-responders", 1.0),
        ("_other", "replied", 11.0),
        ("quote", "no-responders", 1.0),
    ] {
        let series = format!(r#"qwerq_queue_calls_total{{queue="{queue}",outcome="{outcome}"}}"#);
        assert_eq!(broker.metric(&series), count, "{series}");
    }
}

mod release {
    use super::*;

    #[test]
    fn ten_thousand_calls_that_time_out_use_no_memory_or_disk_space() {
        let broker = Broker::start(&[]);
        let mut caller = Raw::hello(broker.address);
        let mut responder = Raw::hello(broker.address);
        serve(&mut responder, 1, "q", 100);
        let payload = vec![b'x'; 4 << 10];
        let mut time_out = |rounds: u32| {
            for _ in 0..rounds {
                for id in 0..500 {
                    ask(&mut caller, id, "q", &payload, 1);
                }
                for _ in 0..500 {
                    let (_, outcome) = next_outcome(&mut caller);
                    assert_eq!(outcome.expect_err("nobody replies").name, "timeout");
                }
            }
        };

        // Warm up the buffers. The responder never reads, so its calls pile up in the socket and the
        // broker's send buffer.
        time_out(2);
        let before = memory(&broker);
        let files_before = files(broker.data());
        let commits = broker.metric("qwerq_journal_batch_entries_count");
        time_out(20);
        assert_eq!(broker.metric("qwerq_calls_total{outcome=\"timeout\"}"), 11_000.0);
        assert_eq!(broker.metric("qwerq_calls_in_flight"), 0.0);
        assert_eq!(
            broker.metric("qwerq_journal_batch_entries_count"),
            commits,
            "calls are not committed"
        );
        assert_eq!(files(broker.data()), files_before);
        assert_eq!(queues(&broker), "", "no queue came into being");

        drop(responder);
        let mut responder = Raw::hello(broker.address);
        serve(&mut responder, 1, "q", 100);
        let after = memory(&broker);
        assert!(after < before + (24 << 20), "{before} bytes before, {after} after");

        ask(&mut caller, 1, "q", b"again", 0);
        let call: wire::Call = responder.expect(Opcode::Call);
        assert_eq!(call.timeout_ms, 30_000, "0 is the default");
        answer(&mut responder, &call, b"fine");
        assert_eq!(outcome(&mut caller, 1).expect("a reply"), "fine");
    }
}
