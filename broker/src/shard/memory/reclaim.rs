//! Bounds the memory that can be rebuilt, caches and the groups' indexes, and frees it on demand.
//!
//! Lanes and priorities depend on the indexes. So an index is freed only when a request would be
//! refused otherwise, when a checkpoint would not fit, or when memory is full. A publish to one of
//! the largest queues frees none.

use std::time::Duration;

use qwerq_core::dispatch::{GroupKey, Indexes};

use super::account::Level;
use crate::runtime;
use crate::shard::Shard;
use crate::system::memory;

/// After an index was freed, all indexes stop growing earlier for this long.
const FREED_FOR: Duration = Duration::from_secs(600);

/// Until memory is full, the indexes together may keep this fraction of the limit, and a blocked
/// group may track as much. Freeing less would gain little, and could stop a healthy queue. Even
/// these indexes are freed if a checkpoint needs their memory.
const PROTECTED_DIVISOR: u64 = 16;

/// A blocked group rebuilds its index at once, so such an index is not freed again for this long.
const SPARED_FOR: Duration = Duration::from_secs(10);

/// The maximum number of indexes that one request or checkpoint frees, so that turns stay short.
const FREED_AT_ONCE: usize = 16;

/// The smallest lookahead, which allows about 40 leases.
const LOOKAHEAD_BYTES_MIN: u64 = 8 << 10;

impl Shard {
    /// Frees memory if it is full, or if another task waits for some.
    pub(super) fn free_wanted_memory(&mut self) {
        if let Some(bytes) = self.deps.metrics.headroom.take_wanted() {
            self.free_caches();
            self.measure_after_freeing();
            if self.deps.metrics.headroom.could_fit(bytes) {
                self.free_memory_until(|shard| shard.deps.metrics.headroom.fits(bytes));
            }
            self.deps.metrics.headroom.wake_waiters();
        }
        self.free_memory_until(|shard| shard.memory.level() < Level::Full);
    }

    /// Shrinks the caches and then frees the largest indexes, until `is_enough` holds. Returns
    /// whether it does.
    pub(super) fn free_memory_until(&mut self, is_enough: impl Fn(&mut Shard) -> bool) -> bool {
        for _ in 0..FREED_AT_ONCE {
            if is_enough(self) {
                return true;
            }
            // The caches have shrunk with the headroom. Below that size, consumers would load their
            // types for every request.
            let has_freed = self.memory.level() == Level::Full && self.free_caches();
            if !has_freed && !self.free_largest_index() {
                return false;
            }
            self.measure_after_freeing();
        }
        is_enough(self)
    }

    /// Makes room for the next checkpoint while its removals accumulate. An index that is freed
    /// early scatters fewer acks, and its memory is less fragmented.
    pub(super) fn check_removals_if_due(&mut self) {
        // A running checkpoint frees its memory before the next one needs any.
        if self.checkpoints.is_pending() || self.deps.metrics.headroom.is_half_free() {
            return;
        }
        let Some(began) = self.memory.removal_checks.begin() else { return };
        let bytes = self.state.removal_memory_bytes();
        self.memory.removal_bytes = self.memory.removal_bytes.max(bytes);
        self.free_memory_for_removals(bytes);
        self.memory.removal_checks.end(began);
    }

    /// Makes room for a checkpoint that is about to begin. It allocates its memory all at once, so
    /// the next measurement would come too late.
    pub(in crate::shard) fn free_memory_for_checkpoint(&mut self) {
        if self.memory.account.is_some() {
            self.memory.removal_bytes = self.state.removal_memory_bytes();
            self.free_memory_for_removals(self.memory.removal_bytes);
        }
    }

    /// Frees caches, and then the largest indexes, until `bytes` are available for a checkpoint.
    /// If that is not enough, the checkpoint runs anyway.
    fn free_memory_for_removals(&mut self, bytes: u64) {
        let fits =
            |shard: &Shard| shard.memory.account.as_ref().is_some_and(|it| it.can_afford(bytes));
        // A checkpoint may always use its share of the headroom.
        if bytes <= self.deps.metrics.headroom.share() || fits(self) {
            return;
        }

        self.free_caches();
        self.measure_after_freeing();
        for _ in 0..FREED_AT_ONCE {
            let Some((index_bytes, group)) = self.survey_indexes().largest else { return };
            if fits(self) || !self.free_index(group, index_bytes) {
                return;
            }
            self.measure_after_freeing();
        }
    }

    /// Shrinks the caches to one share. Returns whether that has freed anything.
    fn free_caches(&self) -> bool {
        let headroom = &self.deps.metrics.headroom;
        let before = headroom.shrink_caches(u64::MAX);
        headroom.shrink_caches(headroom.share()) < before
    }

    /// Frees the largest index, unless the indexes together are small enough to keep (see
    /// [`PROTECTED_DIVISOR`]). Returns whether it freed one.
    fn free_largest_index(&mut self) -> bool {
        let Some((bytes, group)) = self.memory.survey.indexes.largest else { return false };
        self.freeable_index_bytes() > 0 && self.free_index(group, bytes)
    }

    /// Frees an index of `bytes`, unless its group would rebuild most of it. Returns whether it
    /// did.
    fn free_index(&mut self, group: GroupKey, bytes: u64) -> bool {
        if bytes <= 2 * self.scarce_lookahead() {
            return false;
        }
        self.leader.dispatch.free_index(&self.state, self.clock.now(), group);

        if !self.has_freed_index_recently() {
            tracing::warn!(
                queue = self.state.queue(group.queue).map(|queue| &*queue.name),
                "memory is short, so lanes and priorities apply only among the oldest messages of \
                 large backlogs; raise the memory limit"
            );
        }
        self.memory.freed_indexes.retain(|(_, at)| runtime::since(*at) < SPARED_FOR);
        self.memory.freed_indexes.push((group, runtime::now()));
        self.memory.survey.indexes = self.survey_indexes();
        true
    }

    pub(super) fn survey_indexes(&self) -> Indexes {
        let spared_bytes_max = 2 * (self.memory.limit.unwrap_or(0) / PROTECTED_DIVISOR);
        self.leader.dispatch.indexes(|group, bytes| {
            let mut freed = self.memory.freed_indexes.iter();
            bytes > spared_bytes_max
                || !freed.any(|(key, at)| *key == group && runtime::since(*at) < SPARED_FOR)
        })
    }

    fn has_freed_index_recently(&self) -> bool {
        self.memory.freed_indexes.last().is_some_and(|(_, at)| runtime::since(*at) < FREED_FOR)
    }

    fn protected_bytes(&self) -> u64 {
        match self.memory.limit {
            Some(limit) if self.memory.level() < Level::Full => limit / PROTECTED_DIVISOR,
            _ => 0,
        }
    }

    fn freeable_index_bytes(&self) -> u64 {
        self.memory.survey.indexes.bytes.saturating_sub(self.protected_bytes())
    }

    fn measure_after_freeing(&mut self) {
        memory::trim();
        self.measure_memory();
    }

    /// Bounds the caches and the indexes by the last measurement.
    pub(super) fn limit_caches_and_indexes(&mut self) {
        let were_freed = self.has_freed_index_recently();
        let account = self.memory.account.as_ref();
        let stops =
            account.is_some_and(|it| it.stops_indexes(were_freed, self.memory.removal_bytes));
        let lookahead = stops.then(|| self.scarce_lookahead());
        let protected = self.protected_bytes();
        self.memory.stops_indexes = stops;

        let headroom = &self.deps.metrics.headroom;
        let share = headroom.share();
        self.leader.dispatch.set_lookahead(lookahead);
        self.leader.dispatch.set_blocked_lookahead(protected);
        self.leader.dispatch.limit_growth_per_step(share);

        let caches = headroom.shrink_caches(headroom.for_caches());
        headroom.set_freeable(caches.saturating_sub(share) + self.freeable_index_bytes());
    }

    /// Returns the bytes that each group may still track once the indexes have stopped growing. The
    /// busy groups divide one share of the headroom, and leave a part for a group that joins them.
    fn scarce_lookahead(&self) -> u64 {
        let groups = self.memory.survey.indexes.busy_groups.max(1) + 1;
        let bytes = self.deps.metrics.headroom.share() / groups;
        // Each increase wakes all groups, so the result must not follow every measurement.
        1 << bytes.max(LOOKAHEAD_BYTES_MIN).ilog2()
    }
}
