//! A worker: a handler and how its queue is consumed. `#[qwerq::consumer]` describes it,
//! [`App`](crate::App) runs it, and [`testing`](crate::testing) drives it without a broker.
//!
//! Internally, `running` feeds messages to `handlers`, which runs each `attempt` in a task. `body`
//! defines a handler's first argument, and `collector` fills the `batch` of a batch handler. The
//! other arguments and the errors are in the crate's `handler` module.

use std::fmt;
use std::panic::{Location, RefUnwindSafe, UnwindSafe};
use std::time::Duration;

use qwerq_proto::ErrorCode;

use crate::codec::wire_time::YEAR;
use crate::consume_options::{Batching, ConsumeOptions, PREFETCH_MAX, StartAt};
use crate::contract::ContractInfo;
use crate::error::Error;
use crate::handler::ctx::Ctx;
use crate::handler::stack::Origin;
use crate::log::Log;

pub(crate) mod attempt;
pub(crate) mod batch;
pub(crate) mod body;
mod client;
pub(crate) mod collector;
pub(crate) mod dead_letters;
pub(crate) mod handlers;
pub(crate) mod handling;
mod key_overlap;
pub(crate) mod limit;
mod replay;
pub(crate) mod running;
mod warnings;

#[doc(hidden)]
pub use attempt::Attempting;
pub use batch::{Batch, Batched};
pub use body::Body;
pub use handling::{Consumer, ConsumerFn, Handling};

#[doc(hidden)]
pub use crate::handler::outcome::Outcome;
pub use crate::handler::state::{MissingState, States};

use limit::SharedLimit;

/// The policy for messages whose payload cannot be decoded.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub enum OnUndecodable {
    /// Rejects the message with the decoding error, since a retry would read the same bytes. This
    /// is the default.
    #[default]
    Reject,
    /// Fails the attempt and retries, in case another consumer in the group can decode the message.
    Nack,
}

/// A handler with its queue and subscription options.
pub struct Worker {
    pub(crate) name: &'static str,
    /// The source location of the attribute.
    pub(crate) place: &'static Location<'static>,
    pub(crate) queue: &'static str,
    /// The queue that it consumes instead of the declared one.
    pub(crate) named: Option<String>,
    pub(crate) contract: Option<ContractInfo>,
    pub(crate) options: ConsumeOptions,
    /// How long a handler may run: at least 1 ms, at most a year.
    pub(crate) timeout: Option<Duration>,
    /// For a dead letter handler without a timeout, that of its job. A longer call is only logged.
    pub(crate) job_timeout: Option<Duration>,
    pub(crate) limit: Option<SharedLimit>,
    /// A router's limit, used if neither the worker nor the app has one.
    pub(crate) fallback_limit: Option<SharedLimit>,
    /// Its share of the turns under a shared limit. 0 means 1.
    pub(crate) weight: u32,
    /// Whether it receives the queue's dead letters instead of its messages.
    pub(crate) handles_dead_letters: bool,
    /// How it forms batches, if its handler takes them.
    pub(crate) batching: Option<Batching>,
    pub(crate) on_undecodable: OnUndecodable,
    /// Whether it reads the new events of a stream without a group.
    pub(crate) is_broadcast: bool,
    /// Whether acks carry the handler's return value.
    pub(crate) returns_results: bool,
    pub(crate) check: fn(&States) -> Result<(), MissingState>,
    pub(crate) handle: Box<dyn Fn(Ctx) -> Attempting + Send + Sync>,
}

// Programs may use a `Worker` inside `catch_unwind`, but the compiler does not infer unwind safety
// for a boxed closure. A worker stays usable after a handler panics: only that attempt fails.
impl UnwindSafe for Worker {}
impl RefUnwindSafe for Worker {}

impl Worker {
    /// The constructor used by generated code.
    #[doc(hidden)]
    #[must_use]
    #[track_caller]
    pub fn new(
        name: &'static str,
        queue: &'static str,
        check: fn(&States) -> Result<(), MissingState>,
        handle: impl Fn(Ctx) -> Attempting + Send + Sync + 'static,
    ) -> Worker {
        let options = ConsumeOptions::default();
        let place = Location::caller();
        Worker {
            name,
            place,
            queue,
            named: None,
            contract: None,
            options,
            timeout: None,
            job_timeout: None,
            limit: None,
            fallback_limit: None,
            weight: 0,
            handles_dead_letters: false,
            batching: None,
            on_undecodable: OnUndecodable::default(),
            is_broadcast: false,
            returns_results: false,
            check,
            handle: Box::new(handle),
        }
    }

    #[doc(hidden)]
    #[must_use]
    pub fn contract(mut self, contract: ContractInfo) -> Worker {
        self.options.contract = contract.known_fingerprint();
        self.contract = Some(contract);
        self
    }

    #[doc(hidden)]
    #[must_use]
    pub fn group(mut self, group: &str) -> Worker {
        self.options.group = group.to_owned();
        self
    }

    #[doc(hidden)]
    #[must_use]
    pub fn concurrency(mut self, messages: u32) -> Worker {
        self.options.concurrency = messages;
        self
    }

    #[doc(hidden)]
    #[must_use]
    pub fn weight(mut self, weight: u32) -> Worker {
        self.weight = weight;
        self
    }

    #[doc(hidden)]
    #[must_use]
    pub fn dead_letters(mut self) -> Worker {
        self.handles_dead_letters = true;
        self
    }

    #[doc(hidden)]
    #[must_use]
    pub fn broadcast(mut self) -> Worker {
        self.is_broadcast = true;
        self
    }

    #[doc(hidden)]
    #[must_use]
    pub fn batches(mut self, size: u32, wait_ms: u64, key_runs: bool) -> Worker {
        let size = size.clamp(1, PREFETCH_MAX);
        let wait = Duration::from_millis(wait_ms).min(YEAR);
        self.batching = Some(Batching { size, wait, key_runs });
        self
    }

    #[doc(hidden)]
    #[must_use]
    pub fn prefetch(mut self, messages: u32) -> Worker {
        self.options.prefetch = messages;
        self
    }

    #[doc(hidden)]
    #[must_use]
    pub fn visibility_timeout_ms(mut self, ms: u64) -> Worker {
        self.options.visibility_timeout = Some(Duration::from_millis(ms));
        self
    }

    #[doc(hidden)]
    #[must_use]
    pub fn timeout_ms(mut self, ms: u64) -> Worker {
        self.timeout = Some(Duration::from_millis(ms.max(1)).min(YEAR));
        self
    }

    #[doc(hidden)]
    #[must_use]
    pub fn start_at(mut self, start: StartAt) -> Worker {
        self.options.start_at = Some(start);
        self
    }

    #[doc(hidden)]
    #[must_use]
    pub fn on_undecodable(mut self, policy: OnUndecodable) -> Worker {
        self.on_undecodable = policy;
        self
    }

    #[doc(hidden)]
    #[must_use]
    pub fn returns_results(mut self, does: bool) -> Worker {
        self.returns_results = does;
        self
    }

    /// Returns the handler function's path, as shown in logs and errors.
    #[must_use]
    pub fn name(&self) -> &'static str {
        self.name
    }

    /// Returns the queue that the worker consumes.
    #[must_use]
    pub fn queue(&self) -> &'static str {
        self.queue
    }

    /// Returns the subscription options.
    #[must_use]
    pub fn options(&self) -> &ConsumeOptions {
        &self.options
    }

    /// Returns the queue to subscribe to.
    pub(crate) fn queue_name(&self) -> &str {
        self.named.as_deref().unwrap_or(self.queue)
    }

    /// Returns the handler's name and location, for stack traces.
    pub(crate) fn origin(&self) -> Origin {
        Origin { name: self.name, place: self.place }
    }

    /// Names the handler and its queue for a log line.
    pub(crate) fn label(&self) -> String {
        let kind = if self.handles_dead_letters { "dead letter handler" } else { "handler" };
        format!("{kind} {} of queue {}", self.name, self.queue_name())
    }

    /// Warns if a shared limit overrides the concurrency, or if a weight has no limit to share.
    pub(crate) fn warn_about_ignored_options(&self, log: &Log) {
        let queue = self.queue_name();
        let concurrency = self.options.concurrency.min(PREFETCH_MAX);
        match &self.limit {
            Some(limit) if concurrency > limit.size => log.warn_once(format_args!(
                "queue {queue}: concurrency {concurrency} is capped at {} by a shared limit; \
                 raise {}",
                limit.size, limit.setting
            )),
            None if self.weight > 1 => log.warn_once(format_args!(
                "queue {queue}: a weight has no effect without a shared limit; set the app's \
                 concurrency"
            )),
            _ => {}
        }
    }

    /// Refuses options that do not suit the queue's mode. `group` is the subscription's, which is
    /// empty only on a stream.
    pub(crate) fn check_mode(&self, group: &str) -> Result<(), Error> {
        let queue = self.queue_name();
        if self.is_broadcast && !group.is_empty() {
            let text = format!(
                "a broadcast needs a stream and no group, but queue {queue} is consumed in the \
                 group {group}; remove `broadcast`"
            );
            return Err(Error::local(ErrorCode::InvalidArgument, text));
        }

        let has_chosen = self.is_broadcast || self.options.start_at.is_some() || self.options.tail;
        if group.is_empty() && !has_chosen && !self.handles_dead_letters {
            let text = format!(
                "queue {queue} is a stream, so its handler needs a `group` to get retries, \
                 `start_at` to replay, or `broadcast` to get only new events"
            );
            return Err(Error::local(ErrorCode::GroupRequired, text));
        }
        Ok(())
    }

    /// Returns the effective concurrency.
    pub(crate) fn at_once(&self) -> u32 {
        match (&self.limit, self.options.concurrency) {
            (Some(_), 0) if self.batching.is_some() => 1,
            (Some(limit), 0) => limit.size,
            (Some(limit), own) => own.min(limit.size),
            (None, own) => own.clamp(1, PREFETCH_MAX),
        }
    }

    /// Returns the options to send to the broker. The prefetch is at least the concurrency, so that
    /// no handler starves.
    pub(crate) fn consume_options(&self) -> ConsumeOptions {
        let concurrency = self.at_once();
        let options = ConsumeOptions { concurrency, ..self.options.clone() };
        if let Some(batching) = self.batching.filter(|_| options.prefetch == 0) {
            // The next batches arrive while the current ones are handled.
            let prefetch = batching.size.saturating_mul(2 * concurrency).min(PREFETCH_MAX);
            return ConsumeOptions { prefetch, ..options };
        }

        // A concurrency that comes from a shared limit does not raise an explicit prefetch.
        let mut minimum = self.options.concurrency.min(concurrency);
        if self.weight > 1 && self.options.prefetch == 0 {
            // To get its share, the worker needs a message ready for each slot that is freed.
            minimum = (2 * concurrency + self.weight).min(PREFETCH_MAX);
        }
        ConsumeOptions { prefetch: options.prefetch_or_default().max(minimum), ..options }
    }
}

impl fmt::Debug for Worker {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Worker")
            .field("name", &self.name)
            .field("queue", &self.queue)
            .field("options", &self.options)
            .finish_non_exhaustive()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_worker_can_be_used_inside_catch_unwind() {
        let worker = Worker::new("bill", "orders", |_| Ok(()), |_| unreachable!());
        assert_eq!(std::panic::catch_unwind(|| worker.queue()).unwrap(), "orders");
        assert_eq!(std::panic::catch_unwind(move || worker.name()).unwrap(), "bill");
    }
}
