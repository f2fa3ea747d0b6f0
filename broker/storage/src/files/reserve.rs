//! [`Reserve`]: the ballast file `reserve` in the data directory. It shrinks in small steps when the disk is full.
//!
//! This lets a broker start, acknowledge and purge even with 0 bytes free, whatever filled the
//! disk. `store/capacity.rs` decides which writes are refused long before that.

use std::fs::{self, OpenOptions};
use std::io;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Mutex, PoisonError};
use std::time::Duration;

use rustix::fs::{FallocateFlags, fallocate, statvfs};

use crate::system::private;

const NAME: &str = "reserve";

/// The size of the file. It exceeds a journal segment, so that the journal can reuse a segment
/// before the reserve is used up.
const BYTES_MAX: u64 = 32 << 20;

/// On a small disk, the file takes at most the disk's size divided by this number.
const PART_OF_DISK: u64 = 16;

/// The bytes to release in one step. Steps are small, because another program may take any space
/// that the broker does not use immediately.
const STEP_BYTES: u64 = 256 << 10;

/// The disk space that a refill leaves free.
const LEFT_FREE_BYTES: u64 = 4 << 20;

/// The interval between retries of a write after the reserve is used up.
const RETRY: Duration = Duration::from_millis(200);

/// The reserve of one data directory. The default value has no file, and never makes a write wait.
#[derive(Debug, Default)]
pub struct Reserve {
    data_dir: Option<PathBuf>,
    resizing: Mutex<()>,
    is_stopping: AtomicBool,
}

impl Reserve {
    /// The reserve in this directory. [`Reserve::refill`] creates the file.
    pub fn of(data_dir: &Path) -> Reserve {
        Reserve { data_dir: Some(data_dir.to_owned()), ..Reserve::default() }
    }

    /// Returns the free bytes on the disk, and the target size of the file.
    fn disk(&self) -> Option<(u64, u64)> {
        let disk = statvfs(self.data_dir.as_ref()?).ok()?;
        Some((
            disk.f_bavail * disk.f_frsize,
            (disk.f_blocks * disk.f_frsize / PART_OF_DISK).min(BYTES_MAX),
        ))
    }

    fn path(&self) -> Option<PathBuf> {
        self.data_dir.as_ref().map(|dir| dir.join(NAME))
    }

    /// Returns the disk usage of the file, which may be sparse if it was copied.
    fn bytes(&self) -> u64 {
        self.path()
            .and_then(|path| fs::metadata(path).ok())
            .map_or(0, |file| file.len().min(file.blocks() * 512))
    }

    /// Grows the file to its target size, as far as free space allows. Call it only while the
    /// directory is locked.
    pub fn refill(&self) {
        let _alone = self.resizing.lock().unwrap_or_else(PoisonError::into_inner);
        let (Some(path), Some((free, size)), bytes) = (self.path(), self.disk(), self.bytes())
        else {
            return;
        };
        let wanted = size.min(bytes + free.saturating_sub(LEFT_FREE_BYTES));
        if wanted > bytes {
            let file = private::options().write(true).create(true).truncate(false).open(path);
            if let Err(error) =
                file.and_then(|file| Ok(fallocate(&file, FallocateFlags::empty(), 0, wanted)?))
            {
                tracing::debug!(
                    target: "qwerq_broker::files",
                    %error,
                    "cannot allocate the reserve file"
                );
            }
        }
    }

    /// Frees `bytes`, but keeps `quarters_kept` quarters of the size. Returns whether it has freed
    /// anything.
    fn give_up(&self, bytes: u64, quarters_kept: u64) -> bool {
        let _alone = self.resizing.lock().unwrap_or_else(PoisonError::into_inner);
        let (Some(path), Some((_, size)), had) = (self.path(), self.disk(), self.bytes()) else {
            return false;
        };
        let left = had.saturating_sub(bytes).max(size / 4 * quarters_kept);
        let shorten = |file: fs::File| file.set_len(left).and_then(|()| file.sync_all());
        left < had && OpenOptions::new().write(true).open(path).and_then(shorten).is_ok()
    }

    /// Frees space for the small files that startup writes, if the disk is full.
    pub fn make_room_to_start(&self) {
        if self.disk().is_some_and(|(free, _)| free < STEP_BYTES) {
            self.give_up(STEP_BYTES, 0);
        }
    }

    /// Frees space for a store transaction, and returns whether it could. The last quarter is kept
    /// for the journal.
    pub(crate) fn make_room_for_store(&self) -> bool {
        self.give_up(4 * STEP_BYTES, 1)
    }

    /// Returns whether a follower has space for entries of `bytes` bytes. Half of the reserve is
    /// kept for its checkpoints, votes and restarts.
    pub fn has_room_to_follow(&self, bytes: u64) -> bool {
        self.disk().is_none_or(|(free, size)| {
            free + self.bytes().saturating_sub(size / 2) >= bytes + STEP_BYTES
        })
    }

    /// Makes writes fail on a full disk instead of waiting. Called at shutdown.
    pub fn stop_waiting(&self) {
        self.is_stopping.store(true, Ordering::Relaxed);
    }

    /// Runs an idempotent write of about `bytes` bytes. On a full disk it releases space from the
    /// reserve, or else waits for free space.
    pub(super) fn write<T>(
        &self,
        bytes: usize,
        mut write: impl FnMut() -> io::Result<T>,
    ) -> io::Result<T> {
        let mut has_waited = false;
        loop {
            let error = match write() {
                Err(error) if self.data_dir.is_some() && is_full(&error) => error,
                written => return written,
            };
            if self.give_up(STEP_BYTES.max(bytes as u64), 0) {
                continue;
            }
            if self.is_stopping.load(Ordering::Relaxed) {
                return Err(error);
            }
            if !std::mem::replace(&mut has_waited, true) {
                tracing::error!(
                    target: "qwerq_broker::files",
                    %error,
                    "THE DISK IS FULL, and the reserve file is used up: clients wait until you \
                     free some space"
                );
            }
            std::thread::sleep(RETRY);
        }
    }
}

fn is_full(error: &io::Error) -> bool {
    matches!(error.kind(), io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded)
}
