//! [`Capacity`]: the store's remaining space, and the reserve that publishes may not use.
//!
//! LMDB cannot even delete from a full map, so the shard refuses publishes before the reserve is
//! touched. Dead letters may use a quarter of it, and moved messages half. The rest is for acks and
//! deletes.

use heed::RoTxn;
use serde::{Deserialize, Serialize};

use crate::sizes::GENERATION_BYTES;

use super::StoreError;
use super::environment::{Environment, Table};

/// Bytes that may still be in the journal when publishes are first refused.
const TWO_GENERATIONS: u64 = 2 * GENERATION_BYTES as u64;

/// Enough for acks, dead letters and deletes on any disk. On a large disk 5% would waste space.
const LARGEST_RESERVE: u64 = 1024 * 1024 * 1024;

/// A kind of write with payloads. When disk space runs short, the kinds are stopped in this order.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Write {
    /// A new message, from a client or a schedule.
    Publish = 1,
    /// A dead letter. Each group makes its own copy of a message.
    DeadLetter,
    /// A delayed message that became due, or a redrive. The copy replaces the message, and makes it
    /// available to consumers.
    Move,
}

/// The number of [`Write`] kinds that are stopped for lack of space. Nodes send this number to each
/// other.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Shortage(pub u8);

impl Shortage {
    /// The smallest shortage that stops this kind.
    #[must_use]
    pub fn of(write: Write) -> Shortage {
        Shortage(write as u8)
    }

    /// Returns the shortage that stops the last kind of write for which `lacks_room` is true.
    pub fn find(lacks_room: impl Fn(Write) -> bool) -> Shortage {
        [Write::Move, Write::DeadLetter, Write::Publish]
            .into_iter()
            .find(|write| lacks_room(*write))
            .map_or(Shortage(0), Shortage::of)
    }

    /// Returns whether this kind of write is stopped.
    #[must_use]
    pub fn stops(self, write: Write) -> bool {
        self >= Shortage::of(write)
    }
}

impl Environment {
    /// Bytes of the pages that are in use.
    pub(super) fn used_bytes(&self, txn: &RoTxn<'_>) -> Result<u64, StoreError> {
        let main = self.env.unnamed_database_stat();
        let pages = |table: Table| -> Result<usize, StoreError> {
            let stat = table.stat(txn).map_err(|error| self.fail(error))?;
            Ok(stat.branch_pages + stat.leaf_pages + stat.overflow_pages)
        };
        // Two meta pages, and the table of tables.
        let mut used = 2 + main.branch_pages + main.leaf_pages + main.overflow_pages;
        for table in self.tables() {
            used += pages(table)?;
        }
        Ok(u64::try_from(used).expect("a page count fits") * u64::from(main.page_size))
    }
}

/// Space of the map and of the disk, in bytes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Capacity {
    /// In use in the map; pages that were freed do not count.
    pub map_used: u64,
    /// What the map can grow to.
    pub map_bytes: u64,
    /// The disk space available to this user. The store's free pages do not count: the journal
    /// cannot use them, and neither can the store while a snapshot is being read. `free_pages.rs`
    /// releases them to the file system.
    pub disk_free: u64,
    /// Size of the disk.
    pub disk_bytes: u64,
}

impl Capacity {
    /// Measures the map's usage and the disk's free space.
    pub(super) fn measure(environment: &Environment) -> Result<Self, StoreError> {
        let info = environment.env.info();
        let map_used = environment.used_bytes(&*environment.read()?)?;
        // If the directory was deleted, the broker must keep running until it has been backed up.
        let existing = environment.dir().ancestors().find(|dir| dir.exists());
        let disk = rustix::fs::statvfs(existing.unwrap_or(environment.dir())).map_err(|error| {
            StoreError::Io {
                action: "query the free space of",
                path: environment.dir().to_owned(),
                source: error.into(),
            }
        })?;
        Ok(Self {
            map_used,
            map_bytes: u64::try_from(info.map_size).expect("a map's size fits"),
            disk_free: disk.f_bavail * disk.f_frsize,
            disk_bytes: disk.f_blocks * disk.f_frsize,
        })
    }

    /// Returns whether publishes must be refused. `coming` is the number of journal bytes that have
    /// yet to be copied to the store.
    #[must_use]
    pub fn is_low(&self, coming: u64) -> bool {
        !self.takes(Write::Publish, coming)
    }

    /// Returns whether there is space for this kind of write, with `coming` bytes still to be
    /// copied to the store.
    #[must_use]
    pub fn takes(&self, write: Write, coming: u64) -> bool {
        let quarters = match write {
            Write::Publish => 4,
            Write::DeadLetter => 3,
            Write::Move => 2,
        };
        let needed = |whole| (reserve(whole) / 4 * quarters).saturating_add(coming);
        self.map_bytes.saturating_sub(self.map_used) >= needed(self.map_bytes)
            && self.disk_free >= needed(self.disk_bytes)
    }

    /// Returns which kinds of write are stopped, with `coming` bytes still to be copied to the
    /// store.
    #[must_use]
    pub fn shortage(&self, coming: u64) -> Shortage {
        Shortage::find(|write| !self.takes(write, coming))
    }

    /// The bytes to free so that publishes have headroom above the reserve: half of the reserve,
    /// and at most one generation.
    #[must_use]
    pub fn missing_headroom(&self, coming: u64) -> u64 {
        self.missing(|reserve| (reserve + headroom(reserve)).saturating_add(coming))
    }

    /// The bytes to free so that the same headroom is left before the disk is
    /// [nearly full](Capacity::is_nearly_low). While any are missing, space is *short*.
    #[must_use]
    pub fn missing_room(&self) -> u64 {
        self.missing(|reserve| 2 * reserve + headroom(reserve))
    }

    /// The bytes to free so that the disk is no longer [nearly full](Capacity::is_nearly_low).
    #[must_use]
    pub fn excess(&self) -> u64 {
        self.missing(|reserve| 2 * reserve)
    }

    /// The bytes that are free above the reserve.
    #[must_use]
    pub fn slack(&self) -> u64 {
        let in_map = self.map_bytes.saturating_sub(self.map_used);
        let on_disk = self.disk_free.saturating_sub(reserve(self.disk_bytes));
        in_map.saturating_sub(reserve(self.map_bytes)).min(on_disk)
    }

    /// The bytes that the map or the disk lacks. `wanted` returns the free bytes for a reserve.
    fn missing(&self, wanted: impl Fn(u64) -> u64) -> u64 {
        let in_map = self.map_bytes.saturating_sub(self.map_used);
        let on_disk = wanted(reserve(self.disk_bytes)).saturating_sub(self.disk_free);
        wanted(reserve(self.map_bytes)).saturating_sub(in_map).max(on_disk)
    }

    /// Whether less than twice the reserve is left.
    #[must_use]
    pub fn is_nearly_low(&self) -> bool {
        self.map_bytes.saturating_sub(self.map_used) < 2 * reserve(self.map_bytes)
            || self.disk_free < 2 * reserve(self.disk_bytes)
    }
}

/// Returns how far from a threshold the broker tries to stay.
fn headroom(reserve: u64) -> u64 {
    (reserve / 2).min(GENERATION_BYTES as u64)
}

/// Returns the reserve for a disk or map of size `whole`: 5% of it, at least two generations and at
/// most [`LARGEST_RESERVE`]. It never exceeds a quarter, so that a small disk still accepts
/// messages.
fn reserve(whole: u64) -> u64 {
    (whole / 20).min(LARGEST_RESERVE).max(TWO_GENERATIONS.min(whole / 4))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_reserve_is_five_percent_within_bounds_that_suit_small_and_large_disks() {
        const MIB: u64 = 1024 * 1024;
        for (whole, expected) in [
            (64 * MIB, 16 * MIB),
            (512 * MIB, 128 * MIB),
            (1024 * MIB, 128 * MIB),
            (10 * 1024 * MIB, 512 * MIB),
            (250 * 1024 * MIB, 1024 * MIB),
        ] {
            assert_eq!(reserve(whole), expected, "of {whole}");
        }
    }

    #[test]
    fn capacity_is_low_if_the_map_or_the_disk_is_nearly_full() {
        const GIB: u64 = 1024 * 1024 * 1024;
        let ample = Capacity {
            map_used: GIB,
            map_bytes: 100 * GIB,
            disk_free: 50 * GIB,
            disk_bytes: 100 * GIB,
        };
        assert!(!ample.is_low(0));
        assert!(Capacity { map_used: 100 * GIB - 1, ..ample }.is_low(0));
        assert!(Capacity { disk_free: GIB - 1, ..ample }.is_low(0));
        assert!(
            !ample.is_low(49 * GIB) && ample.is_low(50 * GIB),
            "what is in the journal needs room, too"
        );
    }
}
