//! Schedules, driven as the shard drives them, with crashes, new leaders and wall clock steps.
//!
//! A ledger outside the core checks that each time is published, missed or dropped exactly once,
//! and that no schedule sleeps while it could publish. Leases do not matter here, so this scenario
//! has no dispatch.

use std::collections::{BTreeMap, BTreeSet};

use qwerq_core::entry::{ItemHead, ItemWriter, MOVED_KIND, Origin, Settle};
use qwerq_core::options::Mode;
use qwerq_core::schedule::{
    Agenda, CATCH_UP_MAX, Change, Definition, Key, Missed, Run, Schedule, Template, Times, Timing,
};
use qwerq_core::{
    Applied, Body, Entry, Millis, Priority, Properties, QueueId, QueueOptions, State,
};

use crate::harness::{Log, Record, Scenario, encode, seeds};
use crate::random::Random;

const SEEDS: u64 = 600;
const STEPS: usize = 300;
const QUEUES: [&str; 3] = ["orders", "reports", "stream"];

/// The times of an interval.
#[derive(Debug, Clone, Copy)]
struct Grid {
    start: Millis,
    interval: Millis,
}

impl Grid {
    fn of(schedule: &Schedule) -> Grid {
        let Timing::Every(interval) = schedule.definition.timing else {
            unreachable!("the core does not read cron expressions")
        };
        Grid { start: schedule.start, interval }
    }

    fn up_to(self, time: Millis) -> u64 {
        time.saturating_sub(self.start) / self.interval
    }
}

impl Times for Grid {
    fn count(&self, after: Millis, through: Millis) -> u64 {
        self.up_to(through).saturating_sub(self.up_to(after))
    }

    fn next(&self, after: Millis, skip: u64) -> Option<Millis> {
        Some(self.start + (self.up_to(after) + 1 + skip) * self.interval)
    }
}

/// The history of one schedule, as users have seen it.
#[derive(Debug, Default)]
struct History {
    /// The times of its messages since an operator last restarted it after the clock was set back.
    published: BTreeSet<Millis>,
    messages: u64,
    by_hand: u64,
    /// The sum of the headers that count missed times.
    missed: u64,
    /// The number of its times before its last restart.
    former_times: u64,
    /// When it was last resumed.
    resumed: Millis,
}

struct World {
    dice: Random,
    now: Millis,
    wall: Millis,
    state: State,
    agenda: Agenda,
    log: Log<Record>,
    /// Proposals of a former leader that may still be committed.
    late: Vec<Record>,
    refusing: BTreeSet<QueueId>,
    histories: BTreeMap<Key, History>,
    happened: BTreeSet<&'static str>,
}

impl World {
    fn run(seed: u64) -> BTreeSet<&'static str> {
        let mut world = World {
            dice: Random::new(seed),
            now: 1,
            wall: 1 << 40,
            state: State::default(),
            agenda: Agenda::default(),
            log: Log::default(),
            late: Vec::new(),
            refusing: BTreeSet::new(),
            histories: BTreeMap::new(),
            happened: BTreeSet::new(),
        };
        for _ in 0..STEPS {
            world.step();
            world.check_histories();
        }
        world.check_that_none_sleeps();
        world.happened
    }

    fn step(&mut self) {
        match self.dice.below(40) {
            0..8 => {
                let passed = self.dice.below(4_000);
                self.now += passed;
                self.wall += passed;
            }
            8 => {
                self.wall += if self.dice.one_in(30) { 1_200_000 } else { self.dice.below(30_000) }
            }
            9 => self.wall -= self.dice.below(20_000),
            10..20 => {
                self.turn();
                if self.dice.one_in(6) { self.crash() } else { self.commit() }
            }
            20..26 => self.end_messages(),
            26..32 => self.operate(),
            32 => self.change_queues(),
            33 | 34 => {
                let queue = self.queue();
                if !self.refusing.remove(&queue) {
                    self.refusing.insert(queue);
                }
            }
            35 | 36 => self.checkpoint(),
            37 => self.check_that_none_sleeps(),
            _ => {
                self.log.batch = std::mem::take(&mut self.late);
                self.commit();
            }
        }
    }

    /// One of the queues, which is created if it is missing.
    fn queue(&mut self) -> QueueId {
        let name = *self.dice.pick(&QUEUES).expect("there are some");
        let mode = if name == "stream" { Mode::Stream } else { Mode::Queue };
        if self.state.queue_named(name).is_none() {
            self.enter(
                self.state
                    .create_queue(name, QueueOptions { mode, ..QueueOptions::for_new_queues() }),
            );
        }
        self.state.queue_named(name).expect("it was just created").id
    }

    /// Runs the due schedules, as the shard does. Returns whether any was due.
    fn turn(&mut self) -> bool {
        let mut left = if self.dice.one_in(2) { 3 } else { 256 };
        let mut was_due = false;
        for key in self.agenda.retries(self.now) {
            if self.refusing.contains(&key.0) {
                self.agenda.refuse(&key, "it is still full")
            } else {
                self.agenda.make_due(&key)
            }
        }

        while left > 0
            && let Some(key) = self.agenda.take_due(self.wall)
        {
            was_due = true;
            let schedule =
                self.state.schedules().get(&key).expect("only what exists is due").clone();
            let runs =
                self.agenda
                    .plan(&self.state, &key, &Grid::of(&schedule), self.wall, left, |_| true);
            left -= runs.len().max(1);
            for run in runs {
                self.check_plan(&schedule, &run);
                if self.dice.one_in(200) {
                    // The batch is full.
                    self.agenda.make_due(&key);
                    return true;
                }
                if self.refusing.contains(&key.0) {
                    self.agenda.refuse(&key, "it is full");
                    break;
                }
                self.propose(&Origin::Scheduled(Box::new(run)));
            }
        }
        was_due
    }

    fn check_plan(&mut self, schedule: &Schedule, run: &Run) {
        let grid = Grid::of(schedule);
        assert!(
            run.time <= self.wall && (run.time - grid.start).is_multiple_of(grid.interval),
            "{run:?} is for a time that is due"
        );

        let later = grid.count(run.time, self.wall);
        match schedule.definition.missed {
            Missed::Last => {
                assert_eq!(later, 0, "{run:?} is for the newest time");
                assert!(!self.waits_for_a_group(&run.key), "{run:?} overlaps the previous message");
            }
            Missed::All if run.missed > 0 => {
                assert_eq!(
                    later + 1,
                    CATCH_UP_MAX,
                    "{run:?} misses only what is older than the newest times"
                );
                self.happened.insert("too many to catch up");
            }
            Missed::All => assert!(later < CATCH_UP_MAX, "{run:?} is one of the newest times"),
        }
    }

    fn waits_for_a_group(&self, key: &Key) -> bool {
        let queue = self.state.queue(key.0).expect("it exists");
        let schedule = self.state.schedules().get(key).expect("it exists");
        let is_open = |seq| {
            queue.messages().get(seq).is_some()
                && queue.groups().values().all(|group| !group.is_settled(seq))
        };
        schedule.definition.missed == Missed::Last
            && &*queue.name != "stream"
            && schedule.progress.last_run.is_some_and(|run| is_open(run.seq))
    }

    /// Puts an entry with one message into the batch.
    fn propose(&mut self, origin: &Origin) {
        let mut payload = Vec::new();
        let head = ItemHead { size: 1, properties: Properties::PLAIN, due: 0, dedup: None };
        ItemWriter::begin_moved(&mut payload, self.now, origin)
            .item(&mut payload, head, |out| out.push(7));
        self.log.batch.push((MOVED_KIND, payload));
    }

    /// Commits an entry without messages.
    fn enter(&mut self, body: Body) {
        self.log.batch.push(encode(self.now, body));
        self.commit();
    }

    fn record_run(&mut self, run: &Run) {
        let history =
            self.histories.get_mut(&run.key).expect("a deleted schedule publishes nothing");
        if run.after.is_none() {
            history.by_hand += 1;
            return;
        }
        assert!(history.published.insert(run.time), "{run:?} publishes a time twice");
        let is_paused =
            self.state.schedules().get(&run.key).is_some_and(|schedule| schedule.is_paused);
        assert!(!is_paused && run.time > history.resumed, "{run:?} publishes a time of a pause");
        history.messages += 1;
        history.missed += run.missed;
        if run.missed > 0 {
            self.happened.insert(run.reason.word());
        }
    }

    /// Ends messages in each of the ways that there are.
    fn end_messages(&mut self) {
        let id = self.queue();
        let queue = self.state.queue(id).expect("it exists");
        let to = queue.next_seq();
        let group = self.dice.pick(&queue.groups().keys().copied().collect::<Vec<_>>()).copied();
        let seqs: Vec<_> = (to.saturating_sub(4)..to)
            .filter(|seq| queue.messages().get(*seq).is_some() && !self.dice.one_in(3))
            .collect();
        match (self.dice.below(10), group) {
            (0, _) => self.enter(Body::Purged { queue: id, to, delayed_to: 0 }),
            (1, _) => self.enter(Body::Removed { queue: id, seqs }),
            (2, Some(group)) => self.enter(Body::Sought { queue: id, group, to }),
            (3, Some(group)) => self.enter(Body::GroupDeleted { queue: id, group }),
            (4, _) if !seqs.is_empty() => {
                self.propose(&Origin::Failed {
                    queue: id,
                    group,
                    seqs: seqs[seqs.len() - 1..].to_vec(),
                });
                self.commit();
            }
            (5, _) | (_, None) => {
                let name = format!("group-{}", self.dice.below(3));
                let floor = if self.dice.one_in(3) { to } else { 0 };
                self.enter(self.state.create_group(id, &name, floor));
            }
            (_, Some(group)) => self.enter(Body::Settle(Settle { queue: id, group, seqs })),
        }
    }

    fn change_queues(&mut self) {
        let queue = self.queue();
        if self.dice.one_in(4) {
            self.histories.retain(|key, _| key.0 != queue);
            self.enter(Body::QueueDeleted { queue });
        }
    }

    fn definition(&mut self) -> Definition {
        let message = Template {
            payload: vec![7; usize::from(self.dice.one_in(2))].into(),
            headers: vec![("name".to_owned(), self.dice.below(9).to_string())],
            ordering_key: "key".to_owned(),
            lane: "lane".to_owned(),
            priority: Priority::MAX,
            ttl_ms: self.dice.one_in(2).then_some(0),
        };
        let missed = if self.dice.one_in(3) { Missed::All } else { Missed::Last };
        Definition {
            timing: Timing::Every(self.dice.within(1, 3) * 1_000),
            zone: "UTC".to_owned(),
            missed,
            jitter: qwerq_core::schedule::Jitter::default(),
            is_from_code: message.ttl_ms.is_some(),
            message,
        }
    }

    /// Applies a random operator action to a schedule.
    fn operate(&mut self) {
        let key: Key = (self.queue(), if self.dice.one_in(2) { "first" } else { "second" }.into());
        let definition = self.definition();
        let wall = self.wall;
        let Some(schedule) = self.state.schedules().get(&key).cloned() else {
            self.histories.insert(key.clone(), History::default());
            self.late.clear();
            return self.enter(Body::Schedule { key, change: Change::create(definition, wall) });
        };

        let grid = Grid::of(&schedule);
        let history = self.histories.get_mut(&key).expect("it was created");
        let change = match self.dice.below(8) {
            0 => {
                self.histories.remove(&key);
                Change::Delete
            }
            1 | 2 => {
                let through = schedule.progress.through;
                let is_set_back = through > wall + 1_000;
                if is_set_back || definition.timing != schedule.definition.timing {
                    history.former_times += grid.up_to(through.max(wall));
                    // A cluster applies nothing of a former leader after a change of the new one.
                    self.late.clear();
                }
                if is_set_back {
                    history.published.clear();
                    history.resumed = 0;
                    self.happened.insert("a new beginning after a step back");
                }
                let begins = schedule.restart(&definition, Some(&grid), wall);
                Change::Set { definition: definition.into(), begins }
            }
            _ if schedule.is_paused => {
                history.resumed = wall;
                schedule.resume(Some(&grid), wall)
            }
            3 => Change::Pause,
            4 => {
                self.propose(&Origin::Scheduled(Box::new(Run::manual(key, wall))));
                return self.commit();
            }
            _ => return,
        };
        self.enter(Body::Schedule { key, change });
    }

    /// Each time up to a schedule's last one is published, missed or dropped, and only one of
    /// these.
    fn check_histories(&self) {
        assert_eq!(
            self.state.schedules().count(),
            self.histories.len(),
            "deleted schedules are gone, and others are there"
        );

        let mut bytes = 0;
        for (key, history) in &self.histories {
            let schedule = self.state.schedules().get(key).expect("it was not deleted");
            let progress = schedule.progress;
            assert_eq!(
                (progress.runs, progress.missed.iter().sum::<u64>()),
                (history.messages + history.by_hand, history.missed),
                "{key:?}"
            );
            let times = history.former_times + Grid::of(schedule).up_to(progress.through);
            assert_eq!(
                history.messages + history.missed + progress.dropped,
                times,
                "{key:?}: {history:?}, {progress:?}"
            );
            bytes += schedule.definition.message.bytes();
        }
        assert_eq!(self.state.schedules().bytes(), bytes);
    }

    /// Checks that once the queues accept messages again, each schedule publishes all due times,
    /// unless a rule stops it.
    fn check_that_none_sleeps(&mut self) {
        self.refusing.clear();
        self.now += 1_000;
        while self.turn() {
            self.commit();
        }
        for key in self.histories.keys() {
            let schedule = self.state.schedules().get(key).expect("it was not deleted");
            let due = Grid::of(schedule).count(schedule.progress.through, self.wall);
            assert!(
                due == 0 || schedule.is_paused || self.waits_for_a_group(key),
                "{key:?} sleeps with {due} times: {:?}",
                self.agenda
            );
        }
    }
}

impl Scenario for World {
    type Written = Record;

    fn state_and_log(&mut self) -> (&mut State, &mut Log<Record>) {
        (&mut self.state, &mut self.log)
    }

    fn apply(&mut self, entry: Entry, _: Record) {
        let stored = |state: &State| state.queues().map(|queue| queue.next_seq()).sum::<u64>();
        let before = stored(&self.state);
        let is_run = match &entry.body {
            Body::Moved(moved) => matches!(moved.origin, Origin::Scheduled(_)),
            _ => false,
        };

        let applied = self.state.apply(entry);
        if let Applied::Moved { origin: Origin::Scheduled(run), .. } = &applied {
            assert_eq!(stored(&self.state), before + 1, "{run:?} stores its message");
            self.record_run(run);
        } else if is_run {
            assert_eq!(stored(&self.state), before, "a run that does not count stores nothing");
            self.happened.insert("a run that was overtaken");
        }
        self.agenda.applied(&self.state, &applied);
    }

    /// The leader fails in the middle of its batch. The next leader may still receive the rest.
    fn before_crash(&mut self) {
        let durable = self.dice.within(0, self.log.batch.len() as u64);
        self.late = self.log.batch.split_off(usize::try_from(durable).expect("at most a length"));
        self.commit();
    }

    fn check_recovered(&mut self) {
        self.check_histories();
    }

    /// The next leader has another wall clock.
    fn restart(&mut self) {
        self.agenda = Agenda::new(&self.state);
        self.wall = self.wall + self.dice.below(10_000) - 3_000;
    }
}

#[test]
fn schedule_planned_during_its_pending_run_does_not_stall() {
    assert!(std::panic::catch_unwind(|| World::run(283_282_705)).is_ok());
}

#[test]
fn no_time_is_published_twice_and_every_missed_time_is_counted() {
    let all = [
        "a new beginning after a step back",
        "a run that was overtaken",
        "down",
        "refused",
        "too many to catch up",
        "unsettled",
    ];
    if let Some(happened) = seeds::run("schedules", SEEDS, all.len(), World::run) {
        assert!(happened.iter().eq(&all), "only these cases occurred: {happened:?}");
    }
}
