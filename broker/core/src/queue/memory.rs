//! Estimates how much memory a queue holds, without visiting its messages.
//!
//! The broker measures its total memory, and uses these estimates only to compare queues and to see
//! whether a queue grows. So they must cover everything that grows with publishes, but need not be
//! exact. `tests/memory.rs` compares them with real allocations.

use crate::queue::Queue;

/// The memory per message of the leader's cache of message ids.
const CACHED_ID_BYTES: u64 = 3;

/// The memory of a failed message's retry state.
const ATTEMPT_BYTES: u64 = 64;

impl Queue {
    /// Returns the estimated memory of the queue's durable state, in bytes. Payloads are on disk.
    #[must_use]
    pub fn memory_bytes(&self) -> u64 {
        let attempts: usize = self.groups.values().map(|group| group.attempts.len()).sum();

        self.messages.memory_bytes()
            + self.delayed.memory_bytes()
            + self.stored_messages() * CACHED_ID_BYTES
            + self.stored_lanes.memory_bytes()
            + self.relations.memory_bytes()
            + self.rosters.memory_bytes()
            + self.dedup.usage().bytes
            + self.retries.memory_bytes()
            + attempts as u64 * ATTEMPT_BYTES
    }

    /// Returns the additional memory that the delayed messages need while they fall due, in bytes.
    #[must_use]
    pub fn due_memory_bytes(&self) -> u64 {
        self.dedup.due_bytes()
    }

    /// Returns an upper bound for the size of the queue's largest message, in bytes.
    #[must_use]
    pub fn largest_message_bytes(&self) -> u64 {
        self.messages.largest().max(self.delayed.largest())
    }
}
