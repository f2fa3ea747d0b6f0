//! Keeps each queue's [`Handled`] up to date as entries are applied, and through checkpoints and
//! restarts.
//!
//! No entry's effect depends on it. Only the leader reads it, to decide what to propose, so
//! replicas may know more or less than each other.

use std::collections::BTreeSet;

use super::{Dirty, State};
use crate::encoding::row::{self, RowChange};
use crate::ids::{GroupId, QueueId, Seq};
use crate::queue::Queue;
use crate::queue::handled::{self, Handled};

impl State {
    /// Whether a group is known to have acknowledged, dead-lettered, dropped or expired a stored
    /// message.
    #[must_use]
    pub fn is_handled(&self, queue: QueueId, seq: Seq) -> bool {
        self.handled.get(&queue).is_some_and(|handled| handled.certainly.contains(seq))
    }

    /// Whether a group may have acknowledged a stored message although [`State::is_handled`] does
    /// not report it.
    pub(crate) fn is_possibly_handled(&self, queue: QueueId, seq: Seq) -> bool {
        self.handled.get(&queue).is_some_and(|handled| handled.possibly.contains(seq))
    }

    /// Returns `None` for a queue that needs no tracking: a stream, or a queue whose only group
    /// deletes the messages that it handles.
    pub(super) fn handled_mut(&mut self, id: QueueId) -> Option<&mut Handled> {
        self.queue(id).is_some_and(Queue::is_shared).then(|| self.handled.entry(id).or_default())
    }

    /// Records messages that a group has handled, or that were deleted.
    pub(super) fn note_handled(&mut self, id: QueueId, seqs: &[Seq]) {
        if let Some(handled) = self.handled_mut(id) {
            handled.certainly.insert_all(seqs);
        }
    }

    /// Records the messages that an offset commit is about to acknowledge.
    pub(super) fn note_handled_through(&mut self, id: QueueId, group: GroupId, through: Seq) {
        let Some(queue) = self.queue(id).filter(|queue| queue.is_shared()) else { return };
        let Some(group) = queue.groups.get(&group) else { return };

        let unsettled = std::iter::successors(Some(group.ack_floor()), |seq| {
            Some(group.next_unsettled(seq + 1))
        });
        let seqs: Vec<Seq> =
            unsettled.take_while(|seq| *seq <= through && *seq < queue.next_seq).collect();
        self.note_handled(id, &seqs);
    }

    /// Returns the row changes for the queues whose groups have changed since the last checkpoint.
    pub(super) fn take_handled_rows(&mut self, dirty: &Dirty) -> Vec<RowChange> {
        let with_changed_groups = dirty.groups.iter().map(|(id, _)| id);
        let changed: BTreeSet<_> =
            with_changed_groups.chain(&dirty.dropped).chain(&dirty.stale_handled).collect();
        changed.into_iter().filter_map(|id| self.take_handled_row(*id)).collect()
    }

    /// Returns the change to a queue's row of handled messages, if it needs one.
    fn take_handled_row(&mut self, id: QueueId) -> Option<RowChange> {
        let known = self.handled.remove(&id);
        let deletion = known.is_some().then(|| row::pseudo_file(&handled::pseudo_hash(id), None));
        let Some(queue) = self.queues.get(&id) else { return deletion };

        let mut handled = known.unwrap_or_default();
        handled.forget_below(queue.first_seq());
        // An empty row still proves that the settlements were not acks.
        if handled.is_empty() && !queue.is_partly_settled() {
            return deletion;
        }

        let value = handled.encode(queue);
        self.handled.insert(id, handled);
        Some(row::pseudo_file(&handled::pseudo_hash(id), Some(value)))
    }

    /// After loading, replaces the rows that an older release or a repair has left stale or
    /// missing.
    pub(crate) fn reconcile_handled(&mut self) {
        for (id, handled) in &mut self.handled {
            let queue = self.queues.get(id);
            if !queue.is_some_and(|queue| handled.is_current(queue)) {
                *handled = queue.map(Handled::assumed).unwrap_or_default();
                self.dirty.stale_handled.push(*id);
            }
        }

        for queue in
            self.names.values().map(|id| &self.queues[id]).filter(|queue| queue.is_partly_settled())
        {
            self.handled.entry(queue.id).or_insert_with(|| Handled::assumed(queue));
        }
    }
}
