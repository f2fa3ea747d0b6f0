//! Finds the options and filters that delete stored data, stop publishers or starve a group.

use qwerq_core::dispatch::Held;
use qwerq_core::options::OnFull;
use qwerq_proto::{change_effect, duration, size, wire};
use qwerq_text::quantity::counted;

use crate::definition::is_lower;
use crate::harm::{
    self, EXPIRY_RULE, FILLS_RULE, FILTER_SKIPS_RULE, LIMIT_RULE, RECORDS_RULE, REFUSES_RULE,
    STARVES_RULE, TTL_RULE,
};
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
            REFUSES_RULE,
            refused_publishes(change, usage),
            "check the value, or change it when less is stored",
        ),
        (
            TTL_RULE,
            Vec::from_iter(expiring_messages(change, usage)),
            "check the value, or let the consumers catch up first",
        ),
        (STARVES_RULE, starved_groups(usage), "check the filter, also the case of its texts"),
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

/// Describes the limits that the change tightens, and that the stored messages already reach.
fn refused_publishes(change: &Change, usage: &Usage) -> Vec<String> {
    let (before, after) = (&change.before.options, &change.after.options);
    let mut refusals = Vec::new();
    if usage.oversized > 0 {
        refusals.push(format!(
            "max_message_bytes = {} would refuse publishes like {}",
            size::format(after.max_message_bytes.into()),
            counted(usage.oversized, "stored message", "stored messages")
        ));
    }
    // A stream that nearly fills has a harm of its own.
    if after.on_full == OnFull::DropOldest || usage.effect.fill_percent > 0 {
        return refusals;
    }

    let counts_more =
        before.on_full == OnFull::DropOldest || before.evicts_settled() && !after.evicts_settled();
    let is_reached = |held: u64, old: u64, new: u64| {
        (counts_more || is_lower(old, new)) && (1..=held).contains(&new)
    };
    let Held { messages, bytes } = usage.counted;
    if is_reached(messages, before.max_messages, after.max_messages) {
        refusals.push(format!(
            "every publish would fail, because {} toward max_messages = {}",
            counted(messages, "message counts", "messages count"),
            after.max_messages
        ));
    }
    if is_reached(bytes, before.max_bytes, after.max_bytes) {
        refusals.push(format!(
            "every publish would fail, because {} count toward max_bytes = {}",
            qwerq_text::quantity::bytes(bytes),
            size::format(after.max_bytes)
        ));
    }
    refusals
}

/// Describes a `message_ttl` that is shorter than the time for which messages wait today.
fn expiring_messages(change: &Change, usage: &Usage) -> Option<String> {
    let ttl_ms = change.after.options.message_ttl_ms;
    let is_shorter = is_lower(change.before.options.message_ttl_ms, ttl_ms);
    (is_shorter && usage.longest_wait_ms > ttl_ms).then(|| {
        format!(
            "messages wait for longer than message_ttl = {} today, so new ones would expire",
            duration::format_ms(ttl_ms)
        )
    })
}

/// Describes the groups whose new filter matches nothing, unless another harm names them.
fn starved_groups(usage: &Usage) -> Vec<String> {
    let loses_backlog = |group: &str| {
        usage.effect.losses.iter().any(|loss| loss.group == group && loss.filtered > 0)
    };
    let starved =
        usage.starved.iter().filter(|(group, count)| **count > 0 && !loses_backlog(group));
    let describe = |(group, count): (&String, &u64)| {
        let events = counted(*count, "stored event", "stored events");
        format!(
            "the new filter of group {group} matches no stored event, where today it gets {events}"
        )
    };
    starved.map(describe).collect()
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
