//! [`Replacement`] atomically replaces the files of a data directory with new ones built in a
//! subdirectory.
//!
//! The file `complete` in that folder marks the new files as complete. They take effect once the
//! old `store/data.mdb` is out of its place, and whoever opens the directory next finishes the
//! switch. So a kill at any moment leaves the old data or the new data, also for an older version.
//! Only that file and the journal's files change: the lock stays held, a node keeps its identity
//! and its vote, and other files stay where they are. This module does not know what the files
//! hold; `builder.rs` writes them.

use std::fs;
use std::io::{self, Write as _};
use std::os::unix::fs::{MetadataExt, lchown};
use std::path::{Path, PathBuf};

use super::dir_lock::{DirLock, denied};
use super::{FILE, Store, StoreError, is_missing_or_empty};
use crate::files::DiskFiles;
use crate::journal::{self, Journal};
use crate::system::private;

/// The marker file for complete new files. It contains the name of the folder for the old files, or
/// is empty if they are to be deleted.
const COMPLETE: &str = "complete";
const INCOMPLETE: &str = "complete.new";

/// The name of the new journal once the files of the old one are out of their place.
const NEXT_JOURNAL: &str = "journal.next";

/// The folder that holds the old files until they are deleted.
const REPLACED: &str = "replaced";

/// Why files are replaced.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Purpose {
    /// A repair or a compaction. If it does not end, the old files are as they were.
    Rebuild,
    /// A restore. If it does not end, no broker starts on the directory: it would serve empty
    /// queues.
    Restore,
}

impl Purpose {
    fn folder(self, data_dir: &Path) -> PathBuf {
        data_dir.join(match self {
            Purpose::Rebuild => "rebuilding",
            Purpose::Restore => "restoring",
        })
    }
}

/// New files that are being built. Dropping it before [`commit`](Self::commit) deletes them.
#[derive(Debug)]
pub struct Replacement {
    data_dir: PathBuf,
    purpose: Purpose,
    folder: PathBuf,
}

impl Replacement {
    /// Completes or discards a replacement that a killed process left behind. Call it before
    /// opening or locking anything in a data directory.
    ///
    /// # Errors
    /// Fails if a restore is unfinished, if another process is still working on it, or on an I/O
    /// error.
    pub fn settle(data_dir: &Path) -> Result<(), StoreError> {
        for purpose in [Purpose::Rebuild, Purpose::Restore] {
            let folder = purpose.folder(data_dir);
            if !folder.is_dir() {
                continue;
            }
            let _lock = DirLock::take(&data_dir.join("store"))?;
            let has_store = |dir: &Path| !is_missing_or_empty(&dir.join("store").join(FILE));
            // An older version may have used a store that is still in its place.
            if folder.join(COMPLETE).exists() && !(has_store(data_dir) && has_store(&folder)) {
                switch(data_dir, &folder)
                    .map_err(|source| denied(&folder, "move the new files out of", source))?;
            } else if purpose == Purpose::Restore && !has_store(data_dir) {
                return Err(StoreError::UnfinishedRestore { path: data_dir.to_owned() });
            } else {
                discard(&folder).map_err(|source| denied(&folder, "remove", source))?;
            }
        }
        Ok(())
    }

    /// Creates the empty folder for the new files. The caller must have called
    /// [`settle`](Self::settle), and must hold the store's lock until the replacement has ended,
    /// through an open [`Store`] or [`lock`](super::lock).
    ///
    /// # Errors
    /// Fails on an I/O error, or if the old files are on another mount than the data directory.
    pub fn begin(data_dir: &Path, purpose: Purpose) -> Result<Replacement, StoreError> {
        let folder = purpose.folder(data_dir);
        if let Some(old) = ["store", "journal"]
            .into_iter()
            .map(|name| data_dir.join(name))
            .find(|old| is_on_other_mount(old, data_dir))
        {
            let why = "it is on another mount than the data directory; copy the data into one \
                directory, and run the command there";
            return Err(denied(&old, "replace the files in", io::Error::other(why)));
        }
        let replacement = Replacement { data_dir: data_dir.to_owned(), purpose, folder };
        replacement.create().map_err(|source| denied(&replacement.folder, "create", source))?;
        Ok(replacement)
    }

    fn create(&self) -> io::Result<()> {
        if self.folder.join(COMPLETE).exists() {
            return Err(io::ErrorKind::AlreadyExists.into());
        }
        empty(&self.folder)?;
        private::create_dir_all(self.store_dir())?;
        // After a kill the broker must be able to remove the folder.
        self.give_to_owner()?;
        sync(&self.data_dir)
    }

    /// Where to build the new store.
    #[must_use]
    pub fn store_dir(&self) -> PathBuf {
        self.folder.join("store")
    }

    /// Adds an empty journal that begins after the last checkpoint of the new store. Without this
    /// call the old journal stays.
    ///
    /// # Errors
    /// When the journal or the store cannot be written.
    pub fn new_journal(&self, store: &Store) -> Result<(), StoreError> {
        begin_journal(&self.folder.join("journal"), store)
    }

    /// Closes the new store and puts the new files in place. The old ones move to the folder
    /// `aside` of the data directory, or are deleted. An old [`Store`] that is still open must not
    /// be used afterwards.
    ///
    /// # Errors
    /// Fails on an I/O error. [`settle`](Self::settle) then leaves either the old files or the new
    /// ones.
    pub fn commit(self, store: Store, aside: Option<&str>) -> Result<(), StoreError> {
        drop(store);
        let switched = self.complete(aside).and_then(|()| switch(&self.data_dir, &self.folder));
        switched.map_err(|source| denied(&self.folder, "move the new files out of", source))
    }

    /// Gives the new files to the owner of the data, in case root has built them.
    fn give_to_owner(&self) -> io::Result<()> {
        if rustix::process::geteuid().is_root() {
            let old = fs::metadata(self.data_dir.join("store").join(FILE));
            let owner = old.or_else(|_| fs::metadata(&self.data_dir))?;
            if owner.uid() != 0 {
                give(&self.folder, &owner)?;
                give(&self.data_dir.join("store"), &owner)?;
            }
        }
        Ok(())
    }

    /// Syncs the new files, and writes the marker that declares them complete.
    fn complete(&self, aside: Option<&str>) -> io::Result<()> {
        let unnamed = self.folder.join(INCOMPLETE);
        private::create_file(&unnamed)?.write_all(aside.unwrap_or_default().as_ref())?;
        // These folders need the same owner.
        for name in ["store", "journal"] {
            private::create_dir_all(self.folder.join(REPLACED).join(name))?;
        }
        self.give_to_owner()?;
        sync(&unnamed)?;
        sync(&self.store_dir())?;
        sync(&self.folder)?;
        rename(&unnamed, &self.folder.join(COMPLETE))
    }
}

impl Drop for Replacement {
    fn drop(&mut self) {
        if !self.folder.join(COMPLETE).exists() {
            // If this fails, the next startup or restore removes the files.
            let _ = match self.purpose {
                Purpose::Rebuild => discard(&self.folder),
                Purpose::Restore => empty(&self.folder),
            };
        }
    }
}

/// Writes an empty journal that begins after the last checkpoint of `store`.
pub fn begin_journal(dir: &Path, store: &Store) -> Result<(), StoreError> {
    let files = DiskFiles::open(dir).map_err(|source| denied(dir, "create", source))?;
    let applied = store.applied()?;
    let mut options = journal::Options::new(u128::from_be_bytes(store.store_id()));
    options.begins_after = Some(applied);
    let closed = Journal::open(files, options, applied, &mut |_| Ok(()))
        .and_then(|mut journal| journal.close());
    closed.map_err(|error| StoreError::NewJournal(Box::new(error)))?;
    store.note_journal()
}

/// Moves complete files to their places. Every step can be repeated after a crash.
fn switch(data_dir: &Path, folder: &Path) -> io::Result<()> {
    let aside = fs::read_to_string(folder.join(COMPLETE))?;
    let aside = if aside.is_empty() { folder.join(REPLACED) } else { data_dir.join(aside) };
    let [new, old, old_aside] = [folder, data_dir, &aside].map(|dir| dir.join("store").join(FILE));
    if new.exists() {
        if old.exists() {
            private::create_dir_all(aside.join("store"))?;
            rename(&old, &old_aside)?;
        }
        rename(&new, &old)?;
    }

    // An old journal's folder stays, with its permissions and with other files in it. It may also
    // be a link.
    let new = folder.join("journal");
    let next = folder.join(NEXT_JOURNAL);
    let old = data_dir.join("journal");
    if new.exists() && old.exists() {
        move_journal(&old, &aside.join("journal"))?;
        rename(&new, &next)?;
    } else if new.exists() {
        rename(&new, &old)?;
    }

    if next.exists() {
        move_journal(&next, &old)?;
    }
    discard(folder)?;
    sync(data_dir)
}

/// Moves the files of a journal to another folder.
fn move_journal(from: &Path, to: &Path) -> io::Result<()> {
    private::create_dir_all(to)?;
    let names =
        fs::read_dir(from)?.map(|file| Ok(file?.file_name())).collect::<io::Result<Vec<_>>>()?;
    names
        .iter()
        .filter(|name| journal::is_journal_file(name))
        .try_for_each(|name| fs::rename(from.join(name), to.join(name)))?;
    sync(to).and_then(|()| sync(from))
}

/// Whether no file can be renamed from one folder to the other.
fn is_on_other_mount(folder: &Path, other: &Path) -> bool {
    // Two mounts of one file system have the same device. Linux compares the mounts before it looks
    // for the file.
    const NO_FILE: &str = ".qwerq-no-such-file";
    let device = |path: &Path| fs::metadata(path).ok().map(|found| found.dev());
    device(folder).is_some_and(|found| Some(found) != device(other))
        || fs::rename(other.join(NO_FILE), folder.join(NO_FILE))
            .is_err_and(|error| error.kind() == io::ErrorKind::CrossesDevices)
}

/// Renames, and syncs the directories on both sides.
fn rename(from: &Path, to: &Path) -> io::Result<()> {
    fs::rename(from, to)?;
    [to, from].into_iter().filter_map(Path::parent).try_for_each(sync)
}

fn sync(path: &Path) -> io::Result<()> {
    fs::File::open(path)?.sync_all()
}

/// Ignores an error of this kind.
fn unless(kind: io::ErrorKind, outcome: io::Result<()>) -> io::Result<()> {
    outcome.or_else(|error| if error.kind() == kind { Ok(()) } else { Err(error) })
}

/// Deletes what a replacement has put into its folder. A user may have other files there, such as
/// the backup itself.
fn empty(folder: &Path) -> io::Result<()> {
    // Delete the markers first. Otherwise a subset of the new files could count as complete.
    for mark in [COMPLETE, INCOMPLETE] {
        unless(
            io::ErrorKind::NotFound,
            fs::remove_file(folder.join(mark)).and_then(|()| sync(folder)),
        )?;
    }
    let names = ["store", "journal", NEXT_JOURNAL, REPLACED];
    for name in names {
        unless(io::ErrorKind::NotFound, fs::remove_dir_all(folder.join(name)))?;
    }
    Ok(())
}

/// Like [`empty`], and also removes the folder if nothing else is in it.
fn discard(folder: &Path) -> io::Result<()> {
    empty(folder)?;
    unless(
        io::ErrorKind::NotFound,
        unless(io::ErrorKind::DirectoryNotEmpty, fs::remove_dir(folder)),
    )
}

/// Recursively changes the owner of `path` to that of another file.
fn give(path: &Path, owner: &fs::Metadata) -> io::Result<()> {
    if path.symlink_metadata()?.is_dir() {
        fs::read_dir(path)?.try_for_each(|entry| give(&entry?.path(), owner))?;
    }
    lchown(path, Some(owner.uid()), Some(owner.gid()))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::store::{Applied, Builder, Piece, StoreOptions};

    /// Builds a store with a journal. Its one row has this value.
    fn build(data_dir: &Path, purpose: Purpose, value: &[u8]) -> (Replacement, Store) {
        fs::create_dir_all(data_dir.join("store")).unwrap();
        let replacement = Replacement::begin(data_dir, purpose).unwrap();
        let mut builder = Builder::begin(&replacement.store_dir()).unwrap();
        builder.add(Piece::Row(b"row", value)).unwrap();
        let store = builder.finish(Applied { index: 7, ..Applied::default() }).unwrap();
        replacement.new_journal(&store).unwrap();
        (replacement, store)
    }

    /// The value of the row, if store and journal belong together.
    fn value(dir: &Path) -> Vec<u8> {
        let store = Store::open(&dir.join("store"), StoreOptions::default()).unwrap();
        let options = journal::Options::new(u128::from_be_bytes(store.store_id()));
        Journal::open(
            DiskFiles::open(&dir.join("journal")).unwrap(),
            options,
            store.applied().unwrap(),
            &mut |_| Ok(()),
        )
        .unwrap();
        store.snapshot().unwrap().row(b"row").unwrap().unwrap().to_vec()
    }

    #[test]
    fn a_kill_at_any_step_leaves_the_old_files_or_the_new_ones() {
        let moves = [
            ("store/data.mdb", "aside/store/data.mdb"),
            ("rebuilding/store/data.mdb", "store/data.mdb"),
            ("journal/0001.seg", "aside/journal/0001.seg"),
            ("journal/end", "aside/journal/end"),
            ("rebuilding/journal", "rebuilding/journal.next"),
            ("rebuilding/journal.next/end", "journal/end"),
            ("rebuilding/journal.next/0001.seg", "journal/0001.seg"),
        ];
        for done in [None].into_iter().chain((0..=moves.len()).map(Some)) {
            let home = tempfile::tempdir().unwrap();
            let dir = home.path();
            let (replacement, store) = build(dir, Purpose::Restore, b"old");
            replacement.commit(store, None).unwrap();
            let (replacement, store) = build(dir, Purpose::Rebuild, b"new");
            drop(store);
            if let Some(done) = done {
                replacement.complete(Some("aside")).unwrap();
                fs::create_dir_all(dir.join("aside/store")).unwrap();
                fs::create_dir_all(dir.join("aside/journal")).unwrap();
                for (from, to) in &moves[..done] {
                    fs::rename(dir.join(from), dir.join(to)).unwrap();
                }
            }

            std::mem::forget(replacement);
            Replacement::settle(dir).unwrap();
            let is_new = done > Some(0);
            assert_eq!(value(dir), if is_new { b"new" } else { b"old" }, "{done:?}");
            assert!(!is_new || value(&dir.join("aside")) == b"old", "{done:?}");
            assert!(
                !dir.join("rebuilding").exists() && !dir.join("restoring").exists(),
                "{done:?}"
            );
        }
    }

    #[test]
    fn an_unfinished_restore_blocks_startup_until_one_completes() {
        let home = tempfile::tempdir().unwrap();
        let (replacement, store) = build(home.path(), Purpose::Restore, b"first");
        drop((store, replacement));
        assert!(matches!(
            Replacement::settle(home.path()),
            Err(StoreError::UnfinishedRestore { .. })
        ));
        let (replacement, store) = build(home.path(), Purpose::Restore, b"second");
        replacement.commit(store, None).unwrap();
        Replacement::settle(home.path()).unwrap();
        assert_eq!(value(home.path()), b"second");
    }
}
