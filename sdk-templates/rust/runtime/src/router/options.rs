//! Options for the workers of a router.

use std::time::Duration;

use crate::consume_options::StartAt;
use crate::worker::limit::{SharedLimit, WEIGHT_MAX};
use crate::worker::{OnUndecodable, Worker};

/// Options for [all job types](crate::Jobs::with) of a router, or for [one](crate::Jobs::job).
#[derive(Debug, Clone, Default)]
#[must_use]
pub struct JobOptions {
    group: Option<String>,
    concurrency: Option<u32>,
    limit: Option<SharedLimit>,
    weight: Option<u32>,
    timeout: Option<Duration>,
    prefetch: Option<u32>,
    visibility_timeout: Option<Duration>,
    start_at: Option<StartAt>,
    is_broadcast: bool,
    on_undecodable: Option<OnUndecodable>,
}

impl JobOptions {
    /// Creates options that change nothing.
    pub fn new() -> JobOptions {
        JobOptions::default()
    }

    /// Sets the consumer group. Defaults to `default`.
    pub fn group(self, group: impl Into<String>) -> JobOptions {
        JobOptions { group: Some(group.into()), ..self }
    }

    /// For a whole router, limits how many jobs of all types run at once. For one job type, or
    /// together with [`JobOptions::limit`], caps a type's share of the limit.
    ///
    /// # Panics
    /// Panics if `jobs` is 0.
    #[track_caller]
    pub fn concurrency(self, jobs: u32) -> JobOptions {
        assert!(jobs > 0, "a concurrency limit must be at least 1");
        JobOptions { concurrency: Some(jobs), ..self }
    }

    /// Takes slots from `limit` instead of the router's or the app's limit.
    pub fn limit(self, limit: &SharedLimit) -> JobOptions {
        JobOptions { limit: Some(limit.clone()), ..self }
    }

    /// Sets a job type's share of the turns under its limit. While several types have jobs waiting,
    /// they get free slots in proportion to their weights. Defaults to 1.
    ///
    /// # Panics
    /// Panics unless `weight` is between 1 and 1,000.
    #[track_caller]
    pub fn weight(self, weight: u32) -> JobOptions {
        assert!((1..=WEIGHT_MAX).contains(&weight), "a weight must be between 1 and {WEIGHT_MAX}");
        JobOptions { weight: Some(weight), ..self }
    }

    /// Limits how long one job may run. Defaults to the [app's timeout](crate::App::timeout).
    pub fn timeout(self, timeout: Duration) -> JobOptions {
        JobOptions { timeout: Some(timeout), ..self }
    }

    /// Caps the number of unsettled jobs per type. By default, the broker adapts it.
    pub fn prefetch(self, jobs: u32) -> JobOptions {
        JobOptions { prefetch: Some(jobs), ..self }
    }

    /// Sets how long a lease lasts between renewals. Defaults to the queue's setting.
    pub fn visibility_timeout(self, timeout: Duration) -> JobOptions {
        JobOptions { visibility_timeout: Some(timeout), ..self }
    }

    /// Sets where a new group starts. Defaults to the queue's setting.
    pub fn start_at(self, start: StartAt) -> JobOptions {
        JobOptions { start_at: Some(start), ..self }
    }

    /// Gives every process each new event of a stream. There is no group, so failed events are
    /// dropped, and so are those between two runs.
    pub fn broadcast(self) -> JobOptions {
        JobOptions { is_broadcast: true, ..self }
    }

    /// Sets the policy for payloads that cannot be decoded. By default, they are rejected.
    pub fn on_undecodable(self, policy: OnUndecodable) -> JobOptions {
        JobOptions { on_undecodable: Some(policy), ..self }
    }

    /// Fills the unset options from `defaults`.
    pub(super) fn or(self, defaults: JobOptions) -> JobOptions {
        JobOptions {
            group: self.group.or(defaults.group),
            concurrency: self.concurrency.or(defaults.concurrency),
            limit: self.limit.or(defaults.limit),
            weight: self.weight.or(defaults.weight),
            timeout: self.timeout.or(defaults.timeout),
            prefetch: self.prefetch.or(defaults.prefetch),
            visibility_timeout: self.visibility_timeout.or(defaults.visibility_timeout),
            start_at: self.start_at.or(defaults.start_at),
            is_broadcast: self.is_broadcast || defaults.is_broadcast,
            on_undecodable: self.on_undecodable.or(defaults.on_undecodable),
        }
    }

    /// Turns the concurrency into a shared limit, unless there already is one.
    pub(super) fn with_shared_limit(mut self) -> JobOptions {
        if self.limit.is_none() {
            self.limit = self.concurrency.take().map(SharedLimit::for_router);
        }
        self
    }

    pub(super) fn apply(self, mut worker: Worker) -> Worker {
        worker.options.group = self.group.unwrap_or_default();
        worker.options.concurrency = self.concurrency.unwrap_or_default();
        worker.options.prefetch = self.prefetch.unwrap_or_default();
        worker.options.visibility_timeout = self.visibility_timeout;
        worker.options.start_at = self.start_at;
        worker.is_broadcast = self.is_broadcast;
        worker.limit = self.limit;
        worker.weight = self.weight.unwrap_or_default();
        worker.timeout = self.timeout;
        worker.on_undecodable(self.on_undecodable.unwrap_or_default())
    }
}
