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

/// The memory of that state in its group's row, and in the store's copy of the row.
const ENCODED_ATTEMPT_BYTES: u64 = 48;

impl Queue {
    /// Returns the estimated memory of the queue's durable state, in bytes. Payloads are on disk.
    #[must_use]
    pub fn memory_bytes(&self) -> u64 {
        self.messages.memory_bytes()
            + self.delayed.memory_bytes()
            + self.stored_messages() * CACHED_ID_BYTES
            + self.stored_lanes.memory_bytes()
            + self.relations.memory_bytes()
            + self.rosters.memory_bytes()
            + self.dedup.usage().bytes
            + self.retries.memory_bytes()
            + self.attempt_count() * ATTEMPT_BYTES
    }

    /// Returns the part of [`Queue::memory_bytes`] that deleting its queued messages would free.
    #[must_use]
    pub fn message_memory_bytes(&self) -> u64 {
        self.messages.memory_bytes() + self.messages.count() * CACHED_ID_BYTES
    }

    /// Returns the part of [`Queue::memory_bytes`] that old idempotency keys take.
    #[must_use]
    pub fn old_key_bytes(&self) -> u64 {
        self.dedup.usage().old_bytes
    }

    /// Returns the memory that a checkpoint needs for the groups' retry state, which it writes
    /// whole.
    #[must_use]
    pub fn retry_row_bytes(&self) -> u64 {
        self.attempt_count() * ENCODED_ATTEMPT_BYTES
    }

    fn attempt_count(&self) -> u64 {
        self.groups.values().map(|group| group.attempts.len() as u64).sum()
    }

    /// Returns the additional memory that idempotency keys need later, in bytes: when their delayed
    /// messages fall due, and when their rows are packed.
    #[must_use]
    pub fn later_memory_bytes(&self) -> u64 {
        self.dedup.due_bytes() + self.dedup.packing_bytes()
    }

    /// Returns an upper bound for the size of the queue's largest message, in bytes.
    #[must_use]
    pub fn largest_message_bytes(&self) -> u64 {
        self.messages.largest().max(self.delayed.largest())
    }
}
