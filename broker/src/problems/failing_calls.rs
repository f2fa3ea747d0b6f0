//! The note about a queue whose calls fail. Application errors are answers, so they do not count.

use std::cmp::Reverse;

use qwerq_proto::report_text::FAILING_CALLS;
use qwerq_proto::wire;

use super::notes::NOTE;
use super::{Checked, Problem, Report, remedy};
use crate::metrics::{CallFaults, CallOutcome, Metrics, QueueStats, RECENT_MINUTES};
use crate::quantity::{count, counted};

/// A queue gets the note once this percentage of its recent calls has failed.
const FAULTS_PERCENT: u64 = 1;

/// Returns the notes for `queues`, most faults first. Calls need no queue, so `is_also_shown`
/// selects among the other names.
pub(crate) fn failing_calls(
    metrics: &Metrics,
    queues: &[QueueStats],
    checked: &[Checked],
    is_also_shown: impl Fn(&str) -> bool,
) -> Vec<wire::Trouble> {
    let mut failing = metrics.queue_calls.faults(metrics.uptime());
    failing.retain(|it| it.faults * 100 >= it.calls * FAULTS_PERCENT);
    failing.sort_by_cached_key(|it| (Reverse(it.faults), it.queue.clone()));

    let mut notes = Vec::new();
    for faults in &failing {
        let position = queues.binary_search_by(|queue| (*queue.name).cmp(&faults.queue));
        let is_shown = match position {
            Ok(at) => !checked[at].problems.contains(&Problem::NoResponder),
            Err(_) => is_also_shown(&faults.queue),
        };
        if is_shown {
            notes.push(describe(faults, position.is_ok()));
        }
    }
    notes
}

fn describe(faults: &CallFaults, exists: bool) -> wire::Trouble {
    let CallFaults { queue, calls, faults, last_outcome, last_error } = faults;
    let mut report = if exists {
        Report::of_queue(FAILING_CALLS, NOTE, queue)
    } else {
        Report::of_name(FAILING_CALLS, NOTE, queue)
    };
    report
        .text(" has failed ")
        .highlight(format!("{} of {}", count(*faults), counted(*calls, "call", "calls")))
        .text(format!(" in the last {RECENT_MINUTES} min"))
        .end_title(": ")
        .detail("calls", calls)
        .detail("faults", faults)
        .detail("outcome", last_outcome.label());

    match last_outcome {
        CallOutcome::TimedOut => {
            report.text("the last one timed out. Add responders, or raise the timeout.")
        }
        CallOutcome::Overloaded => report.text("too many calls were waiting. Add responders."),
        CallOutcome::NoResponders => {
            report.text("the last one found no responder. Keep at least one running.")
        }
        CallOutcome::ResponderLost => {
            report.text("a responder disconnected during a call. Check its log.")
        }
        _ => report
            .text("the last error was ")
            .quote(last_error)
            .text(". Check the responder's log."),
    };
    if exists {
        report.remedy(remedy::of_queue("queue-info", "Show the calls", queue));
    }
    report.finish()
}
