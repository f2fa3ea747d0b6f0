//! A fleet of workers on two queues, with batch handlers and shared limits. They crash, stop
//! gracefully and are scaled up and down, while the broker pauses, drains and fails over.
//!
//! This file plays publishers and operators. `workers.rs` plays the clients and `shard.rs` the
//! broker's shell. `ledger.rs` has the rules, which use only what a client can observe.

mod ledger;
mod shard;
mod workers;

use std::collections::{BTreeSet, VecDeque};

use qwerq_core::dispatch::{DeadLetter, GroupKey, Intervention};
use qwerq_core::entry::{ItemHead, ItemWriter, PUBLISH_KIND};
use qwerq_core::options::{Mode, OnFailure, OnFull};
use qwerq_core::{
    Body, Dispatch, GroupId, Millis, Priority, Properties, Queue, QueueId, QueueOptions, Rate,
    State,
};

use crate::harness::{Log, Record, Scenario, seeds};
use crate::random::Random;
use ledger::Ledger;
use workers::{Deployment, Worker};

const SEEDS: u64 = 200;
const STEPS: u64 = 300;
const WORKERS_MAX: usize = 4;
const GROUPS: [GroupKey; 2] = [
    GroupKey { queue: QueueId(0), group: GroupId(0) },
    GroupKey { queue: QueueId(1), group: GroupId(1) },
];

struct World {
    dice: Random,
    now: Millis,
    state: State,
    dispatch: Dispatch,
    log: Log<Record>,
    ledger: Ledger,
    /// The program that most workers run.
    deployment: Deployment,
    /// Oldest first.
    workers: Vec<Worker>,
    /// A counter for connections and pulls.
    serial: u64,
    has_keys: bool,
    has_lanes: bool,
    /// Whether dead letters have to wait for disk space.
    is_disk_full: bool,
    postponed: VecDeque<DeadLetter>,
}

impl World {
    fn run(seed: u64) -> BTreeSet<&'static str> {
        let mut world = World::new(seed);
        // In some seeds the workers hardly make progress, so that failures add up.
        let crash_loops = world.dice.one_in(3);
        for _ in 0..STEPS {
            let worker = world.index_below(world.workers.len());
            match world.dice.below(100) {
                0..12 => world.publish(),
                12..22 if crash_loops => world.replace(worker),
                12..30 => world.finish_jobs(worker),
                30..35 => world.settle_any(worker),
                35..40 => world.renew(worker),
                40..43 => world.fetch(worker),
                43..65 => world.commit(),
                65..73 => world.now += world.any(&[5, 60, 250, 1_100, 3_000]),
                73..77 => world.replace(worker),
                77..82 => world.continue_stop(worker),
                82..85 => world.scale(),
                85..88 => world.reconnect(worker),
                88..90 => world.skip_messages(worker),
                90..92 => world.fail_over(),
                92..94 => world.crash(),
                94..95 => world.pause(),
                95..96 => world.checkpoint(),
                _ => world.administer(),
            }
            world.turn();
        }
        world.drain();
        world.ledger.happened
    }

    fn new(seed: u64) -> World {
        let mut dice = Random::new(seed);
        let mut world = World {
            deployment: Deployment::random(&mut dice),
            has_keys: dice.one_in(2),
            has_lanes: dice.one_in(4),
            dice,
            now: 1_000_000,
            state: State::default(),
            dispatch: Dispatch::new(&State::default(), 1),
            log: Log::default(),
            ledger: Ledger::default(),
            workers: Vec::new(),
            serial: 0,
            is_disk_full: false,
            postponed: VecDeque::new(),
        };
        for (GroupKey { queue, .. }, name) in GROUPS.into_iter().zip(["orders", "mails"]) {
            let options = world.options();
            world.commit_alone(world.state.create_queue(name, options));
            world.commit_alone(world.state.create_group(queue, "workers", 0));
        }
        world.crash();
        for _ in 0..world.dice.within(1, 3) {
            world.start_worker();
        }
        world
    }

    fn options(&mut self) -> QueueOptions {
        let on_failure = [OnFailure::Dlq, OnFailure::Dlq, OnFailure::Drop, OnFailure::RetryForever];
        let options = QueueOptions {
            on_failure: self.any(&on_failure),
            max_deliveries: self.any(&[1, 2, 3, 3, 4, 6]),
            retry_backoff_first_ms: 50,
            retry_backoff_max_ms: 400,
            max_in_flight: self.any(&[0, 0, 0, 6]),
            rate: self.dice.one_in(8).then_some(Rate { count: 20, span_ms: 100 }),
            ..QueueOptions::for_new_queues()
        };
        if self.dice.one_in(4) {
            // Its retention leaves gaps, which deliveries report.
            let on_full = OnFull::DropOldest;
            return QueueOptions { mode: Mode::Stream, on_full, max_messages: 16, ..options };
        }
        options
    }

    fn queue(&self, key: GroupKey) -> &Queue {
        self.state.queue(key.queue).expect("it is created first")
    }

    fn any<T: Copy>(&mut self, of: &[T]) -> T {
        *self.dice.pick(of).expect("it is not empty")
    }

    fn index_below(&mut self, length: usize) -> usize {
        usize::try_from(self.dice.below(length as u64)).expect("it is below a length")
    }

    fn publish(&mut self) {
        let queue = self.any(&GROUPS).queue;
        let count = 1 + self.index_below(8);
        let mut payload = Vec::new();
        let mut writer = ItemWriter::begin_publish(&mut payload, self.now, queue, count);
        for _ in 0..count {
            let mut properties = Properties::PLAIN;
            if self.has_keys {
                properties.key = self.dice.below(4);
            }
            if self.has_lanes {
                properties.lane = self.dice.below(3);
                properties.priority =
                    self.any(&[Priority::DEFAULT, Priority::DEFAULT, Priority::MAX]);
            }
            let head = ItemHead { size: 1, properties, due: 0, dedup: None };
            writer.item(&mut payload, head, |out| out.push(0));
        }
        self.log.batch.push((PUBLISH_KIND, payload));
    }

    /// Adds a worker, or begins to stop the newest one, as a scale-down does.
    fn scale(&mut self) {
        let count = self.workers.len();
        if count == 1 || (count < WORKERS_MAX && self.dice.one_in(2)) {
            self.start_worker();
        } else {
            self.workers[count - 1].is_replaced = false;
            self.continue_stop(count - 1);
        }
    }

    /// Drains the leader and replaces it. Some connections end during the drain.
    fn fail_over(&mut self) {
        self.dispatch.begin_drain(self.now);
        for _ in 0..self.dice.below(4) {
            let worker = self.index_below(self.workers.len());
            match self.dice.below(5) {
                0 => self.replace(worker),
                1 => self.continue_stop(worker),
                2 => self.reconnect(worker),
                3 => self.fetch(worker),
                _ => self.finish_jobs(worker),
            }
            self.now += 150;
            self.turn();
        }

        self.commit();
        if self.dice.one_in(4) {
            self.dispatch.cancel_drain();
        } else {
            self.ledger.note("a drain completes", self.dispatch.is_drained());
            self.crash();
        }
    }

    /// Freezes the broker. Some clients give up on their connections meanwhile.
    fn pause(&mut self) {
        let from = self.now;
        self.now += self.any(&[1_000, 6_000]);
        self.dispatch.paused(from, self.now);

        let is_long = self.now - from >= 5_000;
        for worker in 0..self.workers.len() {
            if self.dice.one_in(2) {
                let attempts = self.lose_connection(worker);
                assert!(!is_long || attempts == 0, "a pause of the broker has cost an attempt");
                self.connect(worker);
            }
        }
    }

    fn administer(&mut self) {
        self.commit();
        let key = self.any(&GROUPS);
        let queue = key.queue;
        let seq = self.queue(key).groups()[&key.group].ack_floor() + self.dice.below(4);
        match self.dice.below(8) {
            0 => {
                let to = seq.min(self.queue(key).next_seq());
                self.commit_alone(Body::Floor { queue, to });
            }
            1 => {
                let max_deliveries = self.dice.within_u32(1, 5);
                let options = QueueOptions { max_deliveries, ..self.queue(key).options.clone() };
                self.commit_alone(Body::QueueUpdated { queue, options });
            }
            2 => self.is_disk_full = !self.is_disk_full,
            3 => self.dispatch.free_index(&self.state, self.now, key),
            _ if self.is_disk_full => {}
            _ => {
                let retry = Intervention::Retry;
                let action =
                    self.any(&[retry, retry, Intervention::Reject(""), Intervention::Drop]);
                let proposal = self.dispatch.intervene(&self.state, self.now, key, seq, action);
                self.ledger.blame(key, seq);
                self.propose(proposal);
                self.commit();
            }
        }
    }

    /// Lets healthy workers finish the backlog. Then no lease may be left.
    fn drain(&mut self) {
        self.is_disk_full = false;
        while let Some(worker) = self.workers.iter().position(|worker| worker.is_stopping) {
            self.continue_stop(worker);
        }
        self.commit();

        let deadline = self.now + 1_000_000;
        let lag = |world: &World, key: GroupKey| {
            world.queue(key).lag(&world.queue(key).groups()[&key.group])
        };
        while GROUPS.iter().any(|key| lag(self, *key) > 0) {
            assert!(self.now < deadline, "a message is stuck");
            self.now += 200;
            self.turn();
            for worker in 0..self.workers.len() {
                self.acknowledge_all(worker);
            }
            self.commit();
        }
        assert_eq!(self.dispatch.in_flight(), 0, "a lease outlives its message");
    }
}

#[test]
fn only_failures_use_attempts_through_crashes_deploys_and_failovers() {
    seeds::run("a fleet", SEEDS, 9, World::run);
}
