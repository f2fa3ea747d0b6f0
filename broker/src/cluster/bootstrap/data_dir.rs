//! Prepares a node's data directory before anything in it is opened.
//!
//! A received snapshot is assembled in `incoming/`, and replaces `store/` and `journal/` once
//! `incoming/complete` exists. A crash therefore leaves either the old files or the new ones.
//! Damaged files are moved to `damaged-<seconds since 1970>/`.

use std::fs;
use std::io;
use std::path::{Path, PathBuf};
use std::time::{SystemTime, UNIX_EPOCH};

use qwerq_storage::store::{Store, StoreError, StoreOptions, begin_journal};
use qwerq_storage::system::private;

use crate::cluster::membership::known_members;
use crate::cluster::raft::applied_state::AppliedState;
use crate::cluster::raft::hard_state::{self, HardState, HardStateError};
use crate::files::DiskFiles;

const INCOMING: &str = "incoming";
const COMPLETE: &str = "complete";

/// Marker file: delete store and journal, because a snapshot does not fit beside them.
const DISCARD: &str = "discard";

/// Why the files of a node cannot be replaced.
#[derive(Debug, thiserror::Error)]
pub(crate) enum DataDirError {
    /// A file operation failed.
    #[error("{}: {action} failed", path.display())]
    Io { path: PathBuf, action: &'static str, source: io::Error },
    #[error(transparent)]
    Store(#[from] StoreError),
    #[error(transparent)]
    HardState(#[from] HardStateError),
}

fn on<'a>(path: &'a Path, action: &'static str) -> impl FnOnce(io::Error) -> DataDirError + 'a {
    move |source| DataDirError::Io { path: path.to_owned(), action, source }
}

/// Creates an empty `incoming/`, and returns the directory for the snapshot's store.
pub(crate) fn begin_incoming(data_dir: &Path) -> io::Result<PathBuf> {
    let incoming = data_dir.join(INCOMING);
    if incoming.exists() {
        fs::remove_dir_all(&incoming)?;
    }
    let store = incoming.join("store");
    private::create_dir_all(&store)?;
    Ok(store)
}

/// Deletes an incomplete snapshot.
pub(crate) fn forget_incoming(data_dir: &Path) -> io::Result<()> {
    let incoming = data_dir.join(INCOMING);
    if incoming.exists() && !incoming.join(COMPLETE).exists() {
        fs::remove_dir_all(incoming)
    } else {
        Ok(())
    }
}

/// Leaves a marker that makes the next startup delete the store and the journal.
pub(crate) fn discard_data(data_dir: &Path) -> io::Result<()> {
    let incoming = data_dir.join(INCOMING);
    private::create_dir_all(&incoming)?;
    private::create_file(incoming.join(DISCARD)).map(drop)
}

/// Syncs the snapshot, and marks it as complete.
pub(crate) fn complete_incoming(data_dir: &Path) -> io::Result<()> {
    let incoming = data_dir.join(INCOMING);
    sync(&incoming.join("store"))?;
    sync(data_dir)?;
    let complete = incoming.join(COMPLETE);
    let marked = private::create_file(&complete)
        .and_then(|file| file.sync_all())
        .and_then(|()| sync(&incoming));
    if marked.is_err() && fs::remove_file(&complete).is_err() && complete.exists() {
        // The marker exists and cannot be removed. The next start would install the snapshot, and
        // lose all later writes to the old files. So the snapshot counts as complete, and the node
        // restarts now.
        return Ok(());
    }
    marked
}

fn sync(directory: &Path) -> io::Result<()> {
    fs::File::open(directory)?.sync_all()
}

fn remove(path: &Path) -> Result<(), DataDirError> {
    match fs::remove_dir_all(path) {
        Err(error) if error.kind() != io::ErrorKind::NotFound => {
            Err(on(path, "removing it")(error))
        }
        _ => Ok(()),
    }
}

/// Installs a complete snapshot in place of store and journal, or deletes an incomplete one. Every
/// step may be repeated after a crash. `files` has the hard state.
pub(crate) fn settle(data_dir: &Path, files: &DiskFiles) -> Result<(), DataDirError> {
    let incoming = data_dir.join(INCOMING);
    if !incoming.exists() {
        return Ok(());
    }
    if incoming.join(DISCARD).exists() {
        // The marker must survive a crash between the next steps.
        sync(&incoming).and_then(|()| sync(data_dir)).map_err(on(&incoming, "syncing it"))?;
        // The hard state comes first. Otherwise the node could vote with an empty log.
        if let Some(mut hard_state) = HardState::load(files)? {
            hard_state.lose_log();
            hard_state.save(files)?;
            for name in ["journal", "store"] {
                remove(&data_dir.join(name))?;
            }
        }
        sync(data_dir).map_err(on(data_dir, "syncing it"))?;
        remove(&incoming)?;
        return sync(data_dir).map_err(on(data_dir, "syncing it"));
    }

    if incoming.join(COMPLETE).exists() {
        let new = incoming.join("store");
        let store = data_dir.join("store");
        let journal = data_dir.join("journal");
        if new.exists() {
            remove(&store)?;
            fs::rename(&new, &store).map_err(on(&new, "moving it into place"))?;
            sync(data_dir).map_err(on(data_dir, "syncing it"))?;
        }

        remove(&journal)?;
        let store = Store::open(&store, StoreOptions::default())?;
        let applied = store.applied()?;
        begin_journal(&journal, &store)?;
        // The log begins after the snapshot.
        match HardState::load(files) {
            Ok(Some(mut hard_state)) => {
                hard_state.purged = AppliedState::of(&store)?
                    .and_then(|applied_state| applied_state.last)
                    .or(hard_state.purged);
                hard_state.save(files)?;
            }
            // The caller reports a missing or damaged hard state.
            Ok(None) | Err(HardStateError::Damaged { .. }) => {}
            Err(error) => return Err(error.into()),
        }

        sync(data_dir).map_err(on(data_dir, "syncing it"))?;
        // The marker goes first, and durably. If a power loss brought it back, the next start would
        // delete later writes.
        let complete = incoming.join(COMPLETE);
        fs::remove_file(&complete).map_err(on(&complete, "removing it"))?;
        sync(&incoming).map_err(on(&incoming, "syncing it"))?;
        tracing::info!(through = applied.index, "the snapshot has replaced this node's files");
    }
    remove(&incoming)
}

/// Returns an unused name for a directory of damaged files.
pub(crate) fn name_for_damaged(data_dir: &Path) -> String {
    let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default().as_secs();
    let mut names = (1_u64..).map(|number| {
        if number == 1 { format!("damaged-{now}") } else { format!("damaged-{now}-{number}") }
    });
    names
        .find(|name| !data_dir.join(name).exists())
        .expect("a directory has fewer entries than there are numbers")
}

/// Moves the store and the journal aside, so that the node can start empty. Returns their new
/// directory.
pub(crate) fn set_aside(data_dir: &Path) -> Result<PathBuf, DataDirError> {
    let place = data_dir.join(name_for_damaged(data_dir));
    private::create_dir(&place).map_err(on(&place, "creating it"))?;
    for name in ["store", "journal"] {
        let from = data_dir.join(name);
        if from.exists() {
            fs::rename(&from, place.join(name)).map_err(on(&from, "setting it aside"))?;
        }
    }
    sync(data_dir).map_err(on(data_dir, "syncing it"))?;
    Ok(place)
}

/// Installs the store in the directory of [`begin_incoming`] in place of damaged files. Returns
/// where these were moved.
pub(crate) fn replace_damaged(data_dir: &Path) -> Result<PathBuf, DataDirError> {
    complete_incoming(data_dir).map_err(on(data_dir, "keeping the new store"))?;
    let place = set_aside(data_dir)?;
    // If the hard state is in another directory, the node's next start installs the store.
    if data_dir.join(hard_state::NAME).exists() {
        let files = DiskFiles::open(data_dir).map_err(on(data_dir, "opening it"))?;
        settle(data_dir, &files)?;
    }
    Ok(place)
}

/// Whether the directory has files that only a cluster node creates.
pub(crate) fn has_node_files(data_dir: &Path) -> bool {
    [hard_state::NAME, known_members::NAME, INCOMING]
        .iter()
        .any(|name| data_dir.join(name).exists())
}

/// Whether a broker has kept its data here.
pub(crate) fn holds_data(data_dir: &Path) -> bool {
    data_dir.join("journal").exists() || data_dir.join("store").exists()
}
