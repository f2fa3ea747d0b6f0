//! Tracks a queue's waiting calls and its available responders.

use std::collections::BTreeSet;

use super::responder::Rank;

/// The maximum number of calls that wait for the responders of one queue.
pub const LINE_CALLS_MAX: usize = 1_000;

/// The maximum total size of those calls' requests, in bytes.
pub const LINE_BYTES_MAX: u64 = 16 << 20;

#[derive(Debug, Default)]
pub(super) struct Line {
    /// The number of open responders, including busy ones.
    pub(super) responders: usize,
    /// The responders that can take a call, least loaded first.
    pub(super) free: BTreeSet<Rank>,
    /// The numbers of the waiting calls, oldest first.
    pub(super) waiting: BTreeSet<u64>,
    pub(super) waiting_bytes: u64,
}

impl Line {
    /// Whether a call of this size may wait. An empty line accepts any size.
    pub(super) fn has_room(&self, bytes: u64) -> bool {
        self.waiting.len() < LINE_CALLS_MAX
            && (self.waiting.is_empty() || self.waiting_bytes + bytes <= LINE_BYTES_MAX)
    }

    pub(super) fn wait(&mut self, counter: u64, bytes: u64) {
        self.waiting.insert(counter);
        self.waiting_bytes += bytes;
    }

    pub(super) fn leave(&mut self, counter: u64, bytes: u64) {
        if self.waiting.remove(&counter) {
            self.waiting_bytes -= bytes;
        }
    }
}
