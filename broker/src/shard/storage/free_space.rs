//! The room for messages: on the disk, in the store's map, and in a cluster on the disks of the others.

use std::time::{Duration, Instant};

use crate::cluster::runtime;
use crate::store::Room;

/// How often the disk is asked for its free space.
pub(super) const INTERVAL: Duration = Duration::from_secs(1);

/// It is also asked after so many bytes, because a fast disk takes its whole reserve in less than a second.
const INTERVAL_BYTES: u64 = 4 << 20;

/// The room as it was when it was last looked at.
pub(in crate::shard) struct FreeSpace {
    pub(in crate::shard) room: Room,
    /// Publishes are refused.
    pub(in crate::shard) is_low: bool,
    pub(in crate::shard) looked: Instant,
    /// Bytes that were on their way to the store then.
    coming: u64,
}

impl FreeSpace {
    /// What there is while `coming` bytes are on their way to the store.
    pub(in crate::shard) fn new(room: Room, coming: u64) -> FreeSpace {
        FreeSpace { room, is_low: room.is_low(coming), looked: runtime::now(), coming }
    }

    /// How long until the next look.
    pub(super) fn until_look(&self) -> Duration {
        INTERVAL.saturating_sub(runtime::since(self.looked))
    }

    /// Whether it is time for a look, while `coming` bytes are on their way to the store. If so, the next interval begins.
    pub(super) fn begins_look(&mut self, coming: u64) -> bool {
        let is_due = self.until_look().is_zero() || coming.abs_diff(self.coming) >= INTERVAL_BYTES;
        if is_due {
            (self.looked, self.coming) = (runtime::now(), coming);
        }
        is_due
    }

    /// Takes note of what there is now.
    pub(in crate::shard) fn note(&mut self, room: Room, is_low: bool) {
        if is_low != self.is_low {
            tracing::warn!(low = is_low, "the space for messages has changed; the broker refuses publishes while there is too little");
        }
        (self.room, self.is_low) = (room, is_low);
    }
}
