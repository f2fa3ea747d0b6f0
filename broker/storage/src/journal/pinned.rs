//! Pinned segments: a checkpoint covers them, but the store refers to messages in them. So they are
//! not reused.
//!
//! There may be thousands, so a file is open only while it is read. The store decides which
//! segments are pinned, and calls them `kept`.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::sync::{Arc, PoisonError, RwLock, RwLockReadGuard, RwLockWriteGuard};

use crate::files::File;

use super::JournalError;
use super::segment::{Slot, io_error};

/// Identifies the file of a pinned segment without keeping it open.
pub(super) struct PinnedFile {
    id: u32,
    name: String,
    path: String,
}

type Open<H> = Box<dyn Fn(&str) -> io::Result<H> + Send + Sync>;

/// The pinned segments of a journal, by number.
pub(super) struct PinnedSegments<H> {
    open: Open<H>,
    files: RwLock<BTreeMap<u32, Arc<PinnedFile>>>,
}

impl PinnedFile {
    pub(super) fn of<H>(slot: &Slot<H>) -> PinnedFile {
        PinnedFile { id: slot.id, name: slot.name.clone(), path: slot.path.clone() }
    }

    pub(super) fn path(&self) -> &str {
        &self.path
    }

    /// Opens the segment's file.
    pub(super) fn open<H>(
        &self,
        open: &impl Fn(&str) -> io::Result<H>,
    ) -> Result<Slot<H>, JournalError> {
        let file = open(&self.name).map_err(|error| io_error(&self.path, "open", error))?;
        Ok(Slot { id: self.id, name: self.name.clone(), path: self.path.clone(), file })
    }
}

impl<H: File> PinnedSegments<H> {
    pub(super) fn new(
        files: BTreeMap<u32, PinnedFile>,
        open: impl Fn(&str) -> io::Result<H> + Send + Sync + 'static,
    ) -> PinnedSegments<H> {
        let files = files.into_iter().map(|(number, file)| (number, Arc::new(file))).collect();
        PinnedSegments { open: Box::new(open), files: RwLock::new(files) }
    }

    // Nothing that holds the lock can leave the map half changed.
    fn files(&self) -> RwLockReadGuard<'_, BTreeMap<u32, Arc<PinnedFile>>> {
        self.files.read().unwrap_or_else(PoisonError::into_inner)
    }

    fn files_mut(&self) -> RwLockWriteGuard<'_, BTreeMap<u32, Arc<PinnedFile>>> {
        self.files.write().unwrap_or_else(PoisonError::into_inner)
    }

    /// Returns the number of pinned segments.
    pub(super) fn count(&self) -> usize {
        self.files().len()
    }

    /// Pins a segment that leaves the list of live segments.
    pub(super) fn keep(&self, number: u32, slot: &Slot<H>) {
        debug_assert!(!self.files().contains_key(&number), "a segment is pinned once");

        self.files_mut().insert(number, Arc::new(PinnedFile::of(slot)));
    }

    /// Fills `buffer` with the bytes at `offset` of a segment. Returns `None` if the segment is not
    /// pinned.
    pub(super) fn read_into(
        &self,
        number: u32,
        offset: u32,
        buffer: &mut [u8],
    ) -> Option<Result<(), JournalError>> {
        // This reference keeps the segment from being reused during the read.
        let file = Arc::clone(self.files().get(&number)?);
        Some(file.open(&self.open).and_then(|slot| slot.read_into(offset, buffer)))
    }

    /// Unpins the segments that are not in `wanted`, unless they are being read.
    pub(super) fn release(&self, wanted: &BTreeSet<u32>) -> Vec<Slot<H>> {
        let mut files = self.files_mut();
        let unread = |(number, file): (&u32, &Arc<PinnedFile>)| {
            (!wanted.contains(number) && Arc::strong_count(file) == 1).then_some(*number)
        };
        let free: Vec<u32> = files.iter().filter_map(unread).collect();
        // If a file cannot be opened, the next startup finds it and uses it as a spare.
        free.into_iter().filter_map(|number| files.remove(&number)?.open(&self.open).ok()).collect()
    }
}
