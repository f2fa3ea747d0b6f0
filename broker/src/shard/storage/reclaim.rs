//! Frees the unused parts of the journal's pinned segments when disk space is short.
//!
//! Each checkpoint then copies the emptiest segments into the store, as far as the space above the
//! reserve allows, and pins no new ones. `store/pinned/sparse.rs` chooses the segments.

use qwerq_storage::store::{Capacity, Checkpoint, Reclaim, SparseSegments, Write};

use crate::shard::Shard;

/// A checkpoint may copy this fraction of the space above the reserve. The rest is for the
/// generations, so that the copies cause no refusal.
const SLACK_DIVISOR: u64 = 4;

/// Returns what the next checkpoint should free, or `None` if that is nothing.
fn plan(room: &Capacity, sparse: &SparseSegments, unstored_bytes: u64) -> Option<Reclaim> {
    // Near the reserve, or within it, only a copy can make room again.
    let smallest =
        sparse.smallest_copy().filter(|bytes| room.takes(Write::Move, unstored_bytes + bytes));
    let copied_bytes_max = (room.slack() / SLACK_DIVISOR).max(smallest.unwrap_or(0));
    let wanted_bytes = room.missing_room();
    (wanted_bytes > 0).then_some(Reclaim { wanted_bytes, copied_bytes_max })
}

impl Shard {
    /// Lets a checkpoint free space, if that is short.
    pub(super) fn plan_reclaim(&self, checkpoint: &mut Checkpoint) {
        let room = &self.space.room;
        let has_room = room.takes(Write::Publish, self.checkpoints.unstored_bytes());
        checkpoint.copies_all = self.space.is_short() && has_room;
        checkpoint.reclaim = self.reclaim();
    }

    /// Whether a checkpoint would free space, even if nothing has been written since the last one.
    pub(super) fn can_reclaim(&self) -> bool {
        let sparse = &self.checkpoints.sparse;
        self.reclaim().is_some_and(|reclaim| sparse.freeable_bytes(reclaim.copied_bytes_max) > 0)
    }

    /// Returns the free space that the next few checkpoints restore without a further eviction.
    pub(in crate::shard) fn expected_room(&self) -> Capacity {
        let room = self.space.room;
        let in_segments = self.reclaim().map_or(0, |reclaim| {
            self.checkpoints.sparse.freeable_bytes(SLACK_DIVISOR * reclaim.copied_bytes_max)
        });
        let evicted = self.leader.history_eviction.coming_bytes();
        let disk_free = room.disk_free + self.store.releasable_bytes(&room) + in_segments + evicted;
        let map_used = room.map_used.saturating_sub(evicted);
        Capacity { map_used, disk_free, ..room }
    }

    fn reclaim(&self) -> Option<Reclaim> {
        // A backup keeps its segments, so their copies would only take more space.
        if self.leader.backups.is_running() {
            return None;
        }
        plan(&self.space.room, &self.checkpoints.sparse, self.checkpoints.unstored_bytes())
    }
}
