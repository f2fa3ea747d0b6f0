//! Describes a broker that is near its memory limit.

use qwerq_proto::wire;

use super::{Report, remedy};
use crate::limits::MEMORY_WARNING_PERCENT;
use crate::metrics::Stats;
use crate::quantity::bytes;

pub(super) fn memory_problem(stats: &Stats) -> Option<wire::Trouble> {
    let limit = stats.memory.limit_bytes?;
    let used = stats.memory.used_bytes;
    let percent = used.saturating_mul(100) / limit.max(1);

    let mut report;
    if stats.memory.is_refusing {
        report = Report::new("memory-full", "bad");
        report.text("The broker refuses publishes that need more memory");
    } else if percent >= MEMORY_WARNING_PERCENT {
        report = Report::new("memory-near-full", "warn");
        report.text("The broker is near its memory limit");
    } else {
        return None;
    }

    report.end_title(": ").text("it uses ").highlight(bytes(used));
    report.text(format!(" of {}. ", bytes(limit)));
    report.detail("used_bytes", used).detail("limit_bytes", limit);

    let largest = stats.largest_in_memory();
    for (at, queue) in largest.iter().enumerate() {
        report.text(if at == 0 { "The largest queues are " } else { ", " }).name(&queue.name);
        report.text(format!(" ({})", bytes(queue.memory_bytes)));
    }

    if let Some(queue) = largest.first() {
        report.text(". ").detail("largest_queue", &queue.name);
        report.remedy(remedy::of_queue("queue-info", "Show the largest queue", &queue.name));
    }

    if stats.memory.stops_indexes {
        report.text("Groups with a large backlog consider only its oldest messages. ");
    }
    report.text("Consume or purge messages, shorten dedup_window, or raise the limit.");
    Some(report.remedy(remedy::plain("queue-list", "Show the queues")).finish())
}
