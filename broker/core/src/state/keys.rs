//! Tracks the memory and the expiry of idempotency keys across all queues.

use std::collections::BTreeSet;

use super::State;
use crate::dedup::{Usage, retries};
use crate::ids::{Millis, QueueId};

/// One eviction stops after about this many keys, which bounds its time.
const EVICTED_AT_ONCE: usize = 10_000;

/// Scanning a block costs about as much as evicting this many keys.
const BLOCK_COST: usize = 16;

/// The sum of each queue's [`Usage`].
#[derive(Debug, Clone, Default)]
pub(super) struct KeyTotals {
    bytes: u64,
    expiries: BTreeSet<(Millis, QueueId)>,
}

impl KeyTotals {
    /// Replaces a queue's share of the totals.
    pub(super) fn update(&mut self, id: QueueId, before: Usage, after: Usage) {
        self.bytes = self.bytes - before.bytes + after.bytes;
        if before.first_expiry != after.first_expiry {
            if let Some(at) = before.first_expiry {
                self.expiries.remove(&(at, id));
            }
            self.expiries.extend(after.first_expiry.map(|at| (at, id)));
        }
    }
}

impl State {
    /// Returns an empty state that hashes idempotency keys with `secret`.
    ///
    /// The secret must be random, so that clients cannot construct collisions. It is never stored,
    /// and replicas need not agree on it.
    #[must_use]
    pub fn with_secret(secret: [u8; 16]) -> State {
        State { secret, ..State::default() }
    }

    /// The estimated memory of all idempotency keys, in bytes.
    #[must_use]
    pub fn key_bytes(&self) -> u64 {
        self.key_totals.bytes
    }

    /// Frees a bounded number of expired idempotency keys, and returns whether any may be left.
    ///
    /// Every publish does this. It needs no entry, because admission ignores expired keys.
    pub fn evict_keys(&mut self, now: Millis) -> bool {
        let mut work = 0;
        while let Some(&(_, id)) = self.key_totals.expiries.first().filter(|(at, _)| *at <= now) {
            if work >= EVICTED_AT_ONCE {
                return true;
            }
            let queue = self.queues.get_mut(&id).expect("a deleted queue leaves the totals");
            work += BLOCK_COST + queue.dedup.evict(now);
            self.keys_changed(id);
        }
        false
    }

    /// Advances the clock, and forgets the retry keys of idle clients at regular intervals.
    ///
    /// A publish does that only for its own queue, so a queue that receives no more messages would
    /// keep the keys of its last ones.
    #[inline]
    pub(super) fn advance_clock(&mut self, now: Millis) {
        let before = self.clock;
        self.clock = before.max(now);
        if self.clock / retries::KEPT_MS == before / retries::KEPT_MS {
            return;
        }
        for id in self.names.values() {
            let queue = self.queues.get_mut(id).expect("every name has its queue");
            let forgotten = queue.retries.forget(self.clock);
            self.dirty.retries.extend(forgotten.into_iter().map(|client| (*id, client)));
        }
    }

    /// Updates the totals and marks the queue for the next checkpoint. It must follow every change
    /// to a queue's keys.
    pub(crate) fn keys_changed(&mut self, id: QueueId) {
        let Some(queue) = self.queues.get_mut(&id) else { return };
        let usage = queue.dedup.usage();
        let before = std::mem::replace(&mut queue.dedup.counted, usage);
        self.key_totals.update(id, before, usage);
        if queue.dedup.is_dirty() {
            self.dirty.dedup.insert(id);
        }
    }
}
