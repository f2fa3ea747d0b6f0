//! Explains a permission error in the data directory. The error names one file, but the usual cause
//! is the owner of all of them, for example after a change of a container's user.

use std::io;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

use qwerq_storage::journal::JournalError;
use qwerq_storage::store::StoreError;

use crate::shard::StartError;

/// A permission error, and its remedy.
#[derive(Debug, thiserror::Error)]
#[error("uid {uid} cannot use {path} ({why}); {remedy}, or choose another --data-dir", path = path.display())]
pub struct NoAccess {
    uid: u32,
    path: PathBuf,
    /// The text of the I/O error.
    why: String,
    remedy: String,
}

impl NoAccess {
    /// Returns `None` if the error has another cause, or if the directory does not exist yet.
    pub(super) fn of(directory: &Path, error: &StartError) -> Option<NoAccess> {
        let (path, source) = match error {
            StartError::Store(
                StoreError::NotWritable { path, source, .. } | StoreError::Io { path, source, .. },
            ) => (path.clone(), source),
            StartError::Journal(JournalError::Io { file, source, .. }) => (file.into(), source),
            _ => return None,
        };
        let is_refusal = matches!(
            source.kind(),
            io::ErrorKind::PermissionDenied | io::ErrorKind::ReadOnlyFilesystem
        );
        if !is_refusal || !directory.is_dir() {
            return None;
        }

        let uid = rustix::process::geteuid().as_raw();
        let shown = directory.display();
        let remedy = match source.kind() {
            io::ErrorKind::ReadOnlyFilesystem => "mount that file system read-write".to_owned(),
            _ if has_other_owner(directory, uid) => {
                format!(
                    "make that user the owner of the whole data directory (chown -R {uid} {shown})"
                )
            }
            _ => format!(
                "let its owner read and write the whole data directory (chmod -R u+rwX {shown})"
            ),
        };
        Some(NoAccess { uid, path, why: source.to_string(), remedy })
    }
}

/// Whether something in the folder, or the folder itself, belongs to somebody else.
fn has_other_owner(path: &Path, uid: u32) -> bool {
    let is_other = path.symlink_metadata().is_ok_and(|metadata| metadata.uid() != uid);
    // A directory that cannot be listed is judged by its own owner.
    is_other
        || path
            .read_dir()
            .into_iter()
            .flatten()
            .flatten()
            .any(|entry| has_other_owner(&entry.path(), uid))
}
