//! A worker without a broker: one attempt at a time, or all of them as a queue would make them.

use std::borrow::Cow;
use std::sync::Arc;

use bytes::Bytes;

use crate::client::Client;
use crate::handler::ctx::Ctx;
use crate::handler::failure::Failure;
use crate::hooks::HookList;
use crate::lease::progress::Progress;
use crate::lease::settlement::Settlement;
use crate::payload::{Encode, Payload};
use crate::stop::{Stop, Stopper};
use crate::testing::Parcel;
use crate::testing::kept::report_queue;
use crate::worker::attempt::{self, End};
use crate::worker::{States, Worker};

/// The broker's default `max_deliveries`.
const MAX_DELIVERIES_DEFAULT: u32 = 30;

/// A message that is snoozed more often would be snoozed forever, since no time passes.
const SNOOZES_MAX: usize = 1000;

/// The group of a consumer that names none.
const GROUP_DEFAULT: &str = "default";

/// A worker that is driven by a test.
#[derive(Debug)]
#[must_use = "a worker does nothing until something is delivered to it"]
pub struct TestWorker {
    worker: Worker,
    states: Arc<States>,
    /// Keeps the handlers' client open.
    client: Option<Client>,
    max_deliveries: u32,
    stopper: Stopper,
    stop: Stop,
}

/// The outcome of one delivery to a test worker.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct Handled {
    /// The settlement that would be sent to the broker. A real app also prefixes the reason with
    /// the error's type name.
    pub settlement: Settlement,
    /// Whether the handler panicked. The settlement's reason contains the panic message.
    pub panicked: bool,
    /// Whether the payload failed to decode, so the handler was not called.
    pub undecodable: bool,
    /// Every report of progress, in order. A broker gets only a few a second.
    pub progress: Vec<Progress>,
    /// The result of the ack, encoded.
    pub result: Option<Bytes>,
}

impl Handled {
    /// Returns the outcome of an attempt in which the worker itself has panicked.
    pub(super) fn of_panic(reason: String) -> Handled {
        Handled {
            settlement: Settlement::Reject { reason },
            panicked: true,
            undecodable: false,
            progress: Vec::new(),
            result: None,
        }
    }

    /// Decodes the handler's result, as [`ResultQueue::wait`](crate::ResultQueue::wait) would.
    ///
    /// # Errors
    /// Fails if the bytes are not a valid encoding of the expected type.
    pub fn decode<R: Payload>(&self) -> Result<Option<R>, prost::DecodeError> {
        self.result.clone().map(R::decode_payload).transpose()
    }
}

/// The final outcome of a message.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Fate {
    /// A consumer acknowledged the message.
    Acked,
    /// The worker rejected the message with this reason.
    Rejected(String),
    /// The message reached `max_deliveries`. Holds the last attempt's error.
    OutOfAttempts(String),
}

impl TestWorker {
    pub(crate) fn new(mut worker: Worker) -> TestWorker {
        // There is no app whose limit could replace a router's default.
        worker.limit = worker.limit.take().or(worker.fallback_limit.take());
        let (stopper, stop) = Stopper::new();
        TestWorker {
            worker,
            states: Arc::default(),
            client: None,
            max_deliveries: MAX_DELIVERIES_DEFAULT,
            stopper,
            stop,
        }
    }

    /// Registers shared state; see [`App::state`](crate::App::state).
    ///
    /// # Panics
    /// Panics if a value of this type is already registered.
    pub fn state<T: Clone + Send + Sync + 'static>(mut self, value: T) -> TestWorker {
        let states =
            Arc::get_mut(&mut self.states).expect("handlers borrow the states only while they run");
        states.insert(value);
        if let Some(type_name) = states.twice() {
            panic!("two states of type {type_name} were given");
        }
        self
    }

    /// Sets the client that [`Ctx::client`](crate::Ctx::client) returns, usually one that is
    /// connected to a [`StandIn`](crate::testing::StandIn).
    ///
    /// # Panics
    /// Panics if the worker already has a client.
    pub fn client(mut self, client: Client) -> TestWorker {
        self.states.set_client(&client);
        assert!(self.client.replace(client).is_none(), "the test worker already has a client");
        self
    }

    /// Gives the handlers the client of the stand-in that runs them, unless they have their own.
    pub(crate) fn set_default_client(&self, client: &Client) {
        self.states.set_client(client);
    }

    /// Waits until the messages that its client has submitted for `workers` have arrived.
    pub(super) async fn flush_publishes(&self, workers: &[TestWorker]) {
        let Some(client) = self.states.client() else { return };
        for other in workers {
            client.after_earlier_publishes(other.worker.queue).await;
        }
    }

    /// Sets the maximum number of attempts for [`TestWorker::deliver_until_settled`]. Defaults to
    /// 30, like the broker.
    pub fn max_deliveries(mut self, attempts: u32) -> TestWorker {
        self.max_deliveries = attempts.max(1);
        self
    }

    /// Returns the worker configuration from the consumer attribute.
    #[must_use]
    pub fn worker(&self) -> &Worker {
        &self.worker
    }

    /// Lets handlers see that the app is stopping.
    pub fn stop(&self) {
        self.stopper.stop();
    }

    /// Delivers a message for the first time.
    ///
    /// # Panics
    /// Same as [`Parcel::of`] and [`TestWorker::deliver`].
    pub async fn send(&self, message: &impl Encode) -> Handled {
        self.deliver(Parcel::of(message)).await
    }

    /// Runs the handler once and returns the outcome. A batch handler receives a batch of one.
    ///
    /// # Panics
    /// Panics if the worker requires state that was not registered.
    pub async fn deliver(&self, parcel: Parcel) -> Handled {
        let is_last = parcel.is_last_of(self.max_deliveries);
        let parcel = if is_last { parcel.last_attempt() } else { parcel };
        self.attempt(vec![parcel]).await.pop().expect("each parcel has an outcome")
    }

    pub(super) fn group(&self) -> &str {
        match self.worker.options.group.as_str() {
            "" => GROUP_DEFAULT,
            group => group,
        }
    }

    /// Returns the stand-in's queue that it consumes, which is a hidden one for dead letters.
    pub(super) fn source(&self) -> Cow<'static, str> {
        if self.worker.handles_dead_letters {
            return report_queue(self.worker.queue, self.group()).into();
        }
        self.worker.queue.into()
    }

    /// Gives each dead letter handler its default group, and orders those handlers last.
    pub(super) fn with_default_groups(all: Vec<TestWorker>) -> Arc<[TestWorker]> {
        let (mut handlers, workers): (Vec<_>, Vec<_>) =
            all.into_iter().partition(|test| test.worker.handles_dead_letters);
        for TestWorker { worker, .. } in &mut handlers {
            if let Err(error) = worker.inherit_group(workers.iter().map(TestWorker::worker)) {
                panic!("worker {} cannot run: {error}", worker.name);
            }
        }
        workers.into_iter().chain(handlers).collect()
    }

    pub(super) fn attempts_max(&self) -> u32 {
        self.max_deliveries
    }

    /// Runs the handler once, and returns the outcome of each parcel. Only a batch handler takes
    /// several. Only a parcel determines whether this is its last attempt.
    pub(super) async fn attempt(&self, parcels: Vec<Parcel>) -> Vec<Handled> {
        if let Err(missing) = (self.worker.check)(&self.states) {
            panic!("worker {} cannot run: {missing}", self.worker.name);
        }
        let watched: Vec<_> = parcels.iter().map(Parcel::watch).collect();
        let mut messages = Vec::new();
        for (parcel, watched) in parcels.into_iter().zip(&watched) {
            let states = Arc::clone(&self.states);
            let message = parcel.open(self.worker.queue, self.group(), states, self.stop.clone());
            message.watch(Arc::clone(watched));
            messages.push(message);
        }
        let ctx = match messages.as_slice() {
            [only] => only.clone(),
            _ => Ctx::of_batch(messages.into()),
        };

        let (end, shared) = attempt::run(&self.worker, &HookList::default(), &ctx).await;
        let mut outcomes = Vec::new();
        for (message, watched) in ctx.messages().iter().zip(watched) {
            let settlement = self.settlement(message, end, &shared);
            let result = attempt::result_of(&self.worker, message)
                .filter(|_| settlement == Settlement::Ack)
                .map(|result| result.payload);
            outcomes.push(Handled {
                settlement,
                panicked: end == End::Panicked,
                undecodable: end == End::Undecodable,
                progress: watched.lock().progress.clone(),
                result,
            });
        }
        outcomes
    }

    /// Returns how a message is settled after its handler has ended with the result `shared`.
    fn settlement(&self, message: &Ctx, end: End, shared: &Result<(), Failure>) -> Settlement {
        if end == End::Undecodable && self.worker.handles_dead_letters {
            return Settlement::Ack;
        }
        let result = match attempt::own_result(&self.worker, message) {
            Some(own) => own,
            // It follows an undecodable message in its key run, so the handler did not get it.
            None if message.is_settled() => return Settlement::Release,
            None => shared.clone(),
        };
        result.map_or_else(Failure::into_settlement, |()| Settlement::Ack)
    }

    /// Delivers the message repeatedly, without delays, until it is acknowledged, rejected or out
    /// of attempts. Returns the outcome of each delivery and the final outcome. A snooze does not
    /// use up an attempt.
    ///
    /// # Panics
    /// Same as [`TestWorker::deliver`], and when the handler snoozes the message 1,000 times.
    pub async fn deliver_until_settled(&self, parcel: Parcel) -> (Vec<Handled>, Fate) {
        let mut parcel = parcel;
        let mut attempts = Vec::new();
        let mut snoozes = 0;
        loop {
            let handled = self.deliver(parcel.clone()).await;
            attempts.push(handled.clone());
            let fate = match handled.settlement {
                Settlement::Ack => Fate::Acked,
                Settlement::Reject { reason } => Fate::Rejected(reason),
                Settlement::Nack { reason, .. } if parcel.is_last_of(self.max_deliveries) => {
                    Fate::OutOfAttempts(reason)
                }
                Settlement::Snooze { .. } => {
                    snoozes += 1;
                    assert!(
                        snoozes < SNOOZES_MAX,
                        "worker {} snoozes the message for ever; test it with `deliver`",
                        self.worker.name
                    );
                    continue;
                }
                Settlement::Nack { .. } | Settlement::Release => {
                    parcel = parcel.next_attempt();
                    continue;
                }
            };
            return (attempts, fate);
        }
    }
}
