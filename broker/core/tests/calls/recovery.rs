//! The calls that callers have held during a restart, when they are more than a line takes.

use qwerq_core::calls::{
    CallerContract, Event, LINE_BYTES_MAX, LINE_CALLS_MAX, NewCall, NotTaken, Origin, Serve,
};
use qwerq_core::dispatch::Bounds;
use qwerq_core::{Caller, Calls, SessionId, SubscriptionKey};

const RESPONDER: SubscriptionKey = SubscriptionKey { session: SessionId(1), number: 1 };
const RECOVERY_MS: u64 = 10_000;
const TIMEOUT_MS: u64 = 30_000;

const RESENDS: Origin = Origin { can_resend: true, parent: None };

const FULL: NotTaken = NotTaken::LineFull { calls: LINE_CALLS_MAX, bytes: 0 };

fn restarted() -> Calls {
    let mut calls = Calls::new(7);
    calls.await_responders(vec!["q".into()], RECOVERY_MS);
    calls
}

fn serve(calls: &mut Calls, now: u64) {
    let bounds = Bounds { messages: 1, bytes: u64::MAX };
    calls.serve(now, RESPONDER, &Serve { queue: "q", bounds, contract: None }).expect("it is new");
}

/// Makes calls until one is refused, and returns the refusal.
fn overflow(calls: &mut Calls, now: u64, origin: Origin, timeout_ms: u64, bytes: u64) -> NotTaken {
    loop {
        let request_id = u32::try_from(calls.accepted()).expect("the test is short");
        let call = NewCall {
            caller: Caller { session: SessionId(2), request_id },
            queue: "q",
            deadline: now + timeout_ms,
            request: vec![0; usize::try_from(bytes).expect("it fits into a line")],
            contract: CallerContract::default(),
            origin,
        };
        if let Err(refusal) = calls.call(now, call) {
            return refusal;
        }
    }
}

/// Keeps the line full while its responder replies every `handling_ms`. Returns the time of the
/// first refusal that the caller sees.
fn first_refusal_at(handling_ms: usize, bytes: u64) -> u64 {
    let mut calls = restarted();
    serve(&mut calls, 0);
    for now in (0..TIMEOUT_MS).step_by(handling_ms) {
        if let Some(Event::Handed { call, .. }) = calls.next_event() {
            calls.reply(now, RESPONDER.session, call).expect("it is running");
        }
        if overflow(&mut calls, now, RESENDS, TIMEOUT_MS, bytes) != NotTaken::CatchingUp {
            return now;
        }
        assert!(calls.stats().waiting <= LINE_CALLS_MAX as u64, "the line does not grow");
    }
    panic!("no call is refused");
}

#[test]
fn a_line_that_keeps_moving_lets_callers_resend_until_the_recovery_ends() {
    assert_eq!(first_refusal_at(5, 0), RECOVERY_MS);
    assert_eq!(first_refusal_at(200, LINE_BYTES_MAX / 16), RECOVERY_MS);
}

#[test]
fn a_slow_line_refuses_calls_after_about_a_second() {
    assert_eq!(first_refusal_at(200, 0), 1_200);
}

#[test]
fn callers_resend_while_the_responder_is_awaited_and_when_it_has_just_arrived() {
    let mut calls = restarted();
    assert_eq!(overflow(&mut calls, 0, RESENDS, TIMEOUT_MS, 0), NotTaken::CatchingUp);
    assert_eq!(overflow(&mut calls, 5_000, RESENDS, TIMEOUT_MS, 0), NotTaken::CatchingUp);

    serve(&mut calls, 6_000);
    assert_eq!(overflow(&mut calls, 6_500, RESENDS, TIMEOUT_MS, 0), NotTaken::CatchingUp);
    assert_eq!(overflow(&mut calls, 7_500, RESENDS, TIMEOUT_MS, 0), FULL);
}

#[test]
fn a_call_that_cannot_come_back_is_refused_at_once() {
    let mut calls = restarted();
    assert_eq!(overflow(&mut calls, 0, Origin::default(), TIMEOUT_MS, 0), NotTaken::NoResponders);

    serve(&mut calls, 0);
    assert_eq!(overflow(&mut calls, 0, Origin::default(), TIMEOUT_MS, 0), FULL);
    assert_eq!(overflow(&mut calls, 0, RESENDS, 300, 0), FULL);
}

#[test]
fn without_a_restart_a_full_line_refuses_at_once() {
    let mut calls = Calls::new(7);
    serve(&mut calls, 0);
    assert_eq!(overflow(&mut calls, 0, RESENDS, TIMEOUT_MS, 0), FULL);
}
