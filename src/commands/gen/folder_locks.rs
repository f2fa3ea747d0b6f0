//! Makes concurrent runs of `gen` take turns, so that none reads or mixes half-written files.
//!
//! The locks are advisory locks on the folders themselves. They leave no file behind, and the
//! operating system releases them if the process is killed.

use std::collections::BTreeMap;
use std::fs::{self, File, TryLockError};
use std::os::unix::process::parent_id;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use qwerq_codegen::folder::real_path;

use super::plan::Plan;
use crate::output;

/// The maximum wait for one folder. Whatever holds it for longer is not an ordinary run.
const WAIT_MAX: Duration = Duration::from_secs(300);

/// How long to wait before printing a note.
const SILENT_WAIT_MAX: Duration = Duration::from_secs(5);

const RETRY_INTERVAL: Duration = Duration::from_millis(20);

/// The locked folders of one run. Dropping the value releases them.
#[derive(Default)]
pub(super) struct FolderLocks {
    held: BTreeMap<PathBuf, File>,
}

impl FolderLocks {
    /// Locks the folder of qwerq.lock, and the output folders that exist.
    pub(super) fn acquire(plan: &Plan) -> FolderLocks {
        let outputs = plan.targets.iter().map(|target| &target.out);
        let folders = outputs.chain(plan.keeps_lock.then_some(&plan.folder));
        // All runs lock in the same order, so that two cannot wait for each other.
        let mut folders: Vec<PathBuf> = folders.map(|folder| real_path(folder)).collect();
        folders.sort();

        let mut locks = FolderLocks::default();
        for folder in folders {
            locks.lock(folder);
        }
        locks
    }

    /// Creates and locks an output folder that did not exist when the run began.
    pub(super) fn add_output(&mut self, out: &Path) {
        // Writing the output reports why its folder cannot be created.
        if fs::create_dir_all(out).is_ok() {
            self.lock(real_path(out));
        }
    }

    /// Leaves the folder unlocked if it is missing, or if its file system has no locks.
    fn lock(&mut self, folder: PathBuf) {
        if self.held.contains_key(&folder) || !folder.is_dir() || is_inherited(&folder) {
            return;
        }
        let Ok(file) = File::open(&folder) else { return };

        let began = Instant::now();
        let mut is_announced = false;
        while let Err(TryLockError::WouldBlock) = file.try_lock() {
            if is_locked_by_ancestor(&folder) {
                break;
            }

            let shown = folder.display();
            if began.elapsed() > WAIT_MAX {
                output::note(format!("warning: {shown} is still locked; continuing anyway"));
                break;
            }
            if began.elapsed() > SILENT_WAIT_MAX && !is_announced {
                output::note(format!("note: waiting for another `qwer-q gen` in {shown}"));
                is_announced = true;
            }
            std::thread::sleep(RETRY_INTERVAL);
        }
        self.held.insert(folder, file);
    }
}

/// Returns whether the parent process passed the open folder on, as `flock . qwer-q gen` does.
/// Waiting for that lock would be waiting for ourselves.
fn is_inherited(folder: &Path) -> bool {
    let mut descriptors = fs::read_dir("/dev/fd").into_iter().flatten().flatten();
    descriptors.any(|entry| fs::read_link(entry.path()).is_ok_and(|target| target == folder))
}

/// Returns whether an ancestor of this process holds the lock, as in `flock . npm run gen`. Node
/// and Python do not pass the open folder on. Only Linux reports this.
fn is_locked_by_ancestor(folder: &Path) -> bool {
    let parent_of = |pid: &u32| -> Option<u32> {
        let status = fs::read_to_string(format!("/proc/{pid}/status")).ok()?;
        let parent = status.lines().find_map(|line| line.strip_prefix("PPid:"))?;
        parent.trim().parse().ok()
    };
    std::iter::successors(Some(parent_id()), parent_of).any(|pid| holds_lock(pid, folder))
}

fn holds_lock(pid: u32, folder: &Path) -> bool {
    let process = PathBuf::from(format!("/proc/{pid}"));
    let mut descriptors = fs::read_dir(process.join("fd")).into_iter().flatten().flatten();
    descriptors.any(|entry| {
        let info = process.join("fdinfo").join(entry.file_name());
        fs::read_link(entry.path()).is_ok_and(|target| target == folder)
            && fs::read_to_string(info).is_ok_and(|text| text.contains("FLOCK"))
    })
}
