//! The note about a queue whose calls fail. Application errors are answers, so they do not count.

use std::cmp::Reverse;

use qwerq_proto::report_text::FAILING_CALLS;
use qwerq_proto::{ErrorCode, excerpt, wire};

use super::notes::NOTE;
use super::{Checked, Problem, Report, remedy};
use crate::metrics::{CallFaults, CallOutcome, Metrics, QueueStats, RECENT_MINUTES, now_ms};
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
    let is_missing = |name: &str| queues.binary_search_by(|it| (*it.name).cmp(name)).is_err();
    for refused in without_responder(metrics) {
        if is_missing(&refused.queue) && failing.iter().all(|it| it.queue != refused.queue) {
            failing.push(refused);
        }
    }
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

/// Returns the recent calls that found no responder, by name. The counts of calls have no entry
/// for a name that nobody has served, but the refusals do.
fn without_responder(metrics: &Metrics) -> impl Iterator<Item = CallFaults> {
    let since_ms = now_ms().saturating_sub(RECENT_MINUTES * 60_000);
    metrics.refusals_since(since_ms).into_iter().filter_map(|(queue, rows)| {
        let unanswered = rows.iter().filter(|row| row.code == ErrorCode::NoResponders.name());
        let calls: u64 = unanswered.map(|row| row.count).sum();
        (calls > 0).then(|| CallFaults {
            queue,
            calls,
            faults: calls,
            last_outcome: CallOutcome::NoResponders,
            last_error: excerpt(""),
        })
    })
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
