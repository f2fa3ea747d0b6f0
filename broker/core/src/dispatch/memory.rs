//! Estimates and bounds the memory that delivery needs.
//!
//! A group *tracks* each message from when its cursor passes it until it is settled: in a lane,
//! behind an ordering key, leased, or waiting for a retry. That takes far more memory than storing
//! the message. While memory is short, the cursor of a group that tracks too many messages stops
//! until some are settled, so priorities and lanes apply only among the oldest messages.

use crate::dispatch::group_dispatch::GroupDispatch;
use crate::dispatch::{Dispatch, GroupKey};
use crate::queue::Queue;

/// The memory of a named lane that has messages.
const LANE_BYTES: u64 = 304;

/// The memory of a message that waits in a lane or for its ordering key.
const WAITING_BYTES: u64 = 16;

/// The memory of an ordering key that a message holds.
const KEY_BYTES: u64 = 88;

/// The memory of a message that waits for its retry.
const RETRY_BYTES: u64 = 128;

/// The memory of a lease.
const LEASE_BYTES: u64 = 200;

impl GroupDispatch {
    /// Whether the cursor must stop because the tracked messages have reached their memory limit.
    #[inline]
    pub(crate) fn is_at_lookahead(&self) -> bool {
        self.step.lookahead.is_some_and(|bytes| {
            // A group without messages may still have lanes, which remember their rates.
            let has_messages = self.waiting() > 0 || self.backing_off.len() + self.leased.len() > 0;
            has_messages && self.memory_bytes() + self.leased.len() as u64 * LEASE_BYTES >= bytes
        })
    }

    /// Counts the messages that wait in lanes or behind ordering keys.
    fn waiting(&self) -> u64 {
        self.lanes.waiting() as u64 + self.keys.waiting()
    }

    /// Estimates the memory of the tracked messages. Leases are left out, because their number
    /// varies while the backlog stays the same.
    fn memory_bytes(&self) -> u64 {
        self.lanes.named() as u64 * LANE_BYTES
            + self.waiting() * WAITING_BYTES
            + self.keys.held() as u64 * KEY_BYTES
            + self.backing_off.len() as u64 * RETRY_BYTES
    }
}

impl Dispatch {
    /// Limits the memory of each group's tracked messages, from the next step on. `None` removes
    /// the limit.
    pub fn set_lookahead(&mut self, bytes: Option<u64>) {
        let before = std::mem::replace(&mut self.steps.lookahead, bytes);
        if before.is_some_and(|before| bytes.is_none_or(|after| after > before)) {
            self.steps.resume(self.listed.iter().copied());
        }
    }

    /// Returns the estimated memory that the groups of a queue use for delivery, in bytes.
    #[must_use]
    pub fn memory_bytes(&self, queue: &Queue) -> u64 {
        let keys = queue.groups().keys().map(|group| GroupKey { queue: queue.id, group: *group });
        keys.filter_map(|key| self.groups.get(&key)).map(GroupDispatch::memory_bytes).sum()
    }
}
