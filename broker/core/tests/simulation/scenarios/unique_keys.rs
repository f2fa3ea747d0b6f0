//! Stored unique keys under both values of `unique_until`, with two groups, delays, retries,
//! expiry, dead letters, redrives and purges, in overlapping batches with checkpoints and crashes.
//!
//! A crash also stands for a failover: the harness recovers once from the journal alone, as a
//! follower does, and once from rows, as a node does from a snapshot. The size of a message is its
//! name, so the model scans the stored messages and never reads the index.

use std::collections::{BTreeMap, BTreeSet};
use std::iter::successors;

use qwerq_core::dispatch::{Bounds, DeadLetter, GroupKey, KeyHolder, Subscribe};
use qwerq_core::entry::{
    AttemptEnded, Cancelled, ItemHead, ItemWriter, MOVED_KIND, Origin, PUBLISH_KIND, Settle,
};
use qwerq_core::options::{OnExpiry, UniqueUntil};
use qwerq_core::{
    Body, Delivery, Dispatch, Entry, GroupId, MessageId, MessageMeta, Millis, Properties, Proposal,
    Queue, QueueId, QueueOptions, Seq, SessionId, State, SubscriptionKey, UniqueKey, Uniqueness,
};

use crate::harness::{Log, Record, Scenario, encode, seeds};
use crate::random::Random;

const SEEDS: u64 = 300;
const STEPS: u64 = 400;
const KEYS: u64 = 3;
const JOBS: QueueId = QueueId(0);
const DEAD: QueueId = QueueId(1);
const GROUPS: [GroupId; 2] = [GroupId(0), GroupId(1)];
const SESSION: SessionId = SessionId(1);

type Name = u32;

struct World {
    dice: Random,
    now: Millis,
    state: State,
    dispatch: Dispatch,
    log: Log<Record>,
    /// The key of each message that was admitted.
    keys: BTreeMap<Name, u64>,
    held: Vec<Delivery>,
    pulls: u64,
    happened: BTreeSet<&'static str>,
}

pub(super) fn key_of(number: u64) -> UniqueKey {
    UniqueKey::of(&number.to_string()).expect("it is not empty")
}

/// Returns the position of the newest stored message with a key.
pub(super) fn newest_with_key(queue: &Queue, key: u64) -> Option<Seq> {
    queue.messages().unique_keys().numbers(key_of(key)).next()
}

/// Returns whether no group has failed or settled a message. If a crash has ended its leases,
/// such a message counts as not started.
pub(super) fn is_untouched_after_crash(queue: &Queue, seq: Seq) -> bool {
    !queue.groups().values().any(|it| it.is_settled(seq) || it.attempts().contains_key(&seq))
}

fn id_of(name: Name) -> MessageId {
    MessageId(u128::from(name).to_be_bytes())
}

fn stored(queue: &Queue) -> Vec<(Seq, MessageMeta)> {
    let messages = queue.messages();
    let seqs = successors(messages.next_at(0), |seq| messages.next_at(seq + 1));
    seqs.map(|seq| (seq, messages.get(seq).expect("it is stored"))).collect()
}

impl World {
    fn run(seed: u64) -> BTreeSet<&'static str> {
        let mut world = World::new(seed);
        for _ in 0..STEPS {
            match world.dice.below(100) {
                0..22 => world.publish(),
                22..42 => world.deliver(),
                42..60 => world.settle(),
                60..69 => world.pass_time(),
                69..77 => world.seal_batch(),
                77..87 => world.arrive(),
                87..92 => world.redrive(),
                92..95 => world.checkpoint(),
                95..96 => world.cancel(),
                96..97 => world.purge(),
                _ => world.crash(),
            }
            world.check();
        }
        world.happened
    }

    fn new(seed: u64) -> World {
        let mut world = World {
            dice: Random::new(seed),
            now: 1_000_000,
            state: State::default(),
            dispatch: Dispatch::new(&State::default(), 1),
            log: Log::default(),
            keys: BTreeMap::new(),
            held: Vec::new(),
            pulls: 0,
            happened: BTreeSet::new(),
        };
        let options = QueueOptions {
            unique_until: world.any(&[UniqueUntil::Started, UniqueUntil::Finished]),
            on_expiry: world.any(&[OnExpiry::Drop, OnExpiry::Dlq]),
            max_deliveries: 2,
            ..QueueOptions::for_new_queues()
        };
        world.commit_alone(world.state.create_queue("jobs", options));
        world.commit_alone(world.state.create_queue("jobs.dlq", QueueOptions::for_dead_letters()));
        for name in ["billing", "audit"] {
            world.commit_alone(world.state.create_group(JOBS, name, 0));
        }
        world
    }

    fn queue(&self, id: QueueId) -> &Queue {
        self.state.queue(id).expect("it was created")
    }

    fn is_until_finished(&self) -> bool {
        self.queue(JOBS).options.unique_until == UniqueUntil::Finished
    }

    fn any<T: Copy>(&mut self, of: &[T]) -> T {
        *self.dice.pick(of).expect("it is not empty")
    }

    fn note(&mut self, what: &'static str, has_happened: bool) {
        self.happened.extend(has_happened.then_some(what));
    }

    fn enter(&mut self, body: Body) {
        self.log.batch.push(encode(self.now, body));
    }

    fn commit_alone(&mut self, body: Body) {
        self.commit();
        self.enter(body);
        self.commit();
    }

    fn uniqueness(&self, name: Name) -> Uniqueness {
        Uniqueness { key: key_of(self.keys[&name]), id: id_of(name) }
    }

    /// Writes a publish, or a move from `origin`. Only a dead letter has no key.
    fn write(&mut self, origin: Option<&Origin>, name: Name, properties: Properties, due: Millis) {
        let mut payload = Vec::new();
        let (kind, mut writer) = match origin {
            None => (PUBLISH_KIND, ItemWriter::begin_publish(&mut payload, self.now, JOBS, 1)),
            Some(origin) => (MOVED_KIND, ItemWriter::begin_moved(&mut payload, self.now, origin)),
        };
        let has_key = !matches!(origin, Some(Origin::Failed { .. }));
        let uniqueness = has_key.then(|| Box::new(self.uniqueness(name)));
        let head: ItemHead = ItemHead { size: name, properties, due, dedup: None };
        writer.item_with(&mut payload, head, "", None, uniqueness, |out| out.push(0));
        self.log.batch.push((kind, payload));
    }

    fn is_leased(&self, group: GroupId, seq: Seq) -> bool {
        self.dispatch.holding(GroupKey { queue: JOBS, group }, seq).is_some()
    }

    /// Returns the stored messages that hold a key by the rules of the manual.
    fn holders(&self, key: u64) -> Vec<Name> {
        let jobs = self.queue(JOBS);
        let mut queued = stored(jobs);
        queued.retain(|(_, meta)| self.keys[&meta.size] == key);
        if self.is_until_finished() {
            let is_running = |seq: Seq| GROUPS.iter().any(|group| self.is_leased(*group, seq));
            queued.retain(|(seq, meta)| !meta.is_expired(self.now) || is_running(*seq));
        } else {
            let has_started = |seq: Seq| {
                jobs.groups().values().any(|group| {
                    let has_failed = group.attempts().contains_key(&seq);
                    has_failed || group.is_settled(seq) || self.is_leased(group.id, seq)
                })
            };
            queued.drain(..queued.len().saturating_sub(1));
            queued.retain(|(seq, meta)| !meta.is_expired(self.now) && !has_started(*seq));
        }

        let delayed = jobs.delayed().iter().map(|(_, message)| message).filter(|message| {
            let is_expired = (1..=self.now).contains(&message.properties.expires_at);
            self.keys[&message.size] == key && !is_expired
        });
        let queued = queued.into_iter().map(|(_, meta)| meta.size);
        queued.chain(delayed.map(|message| message.size)).collect()
    }

    /// Whether a message with this key would be a duplicate, as the shard decides it.
    fn is_held(&mut self, key: u64) -> bool {
        let holder = self.dispatch.key_holder(self.queue(JOBS), self.now, key_of(key));
        let expected = self.holders(key).first().copied().map(id_of);
        assert_eq!(holder.map(KeyHolder::id), expected, "the holder of key {key}");

        let seq = holder.and_then(KeyHolder::seq);
        let is_running = seq.is_some_and(|seq| self.is_leased(GROUPS[0], seq));
        self.note("a duplicate of a running message", is_running);
        self.note("a duplicate of a delayed message", holder.is_some() && seq.is_none());
        holder.is_some() || self.log.pending.unique(JOBS, key_of(key)).is_some()
    }

    fn publish(&mut self) {
        let key = self.dice.below(KEYS);
        if self.is_held(key) {
            return;
        }

        let name = Name::try_from(self.keys.len() + 1).expect("a run is short");
        self.keys.insert(name, key);
        let due = if self.dice.one_in(4) { self.now + self.dice.within(1, 40) } else { 0 };
        let ttl_ms = self.dice.one_in(4).then(|| self.dice.within(1, 40));
        let expires_at = ttl_ms.map_or(0, |ms| due.max(self.now) + ms);
        self.log.pending.add_unique(JOBS, key_of(key), id_of(name), None);
        self.write(None, name, Properties { expires_at, ..Properties::PLAIN }, due);
    }

    fn run_timers(&mut self) {
        for proposal in self.dispatch.tick(&self.state, self.now) {
            self.propose(proposal);
        }
    }

    fn deliver(&mut self) {
        self.run_timers();
        self.pulls += 1;
        let key = SubscriptionKey::pull(SESSION, self.pulls);
        let group = GroupKey { queue: JOBS, group: self.any(&GROUPS) };
        let bounds = Bounds { messages: 1, bytes: u64::MAX };
        let subscribe = Subscribe { group, bounds, concurrency: 1, visibility_timeout_ms: 1 << 30 };
        self.dispatch.open_pull(key, &subscribe, false);
        self.held.extend(self.dispatch.pull(&self.state, self.now, key));
        self.dispatch.close_pull(key);
    }

    fn settle(&mut self) {
        let Some(Delivery { lease_id, .. }) = self.dice.pick(&self.held).copied() else { return };
        self.held.retain(|held| held.lease_id != lease_id);
        let (state, now) = (&self.state, self.now);
        let proposal = match self.dice.below(8) {
            0 | 1 => self.dispatch.nack(state, now, SESSION, lease_id, Some(10), ""),
            2 => self.dispatch.snooze(state, now, SESSION, lease_id, Some(10)),
            3 => self.dispatch.reject(state, now, SESSION, lease_id, ""),
            _ => self.dispatch.ack(SESSION, lease_id),
        };
        // A purge may have ended the lease.
        if let Ok(proposal) = proposal {
            self.propose(proposal);
        }
    }

    fn propose(&mut self, proposal: Proposal) {
        match proposal {
            Proposal::Settle { group: GroupKey { queue, group }, seq, .. } => {
                self.enter(Body::Settle(Settle { queue, group, seqs: vec![seq] }));
            }
            Proposal::AttemptEnded { group: GroupKey { queue, group }, ended } => {
                self.enter(Body::AttemptEnded(AttemptEnded { queue, group, ended: vec![ended] }));
            }
            Proposal::DeadLetter(dead_letter) => {
                let DeadLetter { queue, seq, .. } = *dead_letter;
                let name = self.queue(queue).messages().get(seq).expect("it is stored").size;
                let group = dead_letter.settling_group();
                let origin = Origin::Failed { queue, group, seqs: vec![seq] };
                self.write(Some(&origin), name, Properties::PLAIN, 0);
            }
            other => panic!("nothing here causes {other:?}"),
        }
    }

    /// A message that is moved twice arrives once, so this need not wait for the last move.
    fn pass_time(&mut self) {
        self.now += self.dice.below(20);
        self.run_timers();
        let due: Vec<_> = self.queue(JOBS).falling_due(self.now).collect();
        for (key, message) in due {
            let origin = Origin::Due { queue: JOBS, keys: vec![key] };
            self.write(Some(&origin), message.size, message.properties, 0);
        }
    }

    fn redrive(&mut self) {
        self.commit();
        let dead_letters = stored(self.queue(DEAD));
        let Some((seq, meta)) = self.dice.pick(&dead_letters).copied() else { return };
        if self.is_held(self.keys[&meta.size]) {
            return self.note("a dead letter stays", true);
        }

        let only = self.any(&[None, Some(GROUPS[0])]);
        let origin = Origin::Redriven { from: DEAD, seqs: vec![seq], to: JOBS, only };
        self.write(Some(&origin), meta.size, Properties::PLAIN, 0);
        self.commit();
        self.note("a dead letter gets its key back", true);
    }

    fn cancel(&mut self) {
        if let Some(key) = self.queue(JOBS).delayed().first() {
            self.commit_alone(Body::Cancelled { queue: JOBS, which: Cancelled::At(key) });
        }
    }

    /// Purges everything, or what the queue had at an earlier time.
    fn purge(&mut self) {
        self.commit();
        let [kept, kept_delayed] = [self.dice.below(3), self.dice.below(2)];
        let to = self.queue(JOBS).next_seq().saturating_sub(kept);
        let delayed_to = self.queue(JOBS).next_delayed().saturating_sub(kept_delayed);
        let left =
            self.queue(JOBS).stored_messages() - self.queue(JOBS).stored_below(to, delayed_to);
        self.commit_alone(Body::Purged { queue: JOBS, to, delayed_to });
        assert_eq!(self.queue(JOBS).stored_messages(), left, "a purge counts what it removes");
    }

    fn check(&mut self) {
        self.check_index();
        let queued = stored(self.queue(JOBS));
        for key in 0..KEYS {
            let holders = self.holders(key);
            assert!(
                holders.len() <= 1 || !self.is_until_finished(),
                "the unfinished messages {holders:?} share a key"
            );

            let copies = queued.iter().filter(|(_, meta)| self.keys[&meta.size] == key);
            for group in GROUPS {
                let leased = copies.clone().filter(|(seq, _)| self.is_leased(group, *seq));
                assert!(leased.count() <= 1, "a group runs two copies of key {key}");
            }
            let count = copies.count();
            self.note("a key has several copies", count > 2);
        }
    }

    /// Each message of `jobs` has its key, and no key outlives its message.
    fn check_index(&self) {
        let jobs = self.queue(JOBS);
        let queued = stored(jobs).into_iter().map(|(seq, meta)| (seq, meta.size));
        let delayed = jobs.delayed().iter().map(|(key, message)| (key.number, message.size));
        let indexes: [(_, BTreeMap<u64, Name>); 2] = [
            (jobs.messages().unique_keys(), queued.collect()),
            (jobs.delayed().unique_keys(), delayed.collect()),
        ];

        for (index, names) in indexes {
            let found = index.within(0..u64::MAX).map(|(number, found)| (number, *found));
            let expected = names.iter().map(|(number, name)| (*number, self.uniqueness(*name)));
            assert_eq!(Vec::from_iter(found), Vec::from_iter(expected));
            assert_eq!(index.count(), names.len() as u64, "a key outlives its message");
        }
        assert!(self.queue(DEAD).messages().unique_keys().is_empty(), "a dead letter has a key");
    }
}

impl Scenario for World {
    type Written = Record;

    fn state_and_log(&mut self) -> (&mut State, &mut Log<Record>) {
        (&mut self.state, &mut self.log)
    }

    fn apply(&mut self, entry: Entry, _: Record) {
        let applied = self.state.apply(entry);
        self.dispatch.applied(&self.state, self.now, &applied);
    }

    /// Some entries have become durable, but no client received their replies.
    fn before_crash(&mut self) {
        for record in self.log.take_survivors(&mut self.dice) {
            self.log.disk.append(record);
        }
    }

    fn check_recovered(&mut self) {
        self.check_index();
        self.note("a key survives a crash", !self.queue(JOBS).messages().unique_keys().is_empty());
    }

    fn restart(&mut self) {
        self.dispatch = Dispatch::beginning_at(&self.state, 1, self.now);
        self.held.clear();
    }
}

#[test]
fn no_two_unfinished_messages_share_a_key_and_no_key_outlives_its_message() {
    seeds::run("unique keys", SEEDS, 6, World::run);
}
