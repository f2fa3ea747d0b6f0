//! Remembers the end position of each redrive or purge of dead letters.
//!
//! A scan spans many requests, and consumers may reject redriven messages in the meantime. It
//! therefore stops where the dead letter queue ended at the first request.

use std::collections::VecDeque;

use qwerq_core::{QueueId, Seq, SessionId};

/// The maximum number of remembered scans. A client may abandon its scan, so the oldest is
/// forgotten beyond this.
const SCANS_MAX: usize = 1_024;

/// Identifies the next request of a scan.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(in crate::shard::admin) struct Continuation {
    pub(in crate::shard::admin) session: SessionId,
    pub(in crate::shard::admin) dlq: QueueId,
    pub(in crate::shard::admin) from_seq: Seq,
}

/// The unfinished scans with their ends, the oldest first.
#[derive(Debug, Default)]
pub(in crate::shard) struct RedriveCursors(VecDeque<(Continuation, Seq)>);

impl RedriveCursors {
    /// Removes and returns the end of the scan that a request continues. Returns `None` if the
    /// request begins a scan.
    pub(in crate::shard::admin) fn resume(&mut self, request: Continuation) -> Option<Seq> {
        let at = self.0.iter().rposition(|(expected, _)| *expected == request)?;
        self.0.remove(at).map(|(_, end)| end)
    }

    /// Remembers the end of a scan until its next request.
    pub(in crate::shard::admin) fn pause(&mut self, next: Continuation, end: Seq) {
        if self.0.len() == SCANS_MAX {
            self.0.pop_front();
        }
        self.0.push_back((next, end));
    }
}
