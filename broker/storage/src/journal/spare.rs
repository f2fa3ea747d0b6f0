//! Preallocates spare files for future segments. Most are written in full, so that the syncs of
//! small batches are cheap.
//!
//! Writing one takes a while, so the journal returns the work as a job for another thread. A spare
//! holds no data.

use crate::files::Files;

use super::JournalError;
use super::background::Pace;
use super::segment::Slot;

/// Writes a spare segment. Run it on any thread but the journal's, then hand the outcome to
/// [`Journal::add_spare`](super::Journal::add_spare).
pub struct SpareJob<F> {
    pub(super) files: F,
    pub(super) slot: u32,
    pub(super) segment_bytes: u32,
    /// Whether to fill the file with zeros. Otherwise it is sparse.
    pub(super) is_written: bool,
    pub(super) pace: Pace,
}

/// A file ready to become a segment.
pub struct Spare<H> {
    pub(super) slot: Slot<H>,
}

impl<F: Files> SpareJob<F> {
    /// Writes and syncs the file. On failure, it tries to delete the partial file.
    pub fn run(mut self) -> Result<Spare<F::File>, JournalError> {
        let prewrite_bytes = if self.is_written { self.segment_bytes } else { 0 };
        let created = Slot::create(&self.files, self.slot, prewrite_bytes, Some(&mut self.pace));
        match created.and_then(|slot| slot.lengthen(self.segment_bytes).map(|()| slot)) {
            Ok(slot) => Ok(Spare { slot }),
            Err(error) => {
                // The disk may be full, so free the space. Only the first error matters.
                let _ = self.files.remove(&Slot::<F::File>::file_name(self.slot));
                Err(error)
            }
        }
    }
}
