//! All features that read or end a message, enabled at random.
//!
//! This file plays publishers, consumers and operators. `shard.rs` writes and applies their
//! entries, and `ledger.rs` checks that no message, record or fan-in step is lost or duplicated.
//! All messages go to `work`, which may name `failed` as its dead letter queue.

mod acks;
mod ledger;
mod overflow;
mod shard;

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use qwerq_core::controls::{Control, LaneException, Pause};
use qwerq_core::dispatch::{
    Bounds, DeadLetter, GroupKey, Intervention, KeyHolder, Receipt, Redemption, Standing, Subscribe,
};
use qwerq_core::entry::{Cancelled, ItemHead, ItemWriter, Origin, PUBLISH_KIND};
use qwerq_core::options::{OnExpiry, OnFailure, OnFull, OnUnmatched};
use qwerq_core::stored::key_hash;
use qwerq_core::{
    Body, DelayedMessage, Delivery, Dispatch, Format, GroupId, Holder, MessageId, Millis,
    NewRelation, Part, Priority, Properties, Queue, QueueId, QueueOptions, Rate, Seq, SessionId,
    Set, State, SubscriptionKey, Uniqueness,
};

use super::unique_keys::{key_of, newest_with_key};
use crate::harness::{Log, Scenario, seeds};
use crate::random::Random;
use acks::Acks;
use ledger::{Ledger, Meaning, Name, Published, stored};
use shard::Written;

const SEEDS: u64 = 600;
/// From this seed on, unmatched messages sometimes have no room as dead letters.
const FIRST_CROWDED_SEED: u64 = 400;
const STEPS: u64 = 300;
const WORK: QueueId = QueueId(0);
const FAILED: QueueId = QueueId(1);
/// The group of `work` that ends parts. The group of `failed` has the same name.
const RENDER: GroupId = GroupId(0);
const SESSION: SessionId = SessionId(1);
const LANES: [&str; 3] = ["", "acme", "zeta"];

struct World {
    dice: Random,
    now: Millis,
    state: State,
    dispatch: Dispatch,
    ledger: Ledger,
    acks: Acks,
    log: Log<Written>,
    has_room: bool,
    is_nearly_full: bool,
    postponed: VecDeque<DeadLetter>,
    /// By unique key: the last message since the start, until a group gets it, ends it or passes it
    /// over.
    untouched: BTreeMap<u64, Name>,
    /// The messages of `work` from before the start, or that were held back and then reopened, which
    /// no group has started.
    inherited: BTreeSet<Seq>,
    /// The messages of `failed` that were redriven from its own dead letter queue. They no longer
    /// record `work` as their source.
    strays: BTreeSet<Seq>,
    held: Vec<Delivery>,
    receipts: Vec<Receipt>,
    names: Name,
    /// A counter for pulls and records.
    serial: u64,
}

fn id_of(name: Name) -> MessageId {
    MessageId(u128::from(name).to_be_bytes())
}

fn name_of(id: MessageId) -> Name {
    Name::try_from(u128::from_be_bytes(id.0)).expect("it was made of a name")
}

impl World {
    fn run(seed: u64) -> BTreeSet<&'static str> {
        let mut world = World::new(seed);
        for _ in 0..STEPS {
            if seed >= FIRST_CROWDED_SEED && world.dice.one_in(12) {
                world.change_room();
            }
            match world.dice.below(100) {
                0..18 => world.publish(),
                18..36 => world.pull(),
                36..54 => world.settle(),
                54..58 => world.redeem(),
                58..70 => world.pass_time(),
                70..78 => world.seal_batch(),
                78..84 => world.arrive(),
                84..87 => world.catch_up(),
                87..91 => world.redrive(),
                91..95 => world.administer(),
                95..97 => world.has_room = !world.dice.one_in(3),
                97..99 => world.checkpoint(),
                _ => world.crash(),
            }
            world.end_turn();
        }
        world.drain();
        world.ledger.happened
    }

    fn new(seed: u64) -> World {
        let mut world = World {
            dice: Random::new(seed),
            now: 1_000_000,
            state: State::default(),
            dispatch: Dispatch::new(&State::default(), 1),
            ledger: Ledger::default(),
            acks: Acks::default(),
            log: Log::default(),
            has_room: true,
            is_nearly_full: false,
            postponed: VecDeque::new(),
            untouched: BTreeMap::new(),
            inherited: BTreeSet::new(),
            strays: BTreeSet::new(),
            held: Vec::new(),
            receipts: Vec::new(),
            names: 0,
            serial: 0,
        };
        let keep_finished_ms = world.any(&[0, 1 << 40, 1 << 40]);
        let receipt_key = world.any(&[None, Some([1; 16])]);
        let options = world.options(QueueOptions {
            keep_finished_ms,
            receipt_key,
            ..QueueOptions::for_new_queues()
        });
        world.commit_alone(world.state.create_queue("work", options));
        world.commit_alone(world.state.create_queue(
            "failed",
            QueueOptions { max_deliveries: 1, ..QueueOptions::for_new_queues() },
        ));
        let groups = [(WORK, "render"), (FAILED, "render"), (WORK, "audit"), (WORK, "mail")];
        for (queue, name) in groups.into_iter().take(world.any(&[2, 3, 3, 4])) {
            world.commit_alone(world.state.create_group(queue, name, 0));
        }
        world.crash();
        world
    }

    fn options(&mut self, before: QueueOptions) -> QueueOptions {
        let rates = [None, None, Some(Rate { count: 2, span_ms: 30 })];
        QueueOptions {
            max_deliveries: self.dice.within_u32(1, 3),
            retry_backoff_first_ms: self.any(&[0, 10]),
            retry_backoff_max_ms: 20,
            on_failure: self.any(&[
                OnFailure::Dlq,
                OnFailure::Dlq,
                OnFailure::Dlq,
                OnFailure::Drop,
                OnFailure::RetryForever,
            ]),
            on_expiry: self.any(&[OnExpiry::Drop, OnExpiry::Dlq]),
            on_unmatched: self.any(&[OnUnmatched::Drop, OnUnmatched::Dlq]),
            dead_letter_queue: self.any(&["", "failed"]).to_owned(),
            on_full: OnFull::DropOldest,
            max_messages: self.any(&[0, 0, 0, 12]),
            rate: self.any(&rates),
            burst: self.any(&[0, 2]),
            lane_rate: self.any(&rates),
            lane_burst: self.any(&[0, 2]),
            lane_max_in_flight: self.any(&[0, 0, 2]),
            ..before
        }
    }

    fn queue(&self, id: QueueId) -> &Queue {
        self.state.queue(id).expect("it was created")
    }

    fn any<T: Copy>(&mut self, of: &[T]) -> T {
        *self.dice.pick(of).expect("it is not empty")
    }

    fn group(&mut self, queue: QueueId) -> GroupKey {
        let groups = Vec::from_iter(self.queue(queue).groups().keys().copied());
        GroupKey { queue, group: if self.dice.one_in(2) { groups[0] } else { self.any(&groups) } }
    }

    fn message(&mut self, queue: QueueId) -> Option<Seq> {
        let seqs: Vec<_> = stored(self.queue(queue)).map(|(seq, _)| seq).collect();
        self.dice.pick(&seqs).copied()
    }

    /// A message has a unique key, or any of these: a delay, a delay key with a latest time or with
    /// parts, and a set that it is a part of.
    fn publish(&mut self) {
        if !self.has_room {
            return;
        }
        self.names += 1;
        let mut new = Published { name: self.names, ..Published::default() };
        let delay_key = self.any(&["", "", "", "", "", "", "a", "b"]);
        let mut relation = NewRelation { latest: 0, set: None, part: None };
        if delay_key.is_empty() && self.dice.one_in(3) {
            let key = self.dice.below(2);
            if self.is_duplicate(key) {
                return;
            }
            self.untouched.insert(key, new.name);
            self.log.pending.add_unique(WORK, key_of(key), id_of(new.name), None);
            new.unique_key = Some(key);
        } else {
            let waits_under = if delay_key == "a" { "b" } else { self.any(&["a", "a", "b"]) };
            if let Some(set) = self
                .queue(WORK)
                .holder_relation(&self.log.pending, self.now, waits_under)
                .set
                .filter(|_| waits_under != delay_key)
            {
                let index = self.dice.within_u32(0, set.tally().count - 1);
                new.part = Some((name_of(set.id), index));
                relation.part = Some(Part {
                    queue: WORK,
                    waiting: waits_under.into(),
                    index,
                    is_dead_letter: false,
                    identity: None,
                });
            }
            new.due = if self.dice.one_in(6) || !delay_key.is_empty() {
                self.now + self.dice.within(1, 60)
            } else {
                0
            };
        }

        if !delay_key.is_empty() && !self.take_delay_key(delay_key, &mut new, &mut relation) {
            return;
        }
        let due = if relation.latest == 0 { new.due } else { new.due.min(relation.latest) };
        let properties = Properties {
            key: self.any(&[0, 0, 0, 1, 2]),
            expires_at: if self.dice.one_in(5) {
                due.max(self.now) + self.dice.within(1, 80)
            } else {
                0
            },
            lane: key_hash(self.any(&LANES)),
            priority: self.any(&[Priority::DEFAULT, Priority::DEFAULT, Priority::MAX]),
            ..Properties::PLAIN
        };
        if !delay_key.is_empty() {
            let replaced = self.queue(WORK).holder_of(&self.log.pending, self.now, delay_key);
            new.replaces = replaced.map(|replaced| replaced.size);
            self.log.pending.pass_delay_key(
                WORK,
                delay_key,
                replaced,
                Some((due, DelayedMessage { size: new.name, properties })),
            );
            self.log.pending.set_holder_relation(
                WORK,
                delay_key,
                Holder { latest: relation.latest, set: relation.set.clone() },
            );
        }

        let mut payload = Vec::new();
        let head: ItemHead = ItemHead { size: new.name, properties, due, dedup: None };
        let mut writer = ItemWriter::begin_publish(&mut payload, self.now, WORK, 1);
        let uniqueness = |key| Box::new(Uniqueness { key: key_of(key), id: id_of(new.name) });
        writer.item_with(
            &mut payload,
            head,
            delay_key,
            (!relation.is_none()).then(|| Box::new(relation)),
            new.unique_key.map(uniqueness),
            |out| out.push(0),
        );
        self.write(PUBLISH_KIND, payload, Meaning::Published(new));
    }

    /// Makes a message wait for parts, or sets its `max_delay`. Returns false if it repeats the
    /// waiting message.
    fn take_delay_key(
        &mut self,
        delay_key: &str,
        new: &mut Published,
        relation: &mut NewRelation,
    ) -> bool {
        let holder = self.queue(WORK).holder_relation(&self.log.pending, self.now, delay_key);
        let mut max_delay_ms = None;
        if delay_key == "a" || self.dice.one_in(3) {
            let (count, group) = if self.dice.one_in(6) { (1, "") } else { (3, "render") };
            if holder.repeated_by(count, group).is_some() {
                return false;
            }
            (new.due, new.parts, relation.set) =
                (new.due + 200, Some(count), Set::new(id_of(new.name), count, group, &[]));
        } else {
            max_delay_ms = Some(self.dice.within(1, 60));
        }
        new.max_due = max_delay_ms.map(|ms| self.now + ms);
        relation.latest = holder.limit(self.now, new.due, max_delay_ms).1;
        true
    }

    fn is_duplicate(&mut self, key: u64) -> bool {
        let work = self.queue(WORK);
        let pending = self.log.pending.unique(WORK, key_of(key)).map(|(id, _)| id);
        let first =
            pending.or(self.dispatch.key_holder(work, self.now, key_of(key)).map(KeyHolder::id));
        let is_alive =
            |seq| work.messages().get(seq).is_some_and(|facts| !facts.is_expired(self.now));
        let waits = |name: &Name| {
            pending == Some(id_of(*name))
                || stored(work).any(|(seq, its)| its == *name && is_alive(seq))
        };
        let inherited = newest_with_key(work, key)
            .filter(|seq| self.inherited.contains(seq) && is_alive(*seq))
            .and_then(|seq| Some(work.messages().get(seq)?.size));
        let expected = self.untouched.get(&key).copied().filter(waits).or(inherited);
        assert_eq!(
            first.map(name_of),
            expected,
            "a publish is a duplicate exactly while a message with its key waits for all groups"
        );
        self.ledger.note("a duplicate", first.is_some());
        first.is_some()
    }

    fn pull(&mut self) {
        let queue = self.any(&[WORK, WORK, WORK, WORK, FAILED]);
        let group = self.group(queue);
        let has_receipts = self.queue(queue).options.receipt_key.is_some() && self.dice.one_in(3);
        let deliveries = self.fetch(group, has_receipts);
        if !has_receipts {
            return self.held.extend(deliveries);
        }
        let receipts: Vec<_> =
            deliveries.iter().map(|delivery| Receipt::of(group, delivery)).collect();
        for proposal in self.dispatch.store_leases(&self.state, self.now, &receipts) {
            self.propose(proposal);
        }
        self.receipts.extend(receipts);
    }

    fn fetch(&mut self, group: GroupKey, has_receipts: bool) -> Vec<Delivery> {
        self.serial += 1;
        let key = SubscriptionKey::pull(SESSION, self.serial);
        let bounds = Bounds { messages: self.dice.within_u32(1, 3), bytes: u64::MAX };
        let subscribe = Subscribe { group, bounds, concurrency: 1, visibility_timeout_ms: 80 };
        match has_receipts {
            true => self.dispatch.open_pull_with_receipts(key, &subscribe, false),
            false => self.dispatch.open_pull(key, &subscribe, true),
        }

        let deliveries: Vec<_> =
            std::iter::from_fn(|| self.dispatch.pull(&self.state, self.now, key)).collect();
        self.dispatch.close_pull(key);
        for delivery in &deliveries {
            self.ledger.check_delivery(self.now, group.group, delivery);
            self.acks.check_delivery(group.group, delivery.seq);
            self.touch(group.queue, delivery.seq);
        }
        deliveries
    }

    /// Records that a group has received or finished a message.
    fn touch(&mut self, queue: QueueId, seq: Seq) {
        let name = self.queue(queue).messages().get(seq).map(|facts| facts.size);
        self.untouched.retain(|_, waiting| Some(*waiting) != name);
        if queue == WORK {
            self.inherited.remove(&seq);
        }
    }

    /// The lease may be stale.
    fn settle(&mut self) {
        let Some(&Delivery { lease_id: id, attempt, .. }) = self.dice.pick(&self.held) else {
            return;
        };
        self.held.retain(|held| held.lease_id != id);
        let state = &self.state;
        let now = self.now;
        let proposed = match self.dice.below(12) {
            0 => self.dispatch.nack(state, now, SESSION, id, None, ""),
            1..4 => self.dispatch.reject(state, now, SESSION, id, ""),
            4 => self.dispatch.reject_result(state, now, SESSION, id, ""),
            5..7 => {
                let delay_ms = self.dice.within(1, 60);
                let snoozed = self.dispatch.snooze(state, now, SESSION, id, Some(delay_ms));
                if let Ok(proposal) = snoozed {
                    self.propose_as(proposal, Some((now + delay_ms, attempt)));
                }
                return;
            }
            _ => self.dispatch.ack(SESSION, id),
        };
        if let Ok(proposal) = proposed {
            self.propose(proposal);
        }
    }

    fn redeem(&mut self) {
        let Some(&receipt) =
            self.dice.pick(&self.receipts[self.receipts.len().saturating_sub(4)..])
        else {
            return;
        };

        let is_alone = self.dispatch.standing(&self.state, &receipt) != Standing::Leased;
        if is_alone {
            self.commit();
        }
        let redemption = self.any(&[
            Redemption::Settle,
            Redemption::Settle,
            Redemption::Hide { for_ms: 0 },
            Redemption::Hide { for_ms: 30 },
        ]);
        let (_, proposal) =
            self.dispatch.redeem(&self.state, self.now, &receipt, redemption, false);
        self.ledger.note("a late receipt", is_alone && proposal.is_some());
        if let Some(proposal) = proposal {
            self.propose(proposal);
        }
        if is_alone {
            self.commit();
        }
    }

    fn pass_time(&mut self) {
        self.now += self.dice.below(16);
        let verdicts = self.any(&[0, 1, 99, 99]);
        self.run_timers(verdicts);
    }

    /// Redrives a dead letter to its source queue.
    fn redrive(&mut self) {
        self.commit();
        let (holder, to) =
            self.any(&[("work.dlq", WORK), ("failed", WORK), ("failed.dlq", FAILED)]);
        let Some(from) =
            self.state.queue_named(holder).map(|queue| queue.id).filter(|_| self.has_room)
        else {
            return;
        };

        let Some(seq) =
            self.message(from).filter(|seq| from != FAILED || !self.strays.contains(seq))
        else {
            return;
        };

        let chosen = (to == WORK && self.dice.one_in(2)).then(|| self.group(WORK).group);
        let only = if self.dice.one_in(2) { self.acks.group_of(from, seq) } else { chosen };
        if to == FAILED {
            self.strays.insert(self.queue(FAILED).next_seq());
            self.ledger.note("a dead letter of a dead letter is redriven", true);
        }

        let facts = self.queue(from).messages().get(seq).expect("it was just chosen");
        // The copy of another group is not a part, so the ledger treats it as a new message.
        self.names += 1;
        let name = if self.ledger.of_other_groups.contains(&(from, seq)) {
            self.names
        } else {
            facts.size
        };
        self.write_move(
            &Origin::Redriven { from, seqs: vec![seq], to, only },
            name,
            facts.properties.of_dead_letter(),
        );
        self.commit();
    }

    fn administer(&mut self) {
        self.commit();
        let GroupKey { queue, group } = self.group(WORK);
        let lane = self.any(&LANES);
        let body = match self.dice.below(12) {
            0..5 => Body::FilterSet {
                queue,
                group,
                expression: self.any(&["", "", "01", "23", "012", "123"]).to_owned(),
            },
            5..7 => Body::QueueUpdated {
                queue,
                options: self.options(self.queue(WORK).options.clone()),
            },
            7 => {
                let exception = LaneException {
                    name: lane.to_owned(),
                    pause: Pause(self.now + 50),
                    ..LaneException::default()
                };
                Body::Controlled { queue, group: Some(group), control: Control::Lane(exception) }
            }
            8 => return self.purge_lane(key_hash(lane)),
            9 => return self.cancel(),
            _ => return self.intervene(GroupKey { queue, group }),
        };
        self.commit_alone(body);
    }

    fn purge_lane(&mut self, lane: u64) {
        let work = self.queue(WORK);
        let is_in_lane = |seq: &Seq| {
            work.messages().get(*seq).is_some_and(|facts| facts.properties.lane == lane)
        };
        let seqs = stored(work).map(|(seq, _)| seq).filter(is_in_lane).collect();
        let keys: Vec<_> = work
            .delayed()
            .iter()
            .filter(|(_, message)| message.properties.lane == lane)
            .map(|(key, _)| key)
            .collect();
        for key in keys {
            self.enter(Body::Cancelled { queue: WORK, which: Cancelled::At(key) }, Meaning::Taken);
        }
        self.enter(Body::Removed { queue: WORK, seqs }, Meaning::Taken);
        self.commit();
    }

    fn cancel(&mut self) {
        let delay_key = self.any(&["a", "b"]);
        if let Some(gone) = self.queue(WORK).holder_of(&self.log.pending, self.now, delay_key) {
            self.log.pending.pass_delay_key(WORK, delay_key, Some(gone), None);
            self.enter(
                Body::Cancelled { queue: WORK, which: Cancelled::ByDelayKey(delay_key.to_owned()) },
                Meaning::Taken,
            );
        }
    }

    fn intervene(&mut self, group: GroupKey) {
        let intervention =
            self.any(&[Intervention::Retry, Intervention::Drop, Intervention::Reject("")]);
        let Some(seq) = self.message(WORK).filter(|_| self.has_room) else { return };
        if let Ok(proposal) =
            self.dispatch.intervene(&self.state, self.now, group, seq, intervention)
        {
            self.propose(proposal);
            self.commit();
        }
    }

    /// Consumers acknowledge all that they get. Then the queue is empty, each unique key is free,
    /// and no relation is left.
    fn drain(&mut self) {
        self.has_room = true;
        self.is_nearly_full = false;
        if self.state.format() == Format::NEWEST {
            self.commit();
            self.limit_dead_letters(0);
        }
        for _ in 0..1_000 {
            self.now += 40;
            self.catch_up();
            if self.queue(WORK).stored_messages() == 0 {
                break;
            }
            for group in Vec::from_iter(self.queue(WORK).groups().keys().copied()) {
                for delivery in self.fetch(GroupKey { queue: WORK, group }, false) {
                    let proposal = self
                        .dispatch
                        .ack(SESSION, delivery.lease_id)
                        .expect("the lease has just begun");
                    self.propose(proposal);
                }
            }
        }

        assert_eq!(Vec::from_iter(stored(self.queue(WORK))), [], "each message ends");
        assert!(
            !self.is_duplicate(0) && !self.is_duplicate(1),
            "a unique key outlives its message"
        );

        self.checkpoint();
        self.crash();
        assert!(self.queue(WORK).relations().is_empty(), "a relation outlives its message");
    }
}

#[test]
fn with_all_features_no_message_record_or_last_step_is_lost_or_doubled() {
    seeds::run("the features together", SEEDS, 15, World::run);
}
