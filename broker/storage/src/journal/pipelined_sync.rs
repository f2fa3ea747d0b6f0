//! [`PipelinedSync`]: the sync of a batch that was written while earlier batches were still being
//! synced.
//!
//! Several run at once, each with its own file handle, because the kernel reports a failed write
//! only once per handle. If two syncs shared a handle, only the first would fail, and the second
//! would report lost bytes as durable.

use std::sync::Arc;
use std::time::Instant;

use crate::files::File;

use super::JournalError;
use super::reader::Shared;
use super::segment::{Segment, io_error};
use super::slow::CommitTimes;
use super::sync::Synced;

/// One sync of one batch. Run it on any thread but the journal's, then hand the outcome to
/// [`Journal::complete_sync`](super::Journal::complete_sync).
pub struct PipelinedSync<H> {
    pub(super) shared: Arc<Shared<H>>,
    /// Keeps the segment from being reused meanwhile.
    pub(super) segment: Arc<Segment<H>>,
    /// `None` if the segment was deleted, so that only its own handle is left.
    pub(super) file: Option<H>,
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
    /// Runs the sync. A failure poisons the journal.
    pub fn run(self) -> Result<PipelinedSyncDone, JournalError> {
        self.shared.healthy()?;
        let began = Instant::now();
        let file = self.file.as_ref().unwrap_or(&self.segment.slot.file);
        let synced =
            file.sync_data().map_err(|error| io_error(&self.segment.slot.path, "sync", error));
        self.shared.or_poison(synced)?;
        Ok(PipelinedSyncDone {
            synced: self.synced,
            took: CommitTimes { sync: began.elapsed(), ..self.took },
            bytes: self.bytes,
        })
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use crate::files::DiskFiles;
    use crate::journal::{Applied, Batch, Durability, Journal, Options};

    const PAYLOAD: &[u8] = &[7; 1_000];

    #[test]
    fn a_deleted_journal_takes_further_segments_and_stays_readable() {
        for durability in [Durability::Fsync, Durability::Interval] {
            let home = tempfile::tempdir().unwrap();
            let path = home.path().join("journal");
            let files = DiskFiles::open(&path).unwrap().monitored(Default::default());
            let options = Options { segment_bytes: 8 << 10, durability, ..Options::new(1) };
            let mut journal =
                Journal::open(files, options, Applied::default(), &mut |_| Ok(())).unwrap();
            std::fs::remove_dir_all(&path).unwrap();

            let mut positions = Vec::new();
            for _ in 0..20 {
                let mut batch = Batch::new();
                batch.begin_record(0, 1);
                let offset = batch.buffer().len();
                batch.buffer().extend_from_slice(PAYLOAD);
                batch.end_record();

                let (appended, sync) = journal.append_pipelined(batch).unwrap();
                journal.complete_sync(sync.run().unwrap());
                positions.push(appended.position(offset));
            }

            // A checkpoint keeps segments that hold pinned messages. Such a segment must stay
            // readable although its file was deleted.
            journal.recycle_through(journal.last().index, &BTreeSet::from([positions[0].segment]));
            assert_eq!(journal.reader().read(positions[0], PAYLOAD.len()).unwrap(), PAYLOAD);
        }
    }
}
