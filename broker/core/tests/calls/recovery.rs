//! The calls that callers have held during a restart, when they are more than a line takes.

use std::collections::VecDeque;

use qwerq_core::calls::{
    CallerContract, Event, LINE_BYTES_MAX, LINE_CALLS_MAX, NewCall, NotTaken, Origin,
    RESEND_AFTER_MS,
};
use qwerq_core::dispatch::Bounds;
use qwerq_core::{Caller, Calls, SessionId, SubscriptionKey};

use super::responder;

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
    calls.serve(now, RESPONDER, &responder("q", bounds)).expect("it is new");
}

fn call(
    calls: &mut Calls,
    now: u64,
    origin: Origin,
    deadline: u64,
    bytes: u64,
) -> Result<(), NotTaken> {
    let request_id = u32::try_from(calls.accepted()).expect("the test is short");
    let call = NewCall {
        caller: Caller { session: SessionId(2), request_id },
        queue: "q",
        deadline,
        request: vec![0; usize::try_from(bytes).expect("it fits into a line")],
        contract: CallerContract::default(),
        origin,
    };
    calls.call(now, call)
}

/// Makes calls until one is refused, and returns the refusal.
fn overflow(calls: &mut Calls, now: u64, origin: Origin, timeout_ms: u64) -> NotTaken {
    loop {
        if let Err(refusal) = call(calls, now, origin, now + timeout_ms, 0) {
            return refusal;
        }
    }
}

/// A caller that has held calls during a restart, and a responder that handles one at a time.
#[derive(Debug, Clone, Copy)]
struct Load {
    held: usize,
    call_every_ms: u64,
    handling_ms: u64,
    bytes: u64,
}

impl Load {
    const fn new(held: usize, call_every_ms: u64, handling_ms: u64) -> Load {
        Load { held, call_every_ms, handling_ms, bytes: 0 }
    }

    /// Returns the time of the first refusal that the caller sees, if there is one.
    fn first_refusal_at(self) -> Option<u64> {
        let mut calls = restarted();
        serve(&mut calls, 0);
        // When each call is sent next.
        let mut due = VecDeque::from(vec![0; self.held]);
        for now in 0..TIMEOUT_MS {
            if now.is_multiple_of(self.handling_ms)
                && let Some(Event::Handed { call, .. }) = calls.next_event()
            {
                calls.reply(now, RESPONDER.session, call).expect("it is running");
            }
            if now.is_multiple_of(self.call_every_ms) {
                due.push_front(now);
            }
            while due.pop_front_if(|at| *at <= now).is_some() {
                match call(&mut calls, now, RESENDS, now + TIMEOUT_MS, self.bytes) {
                    Ok(()) => {}
                    Err(NotTaken::CatchingUp) => due.push_back(now + RESEND_AFTER_MS),
                    Err(_) => return Some(now),
                }
            }
            assert!(calls.stats().waiting <= LINE_CALLS_MAX as u64, "the line does not grow");
        }
        assert!(due.is_empty(), "the line has caught up");
        None
    }
}

#[test]
fn a_responder_with_spare_capacity_gets_all_held_calls() {
    let large = Load { bytes: LINE_BYTES_MAX / 16, ..Load::new(30, 1_000, 200) };
    // The second load takes 24 s to catch up.
    for load in [Load::new(1_500, 4, 1), Load::new(3_000, 4, 3), large] {
        assert_eq!(load.first_refusal_at(), None, "{load:?}");
    }
}

#[test]
fn a_real_overload_is_refused_within_seconds_of_the_restart() {
    for (load, within_ms) in [
        (Load::new(1_500, 4, 200), 1_200),
        (Load::new(1_500, 4, 8), 3_000),
        (Load::new(1_000, 4, 8), 3_000),
        (Load::new(1_500, 4, 4), 8_000),
    ] {
        let refused_at = load.first_refusal_at();
        assert!(refused_at.is_some_and(|at| at <= within_ms), "{load:?}: {refused_at:?}");
    }
}

#[test]
fn an_overflow_that_begins_after_the_recovery_is_refused_at_once() {
    let mut calls = restarted();
    serve(&mut calls, 0);
    assert_eq!(overflow(&mut calls, RECOVERY_MS, RESENDS, TIMEOUT_MS), FULL);
}

#[test]
fn callers_resend_while_the_responder_is_awaited_and_when_it_has_just_arrived() {
    let mut calls = restarted();
    assert_eq!(overflow(&mut calls, 0, RESENDS, TIMEOUT_MS), NotTaken::CatchingUp);
    assert_eq!(overflow(&mut calls, 5_000, RESENDS, TIMEOUT_MS), NotTaken::CatchingUp);

    serve(&mut calls, 6_000);
    assert_eq!(overflow(&mut calls, 6_500, RESENDS, TIMEOUT_MS), NotTaken::CatchingUp);
    assert_eq!(overflow(&mut calls, 7_500, RESENDS, TIMEOUT_MS), FULL);
}

#[test]
fn a_call_that_would_expire_in_the_line_is_refused_while_patient_ones_come_back() {
    let mut calls = restarted();
    serve(&mut calls, 0);
    // At 160 calls a second, the line turns over in about 6 s.
    for now in (0..300).step_by(6) {
        assert_eq!(overflow(&mut calls, now, RESENDS, TIMEOUT_MS), NotTaken::CatchingUp);
        let Some(Event::Handed { call, .. }) = calls.next_event() else { panic!("none started") };
        calls.reply(now, RESPONDER.session, call).expect("it is running");
    }

    assert_eq!(overflow(&mut calls, 300, RESENDS, 2_000), FULL);
    assert_eq!(overflow(&mut calls, 300, RESENDS, 4_000), NotTaken::CatchingUp);
    assert_eq!(overflow(&mut calls, 400, RESENDS, 4_000), FULL);
    assert_eq!(overflow(&mut calls, 400, RESENDS, 10_000), NotTaken::CatchingUp);
}

#[test]
fn a_call_that_cannot_come_back_is_refused_at_once() {
    let mut calls = restarted();
    assert_eq!(overflow(&mut calls, 0, Origin::default(), TIMEOUT_MS), NotTaken::NoResponders);

    serve(&mut calls, 0);
    assert_eq!(overflow(&mut calls, 0, Origin::default(), TIMEOUT_MS), FULL);
    assert_eq!(overflow(&mut calls, 0, RESENDS, 300), FULL);
}

#[test]
fn without_a_restart_a_full_line_refuses_at_once() {
    let mut calls = Calls::new(7);
    serve(&mut calls, 0);
    assert_eq!(overflow(&mut calls, 0, RESENDS, TIMEOUT_MS), FULL);
}
