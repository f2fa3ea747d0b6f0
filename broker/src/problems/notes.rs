//! Notes: findings that an operator should see, but that may be intended. STATUS lists them apart
//! from the problems, so they do not fail `status --check`.

use std::cmp::Reverse;

use qwerq_proto::wire;

use super::{Report, remedy};
use crate::metrics::{GroupGap, QueueStats};
use crate::quantity::counted;

/// The severity of every note.
const NOTE: &str = "note";

/// Returns up to `limit` notes about these queues, the largest gaps first.
pub(crate) fn notes(queues: &[QueueStats], limit: usize) -> Vec<wire::Trouble> {
    let mut gaps = Vec::new();
    for queue in queues {
        gaps.extend(queue.gaps.iter().map(|gap| (&queue.name, gap)));
    }
    gaps.sort_by_key(|(_, gap)| Reverse(gap.skipped));
    gaps.into_iter().take(limit).map(|(queue, gap)| describe_gap(queue, gap)).collect()
}

fn describe_gap(queue: &str, gap: &GroupGap) -> wire::Trouble {
    let mut report = Report::of_queue("skipped", NOTE, queue);
    if let Some(last_ms) = gap.last_ms {
        report.since(last_ms);
    }
    report
        .in_group(&gap.group, true)
        .text(" has missed ")
        .highlight(counted(gap.skipped, "message", "messages"))
        .end_title(": ")
        .text(
            "the stream deleted messages that the group had not handled. Unless that is intended, \
             raise its retention (max_age, max_messages, max_bytes), or consume faster.",
        )
        .detail("skipped", gap.skipped)
        .remedy(remedy::of_queue("queue-info", "Show the stream", queue))
        .finish()
}
