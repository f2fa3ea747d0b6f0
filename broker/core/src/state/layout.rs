//! Chooses the row layout of idempotency keys and delayed messages.
//!
//! They have one row each until the state uses format 10, and [packed
//! rows](crate::encoding::packed_rows) from then on. A queue migrates in the next checkpoint that
//! changes these rows. A checkpoint's rows are one transaction, so a crash leaves either layout
//! complete.

use super::{Dirty, State};
use crate::encoding::format::Format;
use crate::encoding::row::{self, RowChange};
use crate::queue::Queue;

impl State {
    /// Whether checkpoints write packed rows.
    #[must_use]
    #[inline]
    pub fn packs_rows(&self) -> bool {
        self.format >= Format::V0_1_2
    }

    /// Whether all keys, or the delayed messages of `queue`, take more than `max` single rows.
    #[must_use]
    #[inline]
    pub fn exceeds_single_rows(&self, queue: &Queue, max: u64) -> bool {
        !self.packs_rows() && self.key_totals.keys.max(queue.delayed.count()) > max
    }

    /// Appends the changed rows of idempotency keys, in the current layout.
    pub(super) fn take_key_rows(&mut self, dirty: &Dirty, rows: &mut Vec<RowChange>) {
        let packs_rows = self.packs_rows();
        for id in &dirty.dedup {
            match self.queues.get_mut(id) {
                Some(queue) if packs_rows => queue.dedup.take_packed_rows(*id, rows),
                Some(queue) => queue.dedup.take_single_rows(*id, rows),
                None => {}
            }
        }
    }

    /// Appends the changed rows of delayed messages, in the current layout.
    pub(super) fn take_delayed_rows(&mut self, dirty: &Dirty, rows: &mut Vec<RowChange>) {
        if self.packs_rows() {
            for id in &dirty.delayed_queues {
                if let Some(queue) = self.queues.get_mut(id) {
                    queue.delayed.take_packed_rows(*id, queue.next_delayed, rows);
                }
            }
            return;
        }

        for (id, last) in &dirty.delayed_through {
            rows.extend(self.queue(*id).map(|queue| row::delayed_through(queue, *last)));
        }
        for (id, key) in &dirty.delayed {
            rows.extend(self.queue(*id).map(|queue| row::delayed(queue, *key)));
        }
    }
}
