//! The store: long-term storage in LMDB for data that outlives the journal.
//!
//! It holds the core's rows as opaque bytes, and the messages that were still there at a
//! checkpoint. It knows nothing of queues beyond their ids, of consumers or of time, and is the
//! only user of heed. Durability comes from the journal; a checkpoint only moves what it holds
//! here, so that its segments can be recycled. See `environment.rs` (what is on disk) and
//! `checkpoint.rs` (how it gets there). `snapshot.rs` reads a whole store, and `builder.rs` writes
//! one.

mod address_space;
mod block;
mod block_salvage;
mod builder;
mod capacity;
mod checkpoint;
mod checkpointer;
mod chunk;
mod compaction;
mod dir_lock;
mod environment;
mod error;
mod footprint;
mod free_pages;
mod location;
mod message_key;
mod message_reader;
mod options;
mod pages;
mod payloads;
mod pinned;
mod reader;
mod readers;
mod removal;
mod replacement;
mod salvage;
mod snapshot;
#[cfg(test)]
mod tests;
mod view;

use std::collections::BTreeSet;
use std::path::Path;
use std::sync::Arc;

use qwerq_core::Format;

use crate::files::Reserve;

pub use qwerq_core::RowChange;

pub use crate::journal::Applied;

pub use self::builder::Builder;
pub use self::capacity::{Capacity, Shortage, Write};
pub use self::checkpoint::{Checkpoint, Checkpointed, MessageRange, RemovedRange};
pub use self::checkpointer::{CheckpointPending, Checkpointer, WhenDone};
pub use self::chunk::{BrokenChunk, Chunk};
pub use self::compaction::CompactionProgress;
pub(crate) use self::environment::{FILE, NODE_ROW, has_nothing};
pub use self::error::StoreError;
pub use self::footprint::Footprint;
pub use self::location::Location;
pub use self::message_key::MessageKey;
pub use self::message_reader::MessageReader;
pub use self::options::StoreOptions;
pub use self::pages::{Commit, Defect};
pub use self::payloads::Payloads;
pub(crate) use self::reader::NoJournal;
pub use self::reader::StoreReader;
pub(crate) use self::replacement::begin_journal;
pub use self::replacement::{Purpose, Replacement};
pub use self::salvage::{About, Piece, StoreFlaw, StoreHead, StoreSalvage};
pub use self::snapshot::Snapshot;

use self::environment::Environment;

/// Locks a store without opening it, until the result is dropped.
///
/// # Errors
/// When another process has the directory, or it cannot be written.
pub fn lock(dir: &Path) -> Result<impl Sized + use<>, StoreError> {
    dir_lock::DirLock::take(dir)
}

/// Repeats a write that finds the disk full, for as long as the reserve gives room.
fn with_room<T>(
    reserve: &Reserve,
    mut write: impl FnMut() -> Result<T, StoreError>,
) -> Result<T, StoreError> {
    loop {
        match write() {
            Err(StoreError::Full { .. }) if reserve.make_room_for_store() => {}
            written => return written,
        }
    }
}

/// One shard's store. Holds the data directory's lock until it and its readers are dropped.
#[derive(Debug)]
pub struct Store {
    environment: Arc<Environment>,
    chunk_bytes: usize,
    reserve: Arc<Reserve>,
    /// What a simulated disk has.
    #[cfg(test)]
    simulated_room: std::sync::Mutex<Option<Capacity>>,
}

impl Store {
    /// Opens the store in `dir`, which is created if there is none, and removes what a
    /// checkpoint that never ended has left.
    ///
    /// # Errors
    /// When another process has the directory, when it cannot be written, when a newer program
    /// wrote it, or when LMDB fails.
    pub fn open(dir: &Path, options: StoreOptions) -> Result<Self, StoreError> {
        let environment = Environment::open(dir, options)?;
        let mut txn = environment.write()?;
        if checkpoint::sweep_unfinished(&environment, &mut txn)? {
            environment.commit(txn)?;
            tracing::info!(dir = %dir.display(), "removed data left by an unfinished checkpoint");
        } else {
            txn.abort();
        }
        Ok(Self::on(environment, options))
    }

    /// The same for a broker: on a full disk the store gets room from `reserve`, now and for its
    /// checkpoints.
    pub(crate) fn open_with_reserve(
        dir: &Path,
        options: StoreOptions,
        reserve: &Arc<Reserve>,
    ) -> Result<Self, StoreError> {
        with_room(reserve, || Store::open(dir, options))
            .map(|store| Store { reserve: Arc::clone(reserve), ..store })
    }

    fn on(environment: Environment, options: StoreOptions) -> Self {
        Self {
            environment: Arc::new(environment),
            chunk_bytes: options.chunk_bytes,
            reserve: Arc::default(),
            #[cfg(test)]
            simulated_room: std::sync::Mutex::default(),
        }
    }

    /// The directory that the store is in.
    #[must_use]
    pub fn dir(&self) -> &Path {
        self.environment.dir()
    }

    /// Made at creation; the journal's segments carry it too, so that they cannot be mixed up.
    #[must_use]
    pub fn store_id(&self) -> [u8; 16] {
        self.environment.store_id()
    }

    /// The last journal entry that the store includes.
    ///
    /// # Errors
    /// When the record of it is corrupt.
    pub fn applied(&self) -> Result<Applied, StoreError> {
        let txn = self.environment.read()?;
        self.environment.applied(&txn)
    }

    /// Whether the store has had a journal. If it has none now, that one is lost.
    ///
    /// # Errors
    /// When LMDB fails.
    pub fn has_journal(&self) -> Result<bool, StoreError> {
        let txn = self.environment.read()?;
        self.environment.has_journal(&txn)
    }

    /// Records that the store has a journal now.
    ///
    /// # Errors
    /// When LMDB fails.
    pub fn note_journal(&self) -> Result<(), StoreError> {
        let mut txn = self.environment.write()?;
        self.environment.put_journal(&mut txn)?;
        self.environment.commit(txn)
    }

    /// Notes that the journal beside the store has entries of this format. From then on older
    /// versions refuse the directory, and so do their doctors. If the store has an older number,
    /// the call waits for the running transaction of a checkpoint.
    ///
    /// # Errors
    /// When LMDB fails.
    pub fn note_format(&self, format: Format) -> Result<(), StoreError> {
        if self.format()? >= format {
            return Ok(());
        }
        with_room(&self.reserve, || {
            let mut txn = self.environment.write()?;
            let found = self.environment.format(&txn)?;
            self.environment.put_format(&mut txn, found.max(format.0.into()))?;
            self.environment.commit(txn)
        })
    }

    /// The format that an older version finds when it opens the store.
    ///
    /// # Errors
    /// When LMDB fails.
    pub fn stored_format(&self) -> Result<Format, StoreError> {
        let number = u32::from_le_bytes(
            self.environment.meta(&*self.environment.read()?, environment::FORMAT_KEY)?,
        );
        Ok(u8::try_from(number).map_or(Format::NEWEST, Format))
    }

    /// The format that a version must read to open the store. It leaves out
    /// [`Format::KEPT_BY_NODE`], which ends with those messages.
    ///
    /// # Errors
    /// When the record of it is corrupt.
    pub fn format(&self) -> Result<Format, StoreError> {
        let number = self.environment.format(&*self.environment.read()?)?;
        Ok(u8::try_from(number).map_or(Format::NEWEST, Format))
    }

    /// Numbers of the journal's segments that messages are in. The journal must keep them.
    ///
    /// # Errors
    /// When a row fails its checksum, or LMDB fails.
    pub fn kept_segments(&self) -> Result<BTreeSet<u32>, StoreError> {
        let txn = self.environment.read()?;
        Ok(self.environment.kept_segments(&txn)?.into_keys().collect())
    }

    /// Copies all messages that stay in the journal into the store: the journal is to go.
    ///
    /// # Errors
    /// When a message cannot be read, when space runs out, or when LMDB fails.
    pub fn copy_kept(&self, payloads: &dyn Payloads) -> Result<(), StoreError> {
        let segments: Vec<u32> = self.kept_segments()?.into_iter().collect();
        self.environment.give_back(&segments, payloads, self.chunk_bytes)
    }

    /// Gives `each` all rows in key order, once at start.
    ///
    /// # Errors
    /// When a row fails its checksum, when `each` refuses one, or when LMDB fails.
    pub fn load<E>(
        &self,
        mut each: impl FnMut(&[u8], &[u8]) -> Result<(), E>,
    ) -> Result<(), StoreError>
    where
        E: Into<Box<dyn std::error::Error + Send + Sync>>,
    {
        let txn = self.environment.read()?;
        reader::scan_rows(&self.environment, &txn, |key, value| {
            each(key, value).map(|()| true).map_err(|reason| StoreError::UnreadableRow {
                key: key.to_owned(),
                source: reason.into(),
            })
        })
    }

    /// Writes a checkpoint; on return it is durable. It blocks for as long as the disk takes: run
    /// it on a [`Checkpointer`].
    ///
    /// # Errors
    /// When a payload cannot be read, when space runs out, or when LMDB fails. The store is then
    /// as before the call, but the generation is not saved: the process must end.
    pub fn checkpoint(
        &self,
        mut checkpoint: Checkpoint,
        payloads: &dyn Payloads,
    ) -> Result<Checkpointed, StoreError> {
        self.try_checkpoint(&mut checkpoint, payloads, false)
    }

    /// The same for one that may have to be tried again. With `is_full` all messages stay in the
    /// journal.
    fn try_checkpoint(
        &self,
        checkpoint: &mut Checkpoint,
        payloads: &dyn Payloads,
        is_full: bool,
    ) -> Result<Checkpointed, StoreError> {
        checkpoint::write(&self.environment, checkpoint, payloads, self.chunk_bytes, is_full)
    }

    /// A reader for other threads. It does not find messages that stay in the journal, see
    /// [`StoreReader::beside`].
    #[must_use]
    pub fn reader(&self) -> StoreReader {
        StoreReader::new(Arc::clone(&self.environment))
    }

    /// Everything as of now, see [`Snapshot`].
    ///
    /// # Errors
    /// When LMDB fails.
    pub fn snapshot(&self) -> Result<Snapshot, StoreError> {
        Snapshot::new(Arc::clone(&self.environment))
    }

    /// How much the store can still take. Costs a few system calls.
    ///
    /// # Errors
    /// When the disk cannot be asked, or LMDB fails.
    pub fn room(&self) -> Result<Capacity, StoreError> {
        #[cfg(test)]
        if let Some(room) = *self.simulated_room.lock().unwrap() {
            return Ok(room);
        }
        Capacity::measure(&self.environment)
    }

    /// Does the first half of a checkpoint.
    #[cfg(test)]
    pub(crate) fn simulate_unfinished(
        &self,
        checkpoint: &Checkpoint,
        payloads: &dyn Payloads,
    ) -> Result<(), StoreError> {
        checkpoint::write_unfinished(&self.environment, &checkpoint.messages, payloads)
    }

    /// Overrides the measured capacity.
    #[cfg(test)]
    pub(crate) fn simulate_room(&self, room: Capacity) {
        *self.simulated_room.lock().unwrap() = Some(room);
    }
}
