//! The main scenario: all basic operations in random order, against the reference model in
//! `model/`.
//!
//! The other files here play the shard and its clients. After each step, the state and dispatch
//! must agree with the model.

macro_rules! trace {
    ($world:expr, $($what:tt)*) => {
        if $world.trace {
            println!("[{}] {}", $world.now, format_args!($($what)*));
        }
    };
}

mod administration;
mod batch;
mod checkpoint;
mod consuming;
mod covered;
mod drain;
mod flow;
mod intervening;
#[expect(clippy::unwrap_used, reason = "the model reports a broken rule by panicking")]
mod model;
mod moving;
mod prediction;
mod publishing;
mod settling;
mod timing;

use std::collections::VecDeque;
use std::panic::catch_unwind;
use std::sync::Mutex;

use qwerq_core::dispatch::GroupKey;
use qwerq_core::{Dispatch, LeaseId, Millis, QueueId, SessionId, Space, State};

use crate::harness::{Log, Scenario, seeds};
use crate::random::Random;
use batch::PendingEntry;
use covered::Covered;
use model::{Model, PendingItem};

/// The seeds of a run: about a minute on two cores, in the optimised build of `cargo xtask`.
const SEEDS: u64 = 10_000;
/// Steps of one seed, before the queues are drained.
const STEPS: u64 = 150;
const STEPS_LARGE: u64 = 80;
/// One in this many seeds uses thousands of messages instead of dozens, so that chunks fill up and
/// are removed.
const LARGE_ONE_IN: u64 = 300;

struct World {
    dice: Random,
    trace: bool,
    large: bool,
    flow: flow::Flow,
    now: Millis,
    state: State,
    dispatch: Dispatch,
    model: Model,
    log: Log<PendingEntry>,
    /// The messages of all unapplied entries, for the model's admission.
    admitted: Vec<PendingItem>,
    /// How many of those each departed batch has.
    admitted_by_batch: VecDeque<usize>,
    /// The first journal entry whose changes no checkpoint has taken.
    dirty_since: usize,
    removed: Vec<(usize, QueueId, Space, u64)>,
    dropped: Vec<(usize, QueueId)>,
    sessions: Vec<SessionId>,
    next_session: u64,
    next_pull: u64,
    /// The number of the next message, which is also its content.
    next_message: u64,
    /// Every lease ever granted, and to whom.
    granted: Vec<(SessionId, LeaseId)>,
    covered: Covered,
}

impl World {
    fn new(seed: u64, trace: bool) -> World {
        let state = State::default();
        let dispatch = Dispatch::new(&state, 0);
        let mut dice = Random::new(seed);
        let large = dice.one_in(LARGE_ONE_IN);
        World {
            dice,
            trace,
            large,
            flow: flow::Flow::default(),
            now: 1_000_000,
            state,
            dispatch,
            model: Model::default(),
            log: Log::default(),
            admitted: Vec::new(),
            admitted_by_batch: VecDeque::new(),
            dirty_since: 0,
            removed: Vec::new(),
            dropped: Vec::new(),
            sessions: Vec::new(),
            next_session: 1,
            next_pull: 0,
            next_message: 0,
            granted: Vec::new(),
            covered: Covered::default(),
        }
    }

    fn run(mut self) -> Covered {
        self.choose_flow();
        self.restart();
        self.create_queue();
        self.commit();
        for _ in 0..if self.large { STEPS_LARGE } else { STEPS } {
            self.step();
            self.control();
            self.intervene();
            if !self.dice.one_in(4) {
                self.deliver();
            }
            self.explain();
            self.check();
        }
        self.drain();
        self.covered
    }

    fn step(&mut self) {
        match self.dice.below(1_000) {
            0..190 => self.publish(),
            190..200 => self.publish_invalid(),
            200..265 => self.subscribe(),
            265..277 => self.pull(),
            277..282 => self.answer_pull(),
            282..285 => self.read(),
            285..500 => self.use_lease(),
            500..525 => self.hear(),
            525..657 => self.pass_time(),
            657..660 => self.crash_consumers_repeatedly(),
            660..735 => self.commit(),
            735..755 => self.seal_batch(),
            755..775 => self.arrive(),
            775..800 => self.disconnect(),
            800..820 => self.unsubscribe(),
            820..845 => self.credit(),
            845..870 => self.redrive(),
            870..875 => self.purge(),
            875..877 => self.forget_keys(),
            877..889 => self.seek(),
            889..895 => self.settle_through(),
            895..928 => self.take_checkpoint(),
            928..942 => self.finish_checkpoint(),
            942..955 => self.crash(),
            955..974 => self.create_group(),
            974..983 => self.create_queue(),
            983..989 => self.delete_group(),
            989..992 => self.delete_queue(),
            _ => self.update_queue(),
        }
    }

    fn check(&mut self) {
        self.state.check_invariants();
        self.dispatch.check_invariants(&self.state);
        let mut ended = self.dispatch.take_ended();
        ended.sort_unstable();
        self.covered.ended_subscriptions += count(ended.len());
        assert_eq!(ended, self.model.take_ended(), "subscriptions end with their group");

        let mut ended = self.dispatch.take_ended_readers();
        ended.sort_unstable();
        self.covered.ended_readers += count(ended.len());
        assert_eq!(ended, self.model.take_ended_readers(), "readers end with their queue");
        if let Some(at) = self.model.next_deadline() {
            assert!(
                self.dispatch.next_deadline().is_some_and(|given| given <= at),
                "something is due at {at}: {:?}",
                self.dispatch.next_deadline()
            );
        }

        assert_eq!(
            self.state.next_due(),
            self.model.next_due(),
            "when the next delayed message falls due"
        );
        assert_eq!(self.dispatch.in_flight(), count(self.model.leases.len()), "leases in force");
        self.model.check_stats(&self.dispatch);
    }

    fn any_queue(&mut self) -> Option<QueueId> {
        let queues: Vec<_> = self.model.queues.keys().copied().collect();
        self.dice.pick(&queues).copied()
    }

    /// Picks a queue that clients may publish to.
    fn any_source(&mut self) -> Option<QueueId> {
        let queues: Vec<_> = self
            .model
            .queues
            .iter()
            .filter(|(_, queue)| !queue.is_dlq())
            .map(|(id, _)| *id)
            .collect();
        self.dice.pick(&queues).copied()
    }

    fn any_group(&mut self) -> Option<GroupKey> {
        let groups = self.model.group_keys();
        self.dice.pick(&groups).copied()
    }
}

fn count(n: usize) -> u64 {
    u64::try_from(n).expect("a length fits 64 bits")
}

#[test]
fn the_core_keeps_its_promises_through_any_crash() {
    if let Some(seed) = seeds::replayed() {
        let covered = World::new(seed, true).run();
        println!("seed {seed} holds: {covered:?}");
        return;
    }

    let range = seeds::requested(SEEDS);
    let total = Mutex::new(Covered::default());
    let failure = seeds::first_failure(range.clone(), |seed| {
        let covered = World::new(seed, false).run();
        total.lock().unwrap().add(&covered);
    });
    if let Some(seed) = failure {
        // The replay prints the trace, and then the broken rule.
        let outcome = catch_unwind(|| World::new(seed, true).run());
        assert!(outcome.is_err(), "seed {seed} has failed, but its replay passes");
        panic!("seed {seed} breaks a rule; replay it: cargo xtask simulate --seed {seed}");
    }

    let total = total.into_inner().unwrap();
    println!("seeds {range:?} hold: {total:?}");
    // The rarest events occur about ten times in a whole run.
    if range.end - range.start >= SEEDS {
        total.check_everything_happened();
    }
}
