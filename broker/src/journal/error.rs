//! Journal errors. All of them are fatal: the process exits without retrying.
//!
//! Every error names the file, the offset, and what to do next. docs/errors/ explains them to
//! operators.

use std::io;

/// What a replay callback may fail with.
pub type ReplayError = Box<dyn std::error::Error + Send + Sync>;

/// What an operator does about damage.
const NEXT: &str = "Nothing was changed. `qwer-q doctor --data-dir DIR` reports what is lost, and \
    `--repair` repairs the directory so that the broker can start; or restore the whole data \
    directory from a copy";

/// A journal that cannot go on, or that refuses to start.
#[derive(Debug, thiserror::Error)]
pub enum JournalError {
    /// A file operation failed. After a write or sync nothing of that batch may be acknowledged.
    #[error("{operation} {file}: {source}")]
    Io {
        /// Path of the file or directory.
        file: String,
        /// What was tried.
        operation: &'static str,
        /// What the system said.
        source: io::Error,
    },
    /// An earlier write or sync failed, so nothing is known about the end of the journal.
    #[error(
        "an earlier write or sync of the journal failed; restart the broker to recover what is on \
         disk"
    )]
    Poisoned,
    /// A whole batch follows a broken one that was already on disk when it was written: not a torn
    /// tail.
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
        /// What it had at least.
        expected: u32,
    },
    /// The journal ends before what had been on the disk.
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
        /// Index that was on the disk.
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
        /// Index that was on the disk.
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
    KeptGone {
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
        /// What contradicts what.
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
    /// The store holds more than the journal does, or something else.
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
        /// What was asked for.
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
        /// What the callback said.
        source: ReplayError,
    },
}

impl JournalError {
    /// What is wrong, without what to do about it.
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
            | JournalError::KeptGone { .. }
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
