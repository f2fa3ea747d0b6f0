//! Offline compaction: copies a store without its free pages, and replaces the original with the
//! copy.
//!
//! `snapshot.rs` reads, `builder.rs` writes, and `replacement.rs` makes the switch safe against a
//! kill. This module does not know what the journal holds: the caller says whether the journal is
//! still needed.

use std::fs;
use std::path::Path;

use qwerq_core::Format;

use super::free_pages::allocated;
use super::{Builder, FILE, Payloads, Piece, Purpose, Replacement, Store, StoreError};
use crate::limits::SEGMENT_BYTES;

/// A start compacts only for so many bytes or more.
const WORTH_BYTES: u64 = 64 << 20;

/// A copy up to this size does not delay a start much.
const QUICK_BYTES: u64 = 256 << 20;

/// How far a compaction is.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum CompactionProgress {
    /// The folder for the new files is there. About so many bytes are to be copied.
    Begun(u64),
    /// So many bytes are copied.
    Copied(u64),
    /// The new store is whole.
    Built,
    /// The new files are about to take the place of the old ones.
    Switching,
    /// They have.
    Switched,
}

/// Bytes between two [`CompactionProgress::Copied`].
const STEP_BYTES: u64 = 4 << 20;

impl Store {
    /// About the bytes of a copy, which also has the messages that stay in the journal.
    fn copy_bytes(&self) -> Result<u64, StoreError> {
        let kept: u64 = self.environment.kept_segments(&*self.environment.read()?)?.values().sum();
        Ok(self.room()?.map_used + kept)
    }

    /// Whether a start should compact the store. Where holes have given the room back already, a
    /// long copy gains nothing.
    pub(crate) fn is_mostly_empty(&self) -> Result<bool, StoreError> {
        let copy = self.copy_bytes()?;
        let length = fs::metadata(self.dir().join(FILE)).map_or(0, |file| file.len());
        let taken = if copy <= QUICK_BYTES { length } else { allocated(&self.environment) };
        Ok(taken.saturating_sub(self.room()?.map_used) >= copy.max(WORTH_BYTES))
    }

    /// Replaces the store of `data_dir`, which is this one, by a compact copy in the first format
    /// of tables. With `keeps_journal` the copy goes on with the old journal. Otherwise this store
    /// must include all of the journal, and an empty one replaces it. Afterwards, also after an
    /// error, drop this store, call [`Replacement::settle`], and open the store again.
    ///
    /// # Errors
    /// When the disk has no room for the copy, when something is damaged, or when the system
    /// refuses. Nothing is lost.
    pub(crate) fn compact(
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

        let snapshot = self.snapshot()?.beside(journal);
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
        if keeps_journal && self.format()? >= Format::FLOW_CONTROL {
            store.note_format(self.format()?)?;
        }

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
