//! Queue information that the shard's statistics lack: responders and publisher errors.

use std::cmp::Reverse;
use std::collections::HashMap;
use std::sync::Arc;

use qwerq_contracts::registry::Registry;
use qwerq_proto::wire;

use super::publishers::{COUNTS_MS, publisher_problems};
use super::{Problem, Report, describe_publishers};
use crate::calls::Calls;
use crate::metrics::{Metrics, QueueStats, now_ms};

/// The responders and recent refusals of all queues, at one moment.
#[derive(Default)]
pub struct Surroundings {
    registry: Arc<Registry>,
    refused: HashMap<String, u64>,
    refusals: HashMap<String, Vec<wire::Refusal>>,
    now: u64,
    responders: HashMap<String, u64>,
}

impl Surroundings {
    pub(crate) fn of(registry: &Arc<Registry>, metrics: &Metrics, calls: &Calls) -> Surroundings {
        let mut responders = HashMap::new();
        for (_, queue, ..) in calls.responders() {
            *responders.entry(queue).or_default() += 1;
        }
        let now = now_ms();
        let refused = metrics.publishes_refused_lately();
        let refusals = metrics.refusals_since(now.saturating_sub(COUNTS_MS));
        Surroundings { registry: Arc::clone(registry), refused, refusals, now, responders }
    }

    /// Collects only the refusals of one queue.
    pub(crate) fn of_refusals(metrics: &Metrics, queue: &str) -> Surroundings {
        let refusals = metrics.refusals_of(queue);
        let refused =
            HashMap::from([(queue.to_owned(), refusals.iter().map(|row| row.count).sum())]);
        Surroundings {
            refused,
            refusals: HashMap::from([(queue.to_owned(), refusals)]),
            now: now_ms(),
            ..Surroundings::default()
        }
    }

    #[cfg(test)]
    pub(super) fn with_responders(responders: HashMap<String, u64>) -> Surroundings {
        Surroundings { responders, ..Surroundings::default() }
    }

    /// Returns the number of responders, or `None` if there is none and the contract has no reply
    /// type.
    pub(super) fn responders(&self, queue: &QueueStats) -> Option<u64> {
        let can_be_called = || {
            let contract = self.registry.get(&queue.name);
            contract.is_some_and(|contract| {
                contract.active().is_some_and(|active| active.contract.reply_type().is_some())
            })
        };
        self.responders
            .get(&*queue.name)
            .copied()
            .or_else(|| (queue.schema_version != 0 && can_be_called()).then_some(0))
    }

    pub(super) fn publisher_problems(&self, queue: &QueueStats) -> Vec<Problem> {
        let Some(refusals) = self.refusals.get(&*queue.name) else { return Vec::new() };
        publisher_problems(
            queue,
            refusals,
            self.refused.get(&*queue.name).copied().unwrap_or(0),
            self.now,
        )
    }

    /// Returns the problems of publishers that use a queue which does not exist, worst first.
    /// `queues` must hold all queues that pass `is_seen`, sorted by name.
    pub(crate) fn missing_queue_problems(
        &self,
        queues: &[QueueStats],
        metrics: &Metrics,
        is_seen: impl Fn(&str) -> bool,
    ) -> Vec<wire::Trouble> {
        let is_missing = |name: &str| {
            queues.binary_search_by(|queue| (*queue.name).cmp(name)).is_err() && is_seen(name)
        };
        let mut found = Vec::new();
        for (name, refusals) in self.refusals.iter().filter(|(name, _)| is_missing(name)) {
            let is_copy = metrics.deleted_copies.contains(name);
            let queue = QueueStats { name: name.as_str().into(), is_copy, ..QueueStats::default() };
            for problem in self.publisher_problems(&queue) {
                let mut report = Report::of_missing_queue(problem.kind(), problem.severity(), name);
                describe_publishers(&mut report, problem, (&queue, refusals), None, self.now);
                found.push((Reverse(problem.weight()), name, report.finish()));
            }
        }
        found.sort_by_key(|(weight, name, _)| (*weight, *name));
        found.into_iter().map(|(.., problem)| problem).collect()
    }
}
