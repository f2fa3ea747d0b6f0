//! Tests call routing with outboxes but no sockets. Integration tests cover contracts and
//! connections.

use std::sync::Arc;

use bytes::BytesMut;
use qwerq_core::options::SchemaMode;
use qwerq_proto::{Frame, FrameDecoder, MAX_FRAME_BYTES};

use super::*;

const RESPONDER: SubscriptionKey = SubscriptionKey { session: SessionId(1), number: 5 };
const CALLER: SessionId = SessionId(2);

struct Scene {
    calls: Arc<Calls>,
    metrics: Arc<Metrics>,
    responder: Arc<Outbox>,
    caller: Arc<Outbox>,
}

/// One responder of queue `q` and one caller.
fn scene() -> Scene {
    let metrics = Arc::new(Metrics::new());
    let policies = Arc::new(Policies::new(SchemaMode::Permissive, 1 << 20));
    let calls = Arc::new(Calls::new(Arc::new(Registry::new()), policies, Arc::clone(&metrics)));
    let responder = Arc::new(Outbox::default());
    let caller = Arc::new(Outbox::default());
    calls.opened(RESPONDER.session, Arc::clone(&responder));
    calls.opened(CALLER, Arc::clone(&caller));
    let consume = wire::Consume { queue: "q".into(), subscription: 5, ..wire::Consume::default() };
    calls.serve(RESPONDER, Bounds { messages: 8, bytes: 1 << 20 }, &consume);
    Scene { calls, metrics, responder, caller }
}

fn ask(timeout_ms: u64) -> wire::Call {
    let headers = vec![wire::Header { name: "traceparent".into(), value: "00-a-b-01".into() }];
    wire::Call {
        queue: "q".into(),
        payload: "ask".into(),
        headers,
        timeout_ms,
        ..wire::Call::default()
    }
}

async fn next(outbox: &Outbox) -> Frame {
    let mut bytes = BytesMut::from(&outbox.take(Vec::new()).await.expect("an open outbox")[..]);
    let frame = FrameDecoder::new(MAX_FRAME_BYTES)
        .decode(&mut bytes)
        .expect("frames")
        .expect("a whole frame");
    assert!(bytes.is_empty(), "one frame at a time");
    frame
}

async fn next_call(outbox: &Outbox) -> wire::Call {
    let frame = next(outbox).await;
    assert_eq!((frame.opcode, frame.request_id), (Opcode::Call as u8, None));
    wire::Call::decode(frame.payload).expect("a CALL")
}

async fn next_error(outbox: &Outbox, request_id: u32) -> wire::Error {
    let frame = next(outbox).await;
    assert_eq!((frame.opcode, frame.request_id), (Opcode::Error as u8, Some(request_id)));
    wire::Error::decode(frame.payload).expect("an ERROR")
}

#[tokio::test(start_paused = true)]
async fn forwarded_redrive_marks_are_dropped() {
    let scene = scene();
    let mut call = ask(1_500);
    call.headers.push(wire::Header { name: "qwerq-redrive-group".into(), value: "mail".into() });
    scene.calls.call(CALLER, 9, Sender::default(), call);
    assert_eq!(next_call(&scene.responder).await.headers, ask(0).headers);
}

#[tokio::test(start_paused = true)]
async fn request_and_reply_are_forwarded_unchanged() {
    let scene = scene();
    scene.calls.call(CALLER, 9, Sender::default(), ask(1_500));
    let call = next_call(&scene.responder).await;
    assert_eq!(call.call_id.len(), 16);
    let expected =
        wire::Call { call_id: call.call_id.clone(), subscription: 5, timeout_ms: 1_500, ..ask(0) };
    assert_eq!(call, expected);

    let response = wire::CallResponse {
        call_id: call.call_id,
        payload: "reply".into(),
        ..wire::CallResponse::default()
    };
    scene.calls.respond(RESPONDER.session, None, Sender::default(), response.clone());
    let frame = next(&scene.caller).await;
    assert_eq!((frame.opcode, frame.request_id), (Opcode::CallResponse as u8, Some(9)));

    let reply = wire::CallResponse::decode(frame.payload).expect("a CALL_RESPONSE");
    assert_eq!((&reply.payload[..], reply.call_id.len()), (&b"reply"[..], 0));
    scene.calls.respond(RESPONDER.session, None, Sender::default(), response);
    scene.caller.close();
    assert_eq!(scene.caller.take(Vec::new()).await, None, "the same reply again is nobody's");
    assert_eq!(scene.metrics.calls_in_flight.get(), 0);
}

#[tokio::test(start_paused = true)]
async fn idle_calls_time_out_at_their_deadline_or_after_thirty_seconds() {
    let scene = scene();
    let calls = Arc::clone(&scene.calls);
    let call_timers = tokio::spawn(async move { calls.run_timers().await });
    let started = Instant::now();
    scene.calls.call(CALLER, 1, Sender::default(), ask(0));
    assert_eq!(next_call(&scene.responder).await.timeout_ms, 30_000);
    // A later call with an earlier deadline.
    scene.calls.call(CALLER, 2, Sender::default(), ask(1_000));
    for (request_id, at_ms) in [(2, 1_001), (1, 30_001)] {
        let error = next_error(&scene.caller, request_id).await;
        assert_eq!((error.name.as_str(), error.details["handed"].as_str()), ("timeout", "true"));
        assert_eq!(started.elapsed().as_millis(), at_ms);
    }
    call_timers.abort();
}

#[tokio::test(start_paused = true)]
async fn shutdown_fails_new_and_interrupted_calls_with_draining() {
    let scene = scene();
    scene.calls.call(CALLER, 1, Sender::default(), ask(0));
    next_call(&scene.responder).await;
    scene.calls.drain();
    scene.calls.call(CALLER, 2, Sender::default(), ask(0));
    assert_eq!(next_error(&scene.caller, 2).await.name, "draining");
    scene.calls.closed(CALLER, true);
    assert_eq!(next_error(&scene.caller, 1).await.name, "draining");
    assert_eq!(scene.metrics.calls_in_flight.get(), 0);
}

#[tokio::test(start_paused = true)]
async fn unstarted_call_moves_to_another_responder() {
    let scene = scene();
    scene.calls.call(CALLER, 9, Sender::default(), ask(1_500));
    let call = next_call(&scene.responder).await;
    let other = Arc::new(Outbox::default());
    let key = SubscriptionKey { session: SessionId(3), number: 7 };
    scene.calls.opened(key.session, Arc::clone(&other));
    let bounds = Bounds { messages: 8, bytes: 1 << 20 };
    scene.calls.serve(
        key,
        bounds,
        &wire::Consume { queue: "q".into(), subscription: 7, ..wire::Consume::default() },
    );
    scene.calls.respond(
        RESPONDER.session,
        None,
        Sender::default(),
        wire::CallResponse {
            call_id: call.call_id.clone(),
            not_started: true,
            ..wire::CallResponse::default()
        },
    );
    assert_eq!(next_call(&other).await, wire::Call { subscription: 7, ..call });

    scene.calls.closed(key.session, false);
    assert_eq!(next_error(&scene.caller, 9).await.name, "responder-lost");
}

#[tokio::test(start_paused = true)]
async fn unstarted_call_that_cannot_be_reassigned_fails_with_responder_lost() {
    let scene = scene();
    let large = wire::Call { payload: vec![0; 1 << 20].into(), headers: Vec::new(), ..ask(0) };
    // Send more than the state machine retains, so that the last call cannot be reassigned.
    scene.calls.credit(RESPONDER, Bounds { messages: 100, bytes: u64::MAX });
    (0..17).for_each(|request_id| {
        scene.calls.call(CALLER, request_id, Sender::default(), large.clone())
    });
    let mut bytes =
        BytesMut::from(&scene.responder.take(Vec::new()).await.expect("an open outbox")[..]);
    let frames = std::iter::from_fn(|| {
        FrameDecoder::new(MAX_FRAME_BYTES).decode(&mut bytes).expect("frames")
    });
    let last = wire::Call::decode(frames.last().expect("calls").payload).expect("a CALL");
    scene.calls.respond(
        RESPONDER.session,
        None,
        Sender::default(),
        wire::CallResponse {
            call_id: last.call_id,
            not_started: true,
            ..wire::CallResponse::default()
        },
    );
    let response =
        wire::CallResponse::decode(next(&scene.caller).await.payload).expect("a CALL_RESPONSE");
    assert!(!response.not_started && response.error.expect("an error").name == "responder-lost");
}

#[test]
fn a_connection_that_has_closed_cannot_begin_to_serve() {
    let scene = scene();
    scene.calls.closed(RESPONDER.session, false);
    let consume = wire::Consume { queue: "q".into(), ..wire::Consume::default() };
    scene.calls.serve(RESPONDER, Bounds { messages: 8, bytes: 1 << 20 }, &consume);
    assert!(!scene.calls.has_responder(RESPONDER));
}
