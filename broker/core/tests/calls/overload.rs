//! A responder that receives more calls than it can answer, in simulated time.

use qwerq_core::calls::{CallerContract, Event, NewCall, Origin, Serve};
use qwerq_core::dispatch::Bounds;
use qwerq_core::{Caller, Calls, SessionId, SubscriptionKey};

use super::random::Random;

const RESPONDER: SubscriptionKey = SubscriptionKey { session: SessionId(1), number: 1 };
const TIMEOUT_MS: u64 = 2_000;

/// Whose timer ends a late call.
#[derive(Debug, Clone, Copy, PartialEq)]
enum Timer {
    Broker,
    Caller,
    Responder,
}

fn caller_at(now: u64) -> Caller {
    Caller { session: SessionId(2), request_id: u32::try_from(now).expect("the test is short") }
}

/// Sends 25 calls a second to a responder that can answer 16. Returns the successful calls of 30 s.
fn replies(timer: Timer, spread_ms: u64) -> u64 {
    let mut random = Random::new(1);
    let mut calls = Calls::new(7);
    let bounds = Bounds { messages: 8, bytes: u64::MAX };
    calls
        .serve(0, RESPONDER, &Serve { queue: "q", bounds, contract: None })
        .expect("the responder is new");

    let mut running = Vec::new();
    let mut replies = 0;
    for now in 10_000..50_000 {
        calls.expire(now);
        if timer == Timer::Caller {
            calls.cancel(now, caller_at(now + 2 - TIMEOUT_MS));
        }
        if now % 40 == 0 {
            let deadline = now + TIMEOUT_MS;
            calls
                .call(
                    now,
                    NewCall {
                        caller: caller_at(now),
                        contract: CallerContract::default(),
                        origin: Origin::default(),
                        queue: "q",
                        deadline,
                        request: Vec::new(),
                    },
                )
                .expect("the line has room");
        }

        while let Some(event) = calls.next_event() {
            if let Event::Handed { call, remaining_ms, .. } = event {
                let work_ms = random.within(500 - spread_ms, 500 + spread_ms);
                let gives_up = timer == Timer::Responder && work_ms >= remaining_ms;
                let took_ms = if gives_up { remaining_ms.saturating_sub(2) } else { work_ms };
                running.push((now + took_ms, call, gives_up));
            }
        }
        for (_, call, gave_up) in running.extract_if(.., |(at, ..)| *at <= now) {
            if calls.reply(now, RESPONDER.session, call).is_some() && !gave_up && now >= 20_000 {
                replies += 1;
            }
        }
    }
    calls.check_invariants();
    replies
}

#[test]
fn an_overloaded_responder_keeps_nine_tenths_of_its_throughput() {
    for timer in [Timer::Broker, Timer::Caller, Timer::Responder] {
        for spread_ms in [1, 490] {
            let replies = replies(timer, spread_ms);
            assert!(replies >= 30 * 16 * 9 / 10, "{timer:?}, {spread_ms} ms: {replies}");
        }
    }
}
