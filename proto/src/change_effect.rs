//! Describes the reply to CHANGE_PREVIEW for users.

use std::time::{Duration, SystemTime, UNIX_EPOCH};

use crate::{duration, size, wire};

fn messages(count: u64, kind: &str) -> String {
    format!("{count} {kind}message{}", if count == 1 { "" } else { "s" })
}

/// Describes the messages affected by new filters, one sentence per nonzero count.
#[must_use]
pub fn of_filters(effect: &wire::ChangeEffect) -> Vec<String> {
    let losses = effect.losses.iter().filter(|loss| loss.filtered > 0);
    let taken = losses.map(|loss| {
        format!(
            "the new filter takes {} from group {}",
            messages(loss.filtered, "waiting "),
            loss.group
        )
    });
    let unmatched = format!(
        "no group matches {}, which the queue keeps among its dead letters",
        messages(effect.unmatched, "waiting ")
    );
    taken.chain((effect.unmatched > 0).then_some(unmatched)).collect()
}

/// Describes the messages removed by new limits, one sentence per nonzero count.
#[must_use]
pub fn of_limits(effect: &wire::ChangeEffect) -> Vec<String> {
    let removed = (effect.removed > 0)
        .then(|| format!("the new limits remove {}", messages(effect.removed, "stored ")));
    let losses = effect.losses.iter().filter(|loss| loss.removed > 0);
    removed
        .into_iter()
        .chain(losses.map(|loss| {
            format!("group {} loses {} as a result", loss.group, messages(loss.removed, "waiting "))
        }))
        .collect()
}

/// Describes the backlog that would make a stream refuse publishes, now or soon.
#[must_use]
pub fn of_backlog(effect: &wire::ChangeEffect) -> Option<String> {
    let percent = Some(effect.fill_percent).filter(|percent| *percent > 0)?;
    let fill =
        format!("unsettled messages will take {percent}% of the limit at which publishes fail");
    Some(match effect.slowest_group.as_str() {
        "" => fill,
        group => format!("{fill}, and the slowest group is {group}"),
    })
}

/// Whether a change of these options can make a queue remove stored messages.
#[must_use]
pub fn may_remove(changes: &wire::QueueOptions) -> bool {
    changes.max_messages.is_some()
        || changes.max_bytes.is_some()
        || changes.max_age_ms.is_some()
        || changes.on_full.is_some()
}

/// Whether a change of these options can erase records of finished messages.
#[must_use]
pub fn may_erase_records(changes: &wire::QueueOptions) -> bool {
    changes.keep_finished_ms.is_some() || changes.keep_finished_bytes.is_some()
}

/// Returns a warning for each of `changes` that erases records. `queue` is the queue before the
/// change.
#[must_use]
pub fn of_records(
    changes: &wire::QueueOptions,
    queue: &wire::QueueInfo,
    now: SystemTime,
) -> Vec<String> {
    let (Some(records), Some(options)) =
        (queue.records.filter(|records| records.count > 0), &queue.options)
    else {
        return Vec::new();
    };

    let all = format!(
        "{} record{} of finished messages",
        records.count,
        if records.count == 1 { "" } else { "s" }
    );
    if changes.keep_finished_ms == Some(0) {
        return vec![format!("the change erases the queue's {all}")];
    }

    let age = now
        .duration_since(UNIX_EPOCH)
        .unwrap_or_default()
        .saturating_sub(Duration::from_millis(records.oldest_ms()));
    let by_age = changes
        .keep_finished_ms
        .filter(|ms| *ms < options.keep_finished_ms() && Duration::from_millis(*ms) < age);
    let by_age = by_age.map(|ms| {
        format!("of {all}, the change erases those that are older than {}", duration::format_ms(ms))
    });
    let by_size = changes.keep_finished_bytes.filter(|bytes| {
        *bytes != options.keep_finished_bytes() && (1..records.bytes).contains(bytes)
    });
    let by_size = by_size.map(|bytes| {
        format!(
            "of {all}, the change erases the oldest, until the rest fits the limit of {}",
            size::format(bytes)
        )
    });
    by_age.into_iter().chain(by_size).collect()
}
