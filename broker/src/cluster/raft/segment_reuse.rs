//! Decides which journal segments a node may reuse: those that Raft has purged and a checkpoint
//! covers, unless messages stay in them.
//!
//! A snapshot may read such messages after a later checkpoint has removed them. So it pins the
//! checkpoint that was the last one when it began, and the oldest pinned checkpoint decides.
//! `log.rs` reuses the segments, and `store/pinned/mod.rs` decides which messages stay.

use std::collections::BTreeSet;
use std::io;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use qwerq_storage::journal::{Position, Reader};
use qwerq_storage::store::{Location, Payloads};

use crate::files::File;

/// The part of the journal that a durable checkpoint covers. All later checkpoints cover it too.
#[derive(Debug, Default)]
pub(crate) struct Covered {
    /// The store includes the records up to this index. It is 0, for unknown, until the first
    /// checkpoint after startup.
    pub(crate) index: u64,
    /// The only segments up to that index that the store still needs.
    pub(crate) kept: BTreeSet<u32>,
}

/// The last checkpoint, and the earlier ones that snapshots hold.
#[derive(Debug)]
pub(crate) struct Reuse {
    /// The oldest first; never empty.
    checkpoints: Mutex<Vec<Arc<Covered>>>,
}

impl Reuse {
    pub(crate) fn new() -> Reuse {
        Reuse { checkpoints: Mutex::new(vec![Arc::default()]) }
    }

    fn checkpoints(&self) -> MutexGuard<'_, Vec<Arc<Covered>>> {
        // Nothing that holds the lock can leave the list half changed.
        self.checkpoints.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Records a durable checkpoint.
    pub(crate) fn note(&self, covered: Covered) {
        let mut checkpoints = self.checkpoints();
        checkpoints.retain(|covered| Arc::strong_count(covered) > 1);
        checkpoints.push(Arc::new(covered));
    }

    /// Returns the checkpoint that decides which segments may be reused.
    pub(crate) fn oldest(&self) -> Arc<Covered> {
        let checkpoints = self.checkpoints();
        let held = checkpoints.iter().find(|covered| Arc::strong_count(covered) > 1);
        Arc::clone(held.or(checkpoints.last()).expect("there is always one"))
    }

    /// Pins the journal for a snapshot that is taken after this call.
    pub(crate) fn hold<H>(&self, reader: Reader<H>) -> HeldJournal<H> {
        HeldJournal {
            reader,
            _checkpoint: Arc::clone(self.checkpoints().last().expect("there is always one")),
        }
    }
}

/// The journal as a snapshot reads it. While this lives, the snapshot's segments are not reused.
pub(crate) struct HeldJournal<H> {
    reader: Reader<H>,
    _checkpoint: Arc<Covered>,
}

impl<H: File> Payloads for HeldJournal<H> {
    fn read(&self, location: Location, out: &mut Vec<u8>) -> io::Result<()> {
        out.resize(location.len as usize, 0);
        self.reader
            .read_into(Position { segment: location.segment, offset: location.offset }, out)
            .map_err(io::Error::other)
    }
}
