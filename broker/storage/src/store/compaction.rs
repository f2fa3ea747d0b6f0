//! Offline compaction: copies a store without its free pages, and replaces the original with the
//! copy.
//!
//! `snapshot.rs` reads, `builder.rs` writes, and `replacement.rs` makes the switch crash-safe. This
//! module does not inspect the journal: the caller decides whether it is still needed.

use std::fs;
use std::path::Path;

use super::free_pages::allocated;
use super::{Builder, FILE, Payloads, Piece, Purpose, Replacement, Store, StoreError};
use crate::sizes::SEGMENT_BYTES;

/// Startup compacts the store only if that frees at least this many bytes.
const FREED_BYTES_MIN: u64 = 64 << 20;

/// A copy up to this size does not delay startup much.
const QUICK_COPY_BYTES_MAX: u64 = 256 << 20;

/// The progress of a compaction.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum CompactionProgress {
    /// The folder for the new files exists. Holds the estimated bytes to copy.
    Begun(u64),
    /// This many bytes have been copied.
    Copied(u64),
    /// The new store is complete.
    Built,
    /// The new files are about to take the place of the old ones.
    Switching,
    /// The new files have replaced the old ones.
    Switched,
}

/// Bytes between two [`CompactionProgress::Copied`].
const STEP_BYTES: u64 = 4 << 20;

impl Store {
    /// Estimates the size of a copy, which includes the messages pinned in the journal.
    fn copy_bytes(&self) -> Result<u64, StoreError> {
        let kept: u64 =
            self.environment.pinned_segments(&*self.environment.read()?)?.values().sum();
        Ok(self.room()?.map_used + kept)
    }

    /// Returns whether startup should compact the store. If hole punching has already released the
    /// space, a long copy gains nothing.
    pub fn is_mostly_empty(&self) -> Result<bool, StoreError> {
        let copy = self.copy_bytes()?;
        let length = fs::metadata(self.dir().join(FILE)).map_or(0, |file| file.len());
        let taken =
            if copy <= QUICK_COPY_BYTES_MAX { length } else { allocated(&self.environment) };
        Ok(taken.saturating_sub(self.room()?.map_used) >= copy.max(FREED_BYTES_MIN))
    }

    /// Replaces this store, which belongs to `data_dir`, with a compact copy.
    /// With `keeps_journal`, the copy continues the old journal. Otherwise this store must
    /// include the whole journal, which is replaced by an empty one.
    ///
    /// Afterwards, even after an error, drop this store, call [`Replacement::settle`], and reopen
    /// the store.
    ///
    /// # Errors
    /// Fails if the disk has no space for the copy, if data is damaged, or on an I/O error. Nothing
    /// is lost.
    pub fn compact(
        &self,
        data_dir: &Path,
        journal: impl Payloads + Send + Sync + 'static,
        keeps_journal: bool,
        on_step: &mut dyn FnMut(CompactionProgress),
    ) -> Result<(), StoreError> {
        let copy = self.copy_bytes()?;
        let free = self.room()?.disk_free;
        // A large message does not fill its last page.
        let needed = copy + copy / 4 + u64::from(SEGMENT_BYTES);
        if free < needed {
            let detail = format!(
                "a compact copy needs {} MiB, and {} MiB are free",
                needed >> 20,
                free >> 20
            );
            return Err(StoreError::Full { path: self.dir().to_owned(), detail });
        }

        let snapshot = self.snapshot()?.with_journal(journal);
        let replacement = Replacement::begin(data_dir, Purpose::Rebuild)?;
        on_step(CompactionProgress::Begun(copy));
        let mut builder = Builder::begin(&replacement.store_dir())?;
        if keeps_journal {
            builder = builder.for_journal(self.store_id())?;
        }

        let mut copied = 0;
        snapshot.read(|piece| {
            let bytes = match piece {
                Piece::Row(_, bytes) | Piece::Message(_, bytes) => bytes.len() as u64,
                // The doctor may save more of the old file than a copy would have.
                Piece::Damaged(key, _) => return Err(StoreError::CorruptMessage(key)),
            };
            builder.add(piece)?;
            copied += bytes;
            if copied % STEP_BYTES < bytes {
                on_step(CompactionProgress::Copied(copied));
            }
            Ok(())
        })?;
        let store = builder.finish(snapshot.applied()?)?;
        store.raise_format(self.format()?)?;

        on_step(CompactionProgress::Built);
        if !keeps_journal {
            replacement.new_journal(&store)?;
        }
        on_step(CompactionProgress::Switching);
        replacement.commit(store, None)?;
        on_step(CompactionProgress::Switched);
        Ok(())
    }
}
