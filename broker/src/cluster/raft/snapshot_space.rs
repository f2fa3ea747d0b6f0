//! Decides whether a snapshot fits on a node's disk: beside its old data, only in place of it, or
//! not at all.
//!
//! The old data is not needed: a majority has committed the end of the snapshot without this node.
//! `bootstrap/data_dir.rs` deletes it.

use std::fs;
use std::io;
use std::os::unix::fs::MetadataExt;
use std::path::Path;
use std::time::{Duration, Instant};

use crate::limits::SEGMENT_BYTES;

/// How long the size of a snapshot that did not fit is remembered.
const REMEMBERED: Duration = Duration::from_secs(60);

/// Whether a snapshot fits beside the old data, or only in place of it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Fit {
    Beside,
    Instead,
    /// The disk is too small by this many bytes.
    Lacks(u64),
}

/// A lower bound from snapshots that did not fit. The size that a leader announces is only an
/// estimate.
#[derive(Debug, Default)]
pub(crate) struct SnapshotSpace {
    /// The bytes that were free when the last one began.
    free: u64,
    /// When a snapshot last filled the disk, and how many bytes were free before it.
    overflowed: Option<(Instant, u64)>,
}

impl SnapshotSpace {
    /// Decides where a snapshot of about `bytes` bytes fits.
    pub(crate) fn find(&mut self, data_dir: &Path, bytes: u64) -> io::Result<Fit> {
        let disk = rustix::fs::statvfs(data_dir)?;
        let free = disk.f_bavail * disk.f_frsize;
        let too_few =
            self.overflowed.filter(|(at, _)| at.elapsed() < REMEMBERED).map_or(0, |(_, free)| free);
        let bytes = bytes.max(too_few);
        let files = ["store", "journal"]
            .into_iter()
            .filter_map(|name| fs::read_dir(data_dir.join(name)).ok())
            .flatten();
        let old = files
            .filter_map(|file| file.ok()?.metadata().ok())
            .map(|file| file.blocks() * 512)
            .sum();
        self.free = free;
        // A large message does not fill its last page.
        Ok(fit(bytes.saturating_add(bytes / 16), free, old))
    }

    /// Records that the last snapshot filled the disk.
    pub(crate) fn overflowed(&mut self) {
        self.overflowed = Some((Instant::now(), self.free));
    }
}

fn fit(needed: u64, free: u64, old: u64) -> Fit {
    // An empty node has a journal, too.
    let without_old = free + old.saturating_sub(2 * u64::from(SEGMENT_BYTES));
    match needed {
        _ if needed <= free => Fit::Beside,
        _ if needed <= without_old => Fit::Instead,
        _ => Fit::Lacks(needed - without_old),
    }
}
