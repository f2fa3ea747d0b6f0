//! The destination of a backup. A file is readable only by its owner, and is renamed into place
//! once complete. Output to a pipe is streamed.
//!
//! This module does not interpret the bytes.

use std::fs::{self, File};
use std::io::{self, IsTerminal, Write};
use std::os::fd::AsFd;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

use tempfile::TempPath;

use crate::failure::Failure;

/// The file is synced after this many bytes. One long sync at the end would stall a broker on the
/// same disk.
const SYNC_BYTES: usize = 4 << 20;

/// The destination of a backup. Dropping it removes an unfinished file.
pub(super) struct Target {
    path: PathBuf,
    /// The temporary file, until it is complete. `None` for stdout, a pipe or a device.
    unfinished: Option<TempPath>,
    is_stdout: bool,
}

/// Writes the backup's bytes, and syncs periodically.
pub(super) struct Sink {
    file: File,
    is_on_disk: bool,
    unsynced: usize,
}

impl Target {
    /// Opens `path`; `-` is stdout.
    pub(super) fn open(path: &Path) -> Result<(Target, Sink), Failure> {
        let stdout = io::stdout()
            .as_fd()
            .try_clone_to_owned()
            .map(File::from)
            .map_err(|error| Failure::stdout(&error))?;
        let found = fs::metadata(path).ok();
        let identity = |file: &fs::Metadata| (file.dev(), file.ino());
        let names_stdout = path.starts_with("/dev")
            && found.as_ref().map(identity) == stdout.metadata().ok().as_ref().map(identity);
        let mut target = Target {
            path: path.to_owned(),
            unfinished: None,
            is_stdout: path == Path::new("-") || names_stdout,
        };
        let file = match found {
            _ if target.is_stdout => Ok(stdout),
            _ if found.as_ref().is_some_and(fs::Metadata::is_dir)
                || path.as_os_str().as_encoded_bytes().ends_with(b"/") =>
            {
                let example = path.join("backup.qwerq");
                return Err(Failure::usage(format!("{} is a directory", path.display()))
                    .next_step(format!("name a file, such as {}", example.display())));
            }
            Some(found) if !found.is_file() => File::options().write(true).open(path),
            _ => target.create(),
        };
        let file = file.map_err(|error| target.unwritable(&error))?;
        if file.is_terminal() {
            return Err(Failure::usage("cannot write a binary backup to a terminal")
                .next_step("name a file, or use a pipe"));
        }
        let is_on_disk = file.metadata().is_ok_and(|file| file.is_file());
        Ok((target, Sink { file, is_on_disk, unsynced: 0 }))
    }

    /// Creates a temporary file next to the destination. If the destination is a symlink, its
    /// target is used.
    fn create(&mut self) -> io::Result<File> {
        // The symlink's target may not exist yet.
        let named = fs::read_link(&self.path)
            .map_or_else(|_| self.path.clone(), |linked| self.folder().join(linked));
        self.path = named.canonicalize().or_else(|_| std::path::absolute(&named))?;
        let (file, name) = tempfile::Builder::new()
            .prefix(".qwerq-backup-")
            .suffix(".part")
            .tempfile_in(self.folder())?
            .into_parts();
        self.unfinished = Some(name);
        Ok(file)
    }

    fn folder(&self) -> &Path {
        self.path.parent().unwrap_or(&self.path)
    }

    pub(super) fn is_stdout(&self) -> bool {
        self.is_stdout
    }

    /// Renames the file into place. The sink must be synced.
    pub(super) fn finish(mut self) -> Result<(), Failure> {
        let Some(unfinished) = self.unfinished.take() else { return Ok(()) };
        unfinished.persist(&self.path).map_err(|error| self.unwritable(&error.error))?;
        // Some file systems cannot sync a folder, and a folder may be writable but not readable.
        let _ = File::open(self.folder()).and_then(|folder| folder.sync_all());
        Ok(())
    }

    pub(super) fn unwritable(&self, error: &io::Error) -> Failure {
        let name =
            if self.is_stdout { "stdout".to_owned() } else { self.path.display().to_string() };
        Failure::failed(format!("cannot write the backup to {name}: {error}")).next_step(
            match error.kind() {
                io::ErrorKind::BrokenPipe => "check why the program reading the backup exited",
                _ => "choose a writable directory on a disk with enough free space",
            },
        )
    }
}

impl Sink {
    pub(super) fn write(&mut self, bytes: &[u8]) -> io::Result<()> {
        self.file.write_all(bytes)?;
        self.unsynced += bytes.len();
        if self.unsynced >= SYNC_BYTES { self.sync() } else { Ok(()) }
    }

    /// Syncs the written data, if the destination is a regular file.
    pub(super) fn sync(&mut self) -> io::Result<()> {
        self.unsynced = 0;
        if self.is_on_disk { self.file.sync_data() } else { Ok(()) }
    }
}
