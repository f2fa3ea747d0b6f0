//! Explains how an option change affects messages already in a queue. The command line and REST
//! show the same sentences.
//!
//! It needs only the request and the reply of QUEUE_UPDATE, so it works with brokers of every
//! version. The options are in [`queue_option`](crate::queue_option).

use crate::queue_option::stored_bytes_max;
use crate::wire::{Controls, QueueInfo, QueueOptions};

/// Returns a note for each of `changes` that does not apply to stored messages or that deletes
/// some. `queue` is the reply to the update.
#[must_use]
pub fn notes(changes: &QueueOptions, queue: &QueueInfo) -> Vec<String> {
    let options = queue.options.clone().unwrap_or_default();
    let exceeds = |held: u64, max: u64| max != 0 && held > max;
    let is_over = exceeds(queue.depth, options.max_messages())
        || exceeds(queue.bytes, stored_bytes_max(&options));
    let has_new_limit =
        changes.max_messages.is_some() || changes.max_bytes.is_some() || changes.on_full.is_some();
    let drops_settled = options.on_full() == "drop-settled" && options.mode() == "stream";
    let has_new_backoff =
        changes.retry_backoff_first_ms.is_some() || changes.retry_backoff_max_ms.is_some();
    let is_rate = |rate: &str| !matches!(rate, "" | "none");
    let has_new_pace = changes.max_in_flight() > 0
        || changes.lane_max_in_flight() > 0
        || is_rate(changes.rate())
        || is_rate(changes.lane_rate());
    let rows = [
        (
            changes.message_ttl_ms.is_some(),
            queue.depth,
            "stored",
            "the new time to live applies to new messages only",
        ),
        (
            changes.delay_ms.is_some(),
            queue.delayed,
            "delayed",
            "the new delay applies to new messages only",
        ),
        (
            has_new_backoff,
            queue.backing_off,
            "in backoff",
            "the new backoff applies from the next failure",
        ),
        (
            changes.max_deliveries.is_some() && options.on_failure() != "retry-forever",
            queue.backing_off,
            "in backoff",
            "a message that has used up the new number of deliveries gets one last attempt",
        ),
        (
            has_new_limit && is_over && options.on_full() == "drop-oldest",
            queue.depth,
            "stored",
            "that is above the limit, so the broker removes the oldest now",
        ),
        (
            has_new_limit && is_over && drops_settled,
            queue.depth,
            "stored",
            "that is above the limit, so the broker removes the oldest that all groups have \
             settled, and refuses publishes while the others exceed it",
        ),
        (
            changes.max_age_ms() > 0 && options.mode() == "stream",
            queue.depth,
            "stored",
            "the broker removes those above the new age now",
        ),
        (
            changes.rules() == "enforce",
            queue.depth,
            "stored",
            "the value rules apply to new messages only",
        ),
        (
            changes.lane_by.is_some(),
            queue.depth,
            "stored",
            "stored messages keep their lanes, and the change applies to new messages only",
        ),
        (
            changes.lane_max_messages() > 0,
            queue.depth,
            "stored",
            "a lane above the new limit keeps its messages, and refuses new ones",
        ),
        (
            has_new_pace,
            queue.in_flight,
            "in flight",
            "the new limit does not revoke leases and applies from the next delivery",
        ),
    ];
    let told = rows.into_iter().filter(|(applies, count, ..)| *applies && *count > 0);
    told.map(|(_, count, state, what)| {
        format!(
            "{count} {} {state}: {what}",
            if count == 1 { "message is" } else { "messages are" }
        )
    })
    .collect()
}

/// Returns a warning if `changes` sets a `group_expiry` that can delete a group which was set up on
/// purpose: it had to be declared, or has an owner, a filter or options of its own.
#[must_use]
pub fn expiry_warning(
    changes: &QueueOptions,
    queue: &QueueInfo,
    controls: &Controls,
) -> Option<String> {
    if changes.group_expiry_ms() == 0 {
        return None;
    }
    let are_declared = queue.options.as_ref().is_some_and(|options| options.groups() == "declared");
    let declared = queue.groups.iter().find(|group| are_declared || !group.owner.is_empty());
    let configured = controls.groups.iter().find(|group| {
        !group.filter.is_empty()
            || group.options.as_ref().is_some_and(|own| *own != QueueOptions::default())
    });

    let group = configured.map(|group| &group.name).or(declared.map(|group| &group.name))?;
    Some(format!(
        "warning: group_expiry also deletes declared groups such as {group}, with their positions, \
         filters and options; `qwer-q queue update {} --group-expiry none` keeps them",
        queue.name
    ))
}
