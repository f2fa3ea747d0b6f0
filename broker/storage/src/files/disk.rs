//! [`Files`] over a real directory: `pread`, `pwrite`, `fdatasync`.
//!
//! The directory is locked for as long as a clone lives, so that two brokers never write one
//! journal. The journal decides what a failure means.

use std::fs::{self, OpenOptions, TryLockError};
use std::io;
use std::os::unix::fs::{FileExt, MetadataExt};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use super::{File, Files, Reserve};
use crate::disk_health::DiskHealth;
use crate::system::forget_cache;
use crate::system::private;

/// A locked directory on a real disk.
#[derive(Clone, Debug)]
pub struct DiskFiles {
    directory: Arc<Directory>,
    sync_delay: Duration,
    reserve: Arc<Reserve>,
    health: Arc<DiskHealth>,
    is_monitored: bool,
}

#[derive(Debug)]
struct Directory {
    path: PathBuf,
    /// The open directory. It holds the lock, and syncing it makes file names durable.
    handle: fs::File,
}

impl DiskFiles {
    /// Opens `path`, creating it and any missing parents, and locks it against other processes.
    pub fn open(path: &Path) -> io::Result<DiskFiles> {
        create_durably(path)?;
        let handle = fs::File::open(path)?;
        match handle.try_lock() {
            Ok(()) => {}
            Err(TryLockError::WouldBlock) => {
                return Err(io::Error::new(
                    io::ErrorKind::ResourceBusy,
                    format!("{} is in use by another process", path.display()),
                ));
            }
            Err(TryLockError::Error(error)) => return Err(error),
        }

        Ok(DiskFiles {
            directory: Arc::new(Directory { path: path.to_owned(), handle }),
            sync_delay: Duration::ZERO,
            reserve: Arc::default(),
            health: Arc::default(),
            is_monitored: false,
        })
    }

    /// Opens `path` without the lock, for a reader that holds the store's lock.
    pub fn unlocked(path: &Path) -> io::Result<DiskFiles> {
        let handle = fs::File::open(path)?;
        Ok(DiskFiles {
            directory: Arc::new(Directory { path: path.to_owned(), handle }),
            sync_delay: Duration::ZERO,
            reserve: Arc::default(),
            health: Arc::default(),
            is_monitored: false,
        })
    }

    /// Adds a delay to each sync, to simulate a slow disk.
    #[must_use]
    pub fn slowed(self, sync_delay: Duration) -> DiskFiles {
        DiskFiles { sync_delay, ..self }
    }

    /// Lets writes take space from `reserve` when the disk is full.
    #[must_use]
    pub fn with_reserve(self, reserve: Arc<Reserve>) -> DiskFiles {
        DiskFiles { reserve, ..self }
    }

    /// Reports the directory's files, writes and syncs to `health`.
    pub fn monitored(self, health: Arc<DiskHealth>) -> DiskFiles {
        DiskFiles { health, is_monitored: true, ..self }
    }

    fn file(&self, name: &str, file: fs::File) -> DiskFile {
        self.health.expect_file(self.path(name));
        DiskFile {
            file,
            sync_delay: self.sync_delay,
            reserve: Arc::clone(&self.reserve),
            health: Arc::clone(&self.health),
        }
    }

    fn path(&self, name: &str) -> PathBuf {
        self.directory.path.join(name)
    }
}

/// Creates a directory so that it survives a power loss: a new name is durable only once its parent
/// is synced.
fn create_durably(path: &Path) -> io::Result<()> {
    if path.is_dir() {
        return Ok(());
    }
    let parent = match path.parent() {
        Some(parent) if !parent.as_os_str().is_empty() => parent,
        _ => Path::new("."),
    };
    create_durably(parent)?;
    match private::create_dir(path) {
        Err(error) if error.kind() != io::ErrorKind::AlreadyExists => return Err(error),
        _ => {}
    }
    fs::File::open(parent)?.sync_all()
}

/// Sleeps for `sync_delay`, to simulate a slow disk.
pub(crate) fn wait(sync_delay: Duration) {
    if !sync_delay.is_zero() {
        std::thread::sleep(sync_delay);
    }
}

impl Files for DiskFiles {
    type File = DiskFile;

    fn list(&self) -> io::Result<Vec<String>> {
        let mut names = Vec::new();
        for entry in fs::read_dir(&self.directory.path)? {
            // The journal's file names are always UTF-8.
            if let Ok(name) = entry?.file_name().into_string() {
                names.push(name);
            }
        }
        Ok(names)
    }

    fn create(&self, name: &str) -> io::Result<DiskFile> {
        let create =
            || private::options().read(true).write(true).create_new(true).open(self.path(name));
        let create_with_directory = || match create() {
            // The health monitor reports the deleted files. Until a backup has saved their data,
            // the journal must be able to begin new segments.
            Err(error) if self.is_monitored && error.kind() == io::ErrorKind::NotFound => {
                private::create_dir_all(&self.directory.path).and_then(|()| create())
            }
            created => created,
        };
        let file = self.reserve.write(0, || self.health.track(create_with_directory))?;
        Ok(self.file(name, file))
    }

    fn open(&self, name: &str) -> io::Result<DiskFile> {
        let file = OpenOptions::new().read(true).write(true).open(self.path(name))?;
        Ok(self.file(name, file))
    }

    fn rename(&self, from: &str, to: &str) -> io::Result<()> {
        let from = self.path(from);
        let to = self.path(to);
        self.health.forget_file(&from);
        self.reserve.write(0, || self.health.track(|| fs::rename(&from, &to)))?;
        self.health.expect_file(to);
        Ok(())
    }

    fn remove(&self, name: &str) -> io::Result<()> {
        let path = self.path(name);
        self.health.forget_file(&path);
        self.health.track(|| fs::remove_file(path))
    }

    fn sync_dir(&self) -> io::Result<()> {
        wait(self.sync_delay);
        self.health.track(|| self.directory.handle.sync_all())
    }

    fn display(&self, name: &str) -> String {
        self.path(name).display().to_string()
    }
}

/// A file on a real disk.
#[derive(Debug)]
pub struct DiskFile {
    file: fs::File,
    sync_delay: Duration,
    reserve: Arc<Reserve>,
    health: Arc<DiskHealth>,
}

impl File for DiskFile {
    fn read_at(&self, offset: u64, buffer: &mut [u8]) -> io::Result<usize> {
        let mut filled = 0;
        while filled < buffer.len() {
            let at = offset + filled as u64;
            match self.file.read_at(&mut buffer[filled..], at) {
                Ok(0) => break,
                Ok(count) => filled += count,
                Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
                Err(error) => return Err(error),
            }
        }
        Ok(filled)
    }

    fn write_at(&self, offset: u64, bytes: &[u8]) -> io::Result<()> {
        self.reserve.write(bytes.len(), || self.write_if_room(offset, bytes))
    }

    fn write_if_room(&self, offset: u64, bytes: &[u8]) -> io::Result<()> {
        self.health.track(|| self.file.write_all_at(bytes, offset))
    }

    fn sync_data(&self) -> io::Result<()> {
        wait(self.sync_delay);
        self.health.track_sync(|| self.file.sync_data())
    }

    fn forget_cache(&self) -> io::Result<()> {
        forget_cache(&self.file)
    }

    fn len(&self) -> io::Result<u64> {
        Ok(self.file.metadata()?.len())
    }

    fn is_deleted(&self) -> bool {
        self.file.metadata().is_ok_and(|file| file.nlink() == 0)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_directory_in_use_is_refused() {
        let home = tempfile::tempdir().unwrap();
        let path = home.path().join("a/b/journal");
        let first = DiskFiles::open(&path).unwrap();
        let error = DiskFiles::open(&path).unwrap_err();
        assert_eq!(error.kind(), io::ErrorKind::ResourceBusy);
        drop(first);
        DiskFiles::open(&path).unwrap();
    }

    #[test]
    fn a_read_past_the_end_is_short() {
        let home = tempfile::tempdir().unwrap();
        let files = DiskFiles::open(home.path()).unwrap();
        let file = files.create("a").unwrap();
        file.write_at(4, b"abcd").unwrap();
        let mut buffer = [0xff; 8];
        assert_eq!(file.read_at(2, &mut buffer).unwrap(), 6);
        assert_eq!(&buffer, b"\0\0abcd\xff\xff");
        assert_eq!(file.len().unwrap(), 8);
    }
}
