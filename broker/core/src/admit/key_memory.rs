//! Limits the number of idempotency keys, by a queue's option or by the broker's memory.

use super::Pending;
use crate::admit::rejection::Rejection;
use crate::ids::Millis;
use crate::options::DEDUP_MAX_KEYS;
use crate::queue::Queue;
use crate::state::State;

/// Whether queues with `dedup_max_keys = "auto"` may exceed a million idempotency keys. The keys of
/// other queues never keep a queue below that number.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum KeyMemory {
    /// The default is a fixed limit, because an older release may have to hold the same keys.
    #[default]
    Unmanaged,
    /// Queues may exceed the default.
    Ample,
    /// All keys together have used up their budget, so queues may not exceed the default.
    Low,
}

impl State {
    /// Compares the memory of all idempotency keys with a budget in bytes.
    #[must_use]
    pub fn key_memory(&self, budget: u64) -> KeyMemory {
        match self.key_bytes() {
            _ if !self.packs_rows() => KeyMemory::Unmanaged,
            used if used >= budget => KeyMemory::Low,
            _ => KeyMemory::Ample,
        }
    }
}

impl Queue {
    /// Checks that the queue may remember one more key.
    pub(super) fn check_key_limit(&self, pending: &Pending, now: Millis) -> Result<(), Rejection> {
        let max = self.options.dedup_max_keys;
        let more = || pending.of(self.id).map(|pending| pending.keys.len() as u64).sum::<u64>();
        let is_full = || self.dedup.is_full(now, more(), max);

        let memory = if max == DEDUP_MAX_KEYS { pending.key_memory } else { KeyMemory::Unmanaged };
        match memory {
            KeyMemory::Ample => Ok(()),
            KeyMemory::Unmanaged | KeyMemory::Low if !is_full() => Ok(()),
            KeyMemory::Unmanaged => Err(Rejection::DedupFull { queue: self.name.to_string(), max }),
            KeyMemory::Low => Err(Rejection::KeyMemoryFull {
                queue: self.name.to_string(),
                keys: self.dedup.usage().keys,
            }),
        }
    }
}
