//! The copies that a redrive for one group appends to a stream: their headers, and the warning that
//! others read them.
//!
//! The core's `queue/redrive_copies.rs` hides them.

use qwerq_core::options::Mode;
use qwerq_core::{GroupId, Queue};
use qwerq_proto::wire;

use super::redrive::header;
use crate::dead_letter::{GROUP, REDRIVE_GROUP, REDRIVE_OFFSET, SOURCE_SEQ};

/// Returns the headers that mark the copy of a dead letter. There are none unless it goes to one
/// group of a stream with `redrive_scope = group`.
///
/// The marks are opt-in because handlers forward headers, and older outboxes and brokers refuse
/// these reserved names.
pub(super) fn marks<'a>(
    queue: &Queue,
    only: Option<GroupId>,
    dead_letter: &'a wire::Delivered,
) -> Vec<(&'a str, &'a str)> {
    let mut marks = Vec::new();
    if !queue.hides_copies() || only.is_none() {
        return marks;
    }
    if let Some(group) = header(dead_letter, GROUP) {
        marks.push((REDRIVE_GROUP, group));
    }
    // The copy of a copy names the first original.
    if let Some(offset) = header(dead_letter, REDRIVE_OFFSET).or(header(dead_letter, SOURCE_SEQ)) {
        marks.push((REDRIVE_OFFSET, offset));
    }
    marks
}

/// Returns the warning for a redrive to one group of `queue`, if others will read the copies too.
pub(super) fn warning(queue: &Queue) -> Option<String> {
    if queue.options.mode != Mode::Stream || queue.hides_copies() {
        return None;
    }
    Some(format!(
        "the redrive appended copies to the stream {0}, so readers without a group, new groups and \
         replays see those messages twice; to hide future copies from them, set `redrive_scope = \
         \"group\"` in qwerq.toml, or run `qwer-q queue update {0} --redrive-scope group`",
        queue.name
    ))
}
