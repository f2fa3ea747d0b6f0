//! Evicts the oldest records when disk space runs short, so that records never keep new messages
//! out.
//!
//! Deleted bytes return to the disk only with a checkpoint. Eviction therefore works in rounds:
//! wait for a checkpoint, measure, and evict what is still missing. The first checkpoint often
//! frees enough by itself. `State::oldest_records` chooses the records.

use std::time::{Duration, Instant};

use qwerq_core::Body;
use qwerq_storage::store::Write;

use crate::limits::SEGMENT_BYTES;
use crate::runtime;
use crate::shard::storage::checkpoint::GENERATION_AGE;
use crate::shard::{Fault, Shard};

/// The newest records are never evicted. They would free little space, and clients may be waiting
/// for their results.
const SPARED_BYTES: u64 = 4 << 20;

/// The minimum that one round evicts. Space is freed in whole segments and runs of pages, so less
/// would rarely free any.
const ROUND_BYTES_MIN: u64 = 4 << 20;

/// The bytes that one round evicts for other nodes, which do not report how much space they lack.
pub(in crate::shard) const ROUND_BYTES_FOR_FOLLOWERS: u64 = 2 * SEGMENT_BYTES as u64;

/// The time that a cluster's leader needs to trim its Raft log after a checkpoint.
pub(in crate::shard) const LEADER_ROUND: Duration = Duration::from_secs(2);

/// The time in which the followers take a checkpoint of their own, trim their logs, and report
/// their space.
pub(in crate::shard) const FOLLOWER_ROUND: Duration = GENERATION_AGE.saturating_add(LEADER_ROUND);

/// The maximum number of records that one turn evicts.
const RECORDS_PER_TURN_MAX: usize = 16_384;

/// The progress of eviction.
#[derive(Default)]
pub(in crate::shard) struct Eviction {
    /// When the current round began, or `None` if there is enough space or nothing to evict.
    round_began: Option<Instant>,
    /// The bytes that the current round has yet to evict.
    bytes_left: u64,
    /// Whether the current round evicts nothing and only waits for its checkpoint.
    is_probing: bool,
}

impl Eviction {
    pub(in crate::shard) fn is_active(&self) -> bool {
        self.round_began.is_some()
    }

    pub(in crate::shard) fn has_work(&self) -> bool {
        self.bytes_left > 0
    }
}

impl Shard {
    /// Starts, continues or stops eviction. It is called after each measurement of the free space.
    pub(in crate::shard) fn plan_eviction(&mut self) {
        // A backup pins the space of deleted records.
        let may_evict = self.is_short_of_space() && !self.leader.backups.is_running();
        let evictable =
            if may_evict { self.state.record_bytes().saturating_sub(SPARED_BYTES) } else { 0 };
        if evictable == 0 {
            self.leader.eviction = Eviction::default();
            return;
        }

        if self.is_follower() {
            // The leader evicts, but only a checkpoint of this node frees its disk.
            return self.checkpoints.request();
        }

        let Some(began) = self.leader.eviction.round_began else {
            return self.begin_eviction_round(0);
        };
        if self.leader.eviction.has_work() || self.checkpoints.is_pending() {
            return;
        }

        let room = self.space.room;
        let followers_are_full =
            self.space.is_low() && room.takes(Write::Publish, self.checkpoints.unstored_bytes());
        let (wanted, round) = match self.expected_room().missing_headroom(0) {
            0 if followers_are_full => (ROUND_BYTES_FOR_FOLLOWERS, FOLLOWER_ROUND),
            0 => (0, LEADER_ROUND),
            missing => (missing.max(ROUND_BYTES_MIN), LEADER_ROUND),
        };
        if self.in_cluster.is_none() || runtime::since(began) >= round {
            self.begin_eviction_round(wanted.min(evictable));
        }
    }

    /// Whether records should be evicted. A cluster node must drop its old Raft log first, which
    /// takes a while. So a cluster starts only when its disk is low, and continues until it has
    /// evicted once or has headroom again.
    fn is_short_of_space(&self) -> bool {
        let wants_headroom = self.in_cluster.is_none() || self.leader.eviction.is_probing;
        self.space.is_low()
            || (wants_headroom
                && self.space.room.missing_headroom(self.checkpoints.unstored_bytes()) > 0)
    }

    fn begin_eviction_round(&mut self, bytes: u64) {
        self.leader.eviction = Eviction {
            round_began: Some(runtime::now()),
            bytes_left: bytes,
            is_probing: bytes == 0,
        };
        if bytes == 0 {
            self.checkpoints.request();
        } else {
            tracing::warn!(
                bytes,
                "disk space is short, so the broker evicts the oldest records of finished messages"
            );
        }
    }

    /// Evicts the next records of the current round.
    pub(in crate::shard) fn evict_records(&mut self) -> Result<(), Fault> {
        if !self.leader.eviction.has_work() {
            return Ok(());
        }

        let now = self.clock.now();
        let bytes_left = self.leader.eviction.bytes_left;
        let mut evicted_bytes = 0;
        for (stream, records) in self.state.oldest_records(bytes_left, RECORDS_PER_TURN_MAX) {
            self.log.push(now, Body::Floor { queue: stream, to: records.below });
            self.deps.metrics.records_evicted.add(records.count);
            self.activities.of(stream.owner()).records_evicted.add(records.count, now);
            evicted_bytes += records.bytes;
        }
        self.commit()?;

        // A purge may have erased the remaining records meanwhile.
        self.leader.eviction.bytes_left =
            if evicted_bytes == 0 { 0 } else { bytes_left.saturating_sub(evicted_bytes) };
        if !self.leader.eviction.has_work() {
            self.checkpoints.request();
        }
        Ok(())
    }
}
