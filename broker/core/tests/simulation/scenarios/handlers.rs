//! Dead letter handlers. Every dead letter of a group reaches its handler, and none reaches it again
//! after an ack, while jobs and handlers fail, leases expire, the shard crashes, dead letters are
//! removed, and handlers, groups and dead letter queues come and go.
//!
//! A message's size identifies it: each dead letter has its own, and its reports keep it.

use std::collections::{BTreeMap, BTreeSet};
use std::iter::successors;

use qwerq_core::dispatch::{Bounds, GroupKey, Subscribe};
use qwerq_core::entry::{
    AttemptEnded, ItemHead, ItemWriter, MOVED_KIND, Origin, PUBLISH_KIND, Settle,
};
use qwerq_core::{
    Applied, Body, Dispatch, Entry, GroupId, LeaseId, Millis, Properties, Proposal, Queue, QueueId,
    QueueOptions, Seq, SessionId, State, SubscriptionKey,
};

use crate::harness::{Log, Record, Scenario, encode, seeds};
use crate::random::Random;

const SEEDS: u64 = 200;
const STEPS: u64 = 300;
const SESSION: SessionId = SessionId(1);
const SOURCES: [QueueId; 2] = [QueueId(0), QueueId(1)];
const SHARED: &str = "failed";

/// The identity of a dead letter.
type Name = u32;

/// The headers of a dead letter.
#[derive(Clone, Copy)]
struct Letter {
    source: QueueId,
    group: Option<GroupId>,
}

impl Letter {
    fn concerns(self, key: GroupKey) -> bool {
        self.source == key.queue && self.group.is_none_or(|group| group == key.group)
    }
}

/// The dead letters of one registered handler.
#[derive(Default)]
struct Debts {
    /// Those that it must still acknowledge.
    owed: BTreeSet<Name>,
    /// Those that are older than the handler. They are forgiven if they are removed before they
    /// are copied.
    old: BTreeSet<Name>,
    copied: BTreeSet<Name>,
}

struct World {
    dice: Random,
    now: Millis,
    state: State,
    dispatch: Dispatch,
    log: Log<Record>,
    letters: Vec<Letter>,
    handlers: BTreeMap<GroupKey, Debts>,
    leases: Vec<LeaseId>,
    pulls: u64,
    happened: BTreeSet<&'static str>,
}

fn head(size: Name) -> ItemHead {
    ItemHead { size, properties: Properties::PLAIN, due: 0, dedup: None }
}

/// Returns the positions and names of a queue's messages.
fn stored(queue: &Queue) -> impl Iterator<Item = (Seq, Name)> {
    let messages = queue.messages();
    let seqs = successors(messages.next_at(0), |seq| messages.next_at(seq + 1));
    seqs.map(|seq| (seq, messages.get(seq).expect("it was just found").size))
}

fn keys_of(queue: &Queue) -> impl Iterator<Item = GroupKey> {
    queue.groups().keys().map(|group| GroupKey { queue: queue.id, group: *group })
}

impl World {
    fn run(seed: u64) -> BTreeSet<&'static str> {
        let state = State::default();
        let mut world = World {
            dice: Random::new(seed),
            now: 1_000_000,
            dispatch: Dispatch::new(&state, 1),
            state,
            log: Log::default(),
            letters: Vec::new(),
            handlers: BTreeMap::new(),
            leases: Vec::new(),
            pulls: 0,
            happened: BTreeSet::new(),
        };
        for (queue, name) in SOURCES.into_iter().zip(["a", "b"]) {
            let options = QueueOptions {
                max_deliveries: 2,
                retry_backoff_first_ms: 0,
                dead_letter_queue: SHARED.to_owned(),
                ..QueueOptions::for_new_queues()
            };
            world.commit_alone(world.state.create_queue(name, options));
            world.commit_alone(world.state.create_group(queue, "x", 0));
            world.commit_alone(world.state.create_group(queue, "y", 0));
        }

        world.crash();
        for _ in 0..STEPS {
            match world.dice.below(100) {
                0..10 => world.publish(),
                10..28 => world.pull_any(),
                28..56 => world.settle(),
                56..64 => world.pass_time(900),
                64..74 => world.commit(),
                74..80 => world.serve_handlers(),
                80..85 => world.register(),
                85..89 => world.checkpoint(),
                89..93 => world.crash(),
                93..96 => world.remove_letters(),
                _ => world.administer(),
            }
            world.state.check_invariants();
            world.dispatch.check_invariants(&world.state);
        }

        world.drain();
        world.happened
    }

    fn letter(&self, name: Name) -> Letter {
        self.letters[name as usize]
    }

    fn source(&mut self) -> QueueId {
        *self.dice.pick(&SOURCES).expect("there are two")
    }

    fn source_group(&mut self) -> Option<GroupKey> {
        let source = self.source();
        let keys = Vec::from_iter(keys_of(self.state.queue(source)?));
        self.dice.pick(&keys).copied()
    }

    /// Returns the queues that hold dead letters.
    fn holders(&self) -> impl Iterator<Item = &Queue> {
        self.state.queues().filter(|queue| !SOURCES.contains(&queue.id))
    }

    fn groups_of_reports(&self) -> Vec<GroupKey> {
        let reports = self.state.stored_queues().filter(|queue| queue.handler().is_some());
        reports.flat_map(keys_of).collect()
    }

    /// Returns the source group of a queue of reports.
    fn handled_group(&self, reports: QueueId) -> Option<GroupKey> {
        let handler = self.state.queue(reports)?.handler()?;
        Some(GroupKey { queue: handler.source, group: handler.group })
    }

    fn publish(&mut self) {
        let queue = self.source();
        if self.dice.one_in(8) {
            let letter = Letter { source: queue, group: None };
            return self.push_letter(&Origin::Invalid { queue, count: 1 }, letter);
        }
        let mut payload = Vec::new();
        let mut writer = ItemWriter::begin_publish(&mut payload, self.now, queue, 2);
        (0..2).for_each(|_| writer.item(&mut payload, head(1), |out| out.push(0)));
        self.log.batch.push((PUBLISH_KIND, payload));
    }

    fn pull_any(&mut self) {
        let reports = self.groups_of_reports();
        let group = match self.dice.pick(&reports).copied() {
            Some(group) if self.dice.one_in(3) => Some(group),
            _ => self.source_group(),
        };
        let leases = group.map(|group| self.pull(group, 2));
        self.leases.extend(leases.into_iter().flatten());
    }

    fn pull(&mut self, group: GroupKey, messages: u32) -> Vec<LeaseId> {
        self.pass_time(0);
        self.pulls += 1;
        let key = SubscriptionKey::pull(SESSION, self.pulls);
        let bounds = Bounds { messages, bytes: u64::MAX };
        let subscribe = Subscribe { group, bounds, concurrency: 1, visibility_timeout_ms: 1_500 };
        self.dispatch.open_pull(key, &subscribe, true);

        let mut leases = Vec::new();
        while let Some(delivery) = self.dispatch.pull(&self.state, self.now, key) {
            assert!(!(delivery.is_last_attempt && self.handled_group(group.queue).is_some()));
            leases.push(delivery.lease_id);
        }
        self.dispatch.close_pull(key);
        leases
    }

    /// Settles a job or a report. The lease may be stale.
    fn settle(&mut self) {
        let recent = &self.leases[self.leases.len().saturating_sub(6)..];
        let Some(&id) = self.dice.pick(recent) else { return };
        let proposed = match self.dice.below(3) {
            0 => self.dispatch.nack(&self.state, self.now, SESSION, id, None, ""),
            1 => self.dispatch.reject(&self.state, self.now, SESSION, id, ""),
            _ => self.dispatch.ack(SESSION, id),
        };
        if let Ok(proposal) = proposed {
            self.propose(proposal);
        }
    }

    fn pass_time(&mut self, most_ms: u64) {
        self.now += self.dice.within(most_ms / 2, most_ms);
        if self.dispatch.next_deadline().is_some_and(|at| at <= self.now) {
            let proposals = self.dispatch.tick(&self.state, self.now);
            for proposal in proposals {
                self.propose(proposal);
            }
        }
    }

    fn propose(&mut self, proposal: Proposal) {
        match proposal {
            Proposal::Settle { group: GroupKey { queue, group }, seq, .. } => {
                self.push(Body::Settle(Settle { queue, group, seqs: vec![seq] }));
            }
            Proposal::AttemptEnded { group: GroupKey { queue, group }, ended } => {
                self.note("a handler fails", !SOURCES.contains(&queue));
                self.push(Body::AttemptEnded(AttemptEnded { queue, group, ended: vec![ended] }));
            }
            Proposal::DeadLetter(dead) => {
                assert!(SOURCES.contains(&dead.queue), "a report becomes a dead letter");
                let origin =
                    Origin::Failed { queue: dead.queue, group: dead.group, seqs: vec![dead.seq] };
                self.push_letter(&origin, Letter { source: dead.queue, group: dead.group });
            }
            other => unreachable!("{other:?}"),
        }
    }

    fn push_letter(&mut self, origin: &Origin, letter: Letter) {
        let name = Name::try_from(self.letters.len()).expect("there are few");
        self.letters.push(letter);
        self.push_moved(origin, &[name]);
    }

    fn push_moved(&mut self, origin: &Origin, names: &[Name]) {
        let mut payload = Vec::new();
        let mut writer = ItemWriter::begin_moved(&mut payload, self.now, origin);
        for name in names {
            writer.item(&mut payload, head(*name), |out| out.push(0));
        }
        self.log.batch.push((MOVED_KIND, payload));
    }

    fn push(&mut self, body: Body) {
        self.log.batch.push(encode(self.now, body));
    }

    fn commit_alone(&mut self, body: Body) {
        self.commit();
        self.push(body);
        self.commit();
    }

    fn register(&mut self) {
        self.commit();
        if let Some(GroupKey { queue, group }) = self.source_group() {
            self.push(self.state.add_handler(queue, group));
        }
    }

    /// Writes one step of reports, as the shard does. Returns false if there is no such work.
    fn copy_letters(&mut self, are_old: bool) -> bool {
        let next = self.state.handlers_with_work().find_map(|(handler, reports)| {
            self.state.source_of(handler)?;
            let (letters, unread) = handler.next_unread()?;
            (letters.are_old == are_old).then_some((reports.id, letters, unread))
        });
        let Some((to, letters, unread)) = next else { return false };
        let key = self.handled_group(to).expect("it has work");

        let below = unread.end.min(unread.start + self.dice.within(1, 3));
        let examined = self.state.queue(letters.queue).into_iter().flat_map(stored);
        let (seqs, names): (Vec<Seq>, Vec<Name>) = examined
            .filter(|(seq, name)| {
                (unread.start..below).contains(seq) && self.letter(*name).concerns(key)
            })
            .unzip();

        // A repeated entry must add nothing.
        for _ in 0..self.dice.within(1, 2) {
            self.push_moved(&Origin::Reported { to, letters, below, seqs: seqs.clone() }, &names);
        }
        true
    }

    fn serve_handlers(&mut self) {
        self.commit();
        self.copy_letters(true);
        let orphans = self
            .state
            .handlers_with_work()
            .filter(|(handler, _)| self.state.source_of(handler).is_none());
        for queue in Vec::from_iter(orphans.map(|(_, reports)| reports.id)) {
            self.note("a handler loses its group", true);
            self.push(Body::QueueDeleted { queue });
        }
        self.commit();
    }

    /// Removes dead letters, as a consumer, a purge or the deletion of their queue does.
    fn remove_letters(&mut self) {
        self.commit();
        let holders = Vec::from_iter(self.holders().map(|queue| (queue.id, queue.next_seq())));
        let Some(&(queue, end)) = self.dice.pick(&holders) else { return };
        let body = match self.dice.below(4) {
            0 => Body::QueueDeleted { queue },
            1 => Body::Purged { queue, to: end, delayed_to: 0 },
            _ => Body::Removed { queue, seqs: vec![self.dice.within(0, end)] },
        };
        self.commit_alone(body);
    }

    fn administer(&mut self) {
        self.commit();
        let source = self.source();
        let reports = self.groups_of_reports();
        let body = match (self.dice.below(6), self.source_group(), self.dice.pick(&reports)) {
            (0, Some(GroupKey { queue, group }), _) => Body::GroupDeleted { queue, group },
            (1, _, Some(reports)) => Body::QueueDeleted { queue: reports.queue },
            (2, ..) => self.state.create_group(source, &format!("g{}", self.pulls), 0),
            _ => self.state.create_queue(SHARED, QueueOptions::for_new_queues()),
        };
        self.commit_alone(body);
    }

    /// Lets all handlers succeed, and checks that they have then seen every dead letter.
    fn drain(&mut self) {
        for _ in 0..3 {
            self.pass_time(200_000);
            self.commit();
        }
        for _ in 0..STEPS {
            self.serve_handlers();
        }
        assert_eq!(self.state.handlers_with_work().count(), 0, "the copying ends");

        for group in self.groups_of_reports() {
            // A pull that gets a suspect gets nothing else.
            while let leases @ [_, ..] = &self.pull(group, u32::MAX)[..] {
                for id in leases {
                    let proposal = self.dispatch.ack(SESSION, *id).expect("it was just leased");
                    self.propose(proposal);
                }
                self.commit();
            }
        }
        for (key, debts) in &self.handlers {
            assert_eq!(debts.owed, BTreeSet::new(), "the handler of {key:?} misses dead letters");
        }
        assert_eq!(self.groups_of_reports().len(), self.handlers.len());
    }

    /// Updates the model for an entry that is about to be applied.
    fn before_apply(&mut self, body: &Body) {
        match *body {
            Body::HandlerAdded { queue, group, .. } => {
                let key = GroupKey { queue, group };
                let names = self.holders().flat_map(stored).map(|(_, name)| name);
                let old: BTreeSet<Name> =
                    names.filter(|name| self.letter(*name).concerns(key)).collect();
                let debts = Debts { owed: old.clone(), old, copied: BTreeSet::new() };
                self.handlers.entry(key).or_insert(debts);
            }
            Body::GroupDeleted { queue, group } => {
                self.handlers.remove(&GroupKey { queue, group });
            }
            Body::QueueDeleted { queue } => {
                if let Some(key) = self.handled_group(queue) {
                    self.handlers.remove(&key);
                }
            }
            Body::Settle(Settle { queue, ref seqs, .. }) => {
                let name = self.state.queue(queue).and_then(|queue| queue.messages().get(seqs[0]));
                let debts = self.handled_group(queue).and_then(|key| self.handlers.get_mut(&key));
                if let (Some(debts), Some(report)) = (debts, name) {
                    assert!(debts.owed.remove(&report.size), "a letter is reported after its ack");
                }
            }
            _ => {}
        }
    }

    /// Updates the model for the messages that have arrived in a queue from `first` on.
    fn arrived(&mut self, origin: &Origin, to: QueueId, first: Seq) {
        let queue = self.state.queue(to).expect("it has received messages");
        let arrived = stored(queue).filter(|(seq, _)| *seq >= first).map(|(_, name)| name);
        for name in Vec::from_iter(arrived) {
            let letter = self.letter(name);
            if let Origin::Reported { letters, .. } = origin {
                let key = self.handled_group(to).expect("it holds reports");
                let debts = self.handlers.get_mut(&key).expect("it is registered");
                assert!(debts.copied.insert(name), "a dead letter is copied twice");
                self.note("an old letter is reported", letters.are_old);
                self.note("a letter without a group is reported", letter.group.is_none());
            } else {
                let concerned = self.handlers.iter_mut().filter(|(key, _)| letter.concerns(**key));
                concerned.for_each(|(_, debts)| _ = debts.owed.insert(name));
            }
        }
    }

    /// Forgives the old dead letters that were removed before they were copied.
    fn forgive_removed(&mut self) {
        let kept = BTreeSet::from_iter(self.holders().flat_map(stored).map(|(_, name)| name));
        let mut outlives = false;
        for Debts { owed, old, copied } in self.handlers.values_mut() {
            owed.retain(|name| kept.contains(name) || copied.contains(name) || !old.contains(name));
            outlives |= !owed.is_subset(&kept);
        }
        self.note("a report outlives its letter", outlives);
    }

    fn note(&mut self, what: &'static str, has_happened: bool) {
        self.happened.extend(has_happened.then_some(what));
    }
}

impl Scenario for World {
    type Written = Record;

    fn state_and_log(&mut self) -> (&mut State, &mut Log<Record>) {
        (&mut self.state, &mut self.log)
    }

    fn apply(&mut self, entry: Entry, _: Record) {
        self.before_apply(&entry.body);
        let applied = self.state.apply(entry);
        self.dispatch.applied(&self.state, self.now, &applied);
        match &applied {
            Applied::Moved { origin, to, first, .. } => self.arrived(origin, *to, *first),
            Applied::Removed { .. } | Applied::Floored { .. } | Applied::Queue(_) => {
                self.forgive_removed();
            }
            _ => {}
        }
    }

    /// Copies the new dead letters, as the shard's commit does.
    fn after_commit(&mut self) {
        while self.copy_letters(false) {
            let batch = std::mem::take(&mut self.log.batch);
            self.apply_batch(batch);
        }
    }

    /// Applies a prefix of the batch, and crashes before its dead letters are copied.
    fn before_crash(&mut self) {
        let count = self.dice.within(0, self.log.batch.len() as u64);
        let durable = self.log.batch.drain(..usize::try_from(count).expect("a length")).collect();
        self.apply_batch(durable);
        if self.dice.one_in(2) {
            self.checkpoint();
        }
    }

    fn check_recovered(&mut self) {
        for key in self.handlers.keys() {
            assert!(self.state.reports(key.queue, key.group).is_some(), "{key:?} lost its handler");
        }
    }

    fn restart(&mut self) {
        let has_new = self
            .state
            .handlers_with_work()
            .any(|(handler, _)| handler.next_unread().is_some_and(|(letters, _)| !letters.are_old));
        self.note("a crash precedes the copy", has_new);
        self.dispatch = Dispatch::new(&State::default(), 1);
        self.commit_alone(Body::Epoch { epoch: self.state.epoch() + 1 });
        self.dispatch = Dispatch::beginning_at(&self.state, 1, self.now);
    }
}

#[test]
fn every_dead_letter_reaches_the_handler_of_its_group() {
    seeds::run("dead letter handlers", SEEDS, 6, World::run);
}
