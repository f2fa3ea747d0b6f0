//! Key runs. Two batch handlers with runs and one ordinary consumer share a group. They settle their
//! messages in any order and in every way, while leases time out, connections end, the shard
//! crashes and messages are purged.
//!
//! Only one consumer holds a key, and it receives the key's messages in order and without gaps. No
//! message is settled or spends an attempt while an earlier one of its key may still come again. A nack
//! drops a message only if its delivery was marked as the last attempt.

use std::collections::BTreeSet;

use qwerq_core::dispatch::{
    Batching, Bounds, GroupKey, HeldSettlement, Intervention, Outcome, RunTurn, Subscribe,
};
use qwerq_core::entry::{AttemptEnded, ItemHead, ItemWriter, PUBLISH_KIND, Settle};
use qwerq_core::options::OnFailure;
use qwerq_core::{
    Body, Delivery, Dispatch, Entry, GroupId, Millis, Priority, Properties, Proposal, Queue,
    QueueId, QueueOptions, Seq, SessionId, State, SubscriptionKey,
};

use crate::harness::{Log, Record, Scenario, encode, seeds};
use crate::random::Random;

const SEEDS: u64 = 200;
const STEPS: u64 = 250;
const QUEUE: QueueId = QueueId(0);
const GROUP: GroupKey = GroupKey { queue: QUEUE, group: GroupId(0) };
const OUTCOMES: [Outcome; 4] = [Outcome::Ack, Outcome::Nack, Outcome::Snooze, Outcome::Reject];

/// The consumers with a lower index take runs.
const BATCHERS: usize = 2;

struct Consumer {
    key: SubscriptionKey,
    /// Its unsettled messages in the order of their arrival. Their leases may have ended.
    held: Vec<Delivery>,
}

struct World {
    dice: Random,
    now: Millis,
    state: State,
    dispatch: Dispatch,
    log: Log<Record>,
    consumers: Vec<Consumer>,
    sessions: u64,
    batch_size: u32,
    /// Whether messages have lanes and priorities.
    has_lanes: bool,
    /// The messages whose settlement was proposed in this epoch.
    settling: BTreeSet<Seq>,
    happened: BTreeSet<&'static str>,
}

impl World {
    fn run(seed: u64) -> BTreeSet<&'static str> {
        let mut world = World::new(seed);
        for _ in 0..STEPS {
            let consumer = usize::try_from(world.dice.below(3)).expect("it is small");
            match world.dice.below(100) {
                0..15 => world.publish(),
                15..33 => world.settle_one(consumer),
                33..48 => world.settle_all(consumer, Outcome::Ack),
                48..53 => world.settle_all(consumer, Outcome::Nack),
                53..56 => world.settle_all(consumer, Outcome::Snooze),
                56..60 => world.release_one(consumer),
                60..78 => world.commit(),
                78..86 => world.now += world.dice.within(0, 3_000),
                86..88 => world.extend_one(consumer),
                88..92 => world.reconnect(consumer),
                92..94 => world.checkpoint(),
                94..97 => world.crash(),
                97..99 => world.intervene(consumer),
                _ => world.purge(),
            }
            world.deliver();
        }

        while world.queue().lag(&world.queue().groups()[&GROUP.group]) > 0 {
            assert!(world.now < 3_000_000, "a key is stuck");
            world.now += 1_000;
            world.deliver();
            for consumer in 0..world.consumers.len() {
                world.settle_all(consumer, Outcome::Ack);
            }
            world.commit();
        }
        world.happened
    }

    fn new(seed: u64) -> World {
        let mut dice = Random::new(seed);
        let on_failure = if dice.one_in(4) { OnFailure::RetryForever } else { OnFailure::Drop };
        let options = QueueOptions {
            on_failure,
            max_deliveries: dice.within_u32(1, 4),
            retry_backoff_first_ms: 100,
            retry_backoff_max_ms: 1_000,
            max_in_flight: if dice.one_in(5) { 5 } else { 0 },
            lane_max_in_flight: if dice.one_in(5) { 3 } else { 0 },
            ..QueueOptions::for_new_queues()
        };

        let state = State::default();
        let unconnected = SubscriptionKey { session: SessionId(0), number: 1 };
        let mut world = World {
            batch_size: dice.within_u32(2, 8),
            has_lanes: dice.one_in(3),
            dice,
            now: 1_000_000,
            dispatch: Dispatch::new(&state, 1),
            state,
            log: Log::default(),
            consumers: (0..3).map(|_| Consumer { key: unconnected, held: Vec::new() }).collect(),
            sessions: 0,
            settling: BTreeSet::new(),
            happened: BTreeSet::new(),
        };
        world.commit_alone(world.state.create_queue("events", options));
        world.commit_alone(world.state.create_group(QUEUE, "view", 0));
        world.crash();
        world
    }

    fn queue(&self) -> &Queue {
        self.state.queue(QUEUE).expect("it is created first")
    }

    /// Returns the unsettled messages that have the ordering key of `seq`, in order.
    fn of_same_key(&self, seq: Seq) -> Vec<Seq> {
        let queue = self.queue();
        let group = &queue.groups()[&GROUP.group];
        let key_of = |seq| queue.messages().get(seq).map_or(0, |meta| meta.properties.key);
        let key = key_of(seq);
        (group.ack_floor()..queue.next_seq())
            .filter(|other| key != 0 && !group.is_settled(*other) && key_of(*other) == key)
            .collect()
    }

    fn commit_alone(&mut self, body: Body) {
        self.log.batch.push(encode(self.now, body));
        self.commit();
    }

    /// Checks that the proposals keep the order of their keys, and logs them.
    fn propose(&mut self, proposals: impl IntoIterator<Item = Proposal>) {
        for proposal in proposals {
            let seq = self.write(proposal);
            let mut earlier = self.of_same_key(seq).into_iter().filter(|other| *other < seq);
            let overtaken = earlier.find(|other| !self.settling.contains(other));
            assert_eq!(overtaken, None, "{seq} is settled or fails before an earlier message");
        }
    }

    /// Logs a proposal, and returns its message.
    fn write(&mut self, proposal: Proposal) -> Seq {
        let GroupKey { queue, group } = GROUP;
        let (seq, body) = match proposal {
            Proposal::Settle { seq, .. } => {
                self.settling.insert(seq);
                (seq, Body::Settle(Settle { queue, group, seqs: vec![seq] }))
            }
            Proposal::AttemptEnded { ended, .. } => {
                (ended.seq, Body::AttemptEnded(AttemptEnded { queue, group, ended: vec![ended] }))
            }
            other => panic!("unexpected {other:?}"),
        };
        self.log.batch.push(encode(self.now, body));
        seq
    }

    fn publish(&mut self) {
        let mut payload = Vec::new();
        let count = usize::try_from(self.dice.within(1, 6)).expect("it is small");
        let mut writer = ItemWriter::begin_publish(&mut payload, self.now, QUEUE, count);
        for _ in 0..count {
            let mut properties = Properties { key: self.dice.below(4), ..Properties::PLAIN };
            if self.has_lanes {
                properties.lane = self.dice.below(3);
                if self.dice.one_in(4) {
                    properties.priority = Priority::MAX;
                }
            }
            let head = ItemHead { size: 1, properties, due: 0, dedup: None };
            writer.item(&mut payload, head, |out| out.push(0));
        }
        self.log.batch.push((PUBLISH_KIND, payload));
    }

    /// Runs the timers, and fills the consumers' prefetch. Some payloads must be loaded first.
    fn deliver(&mut self) {
        // A shortage of memory may cost a group its index at any time.
        if self.dice.one_in(20) {
            self.dispatch.free_index(&self.state, self.now, GROUP);
        }
        let proposals = self.dispatch.tick(&self.state, self.now);
        self.propose(proposals);
        self.settle_held();
        for entry in self.dispatch.take_claimable(self.now) {
            self.log.batch.push(encode(self.now, Body::Claimable(entry)));
        }

        for consumer in &self.consumers {
            self.dispatch.unthrottle(consumer.key.session);
        }
        self.dispatch.payloads_ready(QUEUE);
        let cold = self.dice.below(40);
        while let Some(delivery) =
            self.dispatch.next_delivery(&self.state, self.now, &mut |_, seq| seq % 40 != cold)
        {
            self.receive(delivery);
        }

        let blocked = self.dispatch.take_blocked();
        self.note("a batch handler is blocked", !blocked.is_empty());
        let ordinary = self.consumers[BATCHERS].key;
        assert!(!blocked.contains(&ordinary), "only batch handlers are reported as blocked");
        self.state.check_invariants();
        self.dispatch.check_invariants(&self.state);
    }

    /// Checks that a delivery begins or continues the only run of its key.
    fn receive(&mut self, delivery: Delivery) {
        let Delivery { seq, follows, subscription, attempt, .. } = delivery;
        let index = self.consumers.iter().position(|consumer| consumer.key == subscription);
        let index = index.expect("only open subscriptions receive messages");
        let (earlier, later): (Vec<_>, Vec<_>) =
            self.of_same_key(seq).into_iter().filter(|it| *it != seq).partition(|it| *it < seq);

        assert_eq!(follows, earlier.last().copied(), "{seq} follows its predecessor");
        assert!(earlier.len() < self.batch_size as usize, "the run of {seq} fits into a batch");
        for other in &earlier {
            let holding = self.dispatch.holding(GROUP, *other).expect("a run has no gap");
            assert_eq!(holding.session, subscription.session, "one consumer holds the key");
            assert_eq!((holding.attempt, attempt), (1, 1), "a retry is in no run");
            assert!(index < BATCHERS, "an ordinary consumer gets one message of a key");
        }
        for other in later {
            assert_eq!(self.dispatch.holding(GROUP, other), None, "{other} is ahead of {seq}");
        }

        self.note("a run is as long as a batch", earlier.len() + 1 == self.batch_size as usize);
        self.consumers[index].held.push(delivery);
    }

    fn take_any(&mut self, consumer: usize) -> Option<Delivery> {
        let held = &mut self.consumers[consumer].held;
        let count = Some(held.len() as u64).filter(|count| *count > 0)?;
        Some(held.remove(usize::try_from(self.dice.below(count)).expect("an index")))
    }

    fn settle_one(&mut self, consumer: usize) {
        let outcome = *self.dice.pick(&OUTCOMES).expect("there are some");
        if let Some(delivery) = self.take_any(consumer) {
            self.settle(consumer, &delivery, outcome);
        }
    }

    /// Gives all messages of a consumer the same outcome, as the end of a batch handler does.
    fn settle_all(&mut self, consumer: usize, outcome: Outcome) {
        let mut failed = Vec::new();
        for delivery in std::mem::take(&mut self.consumers[consumer].held) {
            if self.settle(consumer, &delivery, outcome) && outcome == Outcome::Nack {
                let has_failed = |seq: &Seq| Some(*seq) == delivery.follows;
                assert!(!failed.iter().any(has_failed), "{} spends an attempt", delivery.seq);
                failed.push(delivery.seq);
            }
        }
    }

    /// Settles a message as the shard does. Returns whether that has taken effect at once.
    fn settle(&mut self, consumer: usize, delivery: &Delivery, outcome: Outcome) -> bool {
        let is_applied = self.apply_settlement(HeldSettlement {
            session: self.consumers[consumer].key.session,
            lease_id: delivery.lease_id,
            outcome,
            delay_ms: None,
            reason: String::new(),
        });
        if is_applied && outcome == Outcome::Nack && self.settling.contains(&delivery.seq) {
            assert!(delivery.is_last_attempt, "{} is dropped without a last attempt", delivery.seq);
        }
        self.settle_held();
        is_applied
    }

    fn settle_held(&mut self) {
        while let Some(settlement) = self.dispatch.next_due_settlement() {
            let is_applied = self.apply_settlement(settlement);
            self.note("a held settlement takes effect", is_applied);
        }
    }

    fn apply_settlement(&mut self, settlement: HeldSettlement) -> bool {
        let HeldSettlement { session, lease_id: id, outcome, .. } = settlement;
        match self.dispatch.turn_in_run(&self.state, session, id, outcome) {
            RunTurn::Now => {}
            RunTurn::Early => {
                self.dispatch.hold_settlement(settlement);
                return false;
            }
            RunTurn::Released => {
                self.note("an ack behind a failure is released", outcome == Outcome::Ack);
                return false;
            }
        }

        let World { dispatch, state, now, .. } = self;
        let proposal = match outcome {
            Outcome::Ack => dispatch.ack(session, id),
            Outcome::Nack => dispatch.nack(state, *now, session, id, None, ""),
            Outcome::Snooze => dispatch.snooze(state, *now, session, id, Some(500)),
            Outcome::Reject => dispatch.reject(state, *now, session, id, ""),
        };
        let is_applied = proposal.is_ok();
        self.propose(proposal);
        is_applied
    }

    fn release_one(&mut self, consumer: usize) {
        if let Some(delivery) = self.take_any(consumer) {
            _ = self.dispatch.release(self.consumers[consumer].key.session, delivery.lease_id);
        }
    }

    /// Changes the length of one lease, so that the leases of a run time out in any order.
    fn extend_one(&mut self, consumer: usize) {
        let Consumer { key, held } = &self.consumers[consumer];
        if let Some(delivery) = self.dice.pick(held) {
            let length_ms = self.dice.within(1, 20_000);
            _ = self.dispatch.extend(self.now, key.session, delivery.lease_id, length_ms);
        }
    }

    /// Lets an operator retry or drop a message. A drop may pass earlier messages.
    fn intervene(&mut self, consumer: usize) {
        let Some(&Delivery { seq, .. }) = self.dice.pick(&self.consumers[consumer].held) else {
            return;
        };
        self.commit();
        let action = if self.dice.one_in(2) { Intervention::Retry } else { Intervention::Drop };
        match self.dispatch.intervene(&self.state, self.now, GROUP, seq, action) {
            Ok(proposal) if action == Intervention::Drop => _ = self.write(proposal),
            retried => self.propose(retried),
        }
        self.commit();
    }

    fn purge(&mut self) {
        self.commit();
        let to = self.queue().next_seq().min(self.queue().first_seq() + self.dice.within(1, 12));
        self.commit_alone(Body::Floor { queue: QUEUE, to });
    }

    /// Opens a consumer's subscription on a new connection.
    fn connect(&mut self, consumer: usize) {
        self.sessions += 1;
        let key = SubscriptionKey { session: SessionId(self.sessions), number: 1 };
        let subscribe = Subscribe {
            group: GROUP,
            bounds: Bounds { messages: self.dice.within_u32(1, 16), bytes: u64::MAX },
            concurrency: self.dice.within_u32(1, 8),
            visibility_timeout_ms: 5_000,
        };
        self.dispatch.subscribe(key, &subscribe).expect("the connection is new");
        if consumer < BATCHERS {
            self.dispatch.collect_batches(key, Batching { size: self.batch_size, key_runs: true });
        }
        self.dispatch.allow_claims(self.now, key);
        self.consumers[consumer].key = key;
    }

    /// Claims the leases that a consumer had on its previous connection, or forgets them.
    fn claim_or_forget(&mut self, consumer: usize) {
        let Consumer { key, held } = &mut self.consumers[consumer];
        let claims = self.dice.one_in(2);
        held.retain(|it| {
            claims && self.dispatch.claim(self.now, *key, it.lease_id, |_| true).is_ok()
        });
    }

    /// Replaces a connection. The broker may notice the end of the old one only after the claims.
    fn reconnect(&mut self, consumer: usize) {
        let old = self.consumers[consumer].key.session;
        self.connect(consumer);
        self.claim_or_forget(consumer);
        let graceful = self.dice.one_in(2);
        let proposals = self.dispatch.disconnect(&self.state, self.now, old, graceful);
        self.propose(proposals);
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
        let applied = self.state.apply(entry);
        self.dispatch.applied(&self.state, self.now, &applied);
    }

    fn before_crash(&mut self) {
        let count = self.dice.within(0, self.log.batch.len() as u64);
        let durable = self.log.batch.drain(..usize::try_from(count).expect("a length")).collect();
        self.apply_batch(durable);
    }

    /// A restart takes a message with attempts or a stored lease for the holder of its key.
    fn check_recovered(&mut self) {
        for seq in self.queue().groups()[&GROUP.group].attempts().keys() {
            let first = self.of_same_key(*seq).first().copied();
            assert!(first.is_none_or(|first| first == *seq), "{seq} has attempts behind {first:?}");
        }
    }

    fn restart(&mut self) {
        self.dispatch = Dispatch::new(&State::default(), 1);
        self.commit_alone(Body::Epoch { epoch: self.state.epoch() + 1 });
        self.dispatch = Dispatch::beginning_at(&self.state, 1, self.now);
        self.settling.clear();
        self.note("leases are restored", self.dispatch.in_flight() > 0);

        for consumer in 0..self.consumers.len() {
            self.connect(consumer);
            self.claim_or_forget(consumer);
        }
    }
}

#[test]
fn a_run_keeps_its_key_in_order_through_failures_and_crashes() {
    seeds::run("key runs", SEEDS, 5, World::run);
}
