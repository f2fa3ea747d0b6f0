//! The doctor's report: the findings, each with its file and offset.

use std::path::PathBuf;

use serde::Serialize;

/// A damage in a data directory.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize)]
pub struct Finding {
    /// The file.
    pub file: Option<String>,
    /// Where in the file, in bytes.
    pub offset: Option<u64>,
    /// The queue that it is about.
    pub queue: Option<String>,
    /// The message's position in that queue.
    pub message: Option<u64>,
    /// What is wrong.
    pub what: String,
    /// What a repair loses by it; absent: nothing.
    pub lost: Option<String>,
    /// When the lost messages were published, if they cannot be named.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub published: Option<Published>,
}

/// A range of time, in milliseconds since 1970. Both ends belong to it.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
pub struct Published {
    /// Its beginning; 0: since ever.
    pub from_ms: u64,
    /// Its end; absent: until the broker stopped.
    pub to_ms: Option<u64>,
}

impl Finding {
    /// The same with the range of time, if it loses something.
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
    /// Where the damaged files are now; only after a repair.
    pub set_aside: Option<PathBuf>,
}
