//! [`Fleet`]: simulated workers that run jobs from the core, over links with latency.
//!
//! The workers behave as the clients do, except that they never renew a lease.

use std::collections::{BTreeMap, VecDeque};

use qwerq_core::dispatch::{Bounds, GroupKey, SharedLimit, Subscribe};
use qwerq_core::entry::{AttemptEnded, Cause, ItemHead, ItemWriter, PUBLISH_KIND, Settle};
use qwerq_core::{
    Body, Delivery, Dispatch, Entry, LeaseId, MessageId, Millis, Properties, Proposal, Queue,
    QueueId, QueueOptions, Seq, SessionId, State, SubscriptionKey, UniqueKey, Uniqueness,
};

pub(crate) const HOUR_MS: Millis = 3_600_000;

/// The settings of a worker. It consumes all queues, under a shared limit if there are several.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Settings {
    pub(crate) slots: u32,
    /// The concurrency of each queue's handler.
    pub(crate) concurrency: u32,
    pub(crate) is_adaptive: bool,
    /// The one-way latency.
    pub(crate) latency_ms: Millis,
    /// Whether it fails every job.
    pub(crate) is_broken: bool,
    /// The weight of the first queue. The others have the weight 1.
    pub(crate) first_weight: u32,
}

pub(crate) const WORKER: Settings = Settings {
    slots: 1,
    concurrency: 1,
    is_adaptive: true,
    latency_ms: 0,
    is_broken: false,
    first_weight: 1,
};

struct Worker {
    settings: Settings,
    /// Prefetched messages, and whether to report their start.
    buffered: VecDeque<(Delivery, bool)>,
    /// Started messages, and when they end.
    running: Vec<(Delivery, Millis)>,
    /// The first queue's balance in the weighted round-robin against the others.
    credit: i64,
}

impl Worker {
    /// Returns the position of the buffered message that starts next.
    fn choose(&mut self) -> Option<usize> {
        let oldest = |of_first: bool| {
            self.buffered
                .iter()
                .position(|(job, _)| (job.queue.0 == 0) == of_first && self.can_start(job.queue))
        };
        let weight = i64::from(self.settings.first_weight);
        match (oldest(true), oldest(false)) {
            (Some(first), Some(other)) if weight == 1 => Some(first.min(other)),
            (Some(first), Some(_)) if self.credit + weight >= 1 - self.credit => {
                self.credit -= 1;
                Some(first)
            }
            (Some(_), Some(other)) => {
                self.credit += weight;
                Some(other)
            }
            (first, other) => first.or(other),
        }
    }

    fn can_start(&self, queue: QueueId) -> bool {
        let of_queue = self.running.iter().filter(|(job, _)| job.queue == queue).count();
        self.running.len() < self.settings.slots as usize
            && of_queue < self.settings.concurrency as usize
    }
}

enum Frame {
    Message(Delivery, bool),
    Recall(LeaseId),
    Begun(LeaseId),
    Release(LeaseId),
    Settle(LeaseId),
}

pub(crate) struct Fleet {
    pub(crate) now: Millis,
    pub(crate) dispatch: Dispatch,
    /// Every delivery that a handler has started, in order.
    pub(crate) started: Vec<Delivery>,
    /// The longest time that a worker could have started a job that waited.
    pub(crate) longest_idle_ms: Millis,
    /// How many crashes in a row have cut off each job.
    crashes: BTreeMap<(QueueId, Seq), u32>,
    /// How long a settlement takes to become durable.
    pub(crate) commit_ms: Millis,
    /// The settlements that are being written, by the time at which they are applied.
    committing: BTreeMap<Millis, Vec<Proposal>>,
    state: State,
    groups: Vec<GroupKey>,
    /// The duration and the unique key of each unfinished job.
    jobs: BTreeMap<(QueueId, Seq), (Millis, Option<u64>)>,
    workers: BTreeMap<SessionId, Worker>,
    sessions: u64,
    in_transit: BTreeMap<Millis, Vec<(SessionId, Frame)>>,
    /// When a handler last started, or none could have.
    busy_at: Millis,
}

impl Fleet {
    pub(crate) fn new(queues: u32) -> Fleet {
        Fleet::with_options(queues, &QueueOptions::for_new_queues())
    }

    pub(crate) fn with_options(queues: u32, options: &QueueOptions) -> Fleet {
        Fleet::with_queues(&vec![options.clone(); queues as usize])
    }

    pub(crate) fn with_queues(queues: &[QueueOptions]) -> Fleet {
        let mut state = State::default();
        let mut groups = Vec::new();
        for (options, queue) in queues.iter().zip((0..).map(QueueId)) {
            let options = QueueOptions { max_deliveries: 1_000, ..options.clone() };
            state.apply(Entry {
                now: 1,
                body: state.create_queue(&format!("q{}", queue.0), options),
            });
            state.apply(Entry { now: 1, body: state.create_group(queue, "g", 0) });
            let group =
                state.queue(queue).and_then(|queue| queue.group("g")).expect("just created").id;
            groups.push(GroupKey { queue, group });
        }

        Fleet {
            now: 1,
            dispatch: Dispatch::new(&state, 1),
            started: Vec::new(),
            longest_idle_ms: 0,
            crashes: BTreeMap::new(),
            commit_ms: 0,
            committing: BTreeMap::new(),
            state,
            groups,
            jobs: BTreeMap::new(),
            workers: BTreeMap::new(),
            sessions: 0,
            in_transit: BTreeMap::new(),
            busy_at: 1,
        }
    }

    pub(crate) fn queue(&self, queue: u32) -> &Queue {
        self.state.queue(QueueId(queue)).expect("the fleet has this queue")
    }

    /// Returns the number of leases on a queue.
    pub(crate) fn leased(&self, queue: usize) -> usize {
        self.dispatch.holdings(self.groups[queue]).count()
    }

    pub(crate) fn start(&mut self, settings: Settings) -> SessionId {
        self.sessions += 1;
        let session = SessionId(self.sessions);
        for (number, group) in (1..).zip(&self.groups) {
            let key = SubscriptionKey { session, number };
            let weight = if number == 1 { settings.first_weight } else { 1 };
            let reserve = if weight > 1 { 2 * settings.concurrency + weight } else { 0 };
            let subscribe = Subscribe {
                group: *group,
                bounds: Bounds { messages: reserve.max(32), bytes: u64::MAX },
                concurrency: settings.concurrency,
                visibility_timeout_ms: HOUR_MS,
            };
            self.dispatch.subscribe(key, &subscribe).expect("the connection is new");
            if settings.is_adaptive {
                self.dispatch.adapt(key);
            }
            self.dispatch.follow_controls(&self.state, self.now, key);
            let shared = SharedLimit { id: 1, slots: settings.slots, weight };
            self.dispatch.count_slots(key, (self.groups.len() > 1).then_some(shared));
        }

        self.workers.insert(
            session,
            Worker { settings, buffered: VecDeque::new(), running: Vec::new(), credit: 0 },
        );
        session
    }

    pub(crate) fn crash(&mut self, session: SessionId) {
        self.workers.remove(&session);
        for proposal in self.dispatch.disconnect(&self.state, self.now, session, false) {
            self.commit(proposal);
        }
    }

    /// Publishes one job for each duration.
    pub(crate) fn publish(&mut self, queue: u32, durations: &[Millis]) {
        for duration_ms in durations {
            self.jobs.insert((QueueId(queue), self.queue(queue).next_seq()), (*duration_ms, None));
            let mut payload = Vec::new();
            let head = ItemHead { size: 1, properties: Properties::PLAIN, due: 0, dedup: None };
            ItemWriter::begin_publish(&mut payload, self.now, QueueId(queue), 1).item(
                &mut payload,
                head,
                |out| out.push(0),
            );
            self.apply(Entry::decode(PUBLISH_KIND, &payload).expect("just encoded"));
        }
    }

    /// Publishes a job with a unique key to the first queue, unless it is a duplicate.
    pub(crate) fn publish_unique(&mut self, key: u64, duration_ms: Millis) {
        let queue = self.queue(0);
        let hash = UniqueKey::of(&key.to_string()).expect("it is not empty");
        if let Some(holder) = self.dispatch.key_holder(queue, self.now, hash) {
            let seq = holder.seq().expect("no job is delayed");
            assert!(!self.is_running((queue.id, seq)), "a running job has swallowed a publish");
            return;
        }
        let seq = queue.next_seq();
        let uniqueness = Uniqueness { key: hash, id: MessageId([0; 16]) };
        let mut payload = Vec::new();
        let mut writer = ItemWriter::begin_publish(&mut payload, self.now, queue.id, 1);
        let head: ItemHead =
            ItemHead { size: 1, properties: Properties::PLAIN, due: 0, dedup: None };
        writer
            .item_with(&mut payload, head, "", None, Some(Box::new(uniqueness)), |out| out.push(0));
        let entry = Entry::decode(PUBLISH_KIND, &payload).expect("it was just encoded");
        let applied = self.state.apply(entry);
        self.dispatch.applied(&self.state, self.now, &applied);
        self.jobs.insert((QueueId(0), seq), (duration_ms, Some(key)));
    }

    pub(crate) fn purge(&mut self, queue: u32) {
        let queue = QueueId(queue);
        self.jobs.retain(|(of, _), _| *of != queue);
        self.apply(Entry {
            now: self.now,
            body: Body::Purged { queue, to: Seq::MAX, delayed_to: u64::MAX },
        });
    }

    pub(crate) fn run(&mut self, ms: Millis) {
        for _ in 0..ms {
            self.now += 1;
            if self.dispatch.next_deadline().is_some_and(|at| at <= self.now) {
                assert_eq!(self.dispatch.tick(&self.state, self.now), []);
            }
            for (session, frame) in self.in_transit.remove(&self.now).unwrap_or_default() {
                self.receive(session, &frame);
            }
            for proposal in self.committing.remove(&self.now).unwrap_or_default() {
                self.commit(proposal);
            }
            self.deliver();
            self.work();
            if self.now.is_multiple_of(20) {
                self.check();
            }
        }
    }

    /// Runs until all jobs are done, and returns the time that this took.
    pub(crate) fn finish(&mut self) -> Millis {
        let began = self.now;
        while !self.jobs.is_empty() {
            assert!(self.now < began + 300_000, "jobs are stuck: {:?}", self.jobs);
            self.run(1);
        }
        self.now - began
    }

    fn send(&mut self, session: SessionId, frame: Frame) {
        let Some(worker) = self.workers.get(&session) else { return };
        let arrival = self.now + worker.settings.latency_ms.max(1);
        self.in_transit.entry(arrival).or_default().push((session, frame));
    }

    fn deliver(&mut self) {
        while let Some(job) = self.dispatch.next_delivery(&self.state, self.now, &mut |_, _| true) {
            let wants_report = self.dispatch.wants_reports(job.subscription);
            self.send(job.subscription.session, Frame::Message(job, wants_report));
        }
        for notice in self.dispatch.take_notices() {
            self.send(notice.session, Frame::Recall(notice.lease_id));
        }
    }

    /// Handles a frame at either end of a link. A lease may be stale after a purge.
    fn receive(&mut self, session: SessionId, frame: &Frame) {
        let Some(worker) = self.workers.get_mut(&session) else { return };
        match *frame {
            Frame::Message(job, wants_report) => worker.buffered.push_back((job, wants_report)),
            Frame::Recall(id) => {
                if let Some(at) = worker.buffered.iter().position(|(job, _)| job.lease_id == id) {
                    worker.buffered.remove(at);
                    self.send(session, Frame::Release(id));
                }
            }
            Frame::Begun(id) => self.dispatch.note_progress(self.now, session, id, false),
            Frame::Release(id) => _ = self.dispatch.release(session, id),
            Frame::Settle(id) => {
                let outcome = if worker.settings.is_broken {
                    self.dispatch.nack(&self.state, self.now, session, id, Some(50), "")
                } else {
                    self.dispatch.ack(session, id)
                };
                let Ok(proposal) = outcome else { return };
                if self.commit_ms == 0 {
                    self.commit(proposal);
                } else {
                    self.committing.entry(self.now + self.commit_ms).or_default().push(proposal);
                }
            }
        }
    }

    fn work(&mut self) {
        let mut frames = Vec::new();
        for (session, worker) in &mut self.workers {
            for (job, _) in worker.running.extract_if(.., |(_, end)| *end <= self.now) {
                frames.push((*session, Frame::Settle(job.lease_id)));
            }
            while let Some(at) = worker.choose() {
                let (job, wants_report) = worker.buffered.remove(at).expect("just found");
                let duration_ms = self.jobs.get(&(job.queue, job.seq)).map_or(0, |(ms, _)| *ms);
                frames.extend(wants_report.then_some((*session, Frame::Begun(job.lease_id))));
                worker.running.push((job, self.now + duration_ms));
                self.started.push(job);
                self.busy_at = self.now;
            }
        }
        for (session, frame) in frames {
            self.send(session, frame);
        }
    }

    fn is_running(&self, job: (QueueId, Seq)) -> bool {
        let mut running = self.workers.values().flat_map(|worker| &worker.running);
        running.any(|(other, _)| (other.queue, other.seq) == job)
    }

    fn check(&mut self) {
        self.dispatch.check_invariants(&self.state);
        let mut leased_keys = Vec::new();
        for holding in self.dispatch.holdings(self.groups[0]) {
            if let (_, Some(key)) = self.jobs[&(QueueId(0), holding.seq)] {
                assert!(!leased_keys.contains(&key), "two copies of key {key} are leased");
                leased_keys.push(key);
            }
        }

        let could_start = self.jobs.iter().any(|(job, (_, key))| {
            key.is_none_or(|key| !leased_keys.contains(&key))
                && self.workers.values().any(|worker| worker.can_start(job.0))
                && !self.is_running(*job)
        });
        // A job that four crashes have cut off waits for its backoff, and takes a whole worker.
        let has_suspect = self.jobs.keys().any(|job| self.crashes.get(job) >= Some(&4));
        if !could_start || has_suspect {
            self.busy_at = self.now;
        }
        self.longest_idle_ms = self.longest_idle_ms.max(self.now - self.busy_at);
    }

    fn commit(&mut self, proposal: Proposal) {
        let body = match proposal {
            Proposal::Settle { group: GroupKey { queue, group }, seq, .. } => {
                self.jobs.remove(&(queue, seq));
                Body::Settle(Settle { queue, group, seqs: vec![seq] })
            }
            Proposal::AttemptEnded { group: GroupKey { queue, group }, ended } => {
                let crashes = self.crashes.entry((queue, ended.seq)).or_default();
                *crashes = if ended.cause == Cause::Nack { 0 } else { *crashes + 1 };
                Body::AttemptEnded(AttemptEnded { queue, group, ended: vec![ended] })
            }
            other => panic!("unexpected proposal: {other:?}"),
        };
        self.apply(Entry { now: self.now, body });
    }

    fn apply(&mut self, entry: Entry) {
        let applied = self.state.apply(entry);
        self.dispatch.applied(&self.state, self.now, &applied);
    }
}
