//! `qwer-q compact`: rewrites a stopped broker's data at its minimum size.
//!
//! A single broker's journal is first checkpointed into the store. A cluster node keeps its log,
//! because only the cluster knows which entries are committed, but its messages are also copied
//! into the store. `store/compaction.rs` makes the copy. For repairs, see `doctor/`.

use std::fs;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

use qwerq_storage::journal::{self, Journal, JournalError, Record, ReplayError};
use qwerq_storage::store::{
    FILE, NoJournal, Replacement, Store, StoreError, StoreOptions, is_missing_or_empty,
};
use serde::Serialize;

use crate::clock::logical_now;
use crate::cluster::{self, AppliedState};
use crate::files::DiskFiles;
use crate::replay::checkpoint::{JournalPayloads, checkpoint_of};
use crate::replay::locations::Locations;
use crate::replay::{CLUSTER_KINDS, check_store_exists, load, replay};

pub use qwerq_storage::store::CompactionProgress;

/// The reason why a data directory could not be compacted.
#[derive(Debug, thiserror::Error)]
pub enum CompactionError {
    /// There is nothing to compact.
    #[error("no broker has kept its data in {}; name the data directory with --data-dir", .0.display())]
    NoData(PathBuf),
    /// A broker is using the directory, the disk has no space for a copy, or the store is damaged.
    #[error(transparent)]
    Store(#[from] StoreError),
    /// The journal cannot be read.
    #[error(transparent)]
    Journal(#[from] JournalError),
}

/// The result of a compaction.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct Compacted {
    /// The disk usage of the store and the journal before the compaction.
    pub bytes_before: u64,
    /// Their disk usage afterwards.
    pub bytes_after: u64,
    /// The data format. Absent for a cluster node, whose log may need a newer one than its store.
    pub format: Option<u8>,
}

/// Compacts a data directory that no broker is using, and reports progress to `on_step`.
///
/// # Errors
/// Returns a [`CompactionError`]. Neither an error nor a kill at any moment loses data.
pub fn compact(
    data_dir: &Path,
    on_step: &mut dyn FnMut(CompactionProgress),
) -> Result<Compacted, CompactionError> {
    if !cluster::holds_data(data_dir) {
        return Err(CompactionError::NoData(data_dir.to_owned()));
    }
    Replacement::settle(data_dir)?;
    check_store_exists(data_dir)?;
    if is_missing_or_empty(&data_dir.join("store").join(FILE)) {
        return Err(CompactionError::NoData(data_dir.to_owned()));
    }

    let bytes_before = disk_bytes(data_dir);
    let store = Store::open(&data_dir.join("store"), StoreOptions::default())?;
    let is_node = cluster::has_node_files(data_dir) || AppliedState::of(&store)?.is_some();
    let journal = if is_node { None } else { take_over_journal(data_dir, &store)? };
    let format = match journal {
        Some(journal) => {
            let format = store.format()?;
            store.compact(data_dir, JournalPayloads(journal.reader()), false, on_step)?;
            Some(format.0)
        }
        None if store.pinned_segments()?.is_empty() => {
            store.compact(data_dir, NoJournal, true, on_step).map(|()| None)?
        }
        None => {
            let mut log = open_journal(data_dir, &store, &mut |_| Ok(()))?;
            log.close()?;
            store.compact(data_dir, JournalPayloads(log.reader()), true, on_step).map(|()| None)?
        }
    };
    Ok(Compacted { bytes_before, bytes_after: disk_bytes(data_dir), format })
}

/// Opens the journal of a store. `replay` gets the records after its checkpoint.
fn open_journal(
    data_dir: &Path,
    store: &Store,
    replay: &mut dyn FnMut(Record<'_>) -> Result<(), ReplayError>,
) -> Result<Journal<DiskFiles>, CompactionError> {
    let path = data_dir.join("journal");
    let files =
        DiskFiles::open(&path).map_err(|source| StoreError::Io { action: "open", path, source })?;
    let id = u128::from_be_bytes(store.store_id());
    let options = journal::Options {
        has_begun: store.has_journal()?,
        kept: store.pinned_segments()?,
        ..journal::Options::new(id)
    };
    Ok(Journal::open(files, options, store.applied()?, replay)?)
}

/// Checkpoints the whole journal into the store, and returns the journal.
/// Returns `None` if the journal turns out to be the log of a cluster node that has had
/// no checkpoint yet, and whose votes are stored elsewhere.
fn take_over_journal(
    data_dir: &Path,
    store: &Store,
) -> Result<Option<Journal<DiskFiles>>, CompactionError> {
    let mut state = load(store)?;
    let mut locations = Locations::default();
    let mut is_log = false;
    let journal = open_journal(data_dir, store, &mut |record| {
        is_log |= record.kind >= CLUSTER_KINDS;
        if is_log { Ok(()) } else { replay(&mut state, &mut locations, &record) }
    })?;
    if is_log {
        return Ok(None);
    }

    let now = logical_now(&state);
    while state.evict_keys(now) {}
    for stream in state.forget_unused_records() {
        locations.drop_queue(stream);
    }
    store.checkpoint(
        checkpoint_of(&mut state, &mut locations, journal.last()),
        &JournalPayloads(journal.reader()),
    )?;
    Ok(Some(journal))
}

/// Returns the disk usage of the store and the journal, in bytes.
fn disk_bytes(data_dir: &Path) -> u64 {
    let files = ["store", "journal"]
        .into_iter()
        .filter_map(|name| fs::read_dir(data_dir.join(name)).ok())
        .flatten();
    files.filter_map(|file| file.ok()?.metadata().ok()).map(|file| file.blocks() * 512).sum()
}
