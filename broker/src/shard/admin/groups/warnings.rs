//! Warns of changes to a group that are valid, but may not have the effect that their user expects.

use qwerq_contracts::narrows_filter;
use qwerq_core::Queue;
use qwerq_core::controls::GroupOptions;
use qwerq_core::options::Mode;
use qwerq_definition::Change;
use qwerq_proto::duration;

/// Returns a warning if a group's new filter may match messages of a stream that the group has
/// already passed over.
pub(super) fn wider_filter(queue: &Queue, change: &Change, group: &str) -> Option<String> {
    let [old, new] = [&change.before, &change.after].map(|side| side.filter_of(group));
    let has_passed_over =
        change.before.groups.get(group)?.has_filtered && queue.messages().count() > 0;
    if queue.options.mode != Mode::Stream
        || !has_passed_over
        || old == new
        || narrows_filter(old, new)
    {
        return None;
    }
    Some(format!(
        "warning: group {group} does not get the messages that its former filter passed over; \
         `qwer-q group seek {} -g {group} --from beginning` replays the stream, including the \
         messages that the group has handled",
        queue.name
    ))
}

/// Returns a warning if `group_expiry` can delete the filter or the options that a group is given.
pub(super) fn expiry(change: &Change, group: &str) -> Option<String> {
    let queue = &change.after;
    let old = change.before.groups.get(group).cloned().unwrap_or_default();
    let new = &queue.groups[group];
    let sets_options = new.options != old.options && new.options != GroupOptions::default();
    let sets_filter = new.filter != old.filter && !new.filter.is_empty();
    let expiry_ms = queue.options.group_expiry_ms;
    (expiry_ms > 0 && (sets_options || sets_filter)).then(|| {
        format!(
            "warning: group_expiry deletes group {group} with its position, filter and options \
             after {} without a consumer; `qwer-q queue update {} --group-expiry none` keeps it",
            duration::format_ms(expiry_ms),
            queue.name
        )
    })
}
