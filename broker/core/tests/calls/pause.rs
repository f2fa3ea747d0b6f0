//! The pause before a shutdown or a handover: which calls it admits, and which it waits for.

use qwerq_core::calls::{
    CallerContract, End, Event, NewCall, NotTaken, Origin, Pause, PauseLimits,
};
use qwerq_core::dispatch::Bounds;
use qwerq_core::{CallId, Caller, Calls, SessionId, SubscriptionKey};

use super::responder;

const RESPONDER: SessionId = SessionId(1);
const WEB: SessionId = SessionId(2);

const RESENDS: Origin = Origin { can_resend: true, parent: None };
const CANNOT_RESEND: Origin = Origin { can_resend: false, parent: None };

const GRACE_MS: u64 = 1_200;

fn pause(calls: &mut Calls, now: u64, step: Pause) {
    calls.pause(now, step, PauseLimits { grace_ms: GRACE_MS, until: now + GRACE_MS });
}

fn child_of(parent: CallId) -> Origin {
    Origin { can_resend: true, parent: Some(parent) }
}

/// Creates calls with one responder, which has received a call from `WEB` at time 0.
fn with_running_call(concurrency: u32) -> (Calls, CallId) {
    let mut calls = Calls::new(7);
    let key = SubscriptionKey { session: RESPONDER, number: 1 };
    let bounds = Bounds { messages: concurrency, bytes: u64::MAX };
    calls.serve(0, key, &responder("q", bounds)).expect("a new responder");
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
    call_queue(calls, now, "q", session, origin, deadline)
}

fn call_queue(
    calls: &mut Calls,
    now: u64,
    queue: &str,
    session: SessionId,
    origin: Origin,
    deadline: u64,
) -> Result<(), NotTaken> {
    let request_id = u32::try_from(calls.accepted() + 1).expect("a few calls");
    let call = NewCall {
        caller: Caller { session, request_id },
        queue,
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
    for (step, from_responder) in [(Pause::Lenient, Ok(())), (Pause::Strict, Err(NotTaken::Paused))]
    {
        let (mut calls, running) = with_running_call(8);
        pause(&mut calls, 0, step);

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
    pause(&mut calls, 0, Pause::Lenient);
    let foreign = CallId { proof: running.proof ^ 1, ..running };
    assert_eq!(call(&mut calls, 0, WEB, child_of(foreign)), Err(NotTaken::Paused));

    calls.reply(0, RESPONDER, running).expect("it is running");
    assert!(!calls.continue_pause(0));
    assert_eq!(call(&mut calls, 0, RESPONDER, child_of(running)), Err(NotTaken::Paused));
}

#[test]
fn a_pause_turns_waiting_calls_away_and_never_a_running_one() {
    let (mut calls, running) = with_running_call(1);
    for origin in [RESENDS, CANNOT_RESEND, child_of(running)] {
        call(&mut calls, 0, WEB, origin).expect("the line has room");
    }

    pause(&mut calls, 0, Pause::Strict);
    let Some(Event::Ended { caller, end, .. }) = calls.next_event() else { panic!("no call ends") };
    assert_eq!((caller.request_id, end), (2, End::TurnedAway));
    assert_eq!(calls.next_event(), None);
    assert_eq!((calls.stats().handed, calls.stats().waiting), (1, 2));
    calls.check_invariants();
}

#[test]
fn a_pause_waits_neither_for_a_slow_call_nor_for_its_nested_calls() {
    let (mut calls, slow) = with_running_call(8);
    pause(&mut calls, 0, Pause::Strict);
    assert!(calls.continue_pause(0));

    call(&mut calls, 2_000, RESPONDER, child_of(slow)).expect("the responder is free");
    call(&mut calls, 2_000, WEB, CANNOT_RESEND).expect("the responder is free");
    pause(&mut calls, 2_000, Pause::Strict);
    assert!(!calls.continue_pause(2_000));

    // A call that outlives its parent gets its own time.
    calls.reply(2_000, RESPONDER, slow).expect("it is running");
    assert!(calls.continue_pause(2_000));
    assert!(!calls.continue_pause(2_001 + GRACE_MS));
}

#[test]
fn short_calls_are_served_while_a_pause_waits_for_a_long_one() {
    let (mut calls, long) = with_running_call(8);
    pause(&mut calls, 0, Pause::ExceptShort);
    assert_eq!(call(&mut calls, 0, WEB, RESENDS), Err(NotTaken::Paused));
    assert_eq!(call_until(&mut calls, 0, WEB, RESENDS, 500), Ok(()));
    assert!(calls.continue_pause(0));

    calls.reply(0, RESPONDER, long).expect("it is running");
    assert!(!calls.continue_pause(0));

    pause(&mut calls, 0, Pause::Lenient);
    assert_eq!(call_until(&mut calls, 0, WEB, RESENDS, 500), Err(NotTaken::Paused));
    assert!(calls.continue_pause(0));
}

#[test]
fn a_pause_admits_a_call_once_it_has_lasted_for_half_of_its_timeout() {
    let (mut calls, long) = with_running_call(8);
    pause(&mut calls, 0, Pause::ExceptShort);
    calls.reply(1_000, RESPONDER, long).expect("it is running");
    pause(&mut calls, 1_000, Pause::Lenient);
    pause(&mut calls, 1_050, Pause::Strict);

    // Short calls have only been paused since the second step.
    assert_eq!(call_until(&mut calls, 1_099, WEB, RESENDS, 1_299), Err(NotTaken::Paused));
    assert_eq!(call_until(&mut calls, 1_100, WEB, RESENDS, 1_300), Ok(()));
    assert_eq!(call_until(&mut calls, 1_100, WEB, RESENDS, 3_302), Err(NotTaken::Paused));
    assert_eq!(call_until(&mut calls, 1_100, WEB, RESENDS, 3_300), Ok(()));
    pause(&mut calls, 1_100, Pause::Strict);
    assert!(!calls.continue_pause(1_100));
}

/// When the pause begins in the tests of methods with different speeds.
const PAUSED_AT: u64 = 10_000;

/// Creates calls with one responder for each method. A method with a duration has replied once.
fn with_methods(methods: &[(&str, Option<u64>)]) -> Calls {
    let mut calls = Calls::new(7);
    for (number, &(queue, handling_ms)) in (1..).zip(methods) {
        let key = SubscriptionKey { session: RESPONDER, number };
        let bounds = Bounds { messages: 2, bytes: u64::MAX };
        calls.serve(0, key, &responder(queue, bounds)).expect("a new responder");
        if let Some(handling_ms) = handling_ms {
            let call = start(&mut calls, 0, queue).expect("there is no pause");
            calls.reply(handling_ms, RESPONDER, call).expect("it is running");
        }
    }
    calls
}

/// Makes a call with a long timeout, and returns its id unless it is turned away.
fn start(calls: &mut Calls, now: u64, queue: &str) -> Option<CallId> {
    calls.continue_pause(now);
    call_queue(calls, now, queue, WEB, RESENDS, now + 30_000).ok()?;
    Some(handed(calls))
}

#[test]
fn each_method_is_served_for_as_long_as_its_calls_end_before_a_running_one() {
    for step in [Pause::ExceptShort, Pause::Lenient, Pause::Strict] {
        // The call lasts for its grace if the method is slow or unknown.
        for slow_ms in [Some(5_000), None] {
            for (fast_ms, paused_after_ms) in [(5, 1_184), (400, 690)] {
                let mut calls = with_methods(&[("slow", slow_ms), ("fast", Some(fast_ms))]);
                start(&mut calls, PAUSED_AT, "slow").expect("there is no pause");
                pause(&mut calls, PAUSED_AT, step);

                let last = PAUSED_AT + paused_after_ms - 1;
                assert!(start(&mut calls, last, "fast").is_some(), "{step:?}, {slow_ms:?}");
                assert_eq!(start(&mut calls, last + 1, "fast"), None, "{step:?}, {slow_ms:?}");
                calls.check_invariants();
            }
        }
    }
}

#[test]
fn a_method_is_paused_like_a_slow_one_for_some_minutes_after_one_slow_call() {
    for (minutes, is_served) in [(1, false), (6, false), (11, true)] {
        let mut calls = with_methods(&[("slow", Some(900)), ("lookup", Some(900))]);
        let paused_at = minutes * 60_000;
        for now in (1_000..paused_at).step_by(100) {
            let lookup = start(&mut calls, now, "lookup").expect("there is no pause");
            calls.reply(now + 2, RESPONDER, lookup).expect("it is running");
        }

        start(&mut calls, paused_at, "slow").expect("there is no pause");
        pause(&mut calls, paused_at, Pause::Strict);
        assert_eq!(start(&mut calls, paused_at, "lookup").is_some(), is_served, "{minutes} min");
    }
}

#[test]
fn a_slow_call_also_counts_if_its_caller_has_cancelled_it() {
    let mut calls = with_methods(&[("slow", Some(900)), ("lookup", Some(2))]);
    let caller = Caller { session: WEB, request_id: u32::try_from(calls.accepted() + 1).unwrap() };
    start(&mut calls, 1_000, "lookup").expect("there is no pause");
    assert!(calls.cancel(2_300, caller));
    assert!(matches!(calls.next_event(), Some(Event::Ended { end: End::Cancelled, .. })));

    start(&mut calls, PAUSED_AT, "slow").expect("there is no pause");
    pause(&mut calls, PAUSED_AT, Pause::Strict);
    assert_eq!(start(&mut calls, PAUSED_AT, "lookup"), None);
}

#[test]
fn a_pause_admits_no_call_of_the_slowest_method_or_of_one_that_has_never_replied() {
    let mut calls = with_methods(&[("slow", Some(800)), ("new", None)]);
    start(&mut calls, PAUSED_AT, "slow").expect("there is no pause");
    pause(&mut calls, PAUSED_AT, Pause::Strict);
    assert_eq!(start(&mut calls, PAUSED_AT, "slow"), None);
    assert_eq!(start(&mut calls, PAUSED_AT, "new"), None);
}

#[test]
fn a_pause_waits_for_the_calls_that_it_admitted_and_then_admits_no_more() {
    let mut calls = with_methods(&[("slow", None), ("fast", Some(50))]);
    let slow = start(&mut calls, PAUSED_AT, "slow").expect("there is no pause");
    pause(&mut calls, PAUSED_AT, Pause::Strict);
    let fast = start(&mut calls, PAUSED_AT + 100, "fast").expect("it ends in time");
    calls.reply(PAUSED_AT + 110, RESPONDER, slow).expect("it is running");

    assert!(calls.continue_pause(PAUSED_AT + 110));
    assert_eq!(start(&mut calls, PAUSED_AT + 110, "fast"), None);
    calls.reply(PAUSED_AT + 150, RESPONDER, fast).expect("it is running");
    assert!(!calls.continue_pause(PAUSED_AT + 150));
}

#[test]
fn an_admitted_call_that_has_waited_too_long_for_a_slot_is_turned_away() {
    let mut calls = with_methods(&[("slow", None), ("fast", Some(50))]);
    start(&mut calls, PAUSED_AT, "slow").expect("there is no pause");
    pause(&mut calls, PAUSED_AT, Pause::Strict);
    let now = PAUSED_AT + 1_100;
    for _ in 0..2 {
        start(&mut calls, now, "fast").expect("it ends in time");
    }
    call_queue(&mut calls, now, "fast", WEB, RESENDS, 60_000).expect("it may wait");

    calls.continue_pause(now + 40);
    assert!(matches!(calls.next_event(), Some(Event::Ended { end: End::TurnedAway, .. })));
}

#[test]
fn a_rare_slow_call_admits_others_only_if_an_earlier_one_has_outlasted_its_grace() {
    for has_overdue_call in [false, true] {
        let mut calls = with_methods(&[("mixed", Some(5)), ("fast", Some(5))]);
        if has_overdue_call {
            start(&mut calls, PAUSED_AT - 2_000, "mixed").expect("there is no pause");
        }
        start(&mut calls, PAUSED_AT - 100, "mixed").expect("there is no pause");
        pause(&mut calls, PAUSED_AT, Pause::Strict);
        assert!(calls.continue_pause(PAUSED_AT));
        assert_eq!(start(&mut calls, PAUSED_AT, "fast").is_some(), has_overdue_call);
    }
}
