//! The doctor's report: the findings, each with its file and offset.

use std::path::PathBuf;

use serde::Serialize;

/// One instance of damage in a data directory.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize)]
pub struct Finding {
    /// The file.
    pub file: Option<String>,
    /// Where in the file, in bytes.
    pub offset: Option<u64>,
    /// The affected queue.
    pub queue: Option<String>,
    /// The message's position in that queue.
    pub message: Option<u64>,
    /// What is wrong.
    pub what: String,
    /// The data that a repair loses because of it, if any.
    pub lost: Option<String>,
    /// When the lost messages were published, if they cannot be identified.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub published: Option<Published>,
}

/// An inclusive time range, in milliseconds since 1970.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
pub struct Published {
    /// The start of the range, or 0 if it is unbounded.
    pub from_ms: u64,
    /// The end of the range. Absent if it lasts until the broker stopped.
    pub to_ms: Option<u64>,
}

impl Finding {
    /// Adds the time range of the lost messages, if the finding involves a loss.
    pub(super) fn published(self, from_ms: u64, to_ms: Option<u64>) -> Finding {
        Finding { published: self.lost.as_ref().map(|_| Published { from_ms, to_ms }), ..self }
    }
}

/// What is in a data directory, and what is wrong with it.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize)]
pub struct Report {
    /// Queues that can be read, dead letter queues included.
    pub queues: usize,
    /// Messages that can be read, delayed ones included.
    pub messages: u64,
    /// What is wrong.
    pub findings: Vec<Finding>,
    /// The directory that a repair moved the damaged files to.
    pub set_aside: Option<PathBuf>,
}
