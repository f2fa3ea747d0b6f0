//! Tracks the memory and the expiry of idempotency keys across all queues.

use std::cmp::Reverse;
use std::collections::BTreeSet;

use super::State;
use crate::dedup::old_keys::EVICTED_MAX;
use crate::dedup::{Usage, retries};
use crate::entry::{Applied, Body};
use crate::ids::{Millis, QueueId};

/// One eviction stops after about this many keys, which bounds its time.
const EVICTED_AT_ONCE: usize = 10_000;

/// Scanning a block costs about as much as evicting this many keys.
const BLOCK_COST: usize = 16;

/// One plan for old keys frees at most about this much memory, or has this many entries.
const PLANNED_BYTES_MAX: u64 = 64 * EVICTED_MAX as u64;
const PLANNED_ENTRIES_MAX: usize = 256;

/// The sum of each queue's [`Usage`].
#[derive(Debug, Clone, Default)]
pub(super) struct KeyTotals {
    bytes: u64,
    old_bytes: u64,
    /// The queues that have keys, by their [`Usage::next_change`].
    changes: BTreeSet<(Millis, QueueId)>,
}

impl KeyTotals {
    /// Replaces a queue's share of the totals.
    pub(super) fn update(&mut self, id: QueueId, before: Usage, after: Usage) {
        self.bytes = self.bytes - before.bytes + after.bytes;
        self.old_bytes = self.old_bytes - before.old_bytes + after.old_bytes;
        if before.next_change != after.next_change {
            if let Some(at) = before.next_change {
                self.changes.remove(&(at, id));
            }
            self.changes.extend(after.next_change.map(|at| (at, id)));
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

    /// The part of [`State::key_bytes`] that old keys take, as of the last [`State::evict_keys`].
    #[must_use]
    pub fn old_key_bytes(&self) -> u64 {
        self.key_totals.old_bytes
    }

    /// Returns when [`State::evict_keys`] next has work.
    #[must_use]
    pub fn next_key_change(&self) -> Option<Millis> {
        self.key_totals.changes.first().map(|(at, _)| *at)
    }

    /// Returns the next entries that reduce the old keys to `bytes`. The queues that have the most
    /// lose their oldest keys, until they are level with the next one.
    ///
    /// The work is bounded, so call it again once they are applied. Applying one twice does no harm.
    #[must_use]
    pub fn plan_key_eviction(&self, bytes: u64) -> Vec<Body> {
        let queues = self.key_totals.changes.iter().map(|(_, id)| &self.queues[id]);
        let mut largest: Vec<_> = queues.map(|queue| (queue.old_key_bytes(), queue)).collect();
        largest.sort_unstable_by_key(|(bytes, queue)| (Reverse(*bytes), queue.id));

        // Each queue may keep an equal share of what the smaller ones leave.
        let mut left = bytes;
        let mut share = u64::MAX;
        for (larger, (held, _)) in largest.iter().enumerate().rev() {
            share = left / (larger as u64 + 1);
            if *held > share {
                break;
            }
            left -= held;
            share = u64::MAX;
        }

        let mut entries = Vec::new();
        let mut planned = 0;
        for (held, queue) in largest.into_iter().take(PLANNED_ENTRIES_MAX) {
            if held <= share || planned >= PLANNED_BYTES_MAX {
                break;
            }
            planned += held - share;
            let through = queue.dedup.oldest_through(held - share);
            entries.extend(through.map(|through| Body::KeysEvicted { queue: queue.id, through }));
        }
        entries
    }

    /// Gives up a queue's keys that had become old by `through`.
    pub(super) fn keys_evicted(&mut self, now: Millis, id: QueueId, through: Millis) -> Applied {
        let Some(queue) = self.queues.get_mut(&id) else { return Applied::Nothing };
        queue.dedup.lifetime.evict(through.min(now));
        self.dirty.key_lifetimes.insert(id);
        self.keys_changed(id);
        self.evict_keys(now);
        Applied::Nothing
    }

    /// Applies a queue's new `dedup_window` to the keys that it has.
    pub(super) fn follow_dedup_window(&mut self, now: Millis, id: QueueId) {
        let queue = self.queues.get_mut(&id).expect("the caller has just used it");
        if queue.dedup.lifetime.change(queue.dedup_window(), now) {
            self.dirty.key_lifetimes.insert(id);
        }
        self.keys_changed(id);
    }

    /// Counts the idempotency keys that have become old, and frees a bounded number of those that
    /// are gone. Returns whether any may be left.
    ///
    /// Every publish does this. It needs no entry, because admission ignores keys that are gone.
    pub fn evict_keys(&mut self, now: Millis) -> bool {
        let mut work = 0;
        while let Some(&(_, id)) = self.key_totals.changes.first().filter(|(at, _)| *at <= now) {
            if work >= EVICTED_AT_ONCE {
                return true;
            }
            let queue = self.queues.get_mut(&id).expect("a deleted queue leaves the totals");
            let evicted = queue.dedup.evict(now);
            work += evicted + BLOCK_COST * (1 + queue.dedup.count_old(now));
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
