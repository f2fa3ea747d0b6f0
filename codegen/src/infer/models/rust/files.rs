//! Finds the Rust source files below the paths that the user names.

use std::collections::BTreeSet;
use std::fs;
use std::path::{Path, PathBuf};

use crate::diagnostic::Diagnostic;
use crate::folder::{is_left_out, real_path};
use crate::output::MANIFEST;

#[derive(Default)]
pub(in crate::infer::models) struct SourceFiles {
    /// In the order in which they are read. A file that the user names may not exist.
    pub(in crate::infer::models) files: Vec<PathBuf>,
    pub(in crate::infer::models) folders: Vec<PathBuf>,
    /// The real paths of both, so that a link cannot repeat them.
    seen: BTreeSet<PathBuf>,
}

impl SourceFiles {
    /// Adds a file, or the .rs files below a folder. It skips the outputs of `gen`.
    pub(in crate::infer::models) fn add(&mut self, path: &Path) -> Result<(), Diagnostic> {
        if !self.seen.insert(real_path(path)) {
            return Ok(());
        }
        if !path.is_dir() {
            self.files.push(path.to_owned());
            return Ok(());
        }
        self.folders.push(path.to_owned());

        let unreadable = |error: std::io::Error| {
            Diagnostic::error(format!("cannot read it: {error}"))
                .at(path.display().to_string(), None)
        };
        let mut entries = Vec::new();
        for entry in fs::read_dir(path).map_err(unreadable)? {
            entries.push(entry.map_err(unreadable)?.path());
        }
        entries.sort();

        for entry in entries {
            let is_source = entry.is_file() && entry.extension().is_some_and(|end| end == "rs");
            let is_own_folder = entry.is_dir() && !entry.join(MANIFEST).exists();
            if (is_source || is_own_folder) && !is_left_out(&entry) {
                self.add(&entry)?;
            }
        }
        Ok(())
    }
}
