//! Compares the state machine with the model in random histories. They must produce the same
//! refusals and the same events in the same order, and every call must end exactly once.

use std::collections::{BTreeMap, BTreeSet};

use qwerq_core::calls::{CallId, CallerContract, Event, NewCall, Origin, Serve};
use qwerq_core::dispatch::Bounds;
use qwerq_core::{Caller, Calls, SessionId, SubscriptionKey};

use super::model::{Expected, Model};
use super::random::Random;

const SEEDS: u64 = 400;
const STEPS: u64 = 400;
const QUEUES: [&str; 3] = ["a", "b", "c"];

struct World {
    random: Random,
    calls: Calls,
    model: Model,
    now: u64,
    /// The id of every call that was handed out, by the model's number.
    ids: BTreeMap<u64, CallId>,
    /// The accepted calls that have not ended, by caller.
    waiting: BTreeMap<Caller, u64>,
    /// Calls that a responder returned and that no other responder has received yet.
    given_back: BTreeSet<u64>,
}

impl World {
    fn session(&mut self) -> SessionId {
        SessionId(self.random.below(4))
    }

    fn key(&mut self) -> SubscriptionKey {
        SubscriptionKey { session: self.session(), number: self.random.within_u32(0, 2).into() }
    }

    fn queue(&mut self) -> &'static str {
        self.random.pick(&QUEUES).expect("three")
    }

    fn bounds(&mut self) -> Bounds {
        Bounds { messages: self.random.within_u32(0, 4), bytes: self.random.within(1, 400) }
    }

    fn caller(&mut self) -> Caller {
        Caller { session: self.session(), request_id: self.random.within_u32(0, 12) }
    }

    fn step(&mut self) {
        let now = self.now;
        match self.random.below(20) {
            0..=1 => {
                let key = self.key();
                let queue = self.queue();
                let bounds = self.bounds();
                let limits_handlers = self.random.below(2) == 0;
                let serve = Serve { queue, bounds, contract: None, limits_handlers };
                let served = self.calls.serve(now, key, &serve).is_ok();
                assert_eq!(served, self.model.serve(now, key, &serve));
            }
            2 => {
                let key = self.key();
                let bounds = self.bounds();
                assert_eq!(
                    self.calls.credit(now, key, bounds),
                    self.model.credit(now, key, bounds)
                );
            }
            3 => {
                let key = self.key();
                let keep = self.random.one_in(2);
                assert_eq!(self.calls.unsubscribe(key, keep), self.model.unsubscribe(key, keep));
            }
            4 => {
                let session = self.session();
                self.calls.disconnect(now, session);
                self.model.disconnect(now, session);
            }
            5 => {
                let caller = self.caller();
                assert_eq!(self.calls.cancel(now, caller), self.model.cancel(now, caller));
            }
            6..=10 => self.call(),
            11..=15 => self.reply(),
            16 => self.give_back(),
            _ => {
                self.now += self.random.below(30);
                self.calls.expire(self.now);
                self.model.expire(self.now);
            }
        }
        self.compare();
        self.calls.check_invariants();
    }

    fn call(&mut self) {
        let caller = self.caller();
        let queue = self.queue();
        let deadline = self.now + self.random.within(1, 100);
        let bytes = if self.random.one_in(10) { 6 << 20 } else { self.random.below(30) };
        let request = vec![0; usize::try_from(bytes).expect("small")];
        let taken = self.calls.call(
            self.now,
            NewCall {
                caller,
                contract: CallerContract::default(),
                origin: Origin::default(),
                queue,
                deadline,
                request,
            },
        );
        let expected = self.model.call(self.now, caller, queue, deadline, bytes);
        assert_eq!(taken, expected.map(|_| ()));
        if let Ok(number) = expected {
            self.waiting.insert(caller, number);
        }
    }

    /// Replies to an open call, to one that has ended, or from a session that never held it.
    fn reply(&mut self) {
        let held = self.model.held();
        let (session, number) = match self.random.pick(&held) {
            Some(held) if !self.random.one_in(4) => *held,
            _ => (self.session(), self.random.within(1, self.ids.len().max(1) as u64)),
        };
        let Some(&id) = self.ids.get(&number) else { return };
        let forged = CallId { proof: id.proof ^ 1, ..id };
        assert_eq!(
            self.calls.serving(session, forged),
            None,
            "an id that the broker never made is nobody's"
        );

        let replied = self.calls.reply(self.now, session, id);
        assert_eq!(replied, self.model.reply(self.now, session, number));
        if let Some(caller) = replied {
            assert_eq!(
                self.waiting.remove(&caller),
                Some(number),
                "a reply reaches the caller of its own call"
            );
        }
    }

    fn give_back(&mut self) {
        let Some(&(session, number)) = self.random.pick(&self.model.held()) else { return };
        let taken = self.calls.give_back(self.now, session, self.ids[&number]);
        assert_eq!(taken, self.model.give_back(self.now, number));
        if taken {
            self.given_back.insert(number);
        }
    }

    fn compare(&mut self) {
        for expected in std::mem::take(&mut self.model.expected) {
            match (
                self.calls.next_event().expect("the machine has as many events as the model"),
                expected,
            ) {
                (
                    Event::Handed { to, call, remaining_ms, .. },
                    Expected::Handed { to: to_too, call: number, remaining_ms: left },
                ) => {
                    assert_eq!((to, remaining_ms), (to_too, left));
                    let before = self.ids.insert(number, call);
                    assert!(
                        before.is_none() || self.given_back.remove(&number),
                        "a call is with one responder at a time"
                    );
                }
                (Event::Ended { caller, end, .. }, Expected::Ended { caller: too, end: also }) => {
                    assert_eq!((caller, end), (too, also));
                    assert!(
                        self.waiting.remove(&caller).is_some(),
                        "{end:?} ends a call that somebody waits for"
                    );
                }
                (event, expected) => panic!("{event:?} instead of {expected:?}"),
            }
        }
        assert_eq!(self.calls.next_event(), None);
    }

    fn finish(&mut self) {
        self.now += 1_000;
        self.calls.expire(self.now);
        self.model.expire(self.now);
        self.compare();
        assert!(self.waiting.is_empty(), "every call has ended");
        for session in 0..4 {
            self.calls.disconnect(self.now, SessionId(session));
        }
        self.calls.check_invariants();
        assert_eq!(self.calls.stats(), qwerq_core::calls::CallStats::default());
        assert_eq!((self.calls.next_deadline(), self.calls.next_event()), (None, None::<Event>));
    }
}

#[test]
fn random_histories_match_the_model() {
    let mut ends = 0;
    for seed in 0..SEEDS {
        let random = Random::new(seed);
        let mut world = World {
            random,
            calls: Calls::new(seed),
            model: Model::default(),
            now: 1,
            ids: BTreeMap::new(),
            waiting: BTreeMap::new(),
            given_back: BTreeSet::new(),
        };
        let outcome = std::panic::catch_unwind(std::panic::AssertUnwindSafe(|| {
            for _ in 0..STEPS {
                world.step();
            }
            world.finish();
        }));
        if let Err(panic) = outcome {
            eprintln!("seed {seed}");
            std::panic::resume_unwind(panic);
        }
        ends += world.ids.len();
    }
    assert!(
        ends > 10_000,
        "histories in which nothing happens prove nothing: {ends} calls were handed out"
    );
}
