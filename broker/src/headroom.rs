//! Shares the memory that is left below the limit, as the shard last measured it, with the tasks
//! that read requests.

use std::sync::atomic::{AtomicU64, Ordering};

use qwerq_proto::{ErrorCode, wire};

use crate::limits::MEMORY_CEILING_PERCENT;

/// Requests that need no more than this are always read, so that acks and commands keep working.
const UNCHECKED_BYTES: u64 = 2 << 20;

/// Requests, each cache, and the changes that wait for a checkpoint may each take this fraction of
/// the headroom. That leaves room for the copies that some of them need.
const SHARE_DIVISOR: u64 = 8;

/// The minimum share, so that the broker keeps making useful progress.
const SHARE_BYTES_MIN: u64 = 1 << 20;

/// The memory that is left, for tasks that must check before they allocate. Without a limit, both
/// numbers are `u64::MAX`.
#[derive(Debug)]
pub(crate) struct Headroom {
    below_limit: AtomicU64,
    /// The bytes below the ceiling for publishes.
    below_ceiling: AtomicU64,
}

impl Default for Headroom {
    fn default() -> Headroom {
        Headroom { below_limit: AtomicU64::new(u64::MAX), below_ceiling: AtomicU64::new(u64::MAX) }
    }
}

impl Headroom {
    /// Records a measurement.
    pub(crate) fn set(&self, used: u64, limit: u64) {
        let ceiling = limit / 100 * MEMORY_CEILING_PERCENT;
        self.below_limit.store(limit.saturating_sub(used), Ordering::Relaxed);
        self.below_ceiling.store(ceiling.saturating_sub(used), Ordering::Relaxed);
    }

    /// Returns the bytes that each kind of buffer or cache may take.
    pub(crate) fn share(&self) -> u64 {
        (self.below_limit.load(Ordering::Relaxed) / SHARE_DIVISOR).max(SHARE_BYTES_MIN)
    }

    /// Checks that the broker can afford to allocate `bytes` for one request.
    ///
    /// # Errors
    /// `storage-full`, if that would take the broker above its ceiling.
    pub(crate) fn check(&self, bytes: u64) -> Result<(), wire::Error> {
        if bytes <= UNCHECKED_BYTES || bytes <= self.below_ceiling.load(Ordering::Relaxed) {
            return Ok(());
        }
        let text = "the broker is too close to its memory limit for a request of this size; try \
            again later, or send fewer messages at once";
        Err(memory_refusal(text))
    }
}

/// Returns the error for a request that is refused for lack of memory.
///
/// Clients report `storage-full` as temporary. Unlike `overloaded`, they do not resend it on their
/// own, which could reorder the messages of a publisher.
pub(crate) fn memory_refusal(text: impl Into<String>) -> wire::Error {
    ErrorCode::StorageFull.with(text).retry_after_ms(1_000)
}
