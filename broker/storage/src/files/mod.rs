//! The file system abstraction under the journal. It covers every file operation that durability
//! depends on.
//!
//! Owns the two traits and the real implementation ([`DiskFiles`]). It manages the files of one
//! directory and treats their contents as opaque. The crash simulation (`tests/journal/`)
//! implements the same traits over memory and forgets, tears or flips what was not synced.

mod disk;
mod read_only;
mod reserve;

use std::io;

pub(crate) use disk::wait;
pub use disk::{DiskFile, DiskFiles};
pub use read_only::{ReadOnlyFiles, is_change};
pub use reserve::Reserve;

/// One directory of files. Clones name the same directory.
pub trait Files: Clone + Send + Sync + 'static {
    /// An open file of this directory.
    type File: File;

    /// The names in the directory, in no particular order.
    fn list(&self) -> io::Result<Vec<String>>;

    /// Creates an empty file that must not exist yet. Its name is durable only after
    /// [`Files::sync_dir`].
    fn create(&self, name: &str) -> io::Result<Self::File>;

    /// Opens an existing file for reading and writing.
    fn open(&self, name: &str) -> io::Result<Self::File>;

    /// Renames a file, replacing any file called `to`. Durable only after [`Files::sync_dir`].
    fn rename(&self, from: &str, to: &str) -> io::Result<()>;

    /// Removes a name. Open handles stay usable. Durable only after [`Files::sync_dir`].
    fn remove(&self, name: &str) -> io::Result<()>;

    /// Makes all creations, renames and removals so far durable.
    fn sync_dir(&self) -> io::Result<()>;

    /// Returns the file's full path, for error messages.
    fn display(&self, name: &str) -> String;
}

/// An open file. All methods take `&self`: a reader and the writer share one handle.
pub trait File: Send + Sync + 'static {
    /// Reads at `offset` into the whole of `buffer`; returns fewer bytes only at the end of the
    /// file.
    fn read_at(&self, offset: u64, buffer: &mut [u8]) -> io::Result<usize>;

    /// Writes all of `bytes` at `offset`, growing the file if needed. Durable only after
    /// [`File::sync_data`].
    fn write_at(&self, offset: u64, bytes: &[u8]) -> io::Result<()>;

    /// Like [`File::write_at`], for optional data. On a full disk it fails immediately, and takes
    /// nothing from a [`Reserve`].
    fn write_if_room(&self, offset: u64, bytes: &[u8]) -> io::Result<()> {
        self.write_at(offset, bytes)
    }

    /// Makes everything written so far durable, the file's length included. After a failure nothing
    /// is known about what was written: the caller must stop.
    fn sync_data(&self) -> io::Result<()>;

    /// Drops the synced pages from the page cache, so that the next read comes from the disk. After
    /// a failed sync, the cache may hold bytes that never reached the disk.
    fn forget_cache(&self) -> io::Result<()>;

    /// Length in bytes.
    fn len(&self) -> io::Result<u64>;

    /// Whether the file has lost its last name, so that only open handles keep its data.
    fn is_deleted(&self) -> bool {
        false
    }

    /// Whether the file has no bytes.
    fn is_empty(&self) -> io::Result<bool> {
        Ok(self.len()? == 0)
    }
}
