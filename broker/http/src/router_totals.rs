//! The totals of a router's job types, for its dashboard row and its live events.

use qwerq_broker::metrics::QueueStats;
use qwerq_broker::problems::{Checked, worse_first};
use serde::Serialize;

use crate::problem_view::ProblemView;

/// Sums over the job types of a router.
#[derive(Debug, Default, Serialize)]
pub struct RouterTotals {
    /// The number of job types.
    pub jobs: u64,
    /// How many of them are paused.
    pub paused: u64,
    /// Messages that are not settled.
    pub backlog: u64,
    /// Messages that could be delivered now.
    pub ready: u64,
    /// Messages that are not due yet.
    pub delayed: u64,
    /// Messages in backoff, waiting for a retry.
    pub backing_off: u64,
    /// Messages leased to consumers.
    pub in_flight: u64,
    /// Messages in the job types' own dead letter queues.
    pub dead_letters: u64,
    /// The highest consumer count of any job type. A sum would count each worker once per type.
    pub consumers: u64,
    /// One summary of the job types' problems, or none.
    pub troubles: Vec<ProblemView>,
}

impl RouterTotals {
    /// Adds up the given job types.
    pub fn of<'a>(jobs: impl IntoIterator<Item = (&'a QueueStats, &'a Checked)>) -> RouterTotals {
        let mut totals = RouterTotals::default();
        let mut troubled = Vec::new();
        for (queue, checked) in jobs {
            totals.jobs += 1;
            totals.paused += u64::from(queue.is_paused);
            totals.backlog += queue.backlog;
            totals.ready += queue.ready;
            totals.delayed += queue.delayed;
            totals.backing_off += queue.backing_off;
            totals.in_flight += queue.in_flight;
            totals.dead_letters += checked.dead_letters;
            totals.consumers = totals.consumers.max(queue.consumers);
            troubled.extend(checked.problems.first().copied());
        }

        let worst = troubled.iter().min_by(|one, other| worse_first(&[**one], &[**other]));
        if let Some(&worst) = worst {
            let mut summary = ProblemView::from(worst);
            summary.text = format!("{} of {} job types", troubled.len(), totals.jobs);
            totals.troubles.push(summary);
        }
        totals
    }
}
