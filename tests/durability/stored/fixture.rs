//! The data directories in `tests/data/stored`.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use tempfile::TempDir;

use crate::support::child::Finish;

/// The archive of a data directory that a release has written.
pub(super) struct Fixture {
    pub(super) archive: PathBuf,
}

impl Fixture {
    /// Returns the names of the releases that have a folder, sorted.
    pub(super) fn releases() -> Vec<String> {
        let folders = list(&root()).into_iter().filter(|path| path.is_dir());
        folders.filter_map(|path| Some(path.file_name()?.to_str()?.to_owned())).collect()
    }

    /// Returns the fixtures of a release.
    pub(super) fn all_of(release: &str) -> Vec<Fixture> {
        let files = list(&root().join(release)).into_iter();
        let archives = files.filter(|path| path.to_string_lossy().ends_with(".tar.xz"));
        let fixtures: Vec<_> = archives.map(|archive| Fixture { archive }).collect();
        assert!(!fixtures.is_empty(), "{release} has archives");
        fixtures
    }

    /// Unpacks the data directory.
    pub(super) fn unpack(&self) -> TempDir {
        let data = tempfile::tempdir().expect("a temporary directory");
        let unpacked =
            Command::new("tar").arg("-xJf").arg(&self.archive).arg("-C").arg(data.path()).finish();
        assert!(unpacked.status.success(), "{}: {unpacked:?}", self.archive.display());
        data
    }
}

fn root() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/data/stored")
}

fn list(folder: &Path) -> Vec<PathBuf> {
    let entries = fs::read_dir(folder).expect("the folder exists");
    let mut paths: Vec<_> = entries.map(|entry| entry.expect("an entry").path()).collect();
    paths.sort();
    paths
}
