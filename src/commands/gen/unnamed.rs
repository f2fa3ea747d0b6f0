//! Finds generated code that no `[[output]]` of qwerq.toml names. `--check` does not compare such
//! code, so it could go stale unnoticed.

use std::collections::BTreeSet;
use std::fs;
use std::path::{Path, PathBuf};

use qwerq_codegen::config::CONFIG;
use qwerq_codegen::folder;
use qwerq_codegen::output::MANIFEST;

use super::plan::Plan;
use crate::output;

/// Warns about each folder of such code. Folders with their own qwerq.toml are skipped.
pub(super) fn warn(plan: &Plan) {
    let named: BTreeSet<PathBuf> =
        plan.targets.iter().map(|target| folder::real_path(&target.out)).collect();
    let mut found = Vec::new();
    find(&plan.folder, &mut found);
    found.sort();
    for out in found.iter().filter(|out| !named.contains(&folder::real_path(out))) {
        output::note(format!(
            "warning: {} has generated code, and no [[output]] of {CONFIG} names it, so it was \
             not checked",
            out.strip_prefix(".").unwrap_or(out).display()
        ));
    }
}

fn find(dir: &Path, found: &mut Vec<PathBuf>) {
    // Skip folders that cannot be listed.
    for entry in fs::read_dir(dir).into_iter().flatten().flatten() {
        let path = entry.path();
        let is_folder = entry.file_type().is_ok_and(|kind| kind.is_dir());
        if !is_folder || folder::is_left_out(&path) || path.join(CONFIG).is_file() {
            continue;
        }
        if path.join(MANIFEST).is_file() {
            found.push(path);
        } else {
            find(&path, found);
        }
    }
}
