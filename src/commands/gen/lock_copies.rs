//! Finds stale copies of the lock. A crate keeps a copy to be published, and the Rust macros read the
//! nearest lock, so they would check its types against old contracts.

use std::fs;
use std::path::{Path, PathBuf};

use qwerq_codegen::config::CONFIG;
use qwerq_codegen::folder;
use qwerq_codegen::lock::{DESCRIPTORS, LOCK, Lock};

use super::paths;
use super::plan::lock_failure;
use crate::failure::Failure;
use crate::input::text;

const MANIFEST: &str = "Cargo.toml";

/// Fails if a Rust crate has its own copy of qwerq.lock, and that copy differs from `lock`.
/// `project` is the folder with qwerq.toml and the qwerq.lock that `gen` writes.
pub(super) fn check(project: &Path, lock: &Lock) -> Result<(), Failure> {
    let project = paths::absolute(project);
    let root = project.ancestors().find(|folder| is_workspace(folder)).unwrap_or(&project);
    let mut search = Search { project: &project, locks: Vec::new(), has_other_projects: false };
    search.visit(root);
    search.locks.sort();

    let mut stale = Vec::new();
    for folder in &search.locks {
        let may_be_ours = folder.starts_with(&project) || !search.has_other_projects;
        if may_be_ours
            && is_copy(folder, lock)
            && !lock.check(folder).map_err(|error| lock_failure(&error))?.is_empty()
        {
            stale.push(paths::shown(&folder.join(LOCK)));
        }
    }
    if stale.is_empty() {
        return Ok(());
    }

    let failure = Failure::failed(format!("Rust code is checked against a stale copy of {LOCK}"));
    Err(stale.into_iter().fold(failure, Failure::context).next_step(format!(
        "replace each copy, and the {DESCRIPTORS} beside it, with a link or a new copy; if the lock \
         is another project's, put its {CONFIG} beside it"
    )))
}

fn is_workspace(folder: &Path) -> bool {
    let manifest = text::file(&folder.join(MANIFEST)).unwrap_or_default();
    manifest.parse::<toml::Table>().is_ok_and(|table| table.contains_key("workspace"))
}

/// Returns whether the lock in `folder` is damaged, or has one of the project's queues.
fn is_copy(folder: &Path, lock: &Lock) -> bool {
    let Ok(Some(other)) = Lock::read(folder) else { return true };
    other.contracts().iter().any(|contract| lock.contract(&contract.queue).is_some())
}

/// A search for the locks that crates read, and that no qwerq.toml maintains.
struct Search<'a> {
    project: &'a Path,
    /// The folders of those locks.
    locks: Vec<PathBuf>,
    has_other_projects: bool,
}

impl Search<'_> {
    /// Returns whether there is a crate in or below `dir` whose lock is above `dir`.
    fn visit(&mut self, dir: &Path) -> bool {
        if dir != self.project && dir.join(CONFIG).is_file() {
            self.has_other_projects = true;
            if !self.project.starts_with(dir) {
                return false;
            }
        }

        let mut has_crate = dir.join(MANIFEST).is_file();
        // Skip folders that cannot be listed.
        for entry in fs::read_dir(dir).into_iter().flatten().flatten() {
            let path = entry.path();
            if entry.file_type().is_ok_and(|kind| kind.is_dir()) && !folder::is_left_out(&path) {
                has_crate |= self.visit(&path);
            }
        }

        let has_lock = dir.join(LOCK).is_file();
        if has_crate && has_lock && dir != self.project {
            self.locks.push(dir.to_owned());
        }
        has_crate && !has_lock
    }
}
