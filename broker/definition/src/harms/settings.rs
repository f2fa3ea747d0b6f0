//! Finds the options and filters that delete stored data, or stop a stream's publishers.

use qwerq_proto::{change_effect, duration, size, wire};
use qwerq_text::quantity::counted;

use crate::definition::is_lower;
use crate::harm::{self, EXPIRY_RULE, FILLS_RULE, FILTER_SKIPS_RULE, LIMIT_RULE, RECORDS_RULE};
use crate::{Change, Usage};

pub(super) fn find(change: &Change, usage: &Usage) -> Vec<wire::Harm> {
    let kinds = [
        (
            RECORDS_RULE,
            erased_records(change, usage),
            "check the value, or purge the records first",
        ),
        (
            FILLS_RULE,
            Vec::from_iter(change_effect::of_backlog(&usage.effect)),
            "let the groups catch up, delete those that nobody reads, raise the limit, or keep \
             `on_full = \"drop-oldest\"`",
        ),
        (
            LIMIT_RULE,
            change_effect::of_limits(&usage.effect),
            "check the value, or lower it when less is stored",
        ),
        (
            FILTER_SKIPS_RULE,
            skipped_messages(change, usage),
            "check the filter, or let the group catch up first",
        ),
        (
            EXPIRY_RULE,
            expiring_groups(change, usage),
            "check the value, or start the group's consumers",
        ),
    ];
    let mut harms = Vec::new();
    for (rule, losses, instead) in kinds {
        harms.extend(
            losses.into_iter().map(|what| harm::new(rule, &change.after.name, what, instead)),
        );
    }
    harms
}

fn erased_records(change: &Change, usage: &Usage) -> Vec<String> {
    let Some(records) = usage.info.records.filter(|records| records.count > 0) else {
        return Vec::new();
    };
    let (before, after) = (&change.before.options, &change.after.options);
    let all = format!("{} of finished messages", counted(records.count, "record", "records"));
    if after.keep_finished_ms == 0 && before.keep_finished_ms != 0 {
        return vec![format!("the change erases the queue's {all}")];
    }

    let mut losses = Vec::new();
    let age_ms = usage.now_ms.saturating_sub(records.oldest_ms());
    if after.keep_finished_ms < before.keep_finished_ms.min(age_ms) {
        let age = duration::format_ms(after.keep_finished_ms);
        losses.push(format!("of {all}, the change erases those that are older than {age}"));
    }
    if after.keep_finished_bytes != before.keep_finished_bytes
        && (1..records.bytes).contains(&after.keep_finished_bytes)
    {
        let limit = size::format(after.keep_finished_bytes);
        losses.push(format!(
            "of {all}, the change erases the oldest, until the rest fits the limit of {limit}"
        ));
    }
    losses
}

fn skipped_messages(change: &Change, usage: &Usage) -> Vec<String> {
    let counted = change_effect::of_filters(&usage.effect);
    if !counted.is_empty() || !usage.has_untried_filters || !is_backlog_at_risk(change, &usage.info)
    {
        return counted;
    }
    let unsettled = usage.info.depth + usage.info.delayed;
    vec![format!(
        "the new filters may take any of the {unsettled} stored messages from their groups"
    )]
}

/// Whether any filter could take a stored message from its group, or leave it without one.
fn is_backlog_at_risk(change: &Change, queue: &wire::QueueInfo) -> bool {
    if queue.groups.is_empty() {
        return change.rerouted_groups().all(|(_, group)| !group.filter.is_empty());
    }
    let gets_filter = |name: &str| {
        let filter = change.after.filter_of(name);
        !filter.is_empty() && filter != change.before.filter_of(name)
    };
    queue
        .groups
        .iter()
        .any(|group| (group.lag > 0 || queue.delayed > 0) && gets_filter(&group.name))
}

/// Describes the groups with a backlog that have been unused for longer than the new `group_expiry`.
fn expiring_groups(change: &Change, usage: &Usage) -> Vec<String> {
    let expiry_ms = change.after.options.group_expiry_ms;
    if !is_lower(change.before.options.group_expiry_ms, expiry_ms) {
        return Vec::new();
    }
    let mut losses = Vec::new();
    for group in usage.info.groups.iter().filter(|group| group.lag > 0 && group.consumers == 0) {
        let consumers = usage.own.clients.iter().filter(|client| client.group == group.name);
        let used_ms = consumers.map(|it| it.last_seen_ms).fold(usage.info.created_at_ms, u64::max);
        if used_ms.saturating_add(expiry_ms) <= usage.now_ms {
            let backlog = counted(group.lag, "waiting message", "waiting messages");
            losses.push(format!("group_expiry deletes group {} with {backlog}", group.name));
        }
    }
    losses
}
