//! A responder that receives more calls than it can answer, in simulated time.

use std::collections::BTreeMap;

use qwerq_core::calls::{CallerContract, Event, NewCall, Origin};
use qwerq_core::dispatch::Bounds;
use qwerq_core::{CallId, Caller, Calls, SessionId, SubscriptionKey};

use super::random::Random;
use super::responder;

const RESPONDER: SubscriptionKey = SubscriptionKey { session: SessionId(1), number: 1 };

/// The methods whose handlers make the nested calls. They share the connection of [`RESPONDER`].
const PARENT_METHODS: [&str; 2] = ["page", "report"];

/// The timeout of a nested call that its handler does not wait for.
const BACKGROUND_TIMEOUT_MS: u64 = 10_000;

/// Calls that end in these 30 s are counted.
const MEASURED_FROM_MS: u64 = 10_000;
const END_MS: u64 = 40_000;

/// Whose timer ends a late call.
#[derive(Debug, Clone, Copy, PartialEq)]
enum Timer {
    Broker,
    Caller,
    Responder,
}

#[derive(Clone, Copy)]
enum Arrivals {
    EveryMs(u64),
    /// The caller keeps this many calls open.
    Open(usize),
}

/// The calls of one caller.
#[derive(Clone, Copy)]
struct Traffic {
    arrivals: Arrivals,
    timeout_ms: u64,
    /// The range of the handling time.
    work_ms: (u64, u64),
    /// Whether one call in 40 takes 3 s instead.
    has_slow_tail: bool,
    /// For nested calls, the time that the parent needs after the reply.
    parent_ms: Option<u64>,
    /// The method of that parent.
    parent_method: &'static str,
    /// Whether the parent replies at once instead. The nested calls are then the counted ones.
    outlives_parent: bool,
}

impl Traffic {
    fn new(arrivals: Arrivals, timeout_ms: u64, work_ms: u64) -> Traffic {
        let work_ms = (work_ms - work_ms / 10, work_ms + work_ms / 10);
        Traffic {
            arrivals,
            timeout_ms,
            work_ms,
            has_slow_tail: false,
            parent_ms: None,
            parent_method: "page",
            outlives_parent: false,
        }
    }
}

#[derive(Debug, Clone, Copy, Default)]
struct Outcomes {
    successes: u64,
    failures: u64,
}

/// One responder and its callers. A caller's session is its index plus 2.
struct Simulation<'a> {
    calls: Calls,
    traffic: &'a [Traffic],
    timer: Timer,
    random: Random,
    /// The deadlines of each caller's open calls, by request id.
    open: Vec<BTreeMap<u32, u64>>,
    /// When each running handler returns, and whether it has given up.
    running: Vec<(u64, CallId, bool)>,
    /// The parent of each open nested call, and the time that it needs after the reply.
    parents: BTreeMap<Caller, (CallId, u64)>,
    /// The index of the traffic to which each open call belongs that outlives its parent.
    background: BTreeMap<Caller, usize>,
    outcomes: Vec<Outcomes>,
}

fn simulate(concurrency: u32, timer: Timer, traffic: &[Traffic]) -> Vec<Outcomes> {
    let mut calls = Calls::new(7);
    let bounds = Bounds { messages: concurrency, bytes: u64::MAX };
    calls.serve(0, RESPONDER, &responder("q", bounds)).expect("it is new");
    let bounds = Bounds { messages: 1_000, bytes: u64::MAX };
    for (number, queue) in (2..).zip(PARENT_METHODS) {
        let key = SubscriptionKey { number, ..RESPONDER };
        calls.serve(0, key, &responder(queue, bounds)).expect("it is new");
    }
    let mut simulation = Simulation {
        calls,
        traffic,
        timer,
        random: Random::new(1),
        open: vec![BTreeMap::new(); traffic.len()],
        running: Vec::new(),
        parents: BTreeMap::new(),
        background: BTreeMap::new(),
        outcomes: vec![Outcomes::default(); traffic.len()],
    };

    for now in 0..END_MS {
        simulation.calls.expire(now);
        for index in 0..traffic.len() {
            simulation.run_caller(now, index);
        }
        simulation.run_responder(now);
    }
    simulation.calls.check_invariants();
    simulation.outcomes
}

impl Simulation<'_> {
    fn run_caller(&mut self, now: u64, index: usize) {
        let traffic = self.traffic[index];
        let session = SessionId(index as u64 + 2);
        if self.timer == Timer::Caller
            && let Some((&request_id, &deadline)) = self.open[index].first_key_value()
            && deadline <= now + 2
        {
            self.calls.cancel(now, Caller { session, request_id });
        }

        let is_due = match traffic.arrivals {
            Arrivals::EveryMs(interval) => now.is_multiple_of(interval),
            Arrivals::Open(count) => self.open[index].len() < count,
        };
        if !is_due {
            return;
        }

        let request_id = u32::try_from(now).expect("the test is short");
        let deadline = now + traffic.timeout_ms;
        let queue = if traffic.parent_ms.is_some() { traffic.parent_method } else { "q" };
        let request = vec![u8::try_from(index).expect("a few callers")];
        self.call(now, Caller { session, request_id }, queue, deadline, request, None);
        self.open[index].insert(request_id, deadline);
    }

    fn call(
        &mut self,
        now: u64,
        caller: Caller,
        queue: &str,
        deadline: u64,
        request: Vec<u8>,
        parent: Option<CallId>,
    ) {
        let origin = Origin { can_resend: true, parent };
        let contract = CallerContract::default();
        let call = NewCall { caller, contract, origin, queue, deadline, request };
        self.calls.call(now, call).expect("the line has room");
    }

    fn run_responder(&mut self, now: u64) {
        let returned: Vec<_> = self.running.extract_if(.., |(at, ..)| *at <= now).collect();
        for (_, call, gave_up) in returned {
            if let Some(caller) = self.calls.reply(now, RESPONDER.session, call) {
                self.end(now, caller, !gave_up);
            }
        }

        while let Some(event) = self.calls.next_event() {
            match event {
                Event::Handed { to, call, request, remaining_ms } if to != RESPONDER => {
                    self.run_parent(now, call, request.to_vec(), remaining_ms);
                }
                Event::Handed { call, request, remaining_ms, .. } => {
                    let work_ms = self.work_ms(self.traffic[usize::from(request[0])], call);
                    let gives_up = self.timer == Timer::Responder && work_ms >= remaining_ms;
                    let took_ms = if gives_up { remaining_ms.saturating_sub(2) } else { work_ms };
                    self.running.push((now + took_ms, call, gives_up));
                }
                Event::Ended { caller, .. } => self.end(now, caller, false),
            }
        }
    }

    fn run_parent(&mut self, now: u64, call: CallId, request: Vec<u8>, remaining_ms: u64) {
        let index = usize::from(request[0]);
        let traffic = self.traffic[index];
        let parent_ms = traffic.parent_ms.expect("its calls are nested");
        let request_id = u32::try_from(call.counter).expect("the test is short");
        let caller = Caller { session: RESPONDER.session, request_id };
        if traffic.outlives_parent {
            self.background.insert(caller, index);
            self.running.push((now + parent_ms, call, false));
            self.call(now, caller, "q", now + BACKGROUND_TIMEOUT_MS, request, Some(call));
        } else {
            self.parents.insert(caller, (call, parent_ms));
            self.call(now, caller, "q", now + remaining_ms, request, Some(call));
        }
    }

    /// Counts a call that has ended, or lets its parent continue.
    fn end(&mut self, now: u64, caller: Caller, has_reply: bool) {
        if let Some(index) = self.background.remove(&caller) {
            return self.count(now, index, has_reply);
        }
        match self.parents.remove(&caller) {
            Some((parent, parent_ms)) if has_reply => {
                self.running.push((now + parent_ms, parent, false));
            }
            // The parent has the same deadline, so it has timed out too.
            Some(_) => {}
            None => {
                let index = usize::try_from(caller.session.0 - 2).expect("a few callers");
                assert!(self.open[index].remove(&caller.request_id).is_some(), "a call ends once");
                if !self.traffic[index].outlives_parent {
                    self.count(now, index, has_reply);
                }
            }
        }
    }

    fn work_ms(&mut self, traffic: Traffic, call: CallId) -> u64 {
        if traffic.has_slow_tail && call.counter.is_multiple_of(40) {
            return 3_000;
        }
        self.random.within(traffic.work_ms.0, traffic.work_ms.1)
    }

    fn count(&mut self, now: u64, index: usize, has_reply: bool) {
        if now < MEASURED_FROM_MS {
            return;
        }
        if has_reply {
            self.outcomes[index].successes += 1;
        } else {
            self.outcomes[index].failures += 1;
        }
    }
}

/// The calls that a responder with a capacity of 16 a second answers in the measured time.
const CAPACITY: u64 = 30 * 16;

/// The intervals between calls at 1.1 and 1.5 times that capacity.
const OVERLOADS: [Arrivals; 2] = [Arrivals::EveryMs(57), Arrivals::EveryMs(41)];

#[test]
fn an_overloaded_responder_keeps_nine_tenths_of_its_throughput() {
    for timer in [Timer::Broker, Timer::Caller, Timer::Responder] {
        for work_ms in [(499, 501), (10, 990)] {
            let traffic = Traffic { work_ms, ..Traffic::new(Arrivals::EveryMs(40), 2_000, 500) };
            let outcomes = simulate(8, timer, &[traffic])[0];
            assert!(
                outcomes.successes >= CAPACITY * 9 / 10,
                "{timer:?}, {work_ms:?}: {outcomes:?}"
            );
        }
    }
}

#[test]
fn nested_calls_under_overload_leave_their_parents_enough_time() {
    for arrivals in OVERLOADS {
        for parent_ms in [500, 1_000, 1_400] {
            let traffic =
                Traffic { parent_ms: Some(parent_ms), ..Traffic::new(arrivals, 2_000, 250) };
            let outcomes = simulate(4, Timer::Broker, &[traffic])[0];
            assert!(outcomes.successes >= CAPACITY * 7 / 10, "{parent_ms} ms: {outcomes:?}");
        }
    }
}

#[test]
fn timeouts_do_not_starve_short_calls_beside_a_bulk_caller() {
    for open in [64, 128] {
        let short = Traffic::new(Arrivals::EveryMs(100), 1_000, 100);
        let bulk = Traffic::new(Arrivals::Open(open), 30_000, 100);
        let traffic = [short, bulk].map(|traffic| Traffic { has_slow_tail: true, ..traffic });
        let outcomes = simulate(32, Timer::Broker, &traffic);
        assert!(outcomes[0].successes >= 300 * 9 / 10, "{open} open calls: {outcomes:?}");
        assert_eq!(outcomes[1].failures, 0, "{open} open calls");
    }
}

#[test]
fn an_overload_of_short_calls_does_not_starve_patient_ones() {
    let short = Traffic::new(Arrivals::EveryMs(41), 2_000, 500);
    let patient = Traffic::new(Arrivals::EveryMs(500), 8_000, 500);
    let outcomes = simulate(8, Timer::Broker, &[short, patient]);
    assert_eq!(outcomes[1].failures, 0, "{outcomes:?}");
}

#[test]
fn calls_that_wait_for_most_of_their_time_all_succeed() {
    for parent_ms in [None, Some(100)] {
        let patient = Traffic { parent_ms, ..Traffic::new(Arrivals::Open(56), 2_000, 200) };
        let outcomes = simulate(8, Timer::Broker, &[patient]);
        assert_eq!(outcomes[0].failures, 0, "{parent_ms:?}: {outcomes:?}");

        let impatient = Traffic::new(Arrivals::EveryMs(5_000), 100, 200);
        let outcomes = simulate(8, Timer::Broker, &[patient, impatient]);
        assert!(outcomes[1].failures > 0, "{parent_ms:?}: {outcomes:?}");
        assert_eq!(outcomes[0].failures, 0, "{parent_ms:?}, beside timeouts: {outcomes:?}");
    }
}

/// A caller whose calls all time out while they wait.
fn impatient() -> Traffic {
    Traffic::new(Arrivals::EveryMs(6_000), 50, 100)
}

#[test]
fn slow_parents_do_not_starve_the_nested_calls_of_fast_ones() {
    // The reports keep a wait of about 0.5 s in the line, whatever their own time.
    for (report_ms, open) in [(300, 18), (800, 28), (2_000, 52)] {
        for parent_method in PARENT_METHODS {
            let report = Traffic::new(Arrivals::Open(open), 30_000, 100);
            let report = Traffic { parent_ms: Some(report_ms), parent_method, ..report };
            let page = Traffic::new(Arrivals::EveryMs(333), 1_500, 100);
            let page = Traffic { parent_ms: Some(1), ..page };
            let outcomes = simulate(2, Timer::Broker, &[page, report, impatient()]);
            let failures = (outcomes[0].failures, outcomes[1].failures);
            assert_eq!(failures, (0, 0), "{parent_method} of {report_ms} ms: {outcomes:?}");
            assert!(outcomes[2].failures > 0);
        }
    }
}

#[test]
fn a_call_that_outlives_its_parent_has_only_its_own_deadline() {
    let save = Traffic::new(Arrivals::EveryMs(220), 1_000, 200);
    let save = Traffic { parent_ms: Some(20), outlives_parent: true, ..save };
    let backfill = Traffic::new(Arrivals::Open(32), 30_000, 200);
    let outcomes = simulate(4, Timer::Broker, &[save, backfill, impatient()]);
    assert!(outcomes[0].successes > 100 && outcomes[2].failures > 0, "{outcomes:?}");
    assert_eq!((outcomes[0].failures, outcomes[1].failures), (0, 0), "{outcomes:?}");
}
