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
    /// Queues may exceed the default.
    #[default]
    Ample,
    /// All keys together have used up their budget, so queues may not exceed the default.
    Low,
}

impl State {
    /// Compares the memory of all idempotency keys, except the old ones, with a budget in bytes.
    #[must_use]
    pub fn key_memory(&self, budget: u64) -> KeyMemory {
        let bytes = self.key_bytes() - self.old_key_bytes();
        if bytes < budget { KeyMemory::Ample } else { KeyMemory::Low }
    }
}

impl Queue {
    /// Checks that the queue may remember one more key.
    pub(super) fn check_key_limit(&self, pending: &Pending, now: Millis) -> Result<(), Rejection> {
        let max = self.options.dedup_max_keys;
        let more = || pending.of(self.id).map(|pending| pending.keys.len() as u64).sum::<u64>();
        let is_full = || self.dedup.is_full(now, more(), max);

        let is_auto = max == DEDUP_MAX_KEYS;
        if is_auto && pending.key_memory == KeyMemory::Ample || !is_full() {
            return Ok(());
        }

        let queue = self.name.to_string();
        if is_auto {
            Err(Rejection::KeyMemoryFull { queue, keys: self.dedup.usage().keys })
        } else {
            Err(Rejection::DedupFull { queue, max })
        }
    }
}
