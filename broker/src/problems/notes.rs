//! Notes: findings that an operator should see, but that may be intended. STATUS lists them apart
//! from the problems, so they do not fail `status --check`. A misread or a gap becomes a note once it
//! has stopped being a problem.

use std::cmp::Reverse;

use qwerq_contracts::registry::{Misread, Route};
use qwerq_proto::{name, wire};

use super::{Report, remedy};
use crate::metrics::{ClockStep, GroupGap, MisreadStats, Stats};
use crate::quantity::{age, counted};

/// The severity of every note.
pub(super) const NOTE: &str = "note";

/// Returns up to `limit` notes: a step of the clock, misread messages, and then the largest gaps.
pub(crate) fn notes(stats: &Stats, limit: usize) -> Vec<wire::Trouble> {
    let queues = &stats.queues;
    let mut gaps = Vec::new();
    for queue in queues {
        let noted = queue.gaps.iter().filter(|gap| !gap.is_recent_loss);
        gaps.extend(noted.map(|gap| (&queue.name, gap)));
    }
    gaps.sort_by_key(|(_, gap)| Reverse(gap.skipped));

    let misreads = queues.iter().flat_map(|queue| {
        let earlier = queue.misreads.iter().filter(|misread| !misread.is_recent);
        earlier.map(|misread| describe_misread(&queue.name, misread, NOTE))
    });
    let gaps = gaps.into_iter().map(|(queue, gap)| describe_gap(queue, gap, NOTE));
    let clock_step = stats.clock_step.map(describe_clock_step);
    clock_step.into_iter().chain(misreads).chain(gaps).take(limit).collect()
}

fn describe_clock_step(ClockStep { at_ms, forward_ms }: ClockStep) -> wire::Trouble {
    let (direction, effect) = if forward_ms > 0 { ("forward", "late") } else { ("back", "early") };
    Report::new("clock-step", NOTE)
        .since(at_ms)
        .text(format!("The broker's clock was set {direction} by "))
        .highlight(age(forward_ms.unsigned_abs()))
        .end_title(": ")
        .text(format!(
            "messages that were published earlier with an absolute delivery time are due that much \
             too {effect} by the new time. If the old time was wrong, reschedule them, and start the \
             broker after time synchronisation."
        ))
        .detail("step_ms", forward_ms)
        .finish()
}

/// Describes a misread, as a problem or a note.
pub(crate) fn describe_misread(
    queue: &str,
    misread: &MisreadStats,
    severity: &str,
) -> wire::Trouble {
    let MisreadStats { route, group, client, written, read, field, deliveries, last_ms, .. } =
        misread;
    let [noun, plural] = route.nouns();
    let own = Misread::version_text("contract version", *read);
    let theirs = Misread::version_text("version", *written);

    let mut report = Report::of_queue("misread", severity, queue);
    report
        .since(*last_ms)
        .in_group(group, !group.is_empty())
        .text(" has delivered ")
        .highlight(counted(
            *deliveries,
            &format!("incompatible {noun}"),
            &format!("incompatible {plural}"),
        ))
        .end_title(": ");
    if *route == Route::Message {
        report.client(client);
    } else {
        report.text(format!("a {}", route.reader()));
    }
    report
        .text(format!(" has {own}, and misreads "))
        .name(field)
        .text(format!(" in {plural} of {theirs}. Check what it did with the values."))
        .detail("message_version", written)
        .detail("consumer_version", read)
        .detail("field", field);
    if !group.is_empty() && !name::is_dlq(queue) {
        report.remedy(remedy::withhold_incompatible(queue));
    }
    report.finish()
}

/// Describes a gap, as a problem or a note.
pub(crate) fn describe_gap(queue: &str, gap: &GroupGap, severity: &str) -> wire::Trouble {
    let mut report = Report::of_queue("skipped", severity, queue);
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
