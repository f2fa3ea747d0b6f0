//! Leases that are stored, restored and claimed.

use std::collections::{BTreeMap, BTreeSet};

use qwerq_core::dispatch::{Batching, Bounds, GroupKey, SharedLimit, Subscribe};
use qwerq_core::entry::{AttemptEnded, Cause, Ended, ItemHead, ItemWriter, PUBLISH_KIND, Settle};
use qwerq_core::{
    Body, Delivery, Dispatch, Entry, Millis, Properties, Proposal, QueueId, QueueOptions,
    SessionId, State, SubscriptionKey,
};

const QUEUE: QueueId = QueueId(0);

/// A leader with one queue and one group.
struct Leader {
    /// The number of entries that have stored or released a lease.
    claimable_entries: usize,
    state: State,
    dispatch: Dispatch,
    group: GroupKey,
    now: Millis,
    /// The entries that a restart would lose.
    uncommitted: Vec<Body>,
    sessions: u64,
}

impl Leader {
    /// Creates the queue with one message for each of these ordering keys. 0 is no key.
    fn new(keys: &[u64], max_in_flight: u64) -> Leader {
        let mut state = State::default();
        let options =
            QueueOptions { max_deliveries: 1_000, max_in_flight, ..QueueOptions::for_new_queues() };
        state.apply(Entry { now: 1, body: state.create_queue("q", options) });
        state.apply(Entry { now: 1, body: state.create_group(QUEUE, "g", 0) });
        for &key in keys {
            let mut payload = Vec::new();
            let properties = Properties { key, ..Properties::PLAIN };
            let head = ItemHead { size: 1, properties, due: 0, dedup: None };
            ItemWriter::begin_publish(&mut payload, 1, QUEUE, 1)
                .item(&mut payload, head, |out| out.push(0));
            state.apply(Entry::decode(PUBLISH_KIND, &payload).expect("just encoded"));
        }

        let group = state.queue(QUEUE).and_then(|queue| queue.group("g")).expect("just created").id;
        let dispatch = Dispatch::new(&state, 1);
        Leader {
            claimable_entries: 0,
            state,
            dispatch,
            group: GroupKey { queue: QUEUE, group },
            now: 1,
            uncommitted: Vec::new(),
            sessions: 0,
        }
    }

    fn restart(&mut self) {
        self.uncommitted.clear();
        let epoch = self.state.epoch() + 1;
        self.state.apply(Entry { now: self.now, body: Body::Epoch { epoch } });
        self.dispatch = Dispatch::new(&self.state, epoch);
    }

    fn connect(&mut self) -> SubscriptionKey {
        self.sessions += 1;
        SubscriptionKey { session: SessionId(self.sessions), number: 1 }
    }

    /// Opens a subscription, unless it is open. With `slots` it is under a shared limit.
    fn subscribe(&mut self, key: SubscriptionKey, slots: Option<u32>) {
        let subscribe = Subscribe {
            group: self.group,
            bounds: Bounds { messages: 8, bytes: u64::MAX },
            concurrency: slots.unwrap_or(1),
            visibility_timeout_ms: 30_000,
        };
        if self.dispatch.subscribe(key, &subscribe).is_ok() {
            self.dispatch.follow_controls(&self.state, self.now, key);
            self.dispatch
                .count_slots(key, slots.map(|slots| SharedLimit { id: 1, slots, weight: 1 }));
            self.dispatch.allow_claims(self.now, key);
        }
    }

    /// Starts a worker, and returns its first deliveries.
    fn start_worker(&mut self, slots: Option<u32>) -> Vec<Delivery> {
        let key = self.connect();
        self.subscribe(key, slots);
        self.deliver()
    }

    /// Fetches messages on a new connection, with leases that are stored once they are long.
    fn fetch(&mut self, messages: u32, detached: bool) -> Vec<Delivery> {
        let key = SubscriptionKey::pull(self.connect().session, 1);
        let subscribe = Subscribe {
            group: self.group,
            bounds: Bounds { messages, bytes: u64::MAX },
            concurrency: 1,
            visibility_timeout_ms: 30_000,
        };
        self.dispatch.open_pull(key, &subscribe, detached);
        self.dispatch.allow_claims(self.now, key);
        let jobs = std::iter::from_fn(|| self.dispatch.pull(&self.state, self.now, key)).collect();
        self.dispatch.close_pull(key);
        self.dispatch.check_invariants(&self.state);
        jobs
    }

    fn extend(&mut self, job: &Delivery, length_ms: u64) -> bool {
        self.dispatch.extend(self.now, SessionId(0), job.lease_id, length_ms).is_ok()
    }

    fn deliver(&mut self) -> Vec<Delivery> {
        self.dispatch.check_invariants(&self.state);
        std::iter::from_fn(|| self.dispatch.next_delivery(&self.state, self.now, &mut |_, _| true))
            .collect()
    }

    fn claim(&mut self, to: SubscriptionKey, job: &Delivery) -> bool {
        self.dispatch.claim(self.now, to, job.lease_id, |_| true).is_ok()
    }

    fn ack(&mut self, by: SubscriptionKey, job: &Delivery) -> bool {
        self.dispatch.ack(by.session, job.lease_id).map(|ack| self.propose(vec![ack])).is_ok()
    }

    fn disconnect(&mut self, key: SubscriptionKey) {
        let proposals = self.dispatch.disconnect(&self.state, self.now, key.session, false);
        self.propose(proposals);
    }

    fn propose(&mut self, proposals: Vec<Proposal>) {
        let GroupKey { queue, group } = self.group;
        self.uncommitted.extend(proposals.into_iter().map(|proposal| match proposal {
            Proposal::Settle { seq, .. } => Body::Settle(Settle { queue, group, seqs: vec![seq] }),
            Proposal::AttemptEnded { ended, .. } => {
                Body::AttemptEnded(AttemptEnded { queue, group, ended: vec![ended] })
            }
            other => panic!("unexpected {other:?}"),
        }));
    }

    /// Advances the clock and runs the timers.
    fn tick(&mut self, ms: Millis) {
        self.now += ms;
        let proposals = self.dispatch.tick(&self.state, self.now);
        self.propose(proposals);
        let entries = self.dispatch.take_claimable(self.now);
        self.claimable_entries += entries.len();
        self.uncommitted.extend(entries.into_iter().map(Body::Claimable));
    }

    /// Like `tick`, but also commits.
    fn pass(&mut self, ms: Millis) {
        self.tick(ms);
        for body in self.uncommitted.drain(..) {
            let applied = self.state.apply(Entry { now: self.now, body });
            self.dispatch.applied(&self.state, self.now, &applied);
        }
    }
}

fn seqs_and_attempts(jobs: &[Delivery]) -> Vec<(u64, u32)> {
    jobs.iter().map(|job| (job.seq, job.attempt)).collect()
}

#[test]
fn a_fetched_message_counts_as_handler_time_even_if_its_lease_is_detached() {
    for detached in [false, true] {
        let mut leader = Leader::new(&[0], 0);
        let key = SubscriptionKey::pull(SessionId(1), 1);
        let subscribe = Subscribe {
            group: leader.group,
            bounds: Bounds { messages: 1, bytes: u64::MAX },
            concurrency: 1,
            visibility_timeout_ms: 30_000,
        };
        leader.dispatch.open_pull(key, &subscribe, detached);
        let job = leader.dispatch.pull(&leader.state, leader.now, key).expect("one is ready");
        leader.dispatch.close_pull(key);

        leader.pass(700);
        assert!(leader.ack(key, &job));
        leader.pass(0);
        assert_eq!(leader.dispatch.group_stats(leader.group).handler_ms, 700);
    }
}

#[test]
fn short_jobs_store_nothing_even_if_they_wait_in_a_prefetch() {
    let mut leader = Leader::new(&[0; 8], 0);
    for job in leader.start_worker(None) {
        leader.pass(900);
        assert!(leader.ack(job.subscription, &job));
        leader.pass(0);
    }
    leader.pass(1_000);
    assert_eq!((leader.claimable_entries, leader.dispatch.claimable_due()), (0, None));
}

#[test]
fn a_claimed_job_keeps_its_ordering_key_and_its_place_under_each_limit() {
    for (key, max_in_flight, slots) in [(7, 0, None), (0, 1, None), (0, 0, Some(1))] {
        let mut leader = Leader::new(&[key, key], max_in_flight);
        let job = leader.start_worker(slots)[0];
        leader.pass(1_000);
        let mut worker = job.subscription;
        for _ in 0..2 {
            leader.restart();
            worker = leader.connect();
            assert!(!leader.ack(worker, &job), "it must be claimed first");
            assert!(leader.claim(worker, &job));
            leader.subscribe(worker, slots);
            leader.pass(20_000);
            assert_eq!(leader.deliver(), []);
        }

        assert!(leader.ack(worker, &job));
        leader.pass(0);
        assert_eq!(seqs_and_attempts(&leader.deliver()), [(1, 1)]);
    }
}

#[test]
fn an_unclaimed_lease_ends_after_ten_seconds_and_counts_no_attempt() {
    let mut leader = Leader::new(&[7, 7], 0);
    let job = leader.start_worker(None)[0];
    leader.pass(1_000);
    leader.restart();
    leader.pass(9_999);
    assert_eq!(leader.start_worker(None), []);
    leader.pass(1);
    assert_eq!(seqs_and_attempts(&leader.deliver()), [(0, 1)]);

    leader.restart();
    let late = leader.connect();
    assert!(!leader.claim(late, &job));
}

#[test]
fn a_claim_takes_a_lease_from_an_earlier_connection_only() {
    let mut leader = Leader::new(&[0], 0);
    let job = leader.start_worker(None)[0];
    let later = leader.connect();
    assert!(leader.claim(later, &job));
    assert!(!leader.claim(job.subscription, &job));
    leader.disconnect(job.subscription);
    assert!(leader.ack(later, &job));
}

#[test]
fn a_detached_lease_costs_a_write_only_when_it_gets_long_or_changes_its_length() {
    let mut leader = Leader::new(&[0, 0], 0);
    let [short, long] = leader.fetch(2, true)[..] else { panic!("two are ready") };
    assert!(leader.extend(&short, 90_000));
    leader.pass(999);
    assert!(leader.ack(short.subscription, &short));
    assert_eq!(leader.claimable_entries, 0);

    for (length_ms, entries) in [(0, 1), (0, 1), (30_000, 1), (5_000, 2), (5_000, 2), (0, 3)] {
        assert!(leader.extend(&long, length_ms));
        leader.pass(1_000);
        assert_eq!(leader.claimable_entries, entries, "after an extension by {length_ms}");
    }
    assert_eq!(leader.dispatch.claimable_due(), None);
}

#[test]
fn a_detached_lease_is_restored_for_its_full_length_and_keeps_its_key() {
    let mut leader = Leader::new(&[7, 7], 0);
    let job = leader.fetch(2, true)[0];
    leader.pass(1_000);
    for length_ms in [30_000, 120_000, 2_000] {
        assert!(leader.extend(&job, length_ms));
        leader.pass(0);
        leader.now += 10 * length_ms;
        leader.restart();
        leader.pass(length_ms - 1);
        assert_eq!(leader.fetch(2, true), []);
    }

    // Without a duration, an extension still uses that of the fetch.
    assert!(leader.extend(&job, 0));
    leader.pass(29_999);
    assert_eq!(leader.fetch(2, true), []);
    leader.pass(1);
    assert_eq!(seqs_and_attempts(&leader.fetch(2, true)), [(0, 2)]);
    leader.restart();
    assert!(!leader.ack(job.subscription, &job));
}

#[test]
fn a_drain_stores_fetched_leases_instead_of_waiting_for_their_jobs() {
    for detached in [false, true] {
        let mut leader = Leader::new(&[0, 0], 0);
        let jobs = leader.fetch(2, detached);
        leader.dispatch.begin_drain(leader.now);
        assert!(!leader.dispatch.is_drained() && !leader.dispatch.waits_for_handlers());
        leader.pass(250);
        assert!(leader.dispatch.is_drained());

        leader.restart();
        let fetches = SubscriptionKey::pull(leader.connect().session, 0);
        assert!(jobs.iter().all(|job| leader.claim(fetches, job)));
        leader.pass(20_000);
        assert_eq!(leader.start_worker(None), []);
        leader.dispatch.begin_drain(leader.now);
        assert!(leader.dispatch.is_drained());
        assert!(jobs.iter().all(|job| leader.ack(fetches, job)));
    }
}

#[test]
fn a_fetch_of_many_short_jobs_is_stored_and_a_later_crash_costs_only_its_oldest_an_attempt() {
    let mut leader = Leader::new(&[0; 4], 0);
    let jobs = leader.fetch(4, false);
    for job in &jobs[..2] {
        leader.pass(600);
        assert!(leader.ack(job.subscription, job));
    }
    leader.pass(0);

    leader.restart();
    let fetches = SubscriptionKey::pull(leader.connect().session, 0);
    assert!(jobs[2..].iter().all(|job| leader.claim(fetches, job)));
    leader.disconnect(fetches);
    leader.pass(0);
    assert_eq!(seqs_and_attempts(&leader.fetch(4, false)), [(2, 2), (3, 1)]);
}

proptest::proptest! {
    #[test]
    fn only_the_latest_delivery_can_be_claimed_and_no_message_gets_stuck(
        steps in proptest::collection::vec((0_u8..24, 0_usize..3, 0_usize..12), 0..150),
    ) {
        check_steps(&steps);
    }
}

/// Each step is an action, and the age of the connection and of the delivery that it applies to.
fn check_steps(steps: &[(u8, usize, usize)]) {
    let keys: Vec<u64> = (0..24).map(|number| number % 4).collect();
    let mut leader = Leader::new(&keys, 0);
    let mut jobs = leader.start_worker(Some(2));
    let mut workers = vec![jobs[0].subscription];
    for &(action, worker, job) in steps {
        let worker = workers[workers.len().saturating_sub(worker + 1)];
        let job = jobs[jobs.len().saturating_sub(job + 1)];
        let latest: BTreeMap<_, _> = jobs.iter().map(|job| (job.seq, job.lease_id)).collect();
        let is_latest = latest[&job.seq] == job.lease_id;
        let GroupKey { queue, group } = leader.group;
        match action {
            0 => leader.restart(),
            1 => workers.push(leader.connect()),
            2 => leader.subscribe(worker, None),
            3 => leader.subscribe(worker, Some(2)),
            4 => leader.disconnect(worker),
            5 => _ = leader.dispatch.unsubscribe(worker, is_latest),
            6 => _ = leader.dispatch.release(worker.session, job.lease_id),
            7 => leader.tick(6_000),
            8..=10 => leader.pass(700),
            11 if is_latest => leader.dispatch.cancel_drain(),
            11 => leader.dispatch.begin_drain(leader.now),
            12 if !is_latest => {
                leader.tick(0);
                leader.uncommitted.push(Body::Sought { queue, group, to: job.seq });
                leader.pass(0);
            }
            12..=16 => assert!(!leader.claim(worker, &job) || is_latest),
            17 => jobs.extend(leader.fetch(2, true)),
            18 => jobs.extend(leader.fetch(2, false)),
            19 => assert!(!leader.extend(&job, 1_000 * (job.seq % 3)) || is_latest),
            20 => {
                assert!(!leader.claim(SubscriptionKey::pull(worker.session, 0), &job) || is_latest)
            }
            _ => assert!(!leader.ack(worker, &job) || is_latest),
        }
        jobs.extend(leader.deliver());
    }

    leader.dispatch.cancel_drain();
    for worker in workers {
        leader.disconnect(worker);
    }
    // Fetched leases time out. After four lost attempts in a row, a message waits for its backoff of
    // up to an hour.
    leader.pass(30_000);
    leader.pass(2 * 3_600_000);
    let mut jobs = leader.start_worker(None);
    let mut finished = BTreeSet::new();
    while let Some(job) = jobs.pop() {
        assert!(finished.insert(job.seq) && leader.ack(job.subscription, &job));
        leader.pass(0);
        jobs.extend(leader.deliver());
    }
    assert_eq!(leader.state.queue(QUEUE).expect("it exists").stored_messages(), 0);
}

#[test]
fn explain_names_the_wait_of_a_sole_consumer_for_unclaimed_leases() {
    let mut leader = Leader::new(&[0; 9], 0);
    leader.start_worker(None);
    leader.pass(1_000);
    leader.restart();
    assert_eq!(leader.start_worker(None), []);

    let obstacle = leader.dispatch.explain_message(&leader.state, leader.now, leader.group, 8);
    assert_eq!(obstacle.name(), "awaits-return");
}

/// Starts two workers, which hold the first `2 * each` messages in turns, and restarts the broker.
fn restart_under_two_workers(each: u32) -> (Leader, Vec<Delivery>) {
    let mut leader = Leader::new(&[0; 9], 0);
    for _ in 0..2 {
        let worker = leader.connect();
        leader.subscribe(worker, None);
        leader.dispatch.credit(worker, Bounds { messages: each, bytes: u64::MAX });
    }
    let jobs = leader.deliver();
    leader.pass(1_000);
    leader.restart();
    (leader, jobs)
}

#[test]
fn a_survivor_does_not_wait_for_the_leases_of_its_peer() {
    for (each, claims, resumes, continues) in [
        (1, &[][..], true, true),
        (1, &[0], true, true),
        (1, &[1], false, true),
        (2, &[0, 2], false, true),
        // A successor, and sole consumers that have not read their newest deliveries.
        (1, &[], false, false),
        (1, &[0], false, false),
        (2, &[0, 1], true, false),
    ] {
        let (mut leader, jobs) = restart_under_two_workers(each);
        let worker = leader.connect();
        for &index in claims {
            assert!(leader.claim(worker, &jobs[index]));
        }
        leader.subscribe(worker, None);
        leader.dispatch.detect_survivor(worker, resumes);

        let next = leader.deliver().first().map(|job| job.seq);
        assert_eq!(next, continues.then_some(u64::from(2 * each)), "{claims:?}, {resumes}");
    }
}

#[test]
fn a_successor_still_waits_after_a_second_restart() {
    let (mut leader, _) = restart_under_two_workers(1);
    leader.restart();
    let worker = leader.connect();
    leader.subscribe(worker, None);
    leader.dispatch.detect_survivor(worker, true);
    assert_eq!(leader.deliver(), []);
}

#[test]
fn an_unclaimed_message_with_a_key_holds_back_only_that_key() {
    let mut leader = Leader::new(&[7, 7, 8], 0);
    leader.start_worker(Some(1));
    leader.pass(1_000);
    leader.restart();
    assert_eq!(seqs_and_attempts(&leader.start_worker(None)), [(2, 1)]);
}

#[test]
fn a_worker_that_is_lost_during_a_cancelled_drain_delays_only_a_successor() {
    for has_peer in [false, true] {
        let mut leader = Leader::new(&[0, 0], 0);
        let job = leader.start_worker(Some(1))[0];
        leader.dispatch.begin_drain(leader.now);
        let other = leader.connect();
        if has_peer {
            leader.subscribe(other, None);
        }
        leader.disconnect(job.subscription);
        leader.dispatch.cancel_drain();
        leader.subscribe(other, None);
        assert_eq!(leader.deliver().len(), usize::from(has_peer));
    }
}

#[test]
fn a_job_that_a_deploy_cuts_off_goes_to_the_newest_worker() {
    for (slots, is_killed) in [(None, false), (None, true), (Some(4), false), (Some(4), true)] {
        let mut leader = Leader::new(&[0], 0);
        let job = leader.start_worker(slots)[0];
        leader.start_worker(slots);
        let newest = leader.connect();
        leader.subscribe(newest, slots);

        leader.dispatch.unsubscribe(job.subscription, true);
        if !is_killed {
            let Leader { state, dispatch, now, .. } = &mut leader;
            let nack =
                dispatch.nack(state, *now, job.subscription.session, job.lease_id, Some(0), "");
            leader.propose(vec![nack.expect("the lease runs")]);
        }
        leader.disconnect(job.subscription);
        leader.pass(0);

        let again = leader.deliver()[0];
        assert_eq!((again.subscription, again.attempt), (newest, 2));
    }
}

#[test]
fn a_job_that_a_scale_down_cuts_off_goes_to_the_oldest_worker() {
    for slots in [None, Some(4)] {
        let mut leader = Leader::new(&[0], 0);
        let job = leader.start_worker(slots)[0];
        let [oldest, middle, newest] = [leader.connect(), leader.connect(), leader.connect()];
        for key in [oldest, middle, newest] {
            leader.subscribe(key, slots);
        }

        for (stopped, successor) in [(job.subscription, newest), (newest, oldest)] {
            leader.disconnect(stopped);
            leader.pass(0);
            assert_eq!(leader.deliver()[0].subscription, successor);
        }
    }
}

#[test]
fn a_shared_try_survives_a_restart() {
    let mut leader = Leader::new(&[0], 0);
    let GroupKey { queue, group } = leader.group;
    let ended = Ended { seq: 0, attempts: 999, cause: Cause::Nack, not_before: 0, began_at: 0 };
    leader.uncommitted.push(Body::AttemptEnded(AttemptEnded { queue, group, ended: vec![ended] }));
    leader.pass(0);
    leader.restart();
    leader.pass(0);

    let key = leader.connect();
    leader.subscribe(key, None);
    leader.dispatch.collect_batches(key, Batching { size: 8, key_runs: false });
    let shared = leader.deliver()[0];
    assert_eq!((shared.attempt, shared.is_last_attempt), (999, false));

    leader.pass(5_000);
    leader.restart();
    let again = leader.connect();
    assert!(leader.claim(again, &shared));
}

#[test]
fn only_the_oldest_job_of_a_killed_concurrent_worker_goes_to_the_newest() {
    let mut leader = Leader::new(&[0, 0], 0);
    let killed = leader.start_worker(Some(4))[0].subscription;
    let [older, newest] = [leader.connect(), leader.connect()];
    leader.subscribe(older, Some(4));
    leader.subscribe(newest, Some(4));

    leader.disconnect(killed);
    leader.pass(0);

    let again: Vec<_> = leader.deliver().iter().map(|job| (job.seq, job.subscription)).collect();
    assert_eq!(again, [(0, newest), (1, older)]);
}
