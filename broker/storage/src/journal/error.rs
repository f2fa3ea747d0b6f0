//! Journal errors. All of them are fatal: the process exits without retrying.
//!
//! Every error names the file, the offset, and what to do next. docs/errors/ explains them to
//! operators.

use std::io;

/// The error type of a replay callback.
pub type ReplayError = Box<dyn std::error::Error + Send + Sync>;

/// The advice for the operator that ends each message about damage.
const NEXT: &str = "Nothing was changed. `qwer-q doctor --data-dir DIR` reports what is lost, and \
    `--repair` repairs the directory so that the broker can start; or restore the whole data \
    directory from a copy";

/// An error that stops the journal, or prevents it from opening.
#[derive(Debug, thiserror::Error)]
pub enum JournalError {
    /// A file operation failed. After a write or sync nothing of that batch may be acknowledged.
    #[error("{operation} {file}: {source}")]
    Io {
        /// Path of the file or directory.
        file: String,
        /// The operation that failed.
        operation: &'static str,
        /// The underlying I/O error.
        source: io::Error,
    },
    /// An earlier write or sync failed, so nothing is known about the end of the journal.
    #[error(
        "an earlier write or sync of the journal failed; restart the broker to recover what is on \
         disk"
    )]
    Poisoned,
    /// A broken batch is followed by an intact one that was written after it had been synced, so
    /// this is not a torn tail.
    #[error(
        "{file} is corrupt at byte {offset}: {defect}, but {proof_file} holds a later write at \
         byte {proof_offset} that was made after this one was on disk. The records up to {kept} \
         are intact. {NEXT}"
    )]
    Corrupt {
        /// Path of the broken file.
        file: String,
        /// Where the first bad batch begins, in bytes.
        offset: u32,
        /// What is wrong there.
        defect: &'static str,
        /// Path of the file with the later write.
        proof_file: String,
        /// Where the later write begins, in bytes.
        proof_offset: u32,
        /// Index of the last whole record.
        kept: u64,
    },
    /// A segment's file is shorter than it was when the segment began.
    #[error("{file} is truncated: it has {length} bytes, expected at least {expected}. {NEXT}")]
    Cut {
        /// Path of the file.
        file: String,
        /// Its length in bytes.
        length: u64,
        /// Its minimum expected length.
        expected: u32,
    },
    /// The journal ends before a record that is known to have been synced.
    #[error(
        "the journal ends in {file} at byte {offset} with record {kept} ({defect}), but it had \
         reached record {reached}. {NEXT}"
    )]
    EndsEarly {
        /// Path of the segment where it ends.
        file: String,
        /// Where it ends, in bytes.
        offset: u32,
        /// Why it ends there.
        defect: &'static str,
        /// Index of the last whole record.
        kept: u64,
        /// The index that is known to have been synced.
        reached: u64,
    },
    /// All segments are missing.
    #[error(
        "{directory} holds no segment that can be read, but the journal had reached record \
         {reached}. {NEXT}"
    )]
    Gone {
        /// Path of the journal.
        directory: String,
        /// The index that is known to have been synced.
        reached: u64,
    },
    /// The directory is empty, although the store has had a journal.
    #[error(
        "{directory} is empty, but this store had a journal there: everything written since the \
         last checkpoint is missing. {NEXT}"
    )]
    Missing {
        /// Path of the journal.
        directory: String,
    },
    /// A pinned segment is missing.
    #[error("{directory} has no segment {segment}, which holds stored messages. {NEXT}")]
    PinnedSegmentMissing {
        /// Path of the journal.
        directory: String,
        /// Number of the segment.
        segment: u32,
    },
    /// A structure that recovery needs contradicts the rest of the journal.
    #[error("{file} is out of place in the journal: {defect}. {NEXT}")]
    Misplaced {
        /// Path of the file.
        file: String,
        /// A description of the contradiction.
        defect: String,
    },
    /// The segment was written for another store.
    #[error(
        "{file} belongs to another store ({found:032x}, this one is {expected:032x}): a journal \
         and a store were mixed. Put back the directory that belongs to this store"
    )]
    Foreign {
        /// Path of the file.
        file: String,
        /// The id in the file.
        found: u128,
        /// This store's id.
        expected: u128,
    },
    /// The segment was written by another format version.
    #[error(
        "{file} has journal format {found}; this broker reads {expected}. Start the broker that \
         wrote it"
    )]
    Version {
        /// Path of the file.
        file: String,
        /// The version in the file.
        found: u32,
        /// The version that this build reads.
        expected: u32,
    },
    /// The store's checkpoint is ahead of the journal, or does not match it.
    #[error(
        "the store has applied records up to index {applied}, but the journal in {directory} \
         {state}. One of them was replaced or lost. {NEXT}"
    )]
    Behind {
        /// Index that the store's checkpoint holds.
        applied: u64,
        /// Path of the journal.
        directory: String,
        /// What the journal holds instead.
        state: String,
    },
    /// The batch is larger than a segment.
    #[error(
        "a batch of {bytes} bytes does not fit a journal segment ({capacity} bytes free when \
         empty)"
    )]
    TooLarge {
        /// Bytes of the batch.
        bytes: usize,
        /// The largest batch that fits.
        capacity: usize,
    },
    /// The position or index is not in the journal any more, or not yet.
    #[error("the journal does not hold {wanted} (it holds indexes {first} to {last})")]
    Absent {
        /// The requested position or index.
        wanted: String,
        /// First index held.
        first: u64,
        /// Last index held.
        last: u64,
    },
    /// The callback refused a record of the replay.
    #[error("record {index} of the journal could not be replayed: {source}")]
    Replay {
        /// Index of the record.
        index: u64,
        /// The callback's error.
        source: ReplayError,
    },
}

impl JournalError {
    /// Returns the error message without the advice for the operator.
    #[must_use]
    pub fn defect(&self) -> String {
        let text = self.to_string();
        text.strip_suffix(NEXT)
            .map_or(text.as_str(), |defect| defect.trim_end_matches([' ', '.']))
            .to_owned()
    }

    /// Whether data is damaged or lost, and not just inaccessible.
    #[must_use]
    pub fn is_damage(&self) -> bool {
        match self {
            JournalError::Corrupt { .. }
            | JournalError::Cut { .. }
            | JournalError::EndsEarly { .. }
            | JournalError::Gone { .. }
            | JournalError::Missing { .. }
            | JournalError::PinnedSegmentMissing { .. }
            | JournalError::Misplaced { .. }
            | JournalError::Foreign { .. }
            | JournalError::Behind { .. } => true,
            JournalError::Io { .. }
            | JournalError::Poisoned
            | JournalError::Version { .. }
            | JournalError::TooLarge { .. }
            | JournalError::Absent { .. }
            | JournalError::Replay { .. } => false,
        }
    }
}
