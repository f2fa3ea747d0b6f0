//! [`StoreError`]: store errors, with messages that tell an operator what to do.
//!
//! All of these are fatal: a running shard logs the error and exits. Refusing publishes before
//! space runs out is [`Capacity`](super::Capacity)'s job.

use std::io;
use std::path::{Path, PathBuf};

use super::pages::Defect;
use super::{Location, MessageKey};

/// Why the store could not be opened, read or written.
#[derive(Debug, thiserror::Error)]
pub enum StoreError {
    /// Another process has the data directory open.
    #[error("the data directory {path} is in use by {holder}; stop it, or choose another \
        --data-dir", path = path.display())]
    InUse {
        /// The data directory.
        path: PathBuf,
        /// The process that holds it, as far as it can be known.
        holder: String,
    },
    /// This user may not write to the data directory.
    #[error("uid {uid} cannot write to {path} ({source}); make that user its owner (chown -R \
        {uid} {path}), or choose another --data-dir", path = path.display())]
    NotWritable {
        /// The file or directory that cannot be written.
        path: PathBuf,
        /// The user that this process runs as.
        uid: u32,
        /// The underlying I/O error.
        source: io::Error,
    },
    /// A newer program wrote this store.
    #[error("the store in {path} has format {found}, this program supports up to {supported}; \
        start the newer version again", path = path.display())]
    NewerFormat {
        /// The data directory.
        path: PathBuf,
        /// The format found there.
        found: u32,
        /// The newest format that this program reads.
        supported: u32,
    },
    /// The page structure of LMDB's file is corrupt.
    #[error("{path} is damaged at byte {offset}: {what}. Nothing was changed. {next}", path = path.display(), offset = defect.offset, what = defect.what, next = next_step(path))]
    Damaged {
        /// LMDB's file.
        path: PathBuf,
        /// What is wrong, and where.
        defect: Defect,
    },
    /// There is a journal, and LMDB's file beside it is gone.
    #[error("{path} is missing or empty, although there is a journal. Nothing was changed. {next}", path = path.display(), next = next_step(path))]
    Gone {
        /// LMDB's file.
        path: PathBuf,
    },
    /// A restore into the data directory has not ended.
    #[error("a restore into {} is unfinished; run `qwer-q restore` again, or empty the directory \
        to start without data", path.display())]
    UnfinishedRestore {
        /// The data directory.
        path: PathBuf,
    },
    /// The messages for a new store do not come in key order.
    #[error("{0} is out of order")]
    OutOfOrder(MessageKey),
    /// The journal of a new store cannot be written.
    #[error(transparent)]
    NewJournal(Box<crate::journal::JournalError>),
    /// A stored message fails its checksum.
    #[error("{0} is corrupt in the store; `qwer-q doctor --data-dir DIR` reports any other damage")]
    CorruptMessage(MessageKey),
    /// The head of a block fails its checksum, so the offsets of its messages are unknown.
    #[error(
        "{0} is corrupt in the store, with the messages around it; `qwer-q doctor --data-dir DIR` \
         reports any other damage"
    )]
    CorruptBlock(MessageKey),
    /// A stored row fails its checksum.
    #[error(
        "the row {} is corrupt in the store's table {table}, in store/data.mdb; `qwer-q doctor \
         --data-dir DIR` reports what is lost",
        shown_key(key)
    )]
    CorruptRow {
        /// The table.
        table: &'static str,
        /// The row's key.
        key: Vec<u8>,
    },
    /// The caller of [`load`](super::Store::load) could not read a row.
    #[error("the row {} of the store cannot be read: {source}", shown_key(key))]
    UnreadableRow {
        /// The row's key.
        key: Vec<u8>,
        /// What is wrong with it.
        source: Box<dyn std::error::Error + Send + Sync>,
    },
    /// The map or the disk has no space left.
    #[error("no space left for the store in {path}: {detail}; free some disk space, then start \
        again", path = path.display())]
    Full {
        /// The data directory.
        path: PathBuf,
        /// The limit that was reached.
        detail: String,
    },
    /// A payload could not be read from the journal.
    #[error("cannot read {len} bytes at offset {offset} of journal segment {segment}: {source}", len = location.len, offset = location.offset, segment = location.segment)]
    Payload {
        /// What was to be read.
        location: Location,
        /// The journal's error.
        source: io::Error,
    },
    /// A file operation outside LMDB failed.
    #[error("cannot {action} {path}: {source}; check that path, or choose another --data-dir", path = path.display())]
    Io {
        /// The operation that failed.
        action: &'static str,
        /// On which file or directory.
        path: PathBuf,
        /// The underlying I/O error.
        source: io::Error,
    },
    /// LMDB failed.
    #[error("the store in {path} failed: {message}", path = path.display())]
    Lmdb {
        /// The data directory.
        path: PathBuf,
        /// LMDB's error message.
        message: String,
    },
}

impl StoreError {
    /// Whether data is damaged, and not just inaccessible.
    #[must_use]
    pub fn is_damage(&self) -> bool {
        match self {
            StoreError::Damaged { .. }
            | StoreError::Gone { .. }
            | StoreError::CorruptMessage(_)
            | StoreError::CorruptBlock(_)
            | StoreError::CorruptRow { .. }
            | StoreError::UnreadableRow { .. } => true,
            // LMDB's error messages for a corrupt file.
            StoreError::Lmdb { message, .. } => {
                ["MDB_CORRUPTED", "MDB_INVALID", "MDB_PAGE_NOTFOUND", "MDB_VERSION_MISMATCH"]
                    .iter()
                    .any(|word| message.contains(word))
            }
            StoreError::InUse { .. }
            | StoreError::NotWritable { .. }
            | StoreError::NewerFormat { .. }
            | StoreError::UnfinishedRestore { .. }
            | StoreError::OutOfOrder(_)
            | StoreError::NewJournal(_)
            | StoreError::Full { .. }
            | StoreError::Payload { .. }
            | StoreError::Io { .. } => false,
        }
    }
}

/// Returns the advice for an operator whose store file is damaged.
fn next_step(file: &Path) -> String {
    let data_dir = file.parent().and_then(Path::parent).unwrap_or(Path::new("DIR"));
    format!(
        "`qwer-q doctor --data-dir {}` reports what is lost, and `--repair` repairs the directory \
         so that the broker can start; or restore the whole data directory from a copy",
        data_dir.display()
    )
}

fn shown_key(key: &[u8]) -> String {
    format!("0x{}", hex::encode(key))
}
