//! `max_delay`, unique keys and sets of parts, with two groups, retries, dead letters, redrives and
//! purges, in overlapping batches with checkpoints and crashes.
//!
//! This file plays the shard, `parts.rs` publishes and repeats parts, and `model.rs` has the rules.
//! The queue `reports` has the messages with delay keys, and `work` has all others.

mod model;
mod parts;

use std::collections::{BTreeMap, BTreeSet};

use qwerq_core::dispatch::{Bounds, GroupKey, KeyHolder, Subscribe};
use qwerq_core::entry::{
    AttemptEnded, Cancelled, Endings, EntryKind, ItemHead, ItemWriter, MOVED_KIND, Origin,
    PUBLISH_KIND, Settle,
};
use qwerq_core::record::Outcome;
use qwerq_core::{
    Applied, Body, DelayedMessage, Delivery, Dispatch, Entry, GroupId, Holder, MessageId, Millis,
    NewRelation, Properties, Proposal, Queue, QueueId, QueueOptions, Seq, SessionId, Set, State,
    SubscriptionKey, Uniqueness,
};

use super::unique_keys::{is_untouched_after_crash, key_of, newest_with_key};
use crate::harness::{Batched, Log, Record, Scenario, encode, seeds};
use crate::random::Random;
use model::{Model, OF_ANOTHER_GROUP, Waiting};

const SEEDS: u64 = 500;
const STEPS: u64 = 400;
const UNIQUE_KEYS: u64 = 2;
const REPORTS: QueueId = QueueId(0);
const WORK: QueueId = QueueId(1);
const DEAD: QueueId = QueueId(2);
const GROUPS: [&str; 2] = ["render", "audit"];
const SESSION: SessionId = SessionId(1);

/// An entry that is not durable yet.
struct Written {
    kind: u8,
    payload: Vec<u8>,
    after: Model,
}

impl Batched for Written {
    fn record(&self) -> Record {
        (self.kind, self.payload.clone())
    }
}

struct World {
    dice: Random,
    now: Millis,
    state: State,
    dispatch: Dispatch,
    /// The model including all pending entries.
    model: Model,
    durable: Model,
    /// By unique key: the last message that was published with it, until a group gets it or a
    /// purge takes it.
    untouched: BTreeMap<u64, u64>,
    held: Vec<Delivery>,
    log: Log<Written>,
    names: u64,
    happened: BTreeSet<&'static str>,
}

fn id_of(name: u64) -> MessageId {
    MessageId(u128::from(name).to_be_bytes())
}

fn head(name: u64, due: Millis) -> ItemHead {
    ItemHead {
        size: 1,
        properties: Properties { key: name, ..Properties::PLAIN },
        due,
        dedup: None,
    }
}

impl World {
    fn run(seed: u64) -> BTreeSet<&'static str> {
        let mut world = World::new(seed);
        for _ in 0..STEPS {
            match world.dice.below(100) {
                0..8 => world.publish_waiting(),
                8..18 => world.publish_part(),
                18..23 => world.publish_unique(),
                23..43 => world.deliver(),
                43..63 => world.settle(),
                63..68 => world.now += world.dice.below(20),
                68..73 => world.fall_due(),
                73..81 => world.seal_batch(),
                81..89 => world.arrive(),
                89..93 => world.redrive(),
                93..96 => world.checkpoint(),
                96..97 => world.cancel(),
                97..98 => world.purge(),
                _ => world.crash(),
            }
        }

        world.commit();
        world.now += 1_000;
        world.fall_due();
        world.commit();
        assert_eq!(
            world.queue(REPORTS).delayed().count(),
            0,
            "each waiting message comes, at its deadline at the latest"
        );
        world.empty();
        world.happened
    }

    fn new(seed: u64) -> World {
        let mut world = World {
            dice: Random::new(seed),
            now: 1_000_000,
            state: State::default(),
            dispatch: Dispatch::new(&State::default(), 1),
            model: Model::default(),
            durable: Model::default(),
            untouched: BTreeMap::new(),
            held: Vec::new(),
            log: Log::default(),
            names: 0,
            happened: BTreeSet::new(),
        };
        for name in ["reports", "work", "work.dlq"] {
            world.enter(world.state.create_queue(
                name,
                QueueOptions { max_deliveries: 2, ..QueueOptions::for_new_queues() },
            ));
            world.commit();
        }

        for (queue, name) in [(WORK, GROUPS[0]), (WORK, GROUPS[1]), (DEAD, GROUPS[0])] {
            world.enter(world.state.create_group(queue, name, 0));
            world.commit();
        }
        world
    }

    fn queue(&self, id: QueueId) -> &Queue {
        self.state.queue(id).expect("it was created")
    }

    fn name_at(&self, queue: QueueId, seq: Seq) -> u64 {
        self.queue(queue).messages().get(seq).expect("it is stored").properties.key
    }

    fn note(&mut self, what: &'static str, has_happened: bool) {
        self.happened.extend(has_happened.then_some(what));
    }

    fn any<T: Copy>(&mut self, of: &[T]) -> T {
        *self.dice.pick(of).expect("it is not empty")
    }

    fn write(&mut self, kind: u8, payload: Vec<u8>) {
        self.log.batch.push(Written { kind, payload, after: self.model.clone() });
    }

    fn enter(&mut self, body: Body) {
        let (kind, payload) = encode(self.now, body);
        self.write(kind, payload);
    }

    fn publish(&mut self, queue: QueueId, due: Millis, delay_key: &str, relation: NewRelation) {
        let mut payload = Vec::new();
        let mut writer = ItemWriter::begin_publish(&mut payload, self.now, queue, 1);
        let relation = (!relation.is_none()).then(|| Box::new(relation));
        writer.item_of_publish(&mut payload, head(self.names, due), delay_key, relation, |out| {
            out.push(0)
        });
        self.write(PUBLISH_KIND, payload);
    }

    fn publish_waiting(&mut self) {
        self.names += 1;
        let now = self.now;
        let name = self.names;
        let opens = self.dice.one_in(2);
        let delay_key = if opens { self.any(&["a", "a", "b"]) } else { self.any(&["b", "c", "c"]) };
        let parts = opens.then(|| {
            self.any(&[
                (3, GROUPS[0]),
                (3, GROUPS[0]),
                (3, GROUPS[0]),
                (1, GROUPS[1]),
                (0, GROUPS[0]),
            ])
        });
        let max_delay_ms = (!opens && self.dice.one_in(2)).then(|| self.dice.within(1, 60));
        let wanted = now + self.dice.within(1, if opens { 200 } else { 60 });
        let holder = self.queue(REPORTS).holder_relation(&self.log.pending, now, delay_key);
        let expected = self.model.holder(delay_key, now);

        let repeated =
            expected.as_ref().filter(|old| opens && old.parts == parts).map(|old| id_of(old.name));
        assert_eq!(
            parts.and_then(|(count, group)| holder.repeated_by(count, group)),
            repeated,
            "a repeated opening keeps the set"
        );
        if repeated.is_some() {
            return self.note("a set is opened twice", true);
        }

        let inherited = expected.as_ref().and_then(|old| old.latest);
        self.note(
            "a replacement is held to the first max_delay",
            inherited.is_some_and(|latest| latest < wanted),
        );
        self.note("a set is replaced", expected.as_ref().is_some_and(|old| old.parts.is_some()));
        if let Some(old) = expected {
            self.model.remove(old.name);
        }

        let latest = inherited.or(max_delay_ms.map(|ms| now + ms));
        // A set without a roster stands for one that version 0.1.1 has stored.
        let has_roster = opens && !self.dice.one_in(3);
        let requires_success = opens && self.dice.one_in(2);
        self.model.waiting.push(Waiting {
            name,
            delay_key,
            due: wanted.min(latest.unwrap_or(wanted)),
            latest,
            parts,
            endings: Vec::new(),
            roster: has_roster.then(BTreeMap::new),
            requires_success,
        });

        let (due, latest) = holder.limit(now, wanted, max_delay_ms);
        let mut set = parts.and_then(|(count, group)| Set::new(id_of(name), count, group, &[]));
        if let Some(set) = &mut set {
            set.has_roster = has_roster;
            set.requires_success = requires_success;
        }

        let replaced = self.queue(REPORTS).holder_of(&self.log.pending, now, delay_key);
        let message = DelayedMessage { size: 1, properties: head(name, due).properties };
        self.log.pending.pass_delay_key(REPORTS, delay_key, replaced, Some((due, message)));
        self.log.pending.set_holder_relation(
            REPORTS,
            delay_key,
            Holder { latest, set: set.clone() },
        );
        self.publish(REPORTS, due, delay_key, NewRelation { latest, set, part: None });
    }

    fn publish_unique(&mut self) {
        self.names += 1;
        let key = self.dice.below(UNIQUE_KEYS);
        let hash = key_of(key);
        let stored = self.dispatch.key_holder(self.queue(WORK), self.now, hash).map(KeyHolder::id);
        let first = self.log.pending.unique(WORK, hash).map(|(id, _)| id).or(stored);
        let expected = self.untouched.get(&key).copied().map(id_of);
        assert_eq!(
            first, expected,
            "a publish is a duplicate exactly while a message with its key waits, and no group \
             has begun it"
        );

        self.note("a duplicate of a stored message", stored.is_some());
        self.note("a duplicate of a pending message", stored.is_none() && first.is_some());
        if first.is_none() {
            let is_stored =
                self.queue(WORK).messages().unique_keys().numbers(hash).next().is_some();
            self.note("a begun message lets another one in", is_stored);
            self.untouched.insert(key, self.names);
            self.log.pending.add_unique(WORK, hash, id_of(self.names), None);

            let mut payload = Vec::new();
            let mut writer = ItemWriter::begin_publish(&mut payload, self.now, WORK, 1);
            let uniqueness = Some(Box::new(Uniqueness { key: hash, id: id_of(self.names) }));
            let head = head(self.names, 0);
            writer.item_with(&mut payload, head, "", None, uniqueness, |out| out.push(0));
            self.write(PUBLISH_KIND, payload);
        }
    }

    fn cancel(&mut self) {
        let delay_key = self.any(&["a", "b", "c"]);
        let gone = self.queue(REPORTS).holder_of(&self.log.pending, self.now, delay_key);
        let expected = self.model.holder(delay_key, self.now);
        assert_eq!(
            gone.map(|gone| gone.properties.key),
            expected.as_ref().map(|gone| gone.name),
            "what a cancel removes"
        );
        let Some(Waiting { name, .. }) = expected else { return };
        self.log.pending.pass_delay_key(REPORTS, delay_key, gone, None);
        self.model.remove(name);
        self.enter(Body::Cancelled {
            queue: REPORTS,
            which: Cancelled::ByDelayKey(delay_key.to_owned()),
        });
    }

    fn deliver(&mut self) {
        // No lease runs out, so this only ends the waits for retries.
        assert_eq!(self.dispatch.tick(&self.state, self.now), []);
        self.names += 1;
        let key = SubscriptionKey::pull(SESSION, self.names);
        let group = GroupKey { queue: WORK, group: GroupId(self.any(&[0, 0, 1])) };
        let bounds = Bounds { messages: 1, bytes: u64::MAX };
        self.dispatch.open_pull(
            key,
            &Subscribe { group, bounds, concurrency: 1, visibility_timeout_ms: 1 << 30 },
            false,
        );
        if let Some(delivery) = self.dispatch.pull(&self.state, self.now, key) {
            let name = self.name_at(WORK, delivery.seq);
            self.untouched.retain(|_, waiting| *waiting != name);
            self.held.push(delivery);
        }
        self.dispatch.close_pull(key);
    }

    fn settle(&mut self) {
        let Some(Delivery { lease_id, .. }) = self.dice.pick(&self.held).copied() else { return };
        self.held.retain(|held| held.lease_id != lease_id);
        let proposal = match self.dice.below(6) {
            0 => self.dispatch.nack(&self.state, self.now, SESSION, lease_id, Some(0), ""),
            1 => self.dispatch.reject(&self.state, self.now, SESSION, lease_id, ""),
            _ => self.dispatch.ack(SESSION, lease_id),
        };
        match proposal {
            Ok(Proposal::Settle { group, seq, .. }) => {
                let outcome = self.any(&[
                    Outcome::Acked,
                    Outcome::Acked,
                    Outcome::Acked,
                    Outcome::Dropped,
                    Outcome::Expired,
                ]);
                self.end(group.group, seq, outcome);
            }
            Ok(Proposal::DeadLetter(dead)) => self.end(
                dead.group.expect("a consumer has failed"),
                dead.seq,
                Outcome::DeadLettered,
            ),
            Ok(Proposal::AttemptEnded { group: GroupKey { queue, group }, ended }) => {
                self.enter(Body::AttemptEnded(AttemptEnded { queue, group, ended: vec![ended] }));
            }
            other => panic!("a lease that is held ends in another way: {other:?}"),
        }
    }

    fn end(&mut self, group: GroupId, seq: Seq, outcome: Outcome) {
        let name = self.name_at(WORK, seq);
        let case = self.model.end(name, GROUPS[group.0 as usize], outcome == Outcome::Acked);
        self.happened.extend(case);
        // The dead letter of another group is not a part.
        let name = if case == Some(OF_ANOTHER_GROUP) { 0 } else { name };
        match (self.state.needs_outcome(WORK, seq), outcome) {
            (true, _) => self.finish(
                &Endings { queue: WORK, group: Some(group), outcome, seqs: vec![seq] },
                name,
            ),
            (false, Outcome::DeadLettered) => self
                .moved(&Origin::Failed { queue: WORK, group: Some(group), seqs: vec![seq] }, name),
            (false, _) => self.enter(Body::Settle(Settle { queue: WORK, group, seqs: vec![seq] })),
        }
    }

    /// `name` is that of the dead letter, if there is one.
    fn finish(&mut self, endings: &Endings, name: u64) {
        let mut payload = Vec::new();
        let mut writer = ItemWriter::begin_finished(&mut payload, self.now, endings);
        if endings.outcome == Outcome::DeadLettered {
            writer.item(&mut payload, head(name, 0), |out| out.push(0));
        }
        self.write(EntryKind::Finished as u8, payload);
    }

    fn moved(&mut self, origin: &Origin, name: u64) {
        let mut payload = Vec::new();
        ItemWriter::begin_moved(&mut payload, self.now, origin).item(
            &mut payload,
            head(name, 0),
            |out| out.push(0),
        );
        self.write(MOVED_KIND, payload);
    }

    /// Redrives the oldest dead letter, or lets a consumer of the dead letters acknowledge it,
    /// which ends no part.
    fn redrive(&mut self) {
        self.commit();
        let Some(seq) = self.queue(DEAD).messages().next_at(0) else { return };
        if self.dice.one_in(4) {
            self.finish(
                &Endings {
                    queue: DEAD,
                    group: Some(GroupId(2)),
                    outcome: Outcome::Acked,
                    seqs: vec![seq],
                },
                0,
            );
        } else {
            let only = self.any(&[None, Some(GroupId(0)), Some(GroupId(1))]);
            self.moved(
                &Origin::Redriven { from: DEAD, seqs: vec![seq], to: WORK, only },
                self.name_at(DEAD, seq),
            );
        }
        self.commit();
    }

    fn purge(&mut self) {
        let queue = self.any(&[REPORTS, WORK, WORK, DEAD]);
        self.purge_queue(queue);
    }

    fn purge_queue(&mut self, queue: QueueId) {
        self.commit();
        match queue {
            REPORTS => self.model.waiting.clear(),
            WORK => {
                self.untouched.clear();
                self.held.clear();
            }
            _ => {}
        }
        self.enter(Body::Purged {
            queue,
            to: self.queue(queue).next_seq(),
            delayed_to: self.queue(queue).next_delayed(),
        });
        self.commit();
    }

    /// Moves the due messages of the state, as the shard does, although a pending entry may remove
    /// them.
    fn fall_due(&mut self) {
        let now = self.now;
        let state = self.state.clone();
        let expected: BTreeSet<_> = self
            .durable
            .waiting
            .iter()
            .filter(|message| message.is_due(now))
            .map(|message| message.name)
            .collect();
        assert!(
            expected.is_empty() || state.next_due().is_some_and(|at| at <= now),
            "the shard wakes for {expected:?}"
        );

        let mut moved = BTreeSet::new();
        for (queue, (key, message)) in state
            .due_queues(now)
            .flat_map(|queue| queue.falling_due(now).map(move |due| (queue, due)))
        {
            let name = message.properties.key;
            let (_, tally) = queue.fall_due(&mut self.log.pending, now, key, message);
            assert_eq!(
                tally,
                self.durable
                    .waiting
                    .iter()
                    .find(|message| message.name == name)
                    .and_then(Waiting::tally),
                "its headers"
            );

            self.note(
                "a set is complete",
                key.due > now && tally.is_some_and(|tally| tally.count > 1),
            );
            self.note("a deadline passes", tally.is_some_and(|tally| tally.missing() > 0));
            moved.extend((queue.id == REPORTS).then_some(name));
            self.model.remove(name);
            let keys = vec![key];
            let is_unmet = queue.relations().set(key).is_some_and(|set| set.is_unmet());
            let must_fail = self
                .durable
                .waiting
                .iter()
                .any(|message| message.name == name && message.is_unmet());
            assert_eq!(
                is_unmet, must_fail,
                "a message that requires success runs exactly if all parts were acknowledged"
            );

            self.note("a last step becomes a dead letter", is_unmet);
            let origin = if is_unmet {
                Origin::PartsFailed { queue: queue.id, keys }
            } else {
                Origin::Due { queue: queue.id, keys }
            };
            self.moved(&origin, name);
        }

        assert_eq!(
            moved, expected,
            "a message comes when all its parts have ended or its time has come, and no sooner"
        );
    }

    fn check(&self) {
        self.state.check_invariants();
        self.durable.check(self.queue(REPORTS));
        self.check_missing_parts();
    }

    /// No relation outlives its message, in memory or in a row.
    fn empty(&mut self) {
        for queue in [REPORTS, WORK, DEAD] {
            self.purge_queue(queue);
        }
        self.checkpoint();
        let is_roster = |key: &Vec<u8>| matches!(key[..], [b'Q', _, _, _, _, 13, ..]);
        assert!(!self.log.disk.rows.keys().any(is_roster), "a roster has outlived its set");
        for _ in ["before a start", "after it"] {
            assert!(
                self.state.queues().all(|queue| queue.relations().is_empty()),
                "a relation has outlived its message"
            );
            self.crash();
        }
    }
}

impl Scenario for World {
    type Written = Written;

    fn state_and_log(&mut self) -> (&mut State, &mut Log<Written>) {
        (&mut self.state, &mut self.log)
    }

    fn apply(&mut self, entry: Entry, written: Written) {
        let applied = self.state.apply(entry);
        self.dispatch.applied(&self.state, self.now, &applied);
        if let Applied::Moved { origin: Origin::PartsFailed { .. }, to, .. } = &applied {
            assert_eq!(&*self.queue(*to).name, "reports.dlq");
        }

        self.durable = written.after;
        self.check();
    }

    /// Some entries have become durable, but no client received their replies.
    fn before_crash(&mut self) {
        for written in self.log.take_survivors(&mut self.dice) {
            self.log.disk.append(written.record());
            self.durable = written.after;
        }
    }

    fn check_recovered(&mut self) {
        self.check();
    }

    fn restart(&mut self) {
        self.dispatch = Dispatch::new(&self.state, 1);
        self.model = self.durable.clone();
        let work = self.queue(WORK);
        let holder = |key| {
            let seq = newest_with_key(work, key)?;
            is_untouched_after_crash(work, seq).then(|| (key, self.name_at(WORK, seq)))
        };
        self.untouched = (0..UNIQUE_KEYS).filter_map(holder).collect();
        self.held.clear();
    }
}

#[test]
fn latest_times_unique_keys_and_parts_hold_through_any_crash() {
    seeds::run("relations", SEEDS, 20, World::run);
}
