//! Writes idempotency keys and delayed messages as [packed rows](crate::encoding::packed_rows), and
//! migrates the single rows of older formats.
//!
//! A queue migrates in the next checkpoint that changes these rows. A checkpoint's rows are one
//! transaction, so a crash leaves either layout complete. It also means that a queue cannot migrate
//! in parts: its delayed messages keep their single rows until there is enough memory to pack all
//! of them.

use std::collections::BTreeSet;

use super::{Dirty, State};
use crate::delayed::DelayedKey;
use crate::encoding::row::{self, RowChange};
use crate::ids::QueueId;
use crate::queue::Queue;

impl State {
    /// Limits the memory that one checkpoint uses to migrate delayed messages. Replicas need not
    /// agree on it, because both layouts load as the same state.
    pub fn limit_packing(&mut self, bytes: u64) {
        self.packing_bytes_max = Some(bytes);
    }

    /// Appends the changed rows of idempotency keys.
    pub(super) fn take_key_rows(&mut self, dirty: &Dirty, rows: &mut Vec<RowChange>) {
        for id in &dirty.dedup {
            if let Some(queue) = self.queues.get_mut(id) {
                queue.dedup.take_packed_rows(*id, rows);
            }
        }
        let changed = dirty.key_lifetimes.iter().filter_map(|id| self.queues.get(id));
        rows.extend(changed.map(row::key_lifetime));
    }

    /// Appends the changed rows of delayed messages, in the current layout.
    pub(super) fn take_delayed_rows(&mut self, dirty: &Dirty, rows: &mut Vec<RowChange>) {
        let packed = self.queues_to_pack(dirty);
        for id in &packed {
            let queue = self.queues.get_mut(id).expect("it was just found");
            queue.delayed.take_packed_rows(*id, queue.next_delayed, rows);
        }

        for (id, last) in dirty.delayed_through.iter().filter(|(id, _)| !packed.contains(id)) {
            rows.extend(self.queue(*id).map(|queue| row::delayed_through(queue, *last)));
        }
        for (id, key) in dirty.delayed.iter().filter(|(id, _)| !packed.contains(id)) {
            rows.extend(self.queue(*id).map(|queue| row::delayed(queue, *key)));
        }
    }

    /// Returns the changed queues whose delayed messages this checkpoint writes as packed rows.
    fn queues_to_pack(&self, dirty: &Dirty) -> BTreeSet<QueueId> {
        let mut packed = BTreeSet::new();
        let mut budget = self.packing_bytes_max.unwrap_or(u64::MAX);
        for &id in &dirty.delayed_queues {
            let Some(Queue { delayed, .. }) = self.queues.get(&id) else { continue };
            // If most rows have changed, writing them singly would take no less memory.
            if delayed.has_only_single_rows() && delayed.count() > 2 * changed_rows(dirty, id) {
                let Some(left) = budget.checked_sub(delayed.packing_bytes()) else { continue };
                budget = left;
            }
            packed.insert(id);
        }
        packed
    }
}

/// Counts the changed single rows of a queue's delayed messages.
fn changed_rows(dirty: &Dirty, queue: QueueId) -> u64 {
    let from_queue = dirty.delayed.range((queue, DelayedKey::FIRST)..);
    from_queue.take_while(|(id, _)| *id == queue).count() as u64
}
