//! Creates files and folders that only the broker's user can read, whatever the umask is.
//!
//! Everything in a data directory is created here, except for the files of LMDB, which are private
//! too. The umask stays as it is, because a command that embeds a broker also writes other files.

use std::fs::{DirBuilder, File, OpenOptions};
use std::io;
use std::os::unix::fs::{DirBuilderExt as _, OpenOptionsExt as _};
use std::path::Path;

/// Returns the options for opening a file that may be created.
pub fn options() -> OpenOptions {
    let mut options = OpenOptions::new();
    options.mode(0o600);
    options
}

/// Like [`File::create`].
pub fn create_file(path: impl AsRef<Path>) -> io::Result<File> {
    options().write(true).create(true).truncate(true).open(path)
}

/// Like [`std::fs::create_dir`].
pub fn create_dir(path: impl AsRef<Path>) -> io::Result<()> {
    DirBuilder::new().mode(0o700).create(path)
}

/// Like [`std::fs::create_dir_all`].
pub fn create_dir_all(path: impl AsRef<Path>) -> io::Result<()> {
    DirBuilder::new().mode(0o700).recursive(true).create(path)
}
