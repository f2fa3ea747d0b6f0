//! The guarantees of a stream, as its consumers see them. A group with one worker and a reader
//! without a group each build a projection, while the worker is deployed and killed, the shard
//! crashes, another group's dead letters are redriven, and retention deletes events.
//!
//! Neither sees a redriven copy or an event out of order, and every event that they miss is
//! reported to them.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use qwerq_core::dispatch::{Bounds, GroupKey, Subscribe};
use qwerq_core::entry::{
    AttemptEnded, ItemHead, ItemWriter, MOVED_KIND, Origin, PUBLISH_KIND, Settle,
};
use qwerq_core::options::{Mode, RedriveScope};
use qwerq_core::{
    Applied, Body, Delivery, Dispatch, Entry, GroupId, Millis, Properties, Proposal, Queue,
    QueueId, QueueOptions, Seq, SessionId, State, SubscriptionKey,
};

use crate::harness::{Log, Record, Scenario, encode, seeds};
use crate::random::Random;

const SEEDS: u64 = 150;
const STEPS: u64 = 250;
const STREAM: QueueId = QueueId(0);
const VIEW: GroupKey = GroupKey { queue: STREAM, group: GroupId(0) };
const MAIL: GroupId = GroupId(1);
const READER: SubscriptionKey = SubscriptionKey { session: SessionId(1), number: 1 };

struct World {
    dice: Random,
    now: Millis,
    state: State,
    dispatch: Dispatch,
    log: Log<Record>,
    /// The positions of the published events.
    events: BTreeSet<Seq>,
    worker: SubscriptionKey,
    /// The worker's messages, in the order of their arrival.
    prefetched: VecDeque<Delivery>,
    /// How often each message was released in this epoch.
    releases: BTreeMap<Seq, u32>,
    /// The position after the last event that the worker has handled.
    handled_below: Seq,
    /// The events that were deleted before the worker's group had settled them, in this epoch.
    missed: u64,
    /// The position at which the reader resumes.
    read_below: Seq,
    happened: BTreeSet<&'static str>,
}

const HEAD: ItemHead = ItemHead { size: 1, properties: Properties::PLAIN, due: 0, dedup: None };

impl World {
    fn run(seed: u64) -> BTreeSet<&'static str> {
        let state = State::default();
        let mut world = World {
            dice: Random::new(seed),
            now: 1_000_000,
            dispatch: Dispatch::new(&state, 1),
            state,
            log: Log::default(),
            events: BTreeSet::new(),
            worker: READER,
            prefetched: VecDeque::new(),
            releases: BTreeMap::new(),
            handled_below: 0,
            missed: 0,
            read_below: 0,
            happened: BTreeSet::new(),
        };
        let options = QueueOptions {
            mode: Mode::Stream,
            redrive_scope: RedriveScope::Group,
            ..QueueOptions::for_new_queues()
        };
        world.commit_alone(world.state.create_queue("events", options));
        world.commit_alone(world.state.create_group(STREAM, "view", 0));
        world.commit_alone(world.state.create_group(STREAM, "mail", 0));

        world.crash();
        for _ in 0..STEPS {
            match world.dice.below(100) {
                0..20 => world.publish(),
                20..50 => world.handle(),
                50..60 => world.commit(),
                60..68 => world.now += world.dice.within(0, 4_000),
                68..78 => world.replace_worker(),
                78..84 => world.redrive(),
                84..90 => world.read(),
                90..93 => world.checkpoint(),
                93..97 => world.crash(),
                97..99 => world.delete_oldest(),
                _ => world.rebuild(),
            }
            world.deliver();
        }

        while world.stream().lag(&world.stream().groups()[&VIEW.group]) > 0 {
            assert!(world.now < 3_000_000, "the worker is stuck");
            world.now += 1_000;
            world.deliver();
            world.handle();
            world.commit();
        }
        world.happened
    }

    fn stream(&self) -> &Queue {
        self.state.queue(STREAM).expect("it is created first")
    }

    fn commit_alone(&mut self, body: Body) {
        self.log.batch.push(encode(self.now, body));
        self.commit();
    }

    fn propose(&mut self, proposals: impl IntoIterator<Item = Proposal>) {
        let GroupKey { queue, group } = VIEW;
        for proposal in proposals {
            let body = match proposal {
                Proposal::Settle { seq, .. } => {
                    Body::Settle(Settle { queue, group, seqs: vec![seq] })
                }
                Proposal::AttemptEnded { ended, .. } => {
                    Body::AttemptEnded(AttemptEnded { queue, group, ended: vec![ended] })
                }
                other => panic!("unexpected {other:?}"),
            };
            self.log.batch.push(encode(self.now, body));
        }
    }

    fn publish(&mut self) {
        let mut payload = Vec::new();
        let mut writer = ItemWriter::begin_publish(&mut payload, self.now, STREAM, 2);
        for _ in 0..2 {
            writer.item(&mut payload, HEAD, |out| out.push(0));
        }
        self.log.batch.push((PUBLISH_KIND, payload));
    }

    /// Runs the timers, and fills the worker's prefetch.
    fn deliver(&mut self) {
        // A shortage of memory may cost a group its index at any time.
        if self.now.is_multiple_of(7)
            && let Some((_, group)) = self.dispatch.indexes(|_, _| true).largest
        {
            self.dispatch.free_index(&self.state, self.now, group);
        }
        let proposals = self.dispatch.tick(&self.state, self.now);
        self.propose(proposals);
        for entry in self.dispatch.take_claimable(self.now) {
            self.log.batch.push(encode(self.now, Body::Claimable(entry)));
        }
        while let Some(delivery) =
            self.dispatch.next_delivery(&self.state, self.now, &mut |_, _| true)
        {
            self.prefetched.push_back(delivery);
        }

        self.state.check_invariants();
        self.dispatch.check_invariants(&self.state);
        assert_eq!(self.dispatch.group_stats(VIEW).gaps.skipped, self.missed, "gaps are counted");
    }

    /// Handles the worker's next message. It may repeat earlier events, but then all that follow.
    fn handle(&mut self) {
        let Some(Delivery { seq, lease_id, attempt, .. }) = self.prefetched.pop_front() else {
            return;
        };
        assert!(self.events.contains(&seq), "the worker gets the copy {seq}");
        let due = self.events.range(self.handled_below.max(self.stream().first_seq())..).next();
        assert!(due.is_none_or(|due| seq <= *due), "{seq} overtakes {due:?}");
        self.note("an event is repeated", seq < self.handled_below);
        self.note("an interrupted event is handled", attempt > 1);

        self.handled_below = seq + 1;
        let ack = self.dispatch.ack(self.worker.session, lease_id);
        self.propose(ack);
    }

    fn connect(&mut self) {
        self.worker.session.0 += 1;
        let subscribe = Subscribe {
            group: VIEW,
            bounds: Bounds { messages: self.dice.within_u32(1, 6), bytes: u64::MAX },
            concurrency: 1,
            visibility_timeout_ms: 3_600_000,
        };
        self.dispatch.subscribe(self.worker, &subscribe).expect("the connection is new");
        self.dispatch.allow_claims(self.now, self.worker);
    }

    /// Releases the worker's messages. Retention may have ended some of their leases.
    fn release_all(&mut self) {
        for delivery in self.prefetched.drain(..) {
            *self.releases.entry(delivery.seq).or_default() += 1;
            _ = self.dispatch.release(self.worker.session, delivery.lease_id);
        }
    }

    /// Ends the worker in one of the ways of real clients, and starts its successor at once.
    fn replace_worker(&mut self) {
        // A message that fails or is released a fourth time loses its place.
        let may_fail = self.prefetched.iter().all(|delivery| delivery.attempt < 4);
        let may_release = self.prefetched.iter().all(|it| self.releases.get(&it.seq) != Some(&3));
        let session = self.worker.session;
        let way = self.dice.below(if may_fail { 5 } else { 3 });
        match way {
            0 if may_release => self.release_all(),
            1 => _ = self.dispatch.unsubscribe(self.worker, false),
            2 | 3 if may_release => {
                self.dispatch.unsubscribe(self.worker, true);
                let cancelled = if way == 3 { self.prefetched.pop_front() } else { None };
                self.release_all();
                if let Some(Delivery { lease_id, .. }) = cancelled {
                    let nack =
                        self.dispatch.nack(&self.state, self.now, session, lease_id, Some(0), "");
                    self.propose(nack);
                }
            }
            _ => {}
        }

        let proposals = self.dispatch.disconnect(&self.state, self.now, session, way != 4);
        self.propose(proposals);
        self.prefetched.clear();
        self.connect();
    }

    /// Dead-letters the next message of the group `mail`, and redrives it.
    fn redrive(&mut self) {
        self.commit();
        let seq = self.stream().groups()[&MAIL].ack_floor();
        let copy = self.stream().next_seq();
        if seq == copy {
            return;
        }
        self.move_message(&Origin::Failed { queue: STREAM, group: Some(MAIL), seqs: vec![seq] });
        let dlq = self.state.queue_named("events.dlq").expect("it has the dead letter");
        let seqs = vec![dlq.first_seq()];
        self.move_message(&Origin::Redriven { from: dlq.id, seqs, to: STREAM, only: Some(MAIL) });
        assert!(!self.stream().groups()[&MAIL].is_settled(copy), "its group gets the copy");
    }

    fn move_message(&mut self, origin: &Origin) {
        let mut payload = Vec::new();
        ItemWriter::begin_moved(&mut payload, self.now, origin)
            .item(&mut payload, HEAD, |out| out.push(0));
        self.log.batch.push((MOVED_KIND, payload));
        self.commit();
    }

    /// Resumes the reader for a few messages.
    fn read(&mut self) {
        let credit = Bounds { messages: self.dice.within_u32(1, 8), bytes: u64::MAX };
        self.dispatch.read(READER, STREAM, self.read_below, credit).expect("it was closed");
        while let Some(reading) = self.dispatch.next_reading(&self.state, &mut |_, _| true) {
            let due = self.events.range(self.read_below.max(self.stream().first_seq())..).next();
            assert_eq!(Some(&reading.seq), due, "the reader gets the next stored event");
            let missed = self.events.range(self.read_below..reading.seq).count() as u64;
            assert_eq!(reading.skipped, missed, "the reader learns how many events it has missed");

            self.note("the reader has a gap", missed > 0);
            self.note("the reader passes a copy", reading.seq > self.read_below + missed);
            self.read_below = reading.seq + 1;
        }
        self.dispatch.unsubscribe(READER, false);
    }

    fn delete_oldest(&mut self) {
        self.commit();
        let to = self.stream().first_seq() + self.dice.within(1, 12);
        let view = &self.stream().groups()[&VIEW.group];
        self.missed += self.events.range(..to).filter(|seq| !view.is_settled(**seq)).count() as u64;
        self.note("the group has a gap", self.missed > 0);
        self.commit_alone(Body::Floor { queue: STREAM, to });
    }

    /// Replays the stream for the worker's group.
    fn rebuild(&mut self) {
        self.commit();
        let stream = self.stream();
        let view = &stream.groups()[&VIEW.group];
        let stored = self.events.range(stream.first_seq()..).count() as u64;
        assert_eq!(stream.effect_of_seek(view, 0).repeated, stored - stream.lag(view));

        self.commit_alone(Body::Sought { queue: STREAM, group: VIEW.group, to: 0 });
        self.prefetched.clear();
        self.handled_below = 0;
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
        if let Applied::Published { first, count, .. } = applied {
            self.events.extend(first..first + u64::from(count));
        }
    }

    fn before_crash(&mut self) {
        let count = self.dice.within(0, self.log.batch.len() as u64);
        let durable = self.log.batch.drain(..usize::try_from(count).expect("a length")).collect();
        self.apply_batch(durable);
    }

    fn check_recovered(&mut self) {
        for seq in 0..self.stream().next_seq() {
            assert_ne!(self.stream().is_hidden_copy(seq), self.events.contains(&seq), "{seq}");
        }
    }

    /// The worker either died with the broker, or claims its messages to release them.
    fn restart(&mut self) {
        self.dispatch = Dispatch::new(&State::default(), 1);
        self.commit_alone(Body::Epoch { epoch: self.state.epoch() + 1 });
        self.dispatch = Dispatch::beginning_at(&self.state, 1, self.now);
        self.missed = 0;
        self.releases.clear();
        self.note("leases are restored", self.dispatch.in_flight() > 0);

        self.connect();
        if self.dice.one_in(2) {
            self.prefetched.clear();
        }
        for delivery in &self.prefetched {
            _ = self.dispatch.claim(self.now, self.worker, delivery.lease_id, |_| true);
        }
        self.release_all();
    }
}

#[test]
fn projections_see_the_published_events_in_order_and_no_gap_is_silent() {
    seeds::run("streams", SEEDS, 6, World::run);
}
