//! The metric families of calls, for the whole broker and by queue.

use std::collections::BTreeMap;

use qwerq_broker::metrics::{CallOutcome, CallTotals, DELETED_QUEUES, Metrics, Stats};

use super::families::ALL;
use super::page::{Page, seconds_of_ms};

const CALLS: &str = "qwerq_calls_total";
const QUEUE_CALLS: &str = "qwerq_queue_calls_total";
const DURATION: &str = "qwerq_call_duration_seconds";

pub(super) fn families(page: &mut Page, metrics: &Metrics, stats: &Stats, is_labelled: bool) {
    page.family(CALLS, "counter", "Completed calls, by outcome.");
    for outcome in CallOutcome::ALL {
        // This family counts application errors as `failed`.
        if outcome != CallOutcome::ApplicationError {
            page.sample(CALLS, &[("outcome", outcome.label())], metrics.calls(outcome));
        }
    }
    page.gauge(
        "qwerq_calls_in_flight",
        "Calls that wait for their reply.",
        metrics.calls_in_flight.get(),
    );

    let queues = by_label(metrics, stats, is_labelled);
    page.family(QUEUE_CALLS, "counter", "Completed calls, by queue and outcome.");
    for (queue, totals) in &queues {
        for outcome in CallOutcome::ALL {
            let labels = [("queue", queue.as_str()), ("outcome", outcome.label())];
            page.sample(QUEUE_CALLS, &labels, totals.count(outcome));
        }
    }
    page.family(DURATION, "histogram", "Time from a call's arrival to its end, by queue.");
    for (queue, totals) in &queues {
        page.histogram_samples(DURATION, &[("queue", queue)], &totals.duration_ms, seconds_of_ms);
    }
}

/// Copies the totals that the scraper may see, by the value of the label `queue`.
fn by_label(metrics: &Metrics, stats: &Stats, is_labelled: bool) -> BTreeMap<String, CallTotals> {
    let is_visible = |queue: &str| {
        !stats.are_some_hidden
            || stats.queues.binary_search_by(|known| (*known.name).cmp(queue)).is_ok()
    };
    let mut queues = BTreeMap::<String, CallTotals>::new();
    metrics.queue_calls.each(|queue, totals| {
        let label = if is_labelled { queue } else { ALL };
        if label != DELETED_QUEUES && is_visible(queue) {
            queues.entry(label.to_owned()).or_default().merge(totals);
        }
    });
    queues
}
