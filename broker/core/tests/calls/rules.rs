//! One test for each rule of calls.

use qwerq_core::calls::{
    CallId, CallerContract, End, Event, FRAME_BYTES, KEPT_BYTES_MAX, LINE_BYTES_MAX,
    LINE_CALLS_MAX, NewCall, NotTaken, Origin,
};
use qwerq_core::dispatch::Bounds;
use qwerq_core::{Caller, Calls, SessionId, SubscriptionKey};

use super::responder;

const CALLER: u64 = 100;

fn key(session: u64) -> SubscriptionKey {
    SubscriptionKey { session: SessionId(session), number: 1 }
}

/// Creates calls with one responder for each prefetch, on sessions 1, 2, 3 and so on.
fn served_by(prefetches: &[u32]) -> Calls {
    let mut calls = Calls::new(7);
    for (session, prefetch) in (1..).zip(prefetches) {
        let bounds = Bounds { messages: *prefetch, bytes: u64::MAX };
        calls.serve(0, key(session), &responder("q", bounds)).expect("the number is free");
    }
    calls
}

fn call(calls: &mut Calls, now: u64, request_id: u32, deadline: u64) -> Result<(), NotTaken> {
    let caller = Caller { session: SessionId(CALLER), request_id };
    calls.call(
        now,
        NewCall {
            caller,
            contract: CallerContract::default(),
            origin: Origin::default(),
            queue: "q",
            deadline,
            request: vec![0; 10],
        },
    )
}

/// Expects a handover as the next event, and returns its session and call id.
fn handed(calls: &mut Calls) -> (u64, CallId) {
    match calls.next_event() {
        Some(Event::Handed { to, call, .. }) => (to.session.0, call),
        other => panic!("{other:?} instead of a hand-over"),
    }
}

/// Expects the end of a call as the next event, and returns its request id and cause.
fn ended(calls: &mut Calls) -> (u32, End) {
    match calls.next_event() {
        Some(Event::Ended { caller, end, .. }) => (caller.request_id, end),
        other => panic!("{other:?} instead of an end"),
    }
}

#[test]
fn without_a_responder_a_call_is_refused_at_once() {
    let mut calls = Calls::new(7);
    assert_eq!(call(&mut calls, 0, 1, 100), Err(NotTaken::NoResponders));
    assert_eq!(calls.next_event(), None);
}

#[test]
fn the_late_reply_to_one_call_cannot_reach_another() {
    let mut calls = served_by(&[1]);
    call(&mut calls, 0, 1, 100).unwrap();
    let (_, a) = handed(&mut calls);
    calls.expire(100);
    assert_eq!(ended(&mut calls), (1, End::TimedOut { handed: true }));
    // The same request id again, as clients may after a reply.
    call(&mut calls, 100, 1, 200).unwrap();
    let (_, b) = handed(&mut calls);
    assert_eq!(calls.reply(110, SessionId(1), a), None);
    assert_eq!(
        calls.reply(111, SessionId(1), b),
        Some(Caller { session: SessionId(CALLER), request_id: 1 })
    );
    assert_eq!(calls.reply(112, SessionId(1), b), None, "one reply a call");
}

#[test]
fn only_the_connection_that_has_a_call_can_reply_to_it() {
    let mut calls = served_by(&[1, 1]);
    call(&mut calls, 0, 1, 100).unwrap();
    let (session, id) = handed(&mut calls);
    assert_eq!(session, 1);
    assert_eq!(calls.reply(1, SessionId(2), id), None);
    assert!(calls.serving(SessionId(2), id).is_none());
    assert_eq!(&**calls.serving(SessionId(1), id).unwrap().queue, "q");
    assert!(calls.reply(1, SessionId(1), id).is_some());
}

#[test]
fn the_least_loaded_responder_gets_the_call_and_equals_take_turns() {
    let mut calls = served_by(&[3, 2]);
    for request in 0..4 {
        call(&mut calls, 0, request, 100).unwrap();
    }
    let order: Vec<_> = (0..4).map(|_| handed(&mut calls).0).collect();
    assert_eq!(order, [1, 2, 1, 2]);
    call(&mut calls, 0, 4, 100).unwrap();
    assert_eq!(handed(&mut calls).0, 1, "the second has no credit left");
}

#[test]
fn timed_out_calls_count_toward_a_responders_load() {
    let mut calls = served_by(&[8, 8]);
    call(&mut calls, 0, 0, 10).unwrap();
    call(&mut calls, 0, 1, 1_000).unwrap();
    let stuck = handed(&mut calls).0;
    let (works, first) = handed(&mut calls);
    calls.expire(10);
    assert_eq!(ended(&mut calls), (0, End::TimedOut { handed: true }));
    assert!(calls.reply(11, SessionId(works), first).is_some());
    for request in 2..6 {
        call(&mut calls, 20, request, 1_000).unwrap();
        let (session, id) = handed(&mut calls);
        assert_eq!(session, works);
        assert!(calls.reply(21, SessionId(works), id).is_some());
    }

    // Any reply of the stuck responder, however late, resets its load.
    assert_eq!(calls.reply(30, SessionId(stuck), first), None);
    call(&mut calls, 40, 6, 1_000).unwrap();
    assert_eq!(handed(&mut calls).0, stuck);
}

#[test]
fn silent_responder_receives_no_more_than_its_byte_credit() {
    let mut calls = Calls::new(7);
    let bounds = Bounds { messages: 4, bytes: 10 * (10 + FRAME_BYTES) };
    calls.serve(0, key(1), &responder("q", bounds)).unwrap();
    let mut last = None;
    for request in 0..10 {
        let now = u64::from(request);
        call(&mut calls, now, request, now + 1).unwrap();
        last = Some(handed(&mut calls).1);
        calls.expire(now + 1);
        assert_eq!(ended(&mut calls), (request, End::TimedOut { handed: true }));
    }
    call(&mut calls, 20, 10, 30).unwrap();
    assert_eq!(calls.next_event(), None, "what it was sent may still wait to be read");
    assert_eq!(calls.reply(21, SessionId(1), last.unwrap()), None);
    assert_eq!(handed(&mut calls).0, 1, "it works after all");
}

#[test]
fn busy_responders_make_calls_wait_in_order_up_to_a_bound() {
    let mut calls = served_by(&[1]);
    let line = u32::try_from(LINE_CALLS_MAX).unwrap();
    for request in 0..=line {
        call(&mut calls, 0, request, 1_000).unwrap();
    }
    let full = NotTaken::LineFull { calls: LINE_CALLS_MAX, bytes: LINE_CALLS_MAX as u64 * 10 };
    assert_eq!(call(&mut calls, 0, line + 1, 1_000), Err(full));
    let (_, mut id) = handed(&mut calls);
    for request in 0..10 {
        assert_eq!(calls.reply(1, SessionId(1), id).unwrap().request_id, request);
        id = handed(&mut calls).1;
    }
    assert_eq!(call(&mut calls, 1, line + 2, 1_000), Ok(()), "there is room again");
    calls.check_invariants();
}

#[test]
fn waiting_calls_are_limited_in_bytes() {
    let mut calls = served_by(&[0]);
    let mut large = |request_id, bytes| {
        let caller = Caller { session: SessionId(CALLER), request_id };
        calls.call(
            0,
            NewCall {
                caller,
                contract: CallerContract::default(),
                origin: Origin::default(),
                queue: "q",
                deadline: 100,
                request: vec![0; usize::try_from(bytes).unwrap()],
            },
        )
    };
    assert_eq!(large(0, LINE_BYTES_MAX), Ok(()));
    assert_eq!(large(1, 1), Err(NotTaken::LineFull { calls: 1, bytes: LINE_BYTES_MAX }));
}

#[test]
fn a_call_past_its_deadline_never_reaches_a_responder() {
    let mut calls = served_by(&[0]);
    call(&mut calls, 0, 1, 50).unwrap();
    call(&mut calls, 0, 2, 51).unwrap();
    assert_eq!(calls.next_deadline(), Some(50));
    assert!(calls.credit(50, key(1), Bounds { messages: 9, bytes: 1_000 }));
    assert_eq!(ended(&mut calls), (1, End::TimedOut { handed: false }));
    match calls.next_event() {
        Some(Event::Handed { remaining_ms, .. }) => {
            assert_eq!(remaining_ms, 1, "the responder sees what is left")
        }
        other => panic!("{other:?}"),
    }
}

#[test]
fn disconnect_fails_held_calls_and_the_last_disconnect_fails_waiting_calls() {
    let mut calls = served_by(&[1, 1]);
    for request in 0..3 {
        call(&mut calls, 0, request, 100).unwrap();
    }
    let (first, _) = handed(&mut calls);
    handed(&mut calls);
    calls.disconnect(1, SessionId(first));
    assert_eq!(
        ended(&mut calls),
        (0, End::ResponderLost),
        "and nobody else gets it: the work may have been done"
    );

    calls.disconnect(1, SessionId(2));
    assert_eq!(ended(&mut calls), (1, End::ResponderLost));
    assert_eq!(ended(&mut calls), (2, End::NoResponders));
    assert_eq!(call(&mut calls, 2, 9, 100), Err(NotTaken::NoResponders));
}

#[test]
fn a_responder_that_closes_with_its_calls_may_still_reply() {
    for (keep, end) in [(true, None), (false, Some((1, End::ResponderLost)))] {
        let mut calls = served_by(&[1]);
        call(&mut calls, 0, 1, 100).unwrap();
        let (_, id) = handed(&mut calls);
        assert!(calls.unsubscribe(key(1), keep));
        assert!(!calls.unsubscribe(key(1), keep));
        assert_eq!(call(&mut calls, 0, 2, 100), Err(NotTaken::NoResponders), "it gets nothing new");
        match end {
            None => assert!(calls.reply(1, SessionId(1), id).is_some()),
            Some(end) => assert_eq!(ended(&mut calls), end),
        }
        assert_eq!(calls.stats(), qwerq_core::calls::CallStats::default());
        calls.check_invariants();
    }
}

#[test]
fn a_call_that_its_responder_has_not_begun_goes_to_another_one() {
    let mut calls = served_by(&[1, 1]);
    call(&mut calls, 0, 1, 100).unwrap();
    let (first, id) = handed(&mut calls);
    assert!(!calls.give_back(1, SessionId(2), id), "it is not theirs");
    assert!(calls.give_back(1, SessionId(first), id));

    let (second, id) = handed(&mut calls);
    assert_ne!(first, second);
    assert!(calls.give_back(1, SessionId(second), id));
    assert_eq!(
        calls.next_event(),
        None,
        "whoever gives calls back gets none until it asks for more"
    );
    assert!(calls.unsubscribe(key(first), true) && calls.unsubscribe(key(second), true));
    assert_eq!(ended(&mut calls), (1, End::NoResponders));
    calls.check_invariants();
}

#[test]
fn call_beyond_the_kept_bytes_limit_cannot_be_given_back() {
    let mut calls = served_by(&[9, 9]);
    let mut large = |request_id, bytes| {
        let caller = Caller { session: SessionId(CALLER), request_id };
        calls
            .call(
                0,
                NewCall {
                    caller,
                    contract: CallerContract::default(),
                    origin: Origin::default(),
                    queue: "q",
                    deadline: 100,
                    request: vec![0; usize::try_from(bytes).unwrap()],
                },
            )
            .unwrap();
        handed(&mut calls)
    };
    let (first, kept) = large(0, KEPT_BYTES_MAX);
    let (second, lost) = large(1, 1);
    assert!(!calls.give_back(1, SessionId(second), lost));
    assert!(calls.give_back(1, SessionId(first), kept));
    calls.check_invariants();
}

#[test]
fn a_cancelled_call_ends_once_and_keeps_its_slot_until_the_reply() {
    let mut calls = served_by(&[1]);
    call(&mut calls, 0, 1, 100).unwrap();
    call(&mut calls, 0, 2, 100).unwrap();
    let (_, id) = handed(&mut calls);
    let caller = Caller { session: SessionId(CALLER), request_id: 1 };
    assert!(calls.cancel(1, caller));
    assert_eq!(ended(&mut calls), (1, End::Cancelled));
    assert_eq!(calls.next_event(), None, "its handler still runs");
    assert!(!calls.cancel(1, caller));

    // The old call's reply does not answer a new call with the same request id.
    call(&mut calls, 1, 1, 100).unwrap();
    assert_eq!(calls.reply(2, SessionId(1), id), None);
    for request_id in [2, 1] {
        let (_, id) = handed(&mut calls);
        assert_eq!(calls.reply(3, SessionId(1), id).unwrap().request_id, request_id);
    }
    calls.check_invariants();
}

#[test]
fn a_cancelled_call_that_gets_no_reply_frees_its_slot_at_its_deadline() {
    let mut calls = served_by(&[1]);
    call(&mut calls, 0, 1, 100).unwrap();
    call(&mut calls, 0, 2, 1_000).unwrap();
    handed(&mut calls);
    calls.cancel(1, Caller { session: SessionId(CALLER), request_id: 1 });
    assert_eq!(ended(&mut calls), (1, End::Cancelled));

    calls.expire(100);
    handed(&mut calls);
    assert_eq!(calls.next_event(), None);
}

#[test]
fn no_waiting_call_starts_after_its_caller_has_disconnected() {
    // The running calls may be far from their deadline, or just before it.
    for now in [1, 999] {
        let mut calls = served_by(&[8]);
        for request in 0..400 {
            call(&mut calls, 0, request, 1_000).unwrap();
        }
        let running: Vec<_> = (0..8).map(|_| handed(&mut calls).1).collect();

        calls.disconnect(now, SessionId(CALLER));
        for id in running {
            assert_eq!(calls.reply(now, SessionId(1), id), None);
        }
        for _ in 0..400 {
            assert_eq!(ended(&mut calls).1, End::CallerLost);
        }
        assert_eq!(calls.next_event(), None);
        calls.check_invariants();
    }
}

#[test]
fn request_id_of_an_open_call_is_refused() {
    let mut calls = served_by(&[1]);
    call(&mut calls, 0, 1, 100).unwrap();
    assert_eq!(call(&mut calls, 0, 1, 100), Err(NotTaken::RequestIdInUse));
}

#[test]
fn ten_thousand_calls_that_time_out_leave_nothing_behind() {
    let mut calls = served_by(&[32]);
    for request in 0..10_000 {
        let now = u64::from(request);
        calls.expire(now);
        call(&mut calls, now, request, now + 5).unwrap();
        while calls.next_event().is_some() {}
    }
    calls.expire(20_000);
    while calls.next_event().is_some() {}
    assert_eq!(
        calls.stats(),
        qwerq_core::calls::CallStats { responders: 1, ..qwerq_core::calls::CallStats::default() }
    );
    calls.check_invariants();
}

/// Queues calls with these deadlines at time 0, behind a running one. Returns the order in which the
/// responder replies to those that are left at time 500.
fn order_at_500(deadlines: &[u64]) -> Vec<u32> {
    let mut calls = served_by(&[1]);
    call(&mut calls, 0, 0, 9_000).expect("the call is accepted");
    for (request, deadline) in (1..).zip(deadlines) {
        call(&mut calls, 0, request, *deadline).expect("the call is accepted");
    }
    calls.expire(500);

    let mut order = Vec::new();
    while let Some(event) = calls.next_event() {
        if let Event::Handed { call, .. } = event {
            order.push(calls.reply(500, SessionId(1), call).expect("a delivery").request_id);
        }
    }
    order.split_off(1)
}

#[test]
fn calls_keep_their_order_until_one_times_out() {
    assert_eq!(order_at_500(&[600, 600, 600]), [1, 2, 3]);
}

#[test]
fn calls_with_enough_time_keep_their_order_after_a_timeout() {
    assert_eq!(order_at_500(&[100, 1_200, 1_500, 9_000]), [2, 3, 4]);
}

#[test]
fn a_call_with_a_much_later_deadline_does_not_overtake_a_short_one() {
    assert_eq!(order_at_500(&[100, 600, 9_000]), [2, 3]);
}

#[test]
fn after_a_timeout_a_call_with_too_little_time_goes_last() {
    // The first reply has taken 500 ms, so a call needs 635 ms.
    assert_eq!(order_at_500(&[100, 1_100, 1_600, 1_600]), [3, 4, 2]);
}

#[test]
fn a_call_awaits_a_responder_until_the_wait_ends_or_its_deadline_nears() {
    let mut calls = Calls::new(7);
    calls.await_responders(vec!["q".into()], 10_000);
    assert_eq!(call(&mut calls, 0, 0, 50), Err(NotTaken::NoResponders));
    call(&mut calls, 0, 1, 2_000).unwrap();
    call(&mut calls, 0, 2, 30_000).unwrap();
    for (request, at) in [(1, 1_800), (2, 10_000)] {
        calls.check_invariants();
        assert_eq!(calls.next_deadline(), Some(at));
        calls.expire(at);
        assert_eq!(ended(&mut calls), (request, End::NotReconnected));
    }
    assert_eq!(call(&mut calls, 10_000, 3, 30_000), Err(NotTaken::NoResponders));
}

#[test]
fn an_awaited_responder_restores_the_deadlines_and_is_not_awaited_again() {
    let mut calls = Calls::new(7);
    calls.await_responders(vec!["q".into()], 10_000);
    call(&mut calls, 0, 1, 30_000).unwrap();
    call(&mut calls, 0, 2, 30_000).unwrap();
    let bounds = Bounds { messages: 1, bytes: u64::MAX };
    calls.serve(5, key(1), &responder("q", bounds)).unwrap();
    assert_eq!((handed(&mut calls).0, calls.next_deadline()), (1, Some(30_000)));
    calls.check_invariants();

    calls.unsubscribe(key(1), true);
    assert_eq!(call(&mut calls, 6, 3, 30_000), Err(NotTaken::NoResponders));
}

#[test]
fn later_calls_do_not_keep_earlier_ones_from_having_ended() {
    let mut calls = served_by(&[2]);
    call(&mut calls, 0, 1, 100).unwrap();
    let accepted = calls.accepted();
    call(&mut calls, 0, 2, 200).unwrap();
    assert!(!calls.have_ended(accepted));
    calls.expire(100);
    assert!(calls.have_ended(accepted));
}
