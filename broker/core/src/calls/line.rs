//! Tracks a queue's waiting calls and its available responders, and chooses the next call.
//!
//! Calls are served in order. Under overload, that would start each call just before its deadline,
//! and none would succeed. So after a timeout, and until the line is empty, calls with too little
//! time left are passed over.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use super::responder::Rank;
use crate::ids::Millis;

/// The maximum number of calls that wait for the responders of one queue.
pub const LINE_CALLS_MAX: usize = 1_000;

/// The maximum total size of those calls' requests, in bytes.
pub const LINE_BYTES_MAX: u64 = 16 << 20;

/// The allowance for jitter in the time that a responder needs.
const JITTER_MS: u64 = 10;

#[derive(Debug, Default)]
pub(super) struct Line {
    /// The number of open responders, including busy ones.
    pub(super) responders: usize,
    /// The responders that can take a call, least loaded first.
    pub(super) free: BTreeSet<Rank>,
    /// The numbers and deadlines of the waiting calls, oldest first.
    pub(super) waiting: BTreeMap<u64, Millis>,
    pub(super) waiting_bytes: u64,
    /// Until this time, calls wait for the line's first responder.
    pub(super) awaited_until: Millis,
    /// How long responders took for the slowest of the recent calls.
    handling_ms: u64,
    /// Whether a call has run out of time since the line was last empty.
    is_timing_out: bool,
}

impl Line {
    /// Whether a call of this size may wait. An empty line accepts any size.
    pub(super) fn has_room(&self, bytes: u64) -> bool {
        self.waiting.len() < LINE_CALLS_MAX
            && (self.waiting.is_empty() || self.waiting_bytes + bytes <= LINE_BYTES_MAX)
    }

    /// Returns the waiting call that the next free responder receives.
    pub(super) fn next(&self, now: Millis) -> Option<u64> {
        if !self.is_timing_out {
            return self.waiting.keys().next().copied();
        }

        let done_at = now + self.handling_ms + self.handling_ms / 4 + JITTER_MS;
        let in_time = self.waiting.iter().find(|(_, deadline)| **deadline >= done_at);
        let most_time_left = || self.waiting.iter().min_by_key(|(_, deadline)| Reverse(**deadline));
        in_time.or_else(most_time_left).map(|(counter, _)| *counter)
    }

    /// Records that a responder took `handling_ms` to reply in time.
    pub(super) fn note_reply(&mut self, handling_ms: u64) {
        self.handling_ms = handling_ms.max(self.handling_ms * 63 / 64);
    }

    /// Records that a call ran out of time, after `handling_ms` with a responder.
    pub(super) fn note_timeout(&mut self, handling_ms: u64) {
        self.is_timing_out = true;
        // One hung handler must not make all calls look slow.
        self.handling_ms = handling_ms.clamp(self.handling_ms, 2 * self.handling_ms + JITTER_MS);
    }

    pub(super) fn wait(&mut self, counter: u64, deadline: Millis, bytes: u64) {
        if self.waiting.is_empty() {
            self.is_timing_out = false;
        }
        self.waiting.insert(counter, deadline);
        self.waiting_bytes += bytes;
    }

    pub(super) fn leave(&mut self, counter: u64, bytes: u64) {
        if self.waiting.remove(&counter).is_some() {
            self.waiting_bytes -= bytes;
        }
    }
}
