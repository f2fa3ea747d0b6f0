//! Metric families for the pauses, limits, failures, filters and gaps of groups. No family has a
//! label for lanes, because clients choose their names.
//!
//! `families.rs` decides whether each group gets its own series.

use std::time::Duration;

use qwerq_broker::metrics::{Failures, GroupStats, QueueStats, Stats};

use super::families::ALL;
use super::page::Page;

/// Returns a group's value, or `None` if the group has no sample.
type OfGroup = fn(&GroupStats) -> Option<String>;

/// Returns the sum over a queue's groups. `None` for the families of limits and filters, which are
/// not aggregated.
type Sum = Option<fn(&QueueStats) -> u64>;

const FAMILIES: [(&str, &str, OfGroup, Sum); 10] = [
    (
        "qwerq_group_paused",
        "1: an operator has paused the group or its queue.",
        |group| Some(u8::from(group.is_paused).to_string()),
        Some(|queue| queue.paused_groups),
    ),
    (
        "qwerq_group_at_limit",
        "1: a limit or the pause of a lane keeps messages from the group's consumers.",
        |group| Some(u8::from(group.is_at_limit).to_string()),
        Some(|queue| queue.limited_groups),
    ),
    (
        "qwerq_group_all_failing",
        "1: at least 10, and most, of the group's recent messages are failing or were dropped.",
        |group| Some(u8::from(group.failures == Some(Failures::Outage)).to_string()),
        Some(|queue| queue.failing_groups.iter().filter(|it| it.is_outage).count() as u64),
    ),
    (
        "qwerq_group_long_backoff",
        "1: at least 10 failed messages of the group have more than a minute to wait.",
        |group| Some(u8::from(group.failures == Some(Failures::LongBackoff)).to_string()),
        Some(|queue| queue.long_backoffs.len() as u64),
    ),
    (
        "qwerq_group_skipped_recently",
        "1: the group has missed messages in the last 10 min, other than by drop-oldest.",
        |group| group.skipped.map(|_| u8::from(group.has_recent_loss).to_string()),
        Some(|queue| queue.gaps.iter().filter(|gap| gap.is_recent_loss).count() as u64),
    ),
    (
        "qwerq_group_in_flight",
        "Messages leased to a group.",
        |group| Some(group.in_flight.to_string()),
        Some(|queue| queue.in_flight),
    ),
    (
        "qwerq_group_max_in_flight",
        "Maximum messages that a group may hold, if it has that limit.",
        |group| (group.limits.max_in_flight != 0).then(|| group.limits.max_in_flight.to_string()),
        None,
    ),
    (
        "qwerq_group_max_rate",
        "Maximum deliveries per second to a group, if it has that limit.",
        |group| {
            group.limits.rate.map(|rate| {
                (f64::from(rate.count) / Duration::from_millis(rate.span_ms).as_secs_f64())
                    .to_string()
            })
        },
        None,
    ),
    (
        "qwerq_group_filtered_total",
        "Messages that the filter of a group has settled, if it has one.",
        |group| group.filtered.map(|filtered| filtered.to_string()),
        None,
    ),
    (
        "qwerq_group_skipped_total",
        "Messages that a stream deleted before the group had settled them.",
        |group| group.skipped.map(|skipped| skipped.to_string()),
        Some(|queue| queue.skipped),
    ),
];

pub(super) fn families(page: &mut Page, stats: &Stats, is_labelled: bool) {
    for (name, help, of_group, sum) in FAMILIES {
        page.family(name, if name.ends_with("_total") { "counter" } else { "gauge" }, help);
        if let Some(sum) = sum.filter(|_| !is_labelled) {
            page.sample(
                name,
                &[("queue", ALL), ("group", ALL)],
                stats.queues.iter().map(sum).sum::<u64>(),
            );
        }
        for queue in stats.queues.iter().filter(|_| is_labelled) {
            for (group, value) in
                queue.groups.iter().filter_map(|group| Some((group, of_group(group)?)))
            {
                page.sample(name, &[("queue", &queue.name), ("group", &group.name)], value);
            }
        }
    }
}
