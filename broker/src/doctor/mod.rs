//! `qwer-q doctor`: checks a stopped broker's data directory, reports damage and repairs it.
//!
//! Files are never modified in place. A repair writes a new store and journal from the readable
//! data, and moves the old ones aside. `examination.rs` finds the damage, and `rebuild.rs` writes
//! the new files.

mod delays;
mod examination;
mod losses;
mod offsets;
mod rebuild;
mod replay;
mod report;
mod stored;

use std::io;
use std::path::{Path, PathBuf};

use qwerq_storage::journal::JournalError;
use qwerq_storage::store::{Replacement, StoreError, lock};

use crate::cluster::{AppliedState, DataDirError, KnownMembers};

pub use delays::LostDelays;
pub use report::{Finding, Published, Report};

use examination::Examination;

/// Why a data directory cannot be examined or repaired.
#[derive(Debug, thiserror::Error)]
pub enum DoctorError {
    /// There is nothing to examine.
    #[error("no broker has kept its data in {}", .0.display())]
    NoData(PathBuf),
    /// A newer version wrote the data, so that version must examine it.
    #[error("a newer version wrote the data in {}; use its doctor", .0.display())]
    Newer(PathBuf),
    /// The directory belongs to a cluster node, which repairs itself from the other nodes.
    #[error("{} belongs to a node of a cluster: start the node, and it copies what is damaged \
        from the others", .0.display())]
    Member(PathBuf),
    /// A broker uses the directory, or the store cannot be written.
    #[error(transparent)]
    Store(#[from] StoreError),
    /// The journal cannot be read or written.
    #[error(transparent)]
    Journal(#[from] JournalError),
    /// The files of a cluster's only node cannot be replaced.
    #[error(transparent)]
    Node(Box<dyn std::error::Error + Send + Sync>),
    /// A file operation failed.
    #[error("{}: {source}", path.display())]
    Io {
        /// The file or directory.
        path: PathBuf,
        /// The underlying I/O error.
        source: io::Error,
    },
}

impl From<DataDirError> for DoctorError {
    fn from(error: DataDirError) -> DoctorError {
        DoctorError::Node(Box::new(error))
    }
}

fn on(path: &Path) -> impl FnOnce(io::Error) -> DoctorError + '_ {
    move |source| DoctorError::Io { path: path.to_owned(), source }
}

/// Reads everything in a data directory, and changes nothing. The report describes a repair with
/// `lost_delays`.
///
/// # Errors
/// [`DoctorError`]. Damage is a finding, and not an error.
pub fn examine(data_dir: &Path, lost_delays: LostDelays) -> Result<Report, DoctorError> {
    let _lock = hold(data_dir)?;
    let mut examination = Examination::of(data_dir)?;
    examination.plan_lost_delays(lost_delays);
    Ok(examination.report)
}

/// Examines a data directory like [`examine`], and repairs it: the readable data is rewritten, and
/// the old files are set aside. An undamaged directory is left alone.
///
/// # Errors
/// Returns a [`DoctorError`], and leaves the directory unchanged.
pub fn repair(data_dir: &Path, lost_delays: LostDelays) -> Result<Report, DoctorError> {
    let _lock = hold(data_dir)?;
    let mut examination = Examination::of(data_dir)?;
    examination.plan_lost_delays(lost_delays);
    if examination.report.findings.is_empty() {
        return Ok(examination.report);
    }
    let has_others = |applied_state: &AppliedState| {
        applied_state.voter_count() > 1
            || KnownMembers::of(data_dir).is_some_and(|known| !known.is_alone())
    };
    if examination.applied_state.as_ref().is_some_and(has_others) {
        return Err(DoctorError::Member(data_dir.to_owned()));
    }
    rebuild::rebuild(data_dir, examination)
}

/// Locks the data directory.
fn hold(data_dir: &Path) -> Result<impl Sized, DoctorError> {
    let store = data_dir.join("store");
    if !store.exists() && !data_dir.join("journal").exists() {
        return Err(DoctorError::NoData(data_dir.to_owned()));
    }
    Replacement::settle(data_dir)?;
    Ok(lock(&store)?)
}
