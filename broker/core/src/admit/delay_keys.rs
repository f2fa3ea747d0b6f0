//! Predicts which delayed message a publish will replace, or a cancel will remove, once all pending
//! entries are applied.
//!
//! It changes no state. `state/delays.rs` applies the entries, and must come to the same result.

use rustc_hash::FxHashMap;

use super::parts::PendingParts;
use super::{Holder, Pending};
use crate::delayed::DelayedMessage;
use crate::ids::{Millis, QueueId};
use crate::queue::Queue;
use crate::queue::lane_counts::LaneCounts;

/// The changes that one batch makes to the delay keys of one queue.
#[derive(Debug, Clone, Default)]
pub(super) struct PendingDelayKeys {
    /// The message that holds each key after the batch, and its due time.
    holders: FxHashMap<Box<str>, Option<(Millis, DelayedMessage)>>,
    /// The relations of those messages, if they have any.
    relations: FxHashMap<Box<str>, Holder>,
    /// The parts that the batch publishes for the last holder of each key.
    pub(super) parts: FxHashMap<Box<str>, PendingParts>,
    /// The number of messages that the batch removes.
    pub(super) freed_messages: u64,
    /// The total size of those messages, in bytes.
    pub(super) freed_bytes: u64,
    freed_lanes: LaneCounts,
}

impl PendingDelayKeys {
    /// Whether the batch changes the holder of a key.
    pub(super) fn has(&self, delay_key: &str) -> bool {
        self.holders.contains_key(delay_key)
    }

    /// Returns the relation of the message that holds a key after the batch, unless it is due.
    pub(super) fn holder_relation(&self, delay_key: &str, now: Millis) -> Option<Holder> {
        let (due, _) = (*self.holders.get(delay_key)?)?;
        self.relations.get(delay_key).filter(|_| due > now).cloned()
    }
}

impl Pending {
    /// Records the relation of the message that has just taken a delay key.
    pub fn set_holder_relation(&mut self, queue: QueueId, delay_key: &str, holder: Holder) {
        self.queues.entry(queue).or_default().delay_keys.relations.insert(delay_key.into(), holder);
    }

    /// Records that a delay key passes from the message `gone`, which is removed, to the message
    /// `next`, which is given with its due time.
    pub fn pass_delay_key(
        &mut self,
        queue: QueueId,
        delay_key: &str,
        gone: Option<DelayedMessage>,
        next: Option<(Millis, DelayedMessage)>,
    ) {
        let pending = self.queues.entry(queue).or_default();
        pending.delay_keys.holders.insert(delay_key.into(), next);
        pending.delay_keys.relations.remove(delay_key);
        pending.delay_keys.parts.remove(delay_key);
        if let Some(gone) = gone {
            pending.delay_keys.freed_messages += 1;
            pending.delay_keys.freed_bytes += u64::from(gone.size);
            pending.delay_keys.freed_lanes.add(gone.properties.lane);
        }
    }

    /// Returns how many messages of a lane the pending batches replace or cancel.
    pub(super) fn freed_in_lane(&self, queue: QueueId, lane: u64) -> u64 {
        self.of(queue)
            .map(|pending| {
                pending.delay_keys.freed_lanes.of(lane, pending.delay_keys.freed_messages)
            })
            .sum()
    }
}

impl Queue {
    /// Returns the message that will hold a delay key at `now` once all pending batches are
    /// applied. An empty key has no holder.
    #[must_use]
    #[inline]
    pub fn holder_of(
        &self,
        pending: &Pending,
        now: Millis,
        delay_key: &str,
    ) -> Option<DelayedMessage> {
        if delay_key.is_empty() {
            return None;
        }
        match pending
            .of(self.id)
            .rev()
            .find_map(|pending| pending.delay_keys.holders.get(delay_key))
        {
            Some(holder) => holder.filter(|(due, _)| *due > now).map(|(_, message)| message),
            None => self.delayed.get(self.delayed.holder(delay_key, now)?),
        }
    }
}
