//! Selects the queues that get a time series when there are too many: those with problems first,
//! then the busiest.

use qwerq_core::{Millis, QueueId};

use super::QUEUES_MAX;
use super::series::{HOUR, STEP_MS, Series, Step};

/// The severity of a queue's worst problem.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Severity {
    #[default]
    None,
    Warn,
    Bad,
}

/// How much a queue deserves a series.
#[derive(Debug, Clone, Copy, Default)]
pub(super) struct Score {
    /// Its worst problem in the last hour. Operators want to see a problem even after it has ended.
    severity: Severity,
    last_problem_at: Millis,
    /// The approximate number of its messages in the last hour, multiplied by 1,000.
    traffic: u64,
}

impl Score {
    /// Returns the claim of a queue whose series was loaded from an earlier run.
    pub(super) fn of(series: &Series) -> Score {
        Score {
            traffic: series.hour.iter().map(|(_, step)| traffic(step)).sum(),
            ..Score::default()
        }
    }

    /// Adds the next sample.
    pub(super) fn update(&mut self, now: Millis, sample: Step, severity: Severity) {
        self.traffic =
            self.traffic - self.traffic.div_ceil(HOUR.span_ms() / STEP_MS) + traffic(sample);
        if severity >= self.severity || now >= self.last_problem_at + HOUR.span_ms() {
            self.severity = severity;
            self.last_problem_at = now;
        }
    }

    /// A queue keeps its series until another one is twice as busy. Otherwise similar queues would
    /// take turns, and lose their history.
    pub(super) fn rank(self, has_series: bool) -> Rank {
        (self.severity, if has_series { 2 * self.traffic + 1 } else { self.traffic })
    }
}

fn traffic(step: Step) -> u64 {
    1_000 * step.counts().iter().sum::<u64>()
}

/// A higher rank comes first.
pub(super) type Rank = (Severity, u64);

/// A queue as it was sampled.
#[derive(Debug, Clone, Copy)]
pub(super) struct Candidate {
    pub(super) queue: QueueId,
    pub(super) sample: Step,
    pub(super) rank: Rank,
}

/// Keeps the candidates that get a series. Among equals the older queue wins.
pub(super) fn choose(candidates: &mut Vec<Candidate>) {
    if candidates.len() > QUEUES_MAX {
        candidates.select_nth_unstable_by(QUEUES_MAX, |a, b| {
            b.rank.cmp(&a.rank).then(a.queue.cmp(&b.queue))
        });
        candidates.truncate(QUEUES_MAX);
    }
}
