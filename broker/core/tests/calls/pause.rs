//! The pause before a shutdown or a handover: which calls it admits, and which it waits for.

use qwerq_core::calls::{CallerContract, End, Event, NewCall, NotTaken, Origin, Pause, Serve};
use qwerq_core::dispatch::Bounds;
use qwerq_core::{CallId, Caller, Calls, SessionId, SubscriptionKey};

const RESPONDER: SessionId = SessionId(1);
const WEB: SessionId = SessionId(2);

const RESENDS: Origin = Origin { can_resend: true, parent: None };
const CANNOT_RESEND: Origin = Origin { can_resend: false, parent: None };

fn child_of(parent: CallId) -> Origin {
    Origin { can_resend: true, parent: Some(parent) }
}

/// Creates calls with one responder, which has received a call from `WEB` at time 0.
fn with_running_call(concurrency: u32) -> (Calls, CallId) {
    let mut calls = Calls::new(7);
    let key = SubscriptionKey { session: RESPONDER, number: 1 };
    let bounds = Bounds { messages: concurrency, bytes: u64::MAX };
    calls.serve(0, key, &Serve { queue: "q", bounds, contract: None }).expect("a new responder");
    call(&mut calls, 0, WEB, RESENDS).expect("the responder is free");
    let running = handed(&mut calls);
    (calls, running)
}

/// Makes a call whose request id is its number.
fn call(calls: &mut Calls, now: u64, session: SessionId, origin: Origin) -> Result<(), NotTaken> {
    call_until(calls, now, session, origin, 60_000)
}

fn call_until(
    calls: &mut Calls,
    now: u64,
    session: SessionId,
    origin: Origin,
    deadline: u64,
) -> Result<(), NotTaken> {
    let request_id = u32::try_from(calls.accepted() + 1).expect("a few calls");
    let call = NewCall {
        caller: Caller { session, request_id },
        queue: "q",
        deadline,
        request: Vec::new(),
        contract: CallerContract::default(),
        origin,
    };
    calls.call(now, call)
}

fn handed(calls: &mut Calls) -> CallId {
    match calls.next_event() {
        Some(Event::Handed { call, .. }) => call,
        other => panic!("{other:?} instead of a call for the responder"),
    }
}

#[test]
fn a_pause_admits_only_nested_calls_and_those_that_cannot_be_resent() {
    for (pause, from_responder) in
        [(Pause::Lenient, Ok(())), (Pause::Strict, Err(NotTaken::Paused))]
    {
        let (mut calls, running) = with_running_call(8);
        calls.pause(0, pause);

        assert_eq!(call(&mut calls, 0, WEB, RESENDS), Err(NotTaken::Paused));
        assert_eq!(call(&mut calls, 0, WEB, CANNOT_RESEND), Ok(()));
        assert_eq!(call(&mut calls, 0, WEB, child_of(running)), Ok(()));
        assert_eq!(call(&mut calls, 0, RESPONDER, RESENDS), from_responder);

        calls.resume();
        assert_eq!(call(&mut calls, 0, WEB, RESENDS), Ok(()));
        calls.check_invariants();
    }
}

#[test]
fn a_parent_that_has_ended_or_belongs_to_another_broker_admits_no_call() {
    let (mut calls, running) = with_running_call(8);
    calls.pause(0, Pause::Lenient);
    let foreign = CallId { proof: running.proof ^ 1, ..running };
    assert_eq!(call(&mut calls, 0, WEB, child_of(foreign)), Err(NotTaken::Paused));

    calls.reply(0, RESPONDER, running).expect("it is running");
    assert_eq!(call(&mut calls, 0, RESPONDER, child_of(running)), Err(NotTaken::Paused));
}

#[test]
fn a_pause_turns_waiting_calls_away_and_never_a_running_one() {
    let (mut calls, running) = with_running_call(1);
    for origin in [RESENDS, CANNOT_RESEND, child_of(running)] {
        call(&mut calls, 0, WEB, origin).expect("the line has room");
    }

    calls.pause(0, Pause::Strict);
    let Some(Event::Ended { caller, end, .. }) = calls.next_event() else { panic!("no call ends") };
    assert_eq!((caller.request_id, end), (2, End::TurnedAway));
    assert_eq!(calls.next_event(), None);
    assert_eq!((calls.stats().handed, calls.stats().waiting), (1, 2));
    calls.check_invariants();
}

#[test]
fn a_pause_waits_neither_for_a_slow_call_nor_for_its_nested_calls() {
    let (mut calls, slow) = with_running_call(8);
    calls.pause(0, Pause::Strict);
    assert!(calls.has_recent_call(calls.accepted(), 0));

    call(&mut calls, 2_000, RESPONDER, child_of(slow)).expect("the responder is free");
    call(&mut calls, 2_000, WEB, CANNOT_RESEND).expect("the responder is free");
    assert!(!calls.has_recent_call(calls.accepted(), 1_000));

    // A call that outlives its parent gets its own time.
    calls.reply(2_000, RESPONDER, slow).expect("it is running");
    assert!(calls.has_recent_call(calls.accepted(), 1_000));
    assert!(!calls.has_recent_call(1, 1_000));
}

#[test]
fn short_calls_are_served_while_a_pause_waits_for_a_long_one() {
    let (mut calls, long) = with_running_call(8);
    calls.pause(0, Pause::ExceptShort);
    assert_eq!(call(&mut calls, 0, WEB, RESENDS), Err(NotTaken::Paused));
    assert_eq!(call_until(&mut calls, 0, WEB, RESENDS, 500), Ok(()));
    assert!(calls.has_recent_call(calls.accepted(), 0));

    calls.reply(0, RESPONDER, long).expect("it is running");
    assert!(!calls.has_recent_call(calls.accepted(), 0));

    calls.pause(0, Pause::Lenient);
    assert_eq!(call_until(&mut calls, 0, WEB, RESENDS, 500), Err(NotTaken::Paused));
    assert!(calls.has_recent_call(calls.accepted(), 0));
}

#[test]
fn a_pause_admits_a_call_once_it_has_lasted_for_half_of_its_timeout() {
    let (mut calls, long) = with_running_call(8);
    calls.pause(0, Pause::ExceptShort);
    calls.reply(1_000, RESPONDER, long).expect("it is running");
    calls.pause(1_000, Pause::Lenient);
    calls.pause(1_050, Pause::Strict);

    // Short calls have only been paused since the second step.
    assert_eq!(call_until(&mut calls, 1_099, WEB, RESENDS, 1_299), Err(NotTaken::Paused));
    assert_eq!(call_until(&mut calls, 1_100, WEB, RESENDS, 1_300), Ok(()));
    assert_eq!(call_until(&mut calls, 1_100, WEB, RESENDS, 3_302), Err(NotTaken::Paused));
    assert_eq!(call_until(&mut calls, 1_100, WEB, RESENDS, 3_300), Ok(()));
    assert!(!calls.has_recent_call(calls.accepted(), 0));
}
