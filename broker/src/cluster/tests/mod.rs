//! Tests the Raft adapters on real disks: openraft's storage requirements, log durability, snapshot
//! installation and single-node recovery.

mod log;
mod recovery;
mod snapshot_install;
mod suite;

use std::path::Path;

use qwerq_storage::journal::{self, Journal};
use qwerq_storage::store::Applied;
use tempfile::TempDir;

use super::raft::hard_state::HardState;
use super::raft::log::Log;
use super::raft::record;
use super::raft::types::LogId;
use crate::files::DiskFiles;

/// Creates a temporary directory in `target/`: it is on a real disk, and git ignores the leftovers
/// of a killed test.
pub(super) fn home() -> TempDir {
    tempfile::tempdir_in(concat!(env!("CARGO_MANIFEST_DIR"), "/../target"))
        .or_else(|_| tempfile::tempdir())
        .unwrap()
}

fn run(work: impl Future<Output = ()>) {
    tokio::runtime::Builder::new_current_thread().build().unwrap().block_on(work);
}

/// Opens a log with small segments, as if its store included exactly the purged entries.
pub(super) fn open_log(path: &Path) -> Log<DiskFiles> {
    let files = DiskFiles::open(path).unwrap();
    let hard_state = HardState::load(&files).unwrap().unwrap_or_else(|| HardState::new(1));
    let mut options = journal::Options { segment_bytes: 64 * 1024, ..journal::Options::new(1) };
    options.keep_from = hard_state.kept_from();
    let journal_files = DiskFiles::open(&path.join("journal")).unwrap();
    let after = purged_record(path);
    let mut last: Option<LogId> = hard_state.purged;
    let journal = Journal::open(journal_files, options, after, &mut |record| {
        last = Some(record::log_id_of(&record)?);
        Ok(())
    });
    Log::start(journal.unwrap(), files, hard_state, last, 0).unwrap()
}

/// Reads the record that a store's checkpoint would hold. These tests save it beside the log.
fn purged_record(path: &Path) -> Applied {
    let text = std::fs::read_to_string(path.join("applied")).unwrap_or_default();
    let mut numbers = text.split(' ').map(|number| number.parse::<u64>().unwrap_or_default());
    let mut next = || numbers.next().unwrap_or_default();
    Applied { term: next(), index: next(), crc: u32::try_from(next()).unwrap() }
}

fn keep_purged_record(path: &Path, applied: Applied) {
    std::fs::write(
        path.join("applied"),
        format!("{} {} {}", applied.term, applied.index, applied.crc),
    )
    .unwrap();
}
