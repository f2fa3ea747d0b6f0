//! Replaces [`DiskFiles`] in unit tests: a real directory, or one on the simulated disk of the
//! journal's tests, so that a shard and its cluster can run on either.

use std::collections::BTreeMap;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::{Mutex, PoisonError};
use std::time::Duration;

use qwerq_storage::disk_health::DiskHealth;
use qwerq_storage::files as disk;

use super::sim::{SimFile, SimFiles};
use super::{File, Files};

/// The paths that are mapped to a simulated disk.
static SIMULATED: Mutex<BTreeMap<PathBuf, SimFiles>> = Mutex::new(BTreeMap::new());

/// A directory.
#[derive(Clone)]
pub(crate) enum DiskFiles {
    /// On a real disk.
    Real(disk::DiskFiles),
    /// On a simulated one.
    Simulated(SimFiles),
}

/// A file.
pub(crate) enum DiskFile {
    /// On a real disk.
    Real(disk::DiskFile),
    /// On a simulated one.
    Simulated(SimFile),
}

impl DiskFiles {
    /// Opens a real directory, unless `path` is mapped to a simulated disk.
    pub(crate) fn open(path: &Path) -> io::Result<DiskFiles> {
        let simulated = SIMULATED.lock().unwrap_or_else(PoisonError::into_inner).get(path).cloned();
        simulated.map_or_else(
            || disk::DiskFiles::open(path).map(DiskFiles::Real),
            |files| Ok(files.into()),
        )
    }

    /// Opens a real directory without locking it.
    pub(crate) fn unlocked(path: &Path) -> io::Result<DiskFiles> {
        disk::DiskFiles::unlocked(path).map(DiskFiles::Real)
    }

    /// Puts the directory `path` on a simulated disk.
    pub(crate) fn simulate(path: &Path, files: SimFiles) {
        SIMULATED.lock().unwrap_or_else(PoisonError::into_inner).insert(path.to_owned(), files);
    }

    /// Attaches a reserve to a real directory.
    pub(crate) fn with_reserve(self, reserve: std::sync::Arc<super::Reserve>) -> DiskFiles {
        match self {
            DiskFiles::Real(files) => DiskFiles::Real(files.with_reserve(reserve)),
            simulated @ DiskFiles::Simulated(_) => simulated,
        }
    }

    /// Monitors the health of a real directory.
    pub(crate) fn monitored(self, health: std::sync::Arc<DiskHealth>) -> DiskFiles {
        match self {
            DiskFiles::Real(files) => DiskFiles::Real(files.monitored(health)),
            simulated @ DiskFiles::Simulated(_) => simulated,
        }
    }

    /// Delays the syncs of a real directory. A simulated disk has its own timing.
    pub(crate) fn slowed(self, sync_delay: Duration) -> DiskFiles {
        match self {
            DiskFiles::Real(files) => DiskFiles::Real(files.slowed(sync_delay)),
            simulated @ DiskFiles::Simulated(_) => simulated,
        }
    }
}

impl From<SimFiles> for DiskFiles {
    fn from(files: SimFiles) -> DiskFiles {
        DiskFiles::Simulated(files)
    }
}

/// Evaluates the same expression for the real and the simulated variant.
macro_rules! either {
    ($kind:ident, $this:expr, $inner:ident => $work:expr) => {
        match $this {
            $kind::Real($inner) => $work,
            $kind::Simulated($inner) => $work,
        }
    };
}

impl Files for DiskFiles {
    type File = DiskFile;

    fn list(&self) -> io::Result<Vec<String>> {
        either!(DiskFiles, self, files => files.list())
    }

    fn create(&self, name: &str) -> io::Result<DiskFile> {
        match self {
            DiskFiles::Real(files) => files.create(name).map(DiskFile::Real),
            DiskFiles::Simulated(files) => files.create(name).map(DiskFile::Simulated),
        }
    }

    fn open(&self, name: &str) -> io::Result<DiskFile> {
        match self {
            DiskFiles::Real(files) => Files::open(files, name).map(DiskFile::Real),
            DiskFiles::Simulated(files) => files.open(name).map(DiskFile::Simulated),
        }
    }

    fn rename(&self, from: &str, to: &str) -> io::Result<()> {
        either!(DiskFiles, self, files => files.rename(from, to))
    }

    fn remove(&self, name: &str) -> io::Result<()> {
        either!(DiskFiles, self, files => files.remove(name))
    }

    fn sync_dir(&self) -> io::Result<()> {
        either!(DiskFiles, self, files => files.sync_dir())
    }

    fn display(&self, name: &str) -> String {
        either!(DiskFiles, self, files => files.display(name))
    }
}

impl File for DiskFile {
    fn read_at(&self, offset: u64, buffer: &mut [u8]) -> io::Result<usize> {
        either!(DiskFile, self, file => file.read_at(offset, buffer))
    }

    fn write_at(&self, offset: u64, bytes: &[u8]) -> io::Result<()> {
        either!(DiskFile, self, file => file.write_at(offset, bytes))
    }

    fn sync_data(&self) -> io::Result<()> {
        either!(DiskFile, self, file => file.sync_data())
    }

    fn forget_cache(&self) -> io::Result<()> {
        either!(DiskFile, self, file => file.forget_cache())
    }

    fn len(&self) -> io::Result<u64> {
        either!(DiskFile, self, file => file.len())
    }
}
