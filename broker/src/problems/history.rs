//! Reports the streams whose settled history the broker has deleted before its `max_age`.

use qwerq_proto::wire;

use super::{Report, remedy};
use crate::metrics::Stats;
use crate::quantity::{age, counted};

/// Describes the stream that has lost the most events, and counts the others.
pub(super) fn history_problem(stats: &Stats) -> Option<wire::Trouble> {
    let shortened =
        || stats.queues.iter().filter_map(|queue| Some((queue, queue.shortened_history_ms?)));
    let (stream, age_ms) = shortened().max_by_key(|(it, _)| it.activity.history_evicted.count)?;
    let evicted = stream.activity.history_evicted.count;

    let mut report = Report::new("history-evicted", "warn");
    report.text("The broker has shortened the history of ").name(&stream.name);
    if let others @ 1.. = shortened().count() as u64 - 1 {
        report.text(format!(" and {}", counted(others, "other stream", "other streams")));
    }
    report.end_title(": ").text("disk space or memory was short, so it deleted ");
    report.highlight(counted(evicted, "settled event", "settled events")).text(format!(
        " of that stream before their max_age, and the oldest one left is {} old. Enlarge the disk \
         or the memory limit, or lower max_age.",
        age(age_ms)
    ));
    report.detail("stream", &stream.name).detail("events_evicted", evicted);
    Some(report.remedy(remedy::plain("queue-list", "Show the queues")).finish())
}
