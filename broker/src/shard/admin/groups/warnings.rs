//! Warns of changes to a group that are valid, but may not have the effect that their user expects.

use qwerq_contracts::narrows_filter;
use qwerq_core::Queue;
use qwerq_core::options::Mode;
use qwerq_proto::duration;

/// Returns a warning if a group's new filter may match messages of a stream that the group has
/// already passed over.
pub(in crate::shard::admin) fn wider_filter(
    queue: &Queue,
    group: &str,
    new: &str,
) -> Option<String> {
    let old = queue.group(group)?.filter()?;
    let has_passed_over = old.filtered > 0 && queue.messages().count() > 0;
    if queue.options.mode != Mode::Stream
        || !has_passed_over
        || narrows_filter(&old.expression, new)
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
pub(in crate::shard::admin) fn expiry(queue: &Queue, group: &str) -> Option<String> {
    let expiry_ms = queue.options.group_expiry_ms;
    (expiry_ms > 0).then(|| {
        format!(
            "warning: group_expiry deletes group {group} with its position, filter and options \
             after {} without a consumer; `qwer-q queue update {} --group-expiry none` keeps it",
            duration::format_ms(expiry_ms),
            queue.name
        )
    })
}
