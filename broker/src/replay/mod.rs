//! Rebuilds the state from a data directory: loads the last checkpoint, applies journal entries,
//! and builds the next checkpoint.
//!
//! The shard, `doctor` and `compaction` share this code. It has no access to sessions or dispatch.

pub(crate) mod apply;
pub(crate) mod checkpoint;
pub(crate) mod damage;
pub(crate) mod deleted_queues;
pub(crate) mod locations;

use std::path::Path;

use qwerq_core::entry::ItemHead;
use qwerq_core::{Entry, State};
use qwerq_storage::journal::{self, Record, ReplayError};
use qwerq_storage::store::{self, Location, Store, StoreError};

use crate::cluster;
use apply::apply_entry;
use locations::Locations;

/// Record kinds from this value on belong to the cluster.
pub(crate) const CLUSTER_KINDS: u8 = 64;

/// Fails if there is a journal but no store. A broker creates its store first, so the store was
/// lost, and must not be replaced by an empty one.
pub(crate) fn check_store_exists(data_dir: &Path) -> Result<(), StoreError> {
    let path = data_dir.join("store").join(store::FILE);
    if journal::has_segments(&data_dir.join("journal")) && store::is_missing_or_empty(&path) {
        Err(StoreError::Gone { path })
    } else {
        Ok(())
    }
}

/// Returns a state to load rows into.
pub(crate) fn empty_state() -> State {
    State::with_secret(rand::random())
}

/// Loads the state as of the last checkpoint.
pub(crate) fn load(store: &Store) -> Result<State, StoreError> {
    let mut state = empty_state();
    store.load(
        |key, value| if cluster::is_cluster_row(key) { Ok(()) } else { state.load(key, value) },
    )?;
    state.loaded();
    Ok(state)
}

/// Applies a record of a single broker's journal.
pub(crate) fn replay(
    state: &mut State,
    locations: &mut Locations,
    record: &Record<'_>,
) -> Result<(), ReplayError> {
    let entry = Entry::decode(record.kind, record.payload)?;
    apply_entry(state, locations, entry.now, entry.body, |range| {
        Location::within(record.position, record.payload, range)
    });
    Ok(())
}

/// A moved message, in the form in which its destination stores it.
pub(crate) struct MovedMessage {
    pub(crate) head: ItemHead,
    pub(crate) stored: Vec<u8>,
    /// The unique key that it has there. A dead letter has only the key's text, in `stored`.
    pub(crate) uniqueness: Option<qwerq_core::Uniqueness>,
}
