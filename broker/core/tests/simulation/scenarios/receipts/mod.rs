//! The features that front ends use: pulls with and without receipts, runs of ordering keys,
//! receipts of any age, named dead letter queues and attachments. It includes crashes, failovers,
//! seeks, purges and operator actions.
//!
//! This file plays the shard and its clients. The rules are in `model.rs`.

mod model;

use std::collections::{BTreeMap, BTreeSet};

use qwerq_core::dispatch::{
    Bounds, Ending, GroupKey, Intervention, Reason, Receipt, Redeemed, Redemption, Standing,
    Subscribe,
};
use qwerq_core::entry::{
    AttemptEnded, ItemHead, ItemWriter, MOVED_KIND, Origin, PUBLISH_KIND, Settle,
};
use qwerq_core::stored::{self, field_varint, split_attachment};
use qwerq_core::{
    Applied, Body, Dispatch, Entry, GroupId, LeaseId, Millis, Priority, Properties, Proposal,
    QueueId, QueueOptions, Seq, SessionId, State, SubscriptionKey,
};

use crate::harness::{Log, Record, Scenario, encode, seeds};
use crate::random::Random;
use model::{Lease, Message, Model, Pull};

const SEEDS: u64 = 1_000;
const STEPS: u64 = 200;
/// How much longer a lease lasts whose dead letter waits for an earlier one.
const ORDER_WAIT_MS: u64 = 50;
const QUEUE: QueueId = QueueId(0);
const GROUP: GroupKey = GroupKey { queue: QUEUE, group: GroupId(0) };
const SESSION: SessionId = SessionId(1);

struct World {
    dice: Random,
    now: Millis,
    state: State,
    dispatch: Dispatch,
    model: Model,
    log: Log<Record>,
    /// The stored form of each message of the queue, as its entry has it.
    stored: BTreeMap<Seq, Vec<u8>>,
    receipts: Vec<Receipt>,
    lease_ids: Vec<LeaseId>,
    pulls: u64,
    happened: BTreeSet<String>,
}

/// The attachment of the message that was published at this time. Some have none.
fn attachment_of(published_at: Millis) -> Vec<u8> {
    published_at.to_be_bytes().repeat(usize::from(published_at.is_multiple_of(2)))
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
            receipts: Vec::new(),
            lease_ids: Vec::new(),
            pulls: 0,
            happened: BTreeSet::new(),
        };
        world.model.max_deliveries = world.dice.within_u32(1, 6);
        let options = QueueOptions {
            max_deliveries: world.model.max_deliveries,
            receipt_key: Some([1; 16]),
            ..QueueOptions::for_new_queues()
        };
        world.commit_alone(world.state.create_queue("q", options));
        world.commit_alone(world.state.create_group(QUEUE, "g", 0));
        world.crash();
        for _ in 0..STEPS {
            match world.dice.below(100) {
                0..14 => world.publish(),
                14..34 => world.pull(true),
                34..39 => world.pull(false),
                39..62 => world.redeem(),
                62..66 => world.ack(),
                66..78 => world.pass_time(),
                78..90 => world.commit(),
                90..92 => world.checkpoint(),
                92..94 => world.crash(),
                94 => world.fail_over(),
                95..97 => world.intervene(),
                _ => world.administer(),
            }
            world.dispatch.check_invariants(&world.state);
        }
        world.drain();
        world.happened
    }

    fn publish(&mut self) {
        let mut payload = Vec::new();
        let mut writer = ItemWriter::begin_publish(&mut payload, self.now, QUEUE, 4);
        for _ in 0..self.dice.within(1, 4) {
            let expires_at =
                if self.dice.one_in(12) { self.now + self.dice.within(1, 60) } else { 0 };
            let priority = if self.dice.one_in(8) { Priority::MAX } else { Priority::DEFAULT };
            let properties = Properties {
                key: self.dice.below(3),
                expires_at,
                lane: self.dice.below(6).saturating_sub(3),
                priority,
                ..Properties::PLAIN
            };
            writer.item(
                &mut payload,
                ItemHead { size: 10, properties, due: 0, dedup: None },
                |out| {
                    stored::attachment(out, &attachment_of(self.now));
                    field_varint(out, 7, self.now);
                },
            );
        }
        self.log.batch.push((PUBLISH_KIND, payload));
    }

    /// A pull that is answered at once, or one that waits until it is offered something.
    fn pull(&mut self, has_receipts: bool) {
        self.tick();
        self.pulls += 1;
        let pull = Pull {
            key: SubscriptionKey::pull(SESSION, self.pulls),
            has_receipts,
            takes_runs: has_receipts && !self.dice.one_in(4),
        };
        let max = self.dice.within_u32(1, 6);
        let visibility_timeout_ms = self.dice.within(u64::from(!has_receipts), 4) * 8;
        let subscribe = Subscribe {
            group: GROUP,
            bounds: Bounds { messages: max, bytes: u64::MAX },
            concurrency: 1,
            visibility_timeout_ms,
        };
        match has_receipts {
            true => self.dispatch.open_pull_with_receipts(pull.key, &subscribe, pull.takes_runs),
            false => self.dispatch.open_pull(pull.key, &subscribe, true),
        }

        let waits = self.dice.one_in(3);
        let mut keys = Vec::new();
        let given = self.receipts.len();
        while let Some(delivery) = match waits {
            true => self.dispatch.next_delivery(&self.state, self.now, &mut |_, _| true),
            false => self.dispatch.pull(&self.state, self.now, pull.key),
        } {
            let receipt = Receipt::of(GROUP, &delivery);
            self.model.check_delivery(self.now, pull, &receipt);
            let message = self.model.messages.get_mut(&delivery.seq).expect("just checked");
            let tried = self.state.queue(QUEUE).expect("created first").groups()[&GROUP.group]
                .attempts()
                .get(&delivery.seq)
                .copied();
            assert!(
                message.first_at.is_none_or(|at| Some(at) == tried.map(|tried| tried.first_at)),
                "the first time is kept"
            );

            message.lease = Some(Lease {
                pull,
                began_at: self.now,
                deadline: self.now + visibility_timeout_ms,
                is_ending: false,
            });
            message.last = Some(receipt);
            let key = message.properties.key;
            self.note("a run", key != 0 && keys.contains(&key));
            self.note("a run again", key != 0 && keys.contains(&key) && delivery.attempt > 1);
            keys.push(key);
            if has_receipts {
                self.receipts.push(receipt)
            } else {
                self.lease_ids.push(delivery.lease_id)
            }
        }

        if has_receipts && keys.len() < max as usize {
            self.model.check_nothing_is_withheld(self.now, pull);
        }
        self.dispatch.close_pull(pull.key);
        // A cluster with an older node stores no lease.
        if !self.dice.one_in(8) {
            for proposal in
                self.dispatch.store_leases(&self.state, self.now, &self.receipts[given..])
            {
                self.propose(proposal);
            }
        }
    }

    fn redeem(&mut self) {
        let from = self.receipts.len().saturating_sub(if self.dice.one_in(4) { 30 } else { 6 });
        let Some(&receipt) = self.dice.pick(&self.receipts[from..]) else { return };
        let redemption = if self.dice.one_in(2) {
            Redemption::Settle
        } else {
            Redemption::Hide { for_ms: self.dice.below(3) * 15 }
        };
        let is_alone = matches!(
            self.dispatch.standing(&self.state, &receipt),
            Standing::Failing | Standing::Ended | Standing::DeadLettered
        );
        if is_alone {
            self.commit();
        }

        let refuse_late = self.dice.one_in(3);
        let is_there = |(of, queue, seq): &&(Receipt, QueueId, Seq)| {
            *of == receipt
                && self.state.queue(*queue).is_some_and(|queue| queue.messages().has(*seq))
        };
        if let Some(&(_, queue, seq)) = self
            .model
            .dead_lettered
            .iter()
            .find(is_there)
            .filter(|_| redemption == Redemption::Settle)
        {
            let redeemed =
                self.dispatch.redeem(&self.state, self.now, &receipt, redemption, refuse_late);
            let removal = Proposal::Remove { queue, seqs: vec![seq], ending: Ending::Acked };
            assert_eq!(
                redeemed,
                if refuse_late { (Redeemed::Late, None) } else { (Redeemed::Done, Some(removal)) }
            );
            self.note("a late settlement removes a dead letter", !refuse_late);
            return if refuse_late {
                self.commit()
            } else {
                self.commit_alone(Body::Removed { queue, seqs: vec![seq] })
            };
        }

        let is_lost = self
            .model
            .messages
            .get(&receipt.seq)
            .is_some_and(|message| message.lease.is_none() && message.ended == 0);
        let cannot_hide = is_lost && matches!(redemption, Redemption::Hide { for_ms: 1.. });
        let expected = self.model.outcome(self.now, &receipt, refuse_late);
        let expected = expected.map(|outcome| {
            if outcome == Redeemed::Done && cannot_hide { Redeemed::Late } else { outcome }
        });
        let (outcome, proposal) =
            self.dispatch.redeem(&self.state, self.now, &receipt, redemption, refuse_late);
        assert!(
            expected.is_none_or(|expected| expected == outcome),
            "{receipt:?} is {outcome:?}, not {expected:?}"
        );
        assert!(outcome == Redeemed::Done || proposal.is_none(), "{outcome:?} changes nothing");

        self.note(&format!("{outcome:?}"), true);
        self.note(
            "done after a crash",
            outcome == Redeemed::Done && receipt.lease.0 < self.state.epoch(),
        );
        if outcome == Redeemed::Done {
            let waits = self.model.would_overtake(receipt.seq, false);
            let message = self.model.messages.get_mut(&receipt.seq).expect("it is not gone");
            if let Redemption::Hide { for_ms } = redemption {
                message.hidden_until = message.hidden_until.min(self.now + for_ms);
            }

            match (redemption, &mut message.lease, &proposal) {
                (Redemption::Settle, _, Some(Proposal::Settle { .. })) => {}
                (
                    Redemption::Hide { for_ms: 0 },
                    Some(_),
                    Some(Proposal::AttemptEnded { .. } | Proposal::DeadLetter(_)),
                ) if !waits => {}
                (Redemption::Hide { for_ms: 0 }, Some(lease), Some(Proposal::Leased(_)))
                    if waits =>
                {
                    lease.deadline = self.now + ORDER_WAIT_MS
                }
                (
                    Redemption::Hide { for_ms: for_ms @ 1.. },
                    Some(lease),
                    Some(Proposal::Leased(_)),
                ) => lease.deadline = self.now + for_ms,
                (Redemption::Hide { for_ms }, None, Some(Proposal::AttemptEnded { ended, .. })) => {
                    assert_eq!(
                        (ended.attempts, ended.not_before),
                        (message.ended, self.now + for_ms),
                        "hiding late counts no attempt"
                    );
                }
                (Redemption::Hide { for_ms: 0 }, None, None) => {
                    assert_eq!(message.ended, 0, "only a message without attempts is not hidden")
                }
                other => panic!("{receipt:?} leads to {other:?}"),
            }
        }

        if let Some(proposal) = proposal {
            self.propose(proposal);
        }
        if is_alone {
            self.commit();
        }
    }

    fn ack(&mut self) {
        if let Some(proposal) =
            self.lease_ids.pop().and_then(|id| self.dispatch.ack(SESSION, id).ok())
        {
            self.propose(proposal);
        }
    }

    fn pass_time(&mut self) {
        self.now += self.dice.below(14);
        self.tick();
    }

    fn tick(&mut self) {
        // A shortage of memory may cost a group its index at any time.
        if self.now.is_multiple_of(7)
            && let Some((_, group)) = self.dispatch.indexes(|_, _| true).largest
        {
            self.dispatch.free_index(&self.state, self.now, group);
        }
        for proposal in self.dispatch.tick(&self.state, self.now) {
            if let Proposal::AttemptEnded { ended, .. } = &proposal {
                let lease = self.model.messages[&ended.seq].lease.expect("only a lease ends");
                assert!(
                    lease.deadline <= self.now,
                    "{} is hidden for as long as was asked for",
                    ended.seq
                );
                let is_first = lease.pull.has_receipts && ended.attempts == 1;
                assert_eq!(
                    ended.began_at,
                    if is_first { lease.began_at } else { 0 },
                    "the time of the first receipt is written"
                );
            }
            // A message expires by its own time to live, whatever waits before it.
            if let Proposal::DeadLetter(dead_letter) = &proposal
                && dead_letter.reason != Reason::Expired
            {
                assert!(
                    !self.model.would_overtake(dead_letter.seq, false),
                    "the dead letters of a run keep its order"
                );
            }
            self.propose(proposal);
        }
        let is_over = |message: &Message| {
            message.lease.is_some_and(|lease| !lease.is_ending && lease.deadline <= self.now)
        };
        for seq in self
            .model
            .messages
            .iter()
            .filter(|(_, message)| is_over(message))
            .map(|(seq, _)| *seq)
            .collect::<Vec<_>>()
        {
            assert!(self.model.would_overtake(seq, true), "the lease of {seq} ends at its time");
            let lease = self
                .model
                .messages
                .get_mut(&seq)
                .and_then(|message| message.lease.as_mut())
                .expect("just found");
            lease.deadline = self.now + ORDER_WAIT_MS;
            self.note("a dead letter waits for its run", true);
        }
    }

    fn intervene(&mut self) {
        self.commit();
        let seqs: Vec<_> = self.model.messages.keys().copied().take(6).collect();
        let Some(&seq) = self.dice.pick(&seqs) else { return };
        let intervention = *self
            .dice
            .pick(&[Intervention::Retry, Intervention::Drop, Intervention::Reject("no")])
            .expect("there are three");
        if let Ok(proposal) =
            self.dispatch.intervene(&self.state, self.now, GROUP, seq, intervention)
        {
            self.propose(proposal);
            self.commit();
            self.model.messages.entry(seq).and_modify(|message| message.hidden_until = 0);
        }
    }

    fn administer(&mut self) {
        self.commit();
        let queue = self.state.queue(QUEUE).expect("created first");
        let body = match self.dice.below(10) {
            0 => Body::Sought { queue: QUEUE, group: GROUP.group, to: queue.first_seq() },
            1 => Body::Purged {
                queue: QUEUE,
                to: queue.first_seq() + self.dice.below(4),
                delayed_to: 0,
            },
            2 => Body::TtlExtended { queue: QUEUE, ttl_ms: self.dice.within(1, 120) },
            3..6 => {
                self.model.names_target ^= true;
                let dead_letter_queue =
                    if self.model.names_target { "failed" } else { "" }.to_owned();
                Body::QueueUpdated {
                    queue: QUEUE,
                    options: QueueOptions { dead_letter_queue, ..queue.options.clone() },
                }
            }
            _ => {
                self.model.has_target ^= true;
                let delete = self
                    .state
                    .queue_named("failed")
                    .map(|target| Body::QueueDeleted { queue: target.id });
                delete.unwrap_or_else(|| {
                    self.state.create_queue("failed", QueueOptions::for_new_queues())
                })
            }
        };
        self.commit_alone(body);
    }

    fn propose(&mut self, proposal: Proposal) {
        let (seq, body) = match &proposal {
            Proposal::Leased(leased) => {
                for (seq, stored) in &leased.leases {
                    let would_overtake = self.model.would_overtake(*seq, false);
                    let lease = self
                        .model
                        .messages
                        .get_mut(seq)
                        .and_then(|message| message.lease.as_mut())
                        .expect("a lease is stored");
                    let waits = would_overtake && stored.deadline == self.now + ORDER_WAIT_MS;
                    assert!(
                        stored.deadline == lease.deadline || waits,
                        "{seq} is stored with its deadline"
                    );
                    lease.deadline = stored.deadline;
                }
                return self.enter(Body::Leased((**leased).clone()));
            }
            Proposal::Settle { seq, .. } => (
                *seq,
                Some(Body::Settle(Settle { queue: QUEUE, group: GROUP.group, seqs: vec![*seq] })),
            ),
            Proposal::AttemptEnded { ended, .. } => (
                ended.seq,
                Some(Body::AttemptEnded(AttemptEnded {
                    queue: QUEUE,
                    group: GROUP.group,
                    ended: vec![*ended],
                })),
            ),
            Proposal::DeadLetter(dead_letter) => (dead_letter.seq, None),
            other => panic!("nothing leads to {other:?}"),
        };
        let message = self
            .model
            .messages
            .get_mut(&seq)
            .expect("a proposal is about a message that is not settled");
        if let Some(lease) = &mut message.lease {
            lease.is_ending = true;
        }
        message.is_leaving |= match proposal {
            Proposal::DeadLetter(dead_letter) => dead_letter.reason == Reason::Expired,
            other => matches!(other, Proposal::Settle { .. }),
        };
        match body {
            Some(body) => self.enter(body),
            None => {
                let mut payload = Vec::new();
                let origin =
                    Origin::Failed { queue: QUEUE, group: Some(GROUP.group), seqs: vec![seq] };
                let head =
                    ItemHead { size: 10, properties: Properties::PLAIN, due: 0, dedup: None };
                ItemWriter::begin_moved(&mut payload, self.now, &origin).item(
                    &mut payload,
                    head,
                    |out| out.extend(&self.stored[&seq]),
                );
                self.log.batch.push((MOVED_KIND, payload));
            }
        }
    }

    fn enter(&mut self, body: Body) {
        self.log.batch.push(encode(self.now, body));
    }

    fn commit_alone(&mut self, body: Body) {
        self.enter(body);
        self.commit();
    }

    /// Applies an entry to the model.
    fn follow(&mut self, entry: &Entry, payload: &[u8], applied: &Applied) {
        let stored_form =
            |range: &std::ops::Range<u32>| &payload[range.start as usize..range.end as usize];
        let messages = &mut self.model.messages;
        match (&entry.body, applied) {
            (Body::Publish(publish), Applied::Published { first, .. }) => {
                for (seq, item) in (*first..).zip(&publish.items) {
                    // The attachment round-trips, and the rest is the stored form of the message
                    // without one.
                    let mut plain = Vec::new();
                    field_varint(&mut plain, 7, entry.now);
                    assert_eq!(
                        split_attachment(stored_form(&item.stored)),
                        (&attachment_of(entry.now)[..], &plain[..])
                    );
                    self.stored.insert(seq, stored_form(&item.stored).to_vec());
                    messages.insert(seq, Message::new(item.properties));
                }
            }
            (Body::Settle(settle), _) => {
                messages.remove(&settle.seqs[0]);
            }
            (Body::AttemptEnded(AttemptEnded { ended, .. }), _) => {
                if let Some(message) = messages.get_mut(&ended[0].seq) {
                    message.attempt_ended(&ended[0]);
                }
            }
            (
                Body::Moved(moved),
                Applied::Moved { origin: Origin::Failed { seqs, .. }, to, first, .. },
            ) => {
                let message =
                    messages.remove(&seqs[0]).expect("a message becomes a dead letter once");
                if message.stored.is_some() && message.ended + 1 >= self.model.max_deliveries {
                    self.model
                        .dead_lettered
                        .extend(message.last.map(|receipt| (receipt, *to, *first)));
                }

                assert_eq!(
                    stored_form(&moved.items[0].stored),
                    self.stored[&seqs[0]],
                    "a dead letter keeps its attachment"
                );

                let target = self.state.queue(*to).expect("it has got the message");
                let name = self.model.dead_letter_queue();
                assert_eq!((&*target.name, target.messages().get(*first).is_some()), (name, true));
                self.note(name, true);
                self.note(
                    "the named queue is missing",
                    self.model.names_target && !self.model.has_target,
                );
            }
            (Body::Leased(leased), _) => {
                for (seq, stored) in &leased.leases {
                    let Some(message) = messages.get_mut(seq) else { continue };
                    message.stored =
                        message.lease.map(|lease| Lease { deadline: stored.deadline, ..lease });
                    // A later request may have shortened it already.
                    message.hidden_until = message
                        .lease
                        .filter(|lease| !lease.is_ending)
                        .map_or(0, |lease| lease.deadline.min(stored.deadline));
                }
            }
            (Body::TtlExtended { ttl_ms, .. }, _) => {
                let queue = self.state.queue(QUEUE).expect("created first");
                for (seq, Message { properties, .. }) in messages {
                    let facts = queue.messages().get(*seq).expect("it is not settled");
                    if properties.expires_at > entry.now {
                        properties.expires_at = properties.expires_at.max(facts.at + ttl_ms);
                    }
                    assert_eq!(
                        facts.properties, *properties,
                        "only a message that is still to expire gets a later expiry"
                    );
                }
            }
            (Body::Purged { to, .. }, _) => *messages = messages.split_off(to),
            (Body::Sought { .. }, _) => {
                for message in messages.values_mut() {
                    *message = Message::new(message.properties);
                }
                self.model.dead_lettered.clear();
                self.model.void.clone_from(&self.receipts);
            }
            _ => {}
        }
    }

    /// Another node becomes the leader. It has applied the same entries, plus a prefix of the
    /// former leader's last proposals.
    fn fail_over(&mut self) {
        let committed = self.dice.below(self.log.batch.len() as u64 + 1);
        self.log.batch.truncate(usize::try_from(committed).expect("a batch is small"));
        self.commit();
        self.restart();
    }

    /// Every message ends, as a dead letter at the latest.
    fn drain(&mut self) {
        for _ in 0..1_000 {
            self.now += 40;
            self.tick();
            self.commit();
            if self.model.messages.is_empty() {
                return assert_eq!(
                    self.state.queue(QUEUE).expect("created first").stored_messages(),
                    0
                );
            }
            self.pull(true);
        }
        panic!("messages are left: {:?}", self.model.messages);
    }

    fn note(&mut self, what: &str, has_happened: bool) {
        if has_happened && !self.happened.contains(what) {
            self.happened.insert(what.to_owned());
        }
    }
}

impl Scenario for World {
    type Written = Record;

    fn state_and_log(&mut self) -> (&mut State, &mut Log<Record>) {
        (&mut self.state, &mut self.log)
    }

    fn apply(&mut self, entry: Entry, (_, payload): Record) {
        let applied = self.state.apply(entry.clone());
        self.dispatch.applied(&self.state, self.now, &applied);
        self.follow(&entry, &payload, &applied);
    }

    fn after_batch(&mut self) {
        self.state.check_invariants();
    }

    /// The whole batch is lost. [`World::fail_over`] covers a partial one.
    fn before_crash(&mut self) {}

    fn check_recovered(&mut self) {
        let queue = self.state.queue(QUEUE).expect("created first");
        for seq in self.model.messages.keys() {
            assert!(queue.messages().has(*seq), "unsettled message {seq} survives a crash");
        }
    }

    fn restart(&mut self) {
        self.now += self.dice.within(1, 10);
        self.model.restart(self.now);
        self.note(
            "a lease outlives its epoch",
            self.model.messages.values().any(|message| message.hidden_until > self.now),
        );
        self.commit_alone(Body::Epoch { epoch: self.state.epoch() + 1 });
        self.dispatch = Dispatch::beginning_at(&self.state, 1, self.now);
    }
}

#[test]
fn receipts_settle_only_their_own_deliveries_and_runs_keep_their_order() {
    seeds::run("receipts", SEEDS, 13, World::run);
}
