//! A test's handle on a [`StandIn`](super::StandIn), and the dispatch of messages to its workers.

use std::cmp::Reverse;
use std::ops::DerefMut;
use std::sync::{Arc, Weak};
use std::time::Duration;

use tokio::sync::oneshot;

use crate::deadlock::SlotWaits;
use crate::error::Error;
use crate::publish::outbox::OutboxInsert;
use crate::sync::unpoisoned::Unpoisoned;
use crate::testing::batches::Runs;
use crate::testing::drain::DrainError;
use crate::testing::kept::{JobId, Kept};
use crate::testing::management::Management;
use crate::testing::{Handled, Outgoing, TestWorker};
use crate::worker::attempt::caught;

/// The longest time that a drain holds back a batch for other handlers, which may be waiting for it.
const BATCH_WAIT: Duration = Duration::from_secs(1);

/// The messages published to a [`StandIn`](super::StandIn).
#[derive(Debug, Clone, Default)]
pub struct Outbox(pub(super) Arc<Unpoisoned<State>>);

/// The state of a stand-in.
#[derive(Debug, Default)]
pub(super) struct State {
    pub(super) kept: Kept,
    pub(super) management: Management,
    /// Weak, because the workers refer to the client, which refers to this state.
    workers: Option<Weak<[TestWorker]>>,
    /// The number of running attempts of each worker.
    running: Vec<u32>,
    /// Each worker's balance in the weighted round-robin of its shared limit.
    credits: Vec<i64>,
    is_on_demand: bool,
    /// After a drain that did not end, nothing is delivered until the next one.
    is_halted: bool,
    /// Whether batches start although other handlers may still add to them.
    are_batches_due: bool,
    drain_limit: usize,
    drain: Option<Drain>,
}

/// A drain in progress.
#[derive(Debug)]
struct Drain {
    deliveries_left: usize,
    /// The queue and last error of the message that would have exceeded the limit.
    endless: Option<(String, String)>,
    ended: oneshot::Sender<Result<(), DrainError>>,
}

impl Outbox {
    pub(super) fn new(
        mut kept: Kept,
        workers: &Arc<[TestWorker]>,
        is_on_demand: bool,
        drain_limit: usize,
    ) -> Outbox {
        for worker in workers.iter() {
            kept.add_group(&worker.source(), worker.group());
            if let Some(limit) = &worker.worker().limit {
                limit.waits.add_queue(worker.worker().queue);
            }
        }
        Outbox(Arc::new(Unpoisoned::new(State {
            kept,
            workers: Some(Arc::downgrade(workers)),
            running: vec![0; workers.len()],
            credits: vec![0; workers.len()],
            is_on_demand,
            drain_limit,
            ..State::default()
        })))
    }

    /// Returns all messages published so far, in order. They include those that repeat an
    /// idempotency key, but no other duplicates.
    #[must_use]
    pub fn published(&self) -> Vec<Outgoing> {
        self.0.lock().kept.published()
    }

    /// Returns the delayed messages that were neither replaced nor cancelled, in order. Delays
    /// never elapse, so a message becomes due only through its parts or [`Outbox::make_due`].
    #[must_use]
    pub fn delayed(&self) -> Vec<Outgoing> {
        self.0.lock().kept.delayed()
    }

    /// Runs all pending jobs on the stand-in's workers, including those that handlers publish, and
    /// returns when none is left.
    ///
    /// Retries run at once. Delayed, snoozed and paused messages stay, and so do those of queues
    /// without a worker. A batch handler receives the waiting messages together.
    ///
    /// # Errors
    /// Fails if a job has failed permanently since the previous drain, or if the work exceeds the
    /// [`drain_limit`](super::StandIn::drain_limit).
    ///
    /// # Panics
    /// Panics if the stand-in has no worker, its client is gone, or another drain is in progress.
    pub async fn drain(&self) -> Result<(), DrainError> {
        let workers = self.0.lock().workers();
        if let Some(workers) = workers {
            for worker in workers.iter() {
                worker.flush_publishes(&workers).await;
            }
        }

        let (ended, mut end) = oneshot::channel();
        self.change(|state| {
            assert!(
                state.workers().is_some_and(|workers| !workers.is_empty()),
                "nothing consumes the messages; give the stand-in a worker, and keep its client"
            );
            assert!(
                state.drain.as_ref().is_none_or(|drain| drain.ended.is_closed()),
                "another drain is in progress"
            );
            let deliveries_left = state.kept.backlog().saturating_add(state.drain_limit);
            state.drain = Some(Drain { deliveries_left, endless: None, ended });
        });
        let has_batches = self.0.lock().has_batches();
        loop {
            tokio::select! {
                biased;
                result = &mut end => {
                    return result.expect("a drain is replaced only after its caller has gone");
                }
                () = async { tokio::time::sleep(BATCH_WAIT).await }, if has_batches => {
                    self.change(|state| state.are_batches_due = true);
                }
            }
        }
    }

    /// Makes the queue's delayed and snoozed messages due, and returns their number.
    #[expect(clippy::must_use_candidate, reason = "the number is a by-product")]
    pub fn make_due(&self, queue: &str) -> usize {
        self.change(|state| state.kept.make_due(queue))
    }

    /// Publishes the messages of a transactional outbox's insert, as `qwer-q outbox relay` does
    /// after the commit. Call it in place of executing the statement.
    ///
    /// # Errors
    /// Fails if the stand-in refuses a message.
    pub fn relay(&self, insert: &OutboxInsert) -> Result<(), Error> {
        self.change(|state| {
            for (queue, message) in insert.messages() {
                let outgoing = Outgoing { queue: queue.to_owned(), message };
                if let Some(error) = state.kept.publish(outgoing).error {
                    return Err(Error::local(
                        qwerq_proto::ErrorCode::InvalidArgument,
                        error.message,
                    ));
                }
            }
            Ok(())
        })
    }

    /// Changes the state, and then starts the attempts that have become possible.
    pub(super) fn change<T>(&self, change: impl FnOnce(&mut State) -> T) -> T {
        let mut state = self.0.lock();
        let result = change(&mut state);
        self.start_attempts(state);
        result
    }

    /// Starts every attempt that a worker has a free slot for.
    fn start_attempts(&self, mut state: impl DerefMut<Target = State>) {
        let Some(workers) = state.workers() else { return };
        let mut attempts = Vec::new();
        while let Some((number, job)) = state.next_attempt(&workers) {
            attempts.push((number, Runs::begin(&mut state.kept, &workers[number], job)));
            state.running[number] += 1;
        }
        state.are_batches_due = false;
        state.end_drain_if_idle();
        drop(state);

        for (number, (runs, parcels)) in attempts {
            let outbox = self.clone();
            let workers = Arc::clone(&workers);
            let waits = match &workers[number].worker().limit {
                Some(limit) => Arc::clone(&limit.waits),
                None => Arc::new(SlotWaits::new(1)),
            };
            tokio::spawn(async move {
                let count = parcels.len();
                let attempt = waits.holding(workers[number].attempt(parcels));
                // A worker with missing state panics. Report that as the message's failure.
                let outcomes = match caught(attempt).await {
                    Ok(outcomes) => outcomes,
                    Err(reason) => vec![Handled::of_panic(reason); count],
                };
                workers[number].flush_publishes(&workers).await;
                outbox.change(|state| {
                    state.running[number] -= 1;
                    runs.settle(&mut state.kept, outcomes);
                });
            });
        }
    }
}

impl State {
    pub(super) fn workers(&self) -> Option<Arc<[TestWorker]>> {
        self.workers.as_ref()?.upgrade()
    }

    fn has_batches(&self) -> bool {
        let workers = self.workers().unwrap_or_default();
        workers.iter().any(|test| test.worker().batching.is_some())
    }

    /// Whether a worker's next batch waits for the messages that other workers may still publish.
    fn is_collecting(&self, workers: &[TestWorker], number: usize) -> bool {
        self.drain.is_some()
            && !self.are_batches_due
            && workers[number].worker().batching.is_some()
            && self.running.iter().sum::<u32>() > self.running[number]
    }

    /// Returns the next job to begin and the number of its worker, if any.
    fn next_attempt(&mut self, workers: &[TestWorker]) -> Option<(usize, JobId)> {
        if self.drain.is_none() && (self.is_on_demand || self.is_halted) {
            return None;
        }

        let (number, job) = self.next_by_weight(workers)?;
        if let Some(drain) = &mut self.drain
            && !self.kept.is_limited_retry(job)
        {
            if drain.deliveries_left == 0 {
                let queue = workers[number].source().into_owned();
                drain.endless = Some((queue, self.kept.last_error(job).to_owned()));
                return None;
            }
            drain.deliveries_left -= 1;
        }
        Some((number, job))
    }

    /// Picks one of the workers that have a job and a slot, as a shared limit does.
    fn next_by_weight(&mut self, workers: &[TestWorker]) -> Option<(usize, JobId)> {
        let mut ready: Vec<(usize, JobId)> = Vec::new();
        for (number, worker) in workers.iter().enumerate() {
            let competes =
                ready.first().is_none_or(|(first, _)| share_a_limit(&workers[*first], worker));
            if competes
                && self.has_slot(workers, number)
                && !self.is_collecting(workers, number)
                && let Some(job) = self.kept.next_ready(&worker.source(), worker.group())
            {
                ready.push((number, job));
            }
        }

        let mut total = 0;
        for &(number, _) in &ready {
            let weight = i64::from(workers[number].worker().weight.max(1));
            self.credits[number] += weight;
            total += weight;
        }
        let richest = ready.into_iter().min_by_key(|(number, _)| Reverse(self.credits[*number]))?;
        self.credits[richest.0] -= total;
        Some(richest)
    }

    /// Whether a worker is below both its own concurrency and its shared limit.
    fn has_slot(&self, workers: &[TestWorker], number: usize) -> bool {
        let members =
            (0..workers.len()).filter(|other| share_a_limit(&workers[*other], &workers[number]));
        let taken: u32 = members.map(|member| self.running[member]).sum();

        let worker = workers[number].worker();
        self.running[number] < worker.at_once()
            && worker.limit.as_ref().is_none_or(|limit| taken < limit.size)
    }

    fn end_drain_if_idle(&mut self) {
        let is_idle = self.running.iter().all(|attempts| *attempts == 0);
        let Some(Drain { endless, ended, .. }) = self.drain.take_if(|_| is_idle) else { return };
        self.is_halted = endless.is_some();
        let failures = self.kept.take_failures();
        let is_clean = failures.is_empty() && endless.is_none();
        // The test may have stopped waiting.
        let _ = ended.send(if is_clean { Ok(()) } else { Err(DrainError { failures, endless }) });
    }
}

fn share_a_limit(one: &TestWorker, other: &TestWorker) -> bool {
    match (&one.worker().limit, &other.worker().limit) {
        (Some(one), Some(other)) => one.id == other.id,
        _ => false,
    }
}
