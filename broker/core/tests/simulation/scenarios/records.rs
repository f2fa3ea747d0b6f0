//! Records of finished messages. A queue has one record for each ack, dead letter, drop or expiry
//! while the disk has space, until retention deletes it. Commits overlap, and there are crashes,
//! seeks, purges and option changes.

use std::collections::{BTreeMap, BTreeSet};

use qwerq_core::dispatch::{Bounds, Ending, GroupKey, Intervention, Subscribe};
use qwerq_core::entry::{
    AttemptEnded, Endings, EntryKind, Finished, ItemHead, ItemWriter, PUBLISH_KIND,
};
use qwerq_core::options::{OnExpiry, OnFailure};
use qwerq_core::record::{Outcome, Record};
use qwerq_core::{
    Body, Dispatch, Entry, GroupId, LeaseId, Millis, Properties, Proposal, Queue, QueueId,
    QueueOptions, Seq, SessionId, State, SubscriptionKey,
};

use crate::harness::{Log, Record as Encoded, Scenario, encode, seeds};
use crate::random::Random;

const SEEDS: u64 = 400;
const STEPS: u64 = 250;
const QUEUE: QueueId = QueueId(0);
const SESSION: SessionId = SessionId(1);

/// Which message has ended for which group, and how.
type EndedMessage = (Seq, String, Outcome);

/// A record that the queue must have.
#[derive(Debug)]
struct Expected {
    what: EndedMessage,
    at: Millis,
    bytes: u64,
}

/// The state that the committed entries imply.
#[derive(Default)]
struct Model {
    groups: BTreeSet<GroupId>,
    /// The stored messages, each with the groups that have not ended it.
    messages: BTreeMap<Seq, BTreeSet<GroupId>>,
    next_seq: Seq,
    records: BTreeMap<u64, Expected>,
    next_record: u64,
    keep_ms: u64,
    keep_bytes: u64,
}

impl Model {
    /// Ends a message for a group, or for all groups. Returns false if it had already ended.
    fn end(&mut self, seq: Seq, group: Option<GroupId>) -> bool {
        let Some(open) = self.messages.get_mut(&seq) else { return false };
        let ends = group.is_none_or(|group| open.remove(&group));
        if group.is_none() || open.is_empty() {
            self.messages.remove(&seq);
        }
        ends
    }

    fn bytes(&self) -> u64 {
        self.records.values().map(|record| record.bytes).sum()
    }

    fn check_removal(&self, now: Millis, to: u64) {
        let mut bytes = self.bytes();
        let is_over = self.keep_bytes != 0 && self.bytes() > self.keep_bytes;
        for (number, record) in self.records.range(..to) {
            let makes_room = is_over
                && bytes > self.keep_bytes - self.keep_bytes / 64
                && number + 1 < self.next_record;
            assert!(record.at + self.keep_ms <= now || makes_room, "{record:?} goes too early");
            bytes -= record.bytes;
        }
    }

    fn check_nothing_is_overdue(&self, now: Millis) {
        let is_young =
            |record: &Expected| self.keep_ms != 0 && record.at + self.keep_ms + 1_000 > now;
        assert!(self.records.values().all(is_young), "a record stays too long");
        assert!(
            self.keep_bytes == 0 || self.bytes() <= self.keep_bytes || self.records.len() == 1,
            "the records exceed their limit"
        );
    }
}

struct World {
    dice: Random,
    now: Millis,
    state: State,
    dispatch: Dispatch,
    model: Model,
    log: Log<Encoded>,
    /// The bytes that the shell would read for each record.
    stored: BTreeMap<u64, Vec<u8>>,
    leases: Vec<LeaseId>,
    pulls: u64,
    has_room: bool,
    happened: BTreeSet<String>,
}

fn name_of(group: Option<GroupId>) -> String {
    group.map_or_else(String::new, |group| format!("g{}", group.0))
}

fn head(size: usize, properties: Properties) -> ItemHead {
    ItemHead { size: u32::try_from(size).expect("it is small"), properties, due: 0, dedup: None }
}

impl World {
    fn run(seed: u64) -> BTreeSet<String> {
        let state = State::default();
        let mut world = World {
            dice: Random::new(seed),
            now: 1_000_000,
            dispatch: Dispatch::new(&state, 1),
            state,
            model: Model::default(),
            log: Log::default(),
            stored: BTreeMap::new(),
            leases: Vec::new(),
            pulls: 0,
            has_room: true,
            happened: BTreeSet::new(),
        };
        let options = world.options();
        world.commit_alone(world.state.create_queue("q", options));
        for group in 0..world.dice.within_u32(0, 3) {
            world.commit_alone(world.state.create_group(QUEUE, &name_of(Some(GroupId(group))), 0));
        }

        world.crash();
        for _ in 0..STEPS {
            match world.dice.below(100) {
                0..14 => world.publish(),
                14..30 => world.pull(),
                30..58 => world.settle(),
                58..70 => world.pass_time(),
                70..86 => world.commit_some(),
                86..89 => world.checkpoint(),
                89..92 => world.crash(),
                92..94 => world.intervene(),
                94 => world.has_room = !world.dice.one_in(3),
                95 => world.overtake(),
                _ => world.administer(),
            }
            world.check();
        }

        world.commit_alone(Body::QueueDeleted { queue: QUEUE });
        world.checkpoint();
        assert!(
            !world
                .log
                .disk
                .rows
                .keys()
                .any(|key| key.starts_with(&[b"Q", &QUEUE.records().0.to_be_bytes()[..]].concat())),
            "records stay"
        );
        world.happened
    }

    fn options(&mut self) -> QueueOptions {
        QueueOptions {
            keep_finished_ms: *self
                .dice
                .pick(&[0, 1, 2_500, 9_000, 1 << 40, 1 << 40])
                .expect("there are some"),
            keep_finished_bytes: *self.dice.pick(&[0, 10, 200, 1 << 30]).expect("there are some"),
            max_deliveries: self.dice.within_u32(1, 3),
            retry_backoff_first_ms: 0,
            on_failure: if self.dice.one_in(2) { OnFailure::Drop } else { OnFailure::Dlq },
            on_expiry: if self.dice.one_in(2) { OnExpiry::Drop } else { OnExpiry::Dlq },
            ..QueueOptions::for_new_queues()
        }
    }

    fn group(&mut self) -> Option<GroupKey> {
        let groups = Vec::from_iter(self.model.groups.iter().copied());
        self.dice.pick(&groups).map(|group| GroupKey { queue: QUEUE, group: *group })
    }

    fn message(&mut self) -> Option<Seq> {
        self.dice.pick(&Vec::from_iter(self.model.messages.keys().copied())).copied()
    }

    fn publish(&mut self) {
        let mut payload = Vec::new();
        let mut writer = ItemWriter::begin_publish(&mut payload, self.now, QUEUE, 3);
        for _ in 0..self.dice.within(1, 3) {
            let expires_at =
                if self.dice.one_in(4) { self.now + self.dice.within(1, 2_000) } else { 0 };
            writer.item(
                &mut payload,
                head(1, Properties { expires_at, ..Properties::PLAIN }),
                |out| out.push(0),
            );
        }
        self.log.batch.push((PUBLISH_KIND, payload));
    }

    fn pull(&mut self) {
        let Some(group) = self.group() else { return };
        self.tick();
        self.pulls += 1;
        let key = SubscriptionKey::pull(SESSION, self.pulls);
        let subscribe = Subscribe {
            group,
            bounds: Bounds { messages: 3, bytes: u64::MAX },
            concurrency: 1,
            visibility_timeout_ms: 1_500,
        };
        self.dispatch.open_pull(key, &subscribe, true);
        while let Some(delivery) = self.dispatch.pull(&self.state, self.now, key) {
            self.leases.push(delivery.lease_id);
        }
        self.dispatch.close_pull(key);
    }

    /// The lease may be stale.
    fn settle(&mut self) {
        let Some(&id) = self.dice.pick(&self.leases[self.leases.len().saturating_sub(6)..]) else {
            return;
        };
        let proposed = match self.dice.below(4) {
            0 => self.dispatch.nack(&self.state, self.now, SESSION, id, None, ""),
            1 => self.dispatch.reject(&self.state, self.now, SESSION, id, ""),
            _ => self.dispatch.ack(SESSION, id),
        };
        if let Ok(proposal) = proposed {
            self.propose(proposal);
        }
    }

    fn intervene(&mut self) {
        self.commit();
        let (Some(group), Some(seq)) = (self.group(), self.message()) else { return };
        let intervention =
            if self.dice.one_in(2) { Intervention::Drop } else { Intervention::Reject("") };
        if let Ok(proposal) =
            self.dispatch.intervene(&self.state, self.now, group, seq, intervention)
        {
            self.propose(proposal);
        }
        self.commit();
    }

    /// Removes messages while their endings may be proposed, as when a full queue drops its oldest.
    fn overtake(&mut self) {
        let seqs = self.model.messages.keys().copied().take(4).collect();
        self.push(Body::Removed { queue: QUEUE, seqs });
        (0..4).for_each(|_| self.settle());
    }

    fn administer(&mut self) {
        self.commit();
        let body = match (self.dice.below(6), self.group()) {
            (0, _) if self.model.next_record > 0 => {
                Body::Purged { queue: QUEUE.records(), to: self.model.next_record, delayed_to: 0 }
            }
            (1, _) => Body::Purged { queue: QUEUE, to: self.model.next_seq, delayed_to: 0 },
            (2 | 3, Some(GroupKey { queue, group })) => Body::Sought { queue, group, to: 0 },
            _ => Body::QueueUpdated { queue: QUEUE, options: self.options() },
        };
        self.commit_alone(body);
    }

    /// Ticks only at dispatch's deadlines, so that a missing timer is detected.
    fn tick(&mut self) {
        if self.dispatch.next_deadline().is_some_and(|at| at <= self.now) {
            for proposal in self.dispatch.tick(&self.state, self.now) {
                self.propose(proposal);
            }
        }
    }

    fn pass_time(&mut self) {
        self.now += self.dice.within(1, 900);
        self.tick();
        if self.dice.one_in(2) {
            while !self.log.batch.is_empty()
                || self.dispatch.next_deadline().is_some_and(|at| at <= self.now)
            {
                self.commit();
                self.tick();
            }
            self.model.check_nothing_is_overdue(self.now);
        }
    }

    fn propose(&mut self, proposal: Proposal) {
        let outcome = |ending| match ending {
            Ending::Acked => Outcome::Acked,
            Ending::Expired => Outcome::Expired,
            Ending::Dropped | Ending::MadeRoom => Outcome::Dropped,
        };
        match proposal {
            Proposal::Settle { group, seq, ending } => {
                self.finish(Some(group.group), seq, outcome(ending))
            }
            Proposal::Remove { seqs, ending, .. } => {
                for seq in seqs {
                    self.finish(None, seq, outcome(ending));
                }
            }
            Proposal::DeadLetter(dead_letter) => {
                self.finish(dead_letter.group, dead_letter.seq, Outcome::DeadLettered)
            }
            Proposal::AttemptEnded { group: GroupKey { queue, group }, ended } => {
                self.push(Body::AttemptEnded(AttemptEnded { queue, group, ended: vec![ended] }));
            }
            Proposal::Floor { queue, to } => {
                assert_eq!(queue, QUEUE.records());
                self.model.check_removal(self.now, to);
                self.push(Body::Floor { queue, to });
            }
            other => unreachable!("{other:?}"),
        }
    }

    /// Writes an ending. Some entries name their message twice, and some messages cannot be read.
    fn finish(&mut self, group: Option<GroupId>, seq: Seq, outcome: Outcome) {
        let seqs = vec![seq; if self.dice.one_in(8) { 2 } else { 1 }];
        let mut payload = Vec::new();
        let count = seqs.len();
        let mut writer = ItemWriter::begin_finished(
            &mut payload,
            self.now,
            &Endings { queue: QUEUE, group, outcome, seqs },
        );
        for _ in (0..count).filter(|_| outcome == Outcome::DeadLettered) {
            writer.item(&mut payload, head(1, Properties::PLAIN), |out| out.push(0));
        }

        let mut stored = Vec::new();
        let error = "e".repeat(self.dice.within_u32(0, 40) as usize);
        let record = Record {
            seq,
            group: &name_of(group),
            outcome,
            ended_at: self.now,
            delivered_at: 0,
            consumer: "",
            attempts: 1,
            reason: "",
            error: &error,
            failures: Vec::new(),
            result: None,
            left_out_bytes: None,
        };
        if !self.dice.one_in(30) {
            record.encode(&[], &mut stored);
        }

        assert_eq!(self.state.needs_outcome(QUEUE, seq), self.model.keep_ms != 0);
        for _ in (0..count).filter(|_| self.has_room) {
            writer.item(&mut payload, head(stored.len(), Properties::PLAIN), |out| {
                out.extend_from_slice(&stored)
            });
        }
        self.log.batch.push((EntryKind::Finished.byte(), payload));
    }

    fn push(&mut self, body: Body) {
        self.log.batch.push(encode(self.now, body));
    }

    fn commit_alone(&mut self, body: Body) {
        self.commit();
        self.push(body);
        self.commit();
    }

    /// Commits a random prefix of the batch. The other entries stay pending.
    fn commit_some(&mut self) {
        let count = self.dice.within(0, self.log.batch.len() as u64);
        let count = usize::try_from(count).expect("at most a length");
        let durable = self.log.batch.drain(..count).collect();
        self.apply_batch(durable);
    }

    fn finished(&mut self, now: Millis, finished: &Finished, payload: &[u8]) {
        let Endings { group, outcome, seqs, .. } = &finished.endings;
        // Keeps the bytes of each record, as the shard's store would.
        if let Some(stream) = self.stream().filter(|stream| stream.options.max_age_ms != 0) {
            let records = self
                .state
                .ending_now(&finished.endings)
                .into_iter()
                .filter_map(|at| finished.record(at));
            let bytes = records
                .map(|item| payload[item.stored.start as usize..item.stored.end as usize].to_vec());
            let numbered: Vec<_> = (stream.next_seq()..).zip(bytes).collect();
            self.stored.extend(numbered);
        }
        for (at, seq) in seqs.iter().enumerate() {
            let bytes = finished.records.get(at).map_or(0, |item| item.stored.len() as u64);
            let happened = match self.model.end(*seq, *group) {
                false => format!("ended before {}", at > 0),
                true if self.model.keep_ms == 0 || bytes == 0 => "no record".to_owned(),
                true => {
                    self.model.records.insert(
                        self.model.next_record,
                        Expected { what: (*seq, name_of(*group), *outcome), at: now, bytes },
                    );
                    self.model.next_record += 1;
                    format!("{outcome:?} {}", group.is_some())
                }
            };
            self.happened.insert(happened);
        }
    }

    fn model_applies(&mut self, body: &Body) {
        let model = &mut self.model;
        match body {
            Body::QueueCreated { options, .. } | Body::QueueUpdated { options, .. } => {
                model.keep_ms = options.keep_finished_ms;
                model.keep_bytes = options.keep_finished_bytes;
            }
            Body::GroupCreated { group, .. } => _ = model.groups.insert(*group),
            Body::Publish(publish) => {
                for _ in &publish.items {
                    model.messages.insert(model.next_seq, model.groups.clone());
                    model.next_seq += 1;
                }
            }
            Body::Floor { queue, to } | Body::Purged { queue, to, .. } if queue.is_records() => {
                model.records = model.records.split_off(to)
            }
            Body::Purged { .. } => model.messages.clear(),
            Body::Removed { seqs, .. } => model.messages.retain(|seq, _| !seqs.contains(seq)),
            Body::Sought { group, .. } => {
                model.messages.values_mut().for_each(|open| _ = open.insert(*group))
            }
            _ => {}
        }
    }

    fn stream(&self) -> Option<&Queue> {
        self.state.queue(QUEUE.records())
    }

    fn check(&self) {
        self.state.check_invariants();
        self.dispatch.check_invariants(&self.state);
        self.check_records();
    }

    fn check_records(&self) {
        assert!(
            self.state.queues().all(|queue| matches!(&*queue.name, "q" | "q.dlq")),
            "the records are listed as a queue"
        );
        assert_eq!(
            self.state.queue(QUEUE).map(Queue::stored_messages),
            Some(self.model.messages.len() as u64)
        );

        let counts = self.stream().map_or((0, 0, 0), |stream| {
            (stream.messages().count(), stream.messages().bytes(), stream.next_seq())
        });
        assert_eq!(
            counts,
            (self.model.records.len() as u64, self.model.bytes(), self.model.next_record),
            "each ending has one record"
        );
        for (number, expected) in &self.model.records {
            let facts = self
                .stream()
                .and_then(|stream| stream.messages().get(*number))
                .expect("the record is there");
            let record = Record::decode(&self.stored[number]).expect("it is a record");
            assert_eq!(
                (record.seq, record.group, record.outcome),
                (expected.what.0, expected.what.1.as_str(), expected.what.2)
            );
            assert_eq!((facts.at, u64::from(facts.size)), (expected.at, expected.bytes));
        }
    }
}

impl Scenario for World {
    type Written = Encoded;

    fn state_and_log(&mut self) -> (&mut State, &mut Log<Encoded>) {
        (&mut self.state, &mut self.log)
    }

    fn apply(&mut self, entry: Entry, (_, payload): Encoded) {
        match &entry.body {
            Body::Finished(finished) => self.finished(entry.now, finished, &payload),
            body => self.model_applies(body),
        }
        let applied = self.state.apply(entry);
        self.dispatch.applied(&self.state, self.now, &applied);
    }

    fn before_crash(&mut self) {
        self.commit_some();
    }

    fn check_recovered(&mut self) {
        self.check_records();
    }

    fn restart(&mut self) {
        self.commit_alone(Body::Epoch { epoch: self.state.epoch() + 1 });
        self.dispatch = Dispatch::beginning_at(&self.state, 1, self.now);
    }
}

#[test]
fn each_ending_has_one_record_until_retention_takes_it() {
    seeds::run("records", SEEDS, 9, World::run);
}
