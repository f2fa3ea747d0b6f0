//! Syncs the journal from another thread while appends continue.
//!
//! A timer does so in the modes that do not sync each append, and every checkpoint does so in all
//! modes. Both may run at once, and concurrently with the journal's own last sync. Linux reports a
//! failed write only once per handle, so each of them has its own handle.

use std::collections::BTreeMap;
use std::sync::Arc;

use crate::files::{File, Files};

use super::JournalError;
use super::reader::Shared;
use super::record::Applied;
use super::segment::{Segment, io_error};

/// The threads that sync the journal. Each runs one job at a time.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Syncer {
    /// The timer of the durability mode `interval`.
    Timer,
    /// A checkpoint, before it begins.
    Checkpoint,
}

/// A handle for each [`Syncer`], by the number of a segment that may have unsynced writes.
pub(super) struct Handles<H>(BTreeMap<u32, [Arc<H>; 2]>);

impl<H> Handles<H> {
    pub(super) fn new() -> Handles<H> {
        Handles(BTreeMap::new())
    }

    /// Opens the handles for a segment. Call it before the segment's first unsynced write, because
    /// a handle does not see a failure that was reported before it was opened.
    pub(super) fn open(
        &mut self,
        files: &impl Files<File = H>,
        segment: &Segment<H>,
    ) -> Result<(), JournalError> {
        debug_assert!(
            !self.0.contains_key(&segment.number),
            "a new handle would miss earlier failures"
        );

        let open = || segment.slot.reopen(files);
        if let (Some(timer), Some(checkpoint)) = (open()?, open()?) {
            self.0.insert(segment.number, [Arc::new(timer), Arc::new(checkpoint)]);
        }
        Ok(())
    }

    /// Returns the handle of `syncer` for a segment, if one is open.
    pub(super) fn of(&self, syncer: Syncer, segment: u32) -> Option<Arc<H>> {
        self.0.get(&segment).map(|handles| Arc::clone(&handles[syncer as usize]))
    }

    /// Closes the handles of all segments before `segment`.
    pub(super) fn close_before(&mut self, segment: u32) {
        self.0.retain(|number, _| *number >= segment);
    }
}

/// Syncs everything that was appended before the job was created.
pub struct SyncJob<H> {
    pub(super) shared: Arc<Shared<H>>,
    pub(super) segments: Vec<Unsynced<H>>,
    pub(super) synced: Synced,
}

/// A segment of a [`SyncJob`].
pub(super) struct Unsynced<H> {
    pub(super) segment: Arc<Segment<H>>,
    /// `None` in the mode `fsync`, where commits leave nothing for a timer or a checkpoint to sync,
    /// and for a segment that was deleted.
    pub(super) handle: Option<Arc<H>>,
}

/// Proof that a [`SyncJob`] has run; hand it to
/// [`Journal::note_synced`](super::Journal::note_synced).
#[derive(Clone, Copy, Debug)]
pub struct Synced {
    /// The last record that is durable for certain.
    pub last: Applied,
    pub(super) number: u64,
}

impl<H: File> SyncJob<H> {
    /// Runs the sync. A failure poisons the journal.
    pub fn run(self) -> Result<Synced, JournalError> {
        for Unsynced { segment, handle } in &self.segments {
            self.shared.healthy()?;
            let synced = handle.as_deref().unwrap_or(&segment.slot.file).sync_data();
            self.shared
                .or_poison(synced.map_err(|error| io_error(&segment.slot.path, "sync", error)))?;
        }
        Ok(self.synced)
    }
}
