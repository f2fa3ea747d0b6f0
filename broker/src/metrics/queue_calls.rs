//! Counts calls by queue: their outcomes, their durations, their recent faults and their last hour.

use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use qwerq_proto::{Excerpt, excerpt, wire};
use rustc_hash::FxHashMap;

use super::error_counts::{DELETED_QUEUES, OTHER, QUEUES_MAX};
use super::{CallOutcome, Histogram, now_ms};

/// For how many minutes a fault counts as recent.
pub(crate) const RECENT_MINUTES: u64 = 5;

/// For how many minutes the counts of a minute are kept.
const HISTORY_MINUTES: u64 = 60;

const MINUTE_MS: u64 = 60_000;

const DURATION_MS: &[u64] =
    &[1, 2, 5, 10, 25, 50, 100, 250, 500, 1_000, 2_500, 5_000, 10_000, 30_000, 60_000];

/// A call that was refused or has ended.
#[derive(Debug, Clone, Copy)]
pub(crate) struct EndedCall<'a> {
    pub(crate) queue: &'a str,
    pub(crate) outcome: CallOutcome,
    /// The time since its arrival, or `None` if it was refused.
    pub(crate) duration_ms: Option<u64>,
    pub(crate) error: Option<&'a wire::Error>,
}

/// The outcomes and durations of a queue's calls since startup.
#[derive(Debug)]
pub struct CallTotals {
    outcomes: [u64; CallOutcome::ALL.len()],
    /// Milliseconds from the arrival of each accepted call to its end.
    pub duration_ms: Histogram,
    max_ms: u64,
}

impl Default for CallTotals {
    fn default() -> CallTotals {
        CallTotals {
            outcomes: Default::default(),
            duration_ms: Histogram::new(DURATION_MS),
            max_ms: 0,
        }
    }
}

impl CallTotals {
    /// Returns the number of calls with this outcome.
    #[must_use]
    pub fn count(&self, outcome: CallOutcome) -> u64 {
        self.outcomes[outcome as usize]
    }

    /// Adds the calls of another queue.
    pub fn merge(&mut self, other: &CallTotals) {
        for (count, more) in self.outcomes.iter_mut().zip(other.outcomes) {
            *count += more;
        }
        self.duration_ms.merge(&other.duration_ms);
        self.max_ms = self.max_ms.max(other.max_ms);
    }

    /// Returns an upper bound of a percentile of the durations, if there are any.
    fn percentile_ms(&self, percent: u64) -> Option<u64> {
        let total: u64 = self.duration_ms.ranges().map(|(_, count)| count).sum();
        let mut seen = 0;
        for (bound, count) in self.duration_ms.ranges() {
            seen += count;
            if count > 0 && seen * 100 >= total * percent {
                return Some(bound.unwrap_or(u64::MAX).min(self.max_ms).max(1));
            }
        }
        None
    }

    fn to_wire(&self) -> wire::CallStats {
        let occurred = CallOutcome::ALL.into_iter().filter(|outcome| self.count(*outcome) > 0);
        let outcomes = occurred.map(|outcome| wire::CallCount {
            outcome: outcome.label().to_owned(),
            count: self.count(outcome),
        });
        wire::CallStats {
            outcomes: outcomes.collect(),
            p50_ms: self.percentile_ms(50),
            p99_ms: self.percentile_ms(99),
            max_ms: self.percentile_ms(100),
            ..wire::CallStats::default()
        }
    }
}

/// The faults among a queue's calls of the last [`RECENT_MINUTES`].
#[derive(Debug)]
pub(crate) struct CallFaults {
    pub(crate) queue: String,
    pub(crate) calls: u64,
    pub(crate) faults: u64,
    pub(crate) last_outcome: CallOutcome,
    /// The message of the last fault. It may be empty.
    pub(crate) last_error: Excerpt,
}

/// The calls of one minute of uptime.
#[derive(Debug, Default)]
struct Minute {
    number: u64,
    calls: u64,
    faults: u64,
    /// The number of accepted calls, and the sum of their durations.
    accepted: u64,
    duration_ms: u64,
}

impl Minute {
    fn mean_ms(&self) -> Option<u64> {
        self.duration_ms.checked_div(self.accepted)
    }
}

#[derive(Debug, Default)]
struct Entry {
    totals: CallTotals,
    /// The minutes of the last hour that had calls, oldest first.
    minutes: Vec<Minute>,
    last_fault: Option<(CallOutcome, Excerpt)>,
}

impl Entry {
    fn add(&mut self, uptime: Duration, call: EndedCall<'_>) {
        self.totals.outcomes[call.outcome as usize] += 1;
        if let Some(ms) = call.duration_ms {
            self.totals.duration_ms.observe(ms);
            self.totals.max_ms = self.totals.max_ms.max(ms);
        }

        let number = uptime.as_secs() / 60;
        if self.minutes.last().is_none_or(|last| last.number < number) {
            self.minutes.retain(|minute| minute.number + HISTORY_MINUTES > number);
            self.minutes.push(Minute { number, ..Minute::default() });
        }
        let minute = self.minutes.last_mut().expect("the current minute was added");
        minute.calls += 1;
        minute.accepted += u64::from(call.duration_ms.is_some());
        minute.duration_ms += call.duration_ms.unwrap_or(0);
        if call.outcome.is_fault() {
            minute.faults += 1;
            let message = call.error.map_or("", |error| &error.message);
            self.last_fault = Some((call.outcome, excerpt(message)));
        }
    }

    fn recent_minutes(&self, uptime: Duration) -> impl Iterator<Item = &Minute> {
        let now = uptime.as_secs() / 60;
        self.minutes.iter().rev().take_while(move |minute| minute.number + RECENT_MINUTES > now)
    }
}

/// The calls of a bounded number of queues. Further queues share one entry.
#[derive(Debug, Default)]
pub struct QueueCalls {
    queues: Mutex<FxHashMap<String, Entry>>,
}

impl QueueCalls {
    /// Counts a call. `has_contract` is evaluated only if its queue has no entry yet.
    pub(crate) fn add(
        &self,
        uptime: Duration,
        call: EndedCall<'_>,
        has_contract: impl FnOnce() -> bool,
    ) {
        let mut queues = self.lock();
        if let Some(entry) = queues.get_mut(call.queue) {
            entry.add(uptime, call);
            return;
        }

        // A client can call or serve any name, and such names must not crowd out real methods.
        let has_own_entry = if has_contract() {
            queues.len() < QUEUES_MAX
        } else {
            call.duration_ms.is_some() && queues.len() < QUEUES_MAX / 2
        };
        let name = if has_own_entry { call.queue } else { OTHER };
        queues.entry(name.to_owned()).or_default().add(uptime, call);
    }

    /// Calls `each` with every queue and its totals, in no particular order. Calls wait meanwhile.
    pub fn each(&self, mut each: impl FnMut(&str, &CallTotals)) {
        #[expect(clippy::iter_over_hash_type, reason = "callers sort or add up the totals")]
        for (queue, entry) in self.lock().iter() {
            each(queue, &entry.totals);
        }
    }

    /// Returns the totals of a queue that has been called.
    pub(crate) fn of(&self, queue: &str) -> Option<wire::CallStats> {
        self.lock().get(queue).map(|entry| entry.totals.to_wire())
    }

    /// Returns a queue's calls of the last hour, in steps of a minute. `published` counts all calls,
    /// `failed` the faults, and `acked` the others. The last step ends now, so it includes a share
    /// of the previous minute.
    #[must_use]
    pub fn history(&self, queue: &str, uptime: Duration) -> wire::HistoryResponse {
        let now = now_ms();
        let started_ms = now.saturating_sub(u64::try_from(uptime.as_millis()).unwrap_or(u64::MAX));
        let last = uptime.as_secs() / 60;
        let queues = self.lock();
        let minutes = queues.get(queue).map_or(&[][..], |entry| &entry.minutes);

        let mut steps = Vec::new();
        if last < HISTORY_MINUTES {
            steps.push(wire::HistoryStep { at_ms: started_ms, ..wire::HistoryStep::default() });
        }
        let idle = Minute::default();
        for number in (last + 1).saturating_sub(HISTORY_MINUTES)..=last {
            let of =
                |number| minutes.iter().find(|minute| minute.number == number).unwrap_or(&idle);
            let minute = of(number);
            let previous = number.checked_sub(1).map_or(&idle, of);
            // Without this share, steady traffic would seem to stop at the start of each minute.
            let missing_secs = if number == last { 60 - uptime.as_secs() % 60 } else { 0 };
            let calls = minute.calls + previous.calls * missing_secs / 60;
            let faults = minute.faults + previous.faults * missing_secs / 60;
            steps.push(wire::HistoryStep {
                at_ms: now.min(started_ms + (number + 1) * MINUTE_MS),
                published: calls,
                acked: calls - faults,
                failed: faults,
                handler_ms: minute.mean_ms().or_else(|| previous.mean_ms()),
                ..wire::HistoryStep::default()
            });
        }
        wire::HistoryResponse { step_ms: MINUTE_MS, steps, marks: Vec::new() }
    }

    /// Lists the queues with recent faults, in no particular order.
    pub(crate) fn faults(&self, uptime: Duration) -> Vec<CallFaults> {
        let mut found = Vec::new();
        #[expect(clippy::iter_over_hash_type, reason = "the caller sorts the queues")]
        for (queue, entry) in self.lock().iter() {
            let faults = entry.recent_minutes(uptime).map(|minute| minute.faults).sum::<u64>();
            if faults > 0
                && queue != OTHER
                && let Some((last_outcome, last_error)) = entry.last_fault.clone()
            {
                let calls = entry.recent_minutes(uptime).map(|minute| minute.calls).sum();
                found.push(CallFaults {
                    queue: queue.clone(),
                    calls,
                    faults,
                    last_outcome,
                    last_error,
                });
            }
        }
        found
    }

    /// Moves the totals of a queue to [`DELETED_QUEUES`].
    pub(super) fn forget(&self, queue: &str) {
        let mut queues = self.lock();
        if let Some(entry) = queues.remove(queue) {
            queues.entry(DELETED_QUEUES.to_owned()).or_default().totals.merge(&entry.totals);
        }
    }

    fn lock(&self) -> MutexGuard<'_, FxHashMap<String, Entry>> {
        // A panic cannot leave a count half written.
        self.queues.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn steady_calls_make_a_flat_history_and_only_recent_faults_count() {
        let calls = QueueCalls::default();
        for second in 0..=4_215 {
            let is_fault = (3_600..3_610).contains(&second);
            let outcome = CallOutcome::ALL.into_iter().find(|it| it.is_fault() == is_fault);
            let outcome = outcome.expect("both kinds exist");
            let call = EndedCall { queue: "q", outcome, duration_ms: Some(7), error: None };
            calls.add(Duration::from_secs(second), call, || true);
        }

        let uptime = Duration::from_secs(4_216);
        let steps = calls.history("q", uptime).steps;
        assert_eq!(steps.len(), 60);
        assert!(steps.iter().all(|step| step.published == 60 && step.handler_ms == Some(7)));
        assert_eq!(steps.iter().map(|step| step.failed).sum::<u64>(), 10);
        assert!(calls.faults(uptime).is_empty());
    }
}
