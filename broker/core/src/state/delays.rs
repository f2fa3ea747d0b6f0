//! Applies the entries that store, replace, cancel and release delayed messages.
//!
//! An entry names a delay key and not its message, because that message may be in a batch that is
//! not applied yet. `admit/delay_keys.rs` predicts the result, so that the shard can reply.

use super::{Dirty, Space, State};
use crate::delayed::{DelayedKey, DelayedMessage};
use crate::entry::{Applied, Cancelled, Item};
use crate::ids::{MessageId, Millis, QueueId};
use crate::options::QueueOptions;
use crate::queue::Queue;

impl State {
    /// Counts the rows of delayed messages, relations and rosters that the next checkpoint must
    /// write individually.
    #[must_use]
    pub fn unsaved_delayed(&self) -> usize {
        self.dirty.delayed.len() + self.dirty.relations.len() + self.dirty.members.len()
    }

    /// Deletes the idempotency keys of the delayed messages with these ids.
    pub(super) fn delayed_keys_forgotten(&mut self, id: QueueId, ids: Vec<MessageId>) -> Applied {
        let Some(queue) = self.queues.get_mut(&id) else { return Applied::Nothing };
        for id in ids {
            queue.dedup.forget_delayed(Some(id));
        }
        self.keys_changed(id);
        Applied::Nothing
    }

    /// Removes all delayed messages at once, and returns their number. The caller must remove all
    /// other messages of the queue.
    pub(super) fn drop_all_delayed(&mut self, id: QueueId) -> u64 {
        let queue = self.queues.get_mut(&id).expect("the caller has found it");
        let (Some(first), count) = (queue.delayed.first(), queue.delayed.count()) else { return 0 };
        self.dirty.delayed_queues.insert(id);
        self.dirty.delayed_through.insert(id, DelayedKey { due: Millis::MAX, number: u64::MAX });
        let removed = self.dirty.removed.entry((id, Space::Delayed)).or_default();
        for range in queue.delayed.numbers() {
            removed.insert(range);
        }

        // Their memory is freed like that of a deleted queue.
        let mut gone = Queue::new(id, queue.name.clone(), QueueOptions::frozen(), 0);
        gone.delayed = std::mem::take(&mut queue.delayed);
        queue.delayed.unique_keys.secret = self.secret;
        gone.stored_lanes = std::mem::take(&mut queue.stored_lanes);
        gone.next_delayed = count;
        self.deleted_queues.push(gone);
        self.reschedule_due(id, Some(first));
        count
    }

    /// Removes a cancelled delayed message, if it is still there.
    pub(super) fn cancelled(&mut self, id: QueueId, which: Cancelled) -> Applied {
        let Some(queue) = self.queues.get_mut(&id) else { return Applied::Nothing };
        let key = match which {
            // The client is told that the message was removed, so remove it even if it has become
            // due since.
            Cancelled::ByDelayKey(delay_key) => queue.delayed.holder(&delay_key, 0),
            Cancelled::At(key) => Some(key),
        };
        let before = queue.delayed.first();
        let Some(key) = key.filter(|key| queue.remove_delayed(*key, &mut self.dirty)) else {
            return Applied::Nothing;
        };
        self.reschedule_due(id, before);
        Applied::Cancelled { queue: id, number: key.number }
    }
}

impl Queue {
    /// Stores a message until it falls due.
    pub(super) fn delay(&mut self, item: &Item, dirty: &mut Dirty) {
        let key = DelayedKey { due: item.due, number: self.next_delayed };
        let message = DelayedMessage { size: item.size, properties: item.properties };
        let delay_key = item.delay_key.as_deref().unwrap_or_default();
        self.delayed.push(key, message, delay_key, item.uniqueness.as_deref());
        self.stored_lanes.add(item.properties.lane);
        self.next_delayed += 1;

        dirty.delayed_queues.insert(self.id);
        if !self.delayed.has_packed_rows() {
            dirty.delayed.insert((self.id, key));
        }
    }

    /// Removes the message that holds a delay key, and returns its number.
    pub(super) fn replace(
        &mut self,
        delay_key: &str,
        now: Millis,
        dirty: &mut Dirty,
    ) -> Option<u64> {
        let key = self.delayed.holder(delay_key, now)?;
        self.remove_delayed(key, dirty).then_some(key.number)
    }

    /// Removes a delayed message, and returns whether it existed. Its idempotency key is kept, so
    /// that a late retry does not store it again.
    pub(super) fn remove_delayed(&mut self, key: DelayedKey, dirty: &mut Dirty) -> bool {
        let is_first = self.delayed.first() == Some(key);
        let Some(message) = self.delayed.remove(key) else { return false };
        self.stored_lanes.remove(message.properties.lane);
        dirty.relations.extend(self.relations.remove(key).then_some((self.id, key)));
        dirty
            .removed_rosters
            .extend(self.rosters.remove(key.number).then_some((self.id, key.number)));
        dirty.delayed_queues.insert(self.id);
        if is_first {
            // However many messages fall due, one range deletes their rows.
            let through = dirty.delayed_through.entry(self.id).or_insert(key);
            *through = key.max(*through);
            dirty.delayed.remove(&(self.id, key));
        } else if !self.delayed.has_packed_rows() {
            dirty.delayed.insert((self.id, key));
        }

        dirty
            .removed
            .entry((self.id, Space::Delayed))
            .or_default()
            .insert(key.number..key.number + 1);
        true
    }
}
