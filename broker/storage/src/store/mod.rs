//! The store: long-term storage in LMDB for data that outlives the journal.
//!
//! It holds the core's rows as opaque bytes, and the messages that still existed at a checkpoint.
//! It knows queues only by id, is independent of consumers and time, and is the only user of heed.
//! Durability comes from the journal. A checkpoint only moves data from there to here, so that
//! journal segments can be reused.
//!
//! `environment.rs` documents the stored data, and `checkpoint.rs` writes it. `snapshot.rs` reads a
//! whole store, and `builder.rs` writes one.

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
use std::sync::{Arc, Mutex, PoisonError};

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
pub use self::environment::{FILE, is_missing_or_empty};
pub use self::error::StoreError;
pub use self::footprint::Footprint;
pub use self::location::Location;
pub use self::message_key::MessageKey;
pub use self::message_reader::MessageReader;
pub use self::options::StoreOptions;
pub use self::pages::{Commit, Defect};
pub use self::payloads::Payloads;
pub use self::pinned::{Reclaim, SparseSegments};
pub use self::reader::{NoJournal, StoreReader};
pub use self::replacement::{Purpose, Replacement, begin_journal};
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

/// Retries a write that finds the disk full, for as long as the reserve can free space.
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
    /// The capacity of a simulated disk.
    simulated_room: Mutex<Option<Capacity>>,
}

impl Store {
    /// Opens or creates the store in `dir`, and removes the remains of an interrupted checkpoint.
    ///
    /// # Errors
    /// Fails if another process holds the directory, if it is not writable, if a newer version
    /// wrote it, or if LMDB fails.
    pub fn open(dir: &Path, options: StoreOptions) -> Result<Self, StoreError> {
        let environment = Environment::open(dir, options)?;
        let mut txn = environment.write()?;
        if checkpoint::sweep_unfinished(&environment, &mut txn)? {
            environment.commit(txn)?;
            tracing::info!(
                target: "qwerq_broker::store",
                dir = %dir.display(),
                "removed data left by an unfinished checkpoint"
            );
        } else {
            txn.abort();
        }
        Ok(Self::on(environment, options))
    }

    /// Like [`Store::open`], but on a full disk the store takes space from `reserve`, now and for
    /// its checkpoints.
    pub fn open_with_reserve(
        dir: &Path,
        options: StoreOptions,
        reserve: &Arc<Reserve>,
    ) -> Result<Self, StoreError> {
        with_room(reserve, || Store::open(dir, options))
            .map(|store| Store { reserve: Arc::clone(reserve), ..store })
    }

    /// Wraps an open environment.
    fn on(environment: Environment, options: StoreOptions) -> Self {
        Self {
            environment: Arc::new(environment),
            chunk_bytes: options.chunk_bytes,
            reserve: Arc::default(),
            simulated_room: Mutex::default(),
        }
    }

    /// The directory that the store is in.
    #[must_use]
    pub fn dir(&self) -> &Path {
        self.environment.dir()
    }

    /// Returns the random id assigned at creation. The journal's segments carry it too, so that
    /// journals and stores cannot be mixed up.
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

    /// Returns whether the store has ever had a journal. If so, a missing journal has been lost.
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

    /// Marks the directory with a format, unless it has a newer one. From then on older versions
    /// refuse it. If the format changes, the call waits for the running transaction of a
    /// checkpoint.
    ///
    /// # Errors
    /// When LMDB fails.
    pub fn raise_format(&self, format: Format) -> Result<(), StoreError> {
        if self.format()? >= format {
            return Ok(());
        }
        with_room(&self.reserve, || {
            let mut txn = self.environment.write()?;
            self.environment.raise_format(&mut txn, format)?;
            self.environment.commit(txn)
        })
    }

    /// Returns the format of the directory.
    ///
    /// # Errors
    /// Fails if the format row is corrupt.
    pub fn format(&self) -> Result<Format, StoreError> {
        self.environment.format(&*self.environment.read()?)
    }

    /// Returns the numbers of the pinned segments, which the journal must keep.
    ///
    /// # Errors
    /// When a row fails its checksum, or LMDB fails.
    pub fn pinned_segments(&self) -> Result<BTreeSet<u32>, StoreError> {
        let txn = self.environment.read()?;
        Ok(self.environment.pinned_segments(&txn)?.into_keys().collect())
    }

    /// Copies all pinned messages into the store, so that the journal can be discarded.
    ///
    /// # Errors
    /// When a message cannot be read, when space runs out, or when LMDB fails.
    pub fn copy_pinned(&self, payloads: &dyn Payloads) -> Result<(), StoreError> {
        let segments: Vec<u32> = self.pinned_segments()?.into_iter().collect();
        self.environment.unpin(&segments, payloads, self.chunk_bytes)
    }

    /// Passes all rows to `each`, in key order.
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

    /// Like [`Store::checkpoint`], but borrows the checkpoint so that it can be retried. With
    /// `is_full`, all messages stay in the journal.
    fn try_checkpoint(
        &self,
        checkpoint: &mut Checkpoint,
        payloads: &dyn Payloads,
        is_full: bool,
    ) -> Result<Checkpointed, StoreError> {
        checkpoint::write(&self.environment, checkpoint, payloads, self.chunk_bytes, is_full)
    }

    /// A reader for other threads. It does not find messages that stay in the journal, see
    /// [`StoreReader::with_journal`].
    #[must_use]
    pub fn reader(&self) -> StoreReader {
        StoreReader::new(Arc::clone(&self.environment))
    }

    /// Takes a [`Snapshot`] of the whole store.
    ///
    /// # Errors
    /// When LMDB fails.
    pub fn snapshot(&self) -> Result<Snapshot, StoreError> {
        Snapshot::new(Arc::clone(&self.environment))
    }

    /// Measures the remaining capacity, at the cost of a few system calls.
    ///
    /// # Errors
    /// Fails if the file system cannot be queried, or LMDB fails.
    pub fn room(&self) -> Result<Capacity, StoreError> {
        if let Some(room) = *self.simulated_room.lock().unwrap_or_else(PoisonError::into_inner) {
            return Ok(room);
        }
        Capacity::measure(&self.environment)
    }

    /// Does the first half of a checkpoint, for a simulation.
    ///
    /// # Errors
    /// Fails as a checkpoint does.
    pub fn simulate_unfinished(
        &self,
        checkpoint: &Checkpoint,
        payloads: &dyn Payloads,
    ) -> Result<(), StoreError> {
        checkpoint::write_unfinished(&self.environment, &checkpoint.messages, payloads)
    }

    /// Overrides the measured capacity, for a simulation.
    pub fn simulate_room(&self, room: Capacity) {
        *self.simulated_room.lock().unwrap_or_else(PoisonError::into_inner) = Some(room);
    }
}
