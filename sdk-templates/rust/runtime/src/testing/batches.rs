//! Chooses the messages of one attempt in a [`StandIn`](super::StandIn), and applies their
//! settlements in the order of their key runs.

use crate::lease::settlement::Settlement;
use crate::testing::kept::{JobId, Kept};
use crate::testing::{Handled, Parcel, TestWorker};
use crate::worker::collector::ALONE_FROM_ATTEMPT;

/// The messages of one attempt. Each inner list is a key run, or else a single message.
#[derive(Debug)]
pub(super) struct Runs(Vec<Vec<JobId>>);

impl Runs {
    /// Begins an attempt with `first`. A batch handler also gets the other waiting messages that
    /// fit.
    pub(super) fn begin(kept: &mut Kept, worker: &TestWorker, first: JobId) -> (Runs, Vec<Parcel>) {
        let attempts_max = kept.attempts(first).unwrap_or(worker.attempts_max());
        let Some(batching) = worker.worker().batching else {
            return (Runs(vec![vec![first]]), vec![kept.begin(first, attempts_max)]);
        };
        let size = batching.size.min(worker.worker().consume_options().prefetch).max(1) as usize;

        let mut runs = Vec::new();
        let mut parcels = Vec::new();
        while parcels.len() < size
            && let Some(job) = kept.next_ready(&worker.source(), worker.group())
        {
            let runs_alone = kept.attempt(job) >= attempts_max.max(ALONE_FROM_ATTEMPT);
            if runs_alone && !parcels.is_empty() {
                break;
            }

            let length_max = if batching.key_runs { size - parcels.len() } else { 1 };
            let run = kept.key_run(job, worker.group(), length_max);
            let mut previous = None;
            for &member in &run {
                let mut parcel = kept.begin(member, attempts_max);
                parcel.follows = previous.replace(member.seq());
                parcels.push(parcel);
            }
            runs.push(run);
            if runs_alone {
                break;
            }
        }
        (Runs(runs), parcels)
    }

    /// Applies one outcome to each message. Behind a message that will be redelivered, the rest of
    /// its run is released instead. Only a run's first failure uses up an attempt.
    pub(super) fn settle(self, kept: &mut Kept, outcomes: Vec<Handled>) {
        let mut outcomes = outcomes.into_iter();
        for run in self.0 {
            let mut is_returning = false;
            let mut has_failure = false;
            for (job, Handled { mut settlement, result, .. }) in run.into_iter().zip(&mut outcomes)
            {
                let is_failure = matches!(settlement, Settlement::Nack { .. });
                if is_returning || (is_failure && has_failure) {
                    settlement = Settlement::Release;
                }
                if is_failure {
                    kept.isolate(job);
                }
                kept.settle(job, settlement, result);
                is_returning |= kept.is_unsettled(job);
                has_failure |= is_failure;
            }
        }
    }
}
