//! The copies that a redrive for one group appends to a stream: their headers, and the entry that
//! makes the stream hide them.
//!
//! The core's `queue/redrive_copies.rs` hides them.

use qwerq_core::options::{Mode, RedriveScope};
use qwerq_core::{Body, GroupId, Queue, QueueId, QueueOptions};
use qwerq_proto::wire;

use super::redrive::header;
use crate::dead_letter::{GROUP, REDRIVE_GROUP, REDRIVE_OFFSET, SOURCE_SEQ};
use crate::shard::admin::committer::Committer;

/// Returns the headers that mark the copy of a dead letter. There are none unless it goes to one
/// group of a stream.
pub(super) fn marks<'a>(
    queue: &Queue,
    only: Option<GroupId>,
    dead_letter: &'a wire::Delivered,
) -> Vec<(&'a str, &'a str)> {
    let mut marks = Vec::new();
    if queue.options.mode != Mode::Stream || only.is_none() {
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

impl Committer<'_> {
    /// Adds the entry that makes a stream hide the copies of later redrives, if it still needs one.
    /// The batch must hold no other change of its options.
    pub(super) fn hide_later_copies(&mut self, id: QueueId) {
        let queue = self.state().queue(id).expect("the caller has found it");
        if queue.options.mode == Mode::Stream && !queue.hides_copies() {
            let options =
                QueueOptions { redrive_scope: RedriveScope::Group, ..queue.options.clone() };
            self.push(Body::QueueUpdated { queue: id, options });
        }
    }
}
