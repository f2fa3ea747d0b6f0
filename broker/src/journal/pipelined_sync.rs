//! [`PipelinedSync`]: the sync of a batch that was written while earlier batches were still being synced.
//!
//! Several run at once, each with its own file handle. The kernel reports a failed write once for
//! each handle. Of two syncs that shared one, only the first would fail, and the other would take
//! lost bytes for durable.

use std::sync::Arc;
use std::time::Instant;

use crate::files::File;

use super::JournalError;
use super::reader::Shared;
use super::segment::{Segment, io_error};
use super::slow::CommitTimes;
use super::sync::Synced;

/// One sync of one batch. Run it on any thread but the journal's, then hand the outcome to
/// [`Journal::arrived`](super::Journal::arrived).
pub struct PipelinedSync<H> {
    pub(super) shared: Arc<Shared<H>>,
    /// Keeps the segment from being reused meanwhile.
    pub(super) segment: Arc<Segment<H>>,
    pub(super) file: H,
    pub(super) synced: Synced,
    pub(super) took: CommitTimes,
    pub(super) bytes: usize,
}

/// Proof that a [`PipelinedSync`] has run.
#[derive(Debug)]
pub struct PipelinedSyncDone {
    pub(super) synced: Synced,
    pub(super) took: CommitTimes,
    pub(super) bytes: usize,
}

impl<H: File> PipelinedSync<H> {
    /// Syncs. A failure poisons the journal.
    pub fn run(self) -> Result<PipelinedSyncDone, JournalError> {
        self.shared.healthy()?;
        let began = Instant::now();
        let synced =
            self.file.sync_data().map_err(|error| io_error(&self.segment.slot.path, "sync", error));
        self.shared.or_poison(synced)?;
        Ok(PipelinedSyncDone {
            synced: self.synced,
            took: CommitTimes { sync: began.elapsed(), ..self.took },
            bytes: self.bytes,
        })
    }
}
