//! Tracks a queue's waiting calls and its available responders, and chooses the next call.
//!
//! Calls are served in order. Under overload, that would start each call just before its deadline,
//! and none would succeed. So while the oldest call has used half of its time, the newest goes first.
//!
//! That abandons old calls which might still have succeeded, so it needs a sign of overload: a call
//! has timed out since the line was last empty. A nested call needs no such sign, because its parent
//! times out when the reply is late, and this line would never notice.

use std::collections::{BTreeMap, BTreeSet};

use super::responder::Rank;
use super::timing::Timing;
use crate::ids::Millis;

/// The maximum number of calls that wait for the responders of one queue.
pub const LINE_CALLS_MAX: usize = 1_000;

/// The maximum total size of those calls' requests, in bytes.
pub const LINE_BYTES_MAX: u64 = 16 << 20;

/// A call in the line.
#[derive(Debug, Clone, Copy)]
pub(super) struct Waiting {
    pub(super) timing: Timing,
    /// Whether the handler of another call has made it.
    pub(super) is_nested: bool,
}

#[derive(Debug, Default)]
pub(super) struct Line {
    /// The number of open responders, including busy ones.
    pub(super) responders: usize,
    /// The responders that can take a call, least loaded first.
    pub(super) free: BTreeSet<Rank>,
    /// The waiting calls by their numbers, oldest first.
    pub(super) waiting: BTreeMap<u64, Waiting>,
    pub(super) waiting_bytes: u64,
    /// Until this time, calls wait for the line's first responder.
    pub(super) awaited_until: Millis,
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
        let (&counter, oldest) = self.waiting.first_key_value()?;
        let is_stale = oldest.timing.has_used_half(now);
        if !(is_stale && (self.is_timing_out || oldest.is_nested)) {
            return Some(counter);
        }

        // Calls with more time left than the oldest ever had can wait. Otherwise one short call
        // would let bulk calls overtake all the other short ones.
        let latest = now + oldest.timing.timeout_ms();
        let newest = self.waiting.iter().rfind(|(_, call)| call.timing.deadline <= latest);
        newest.map(|(counter, _)| *counter)
    }

    /// Records that a call has run out of time.
    pub(super) fn note_timeout(&mut self) {
        self.is_timing_out = true;
    }

    pub(super) fn wait(&mut self, counter: u64, call: Waiting, bytes: u64) {
        if self.waiting.is_empty() {
            self.is_timing_out = false;
        }
        self.waiting.insert(counter, call);
        self.waiting_bytes += bytes;
    }

    pub(super) fn leave(&mut self, counter: u64, bytes: u64) {
        if self.waiting.remove(&counter).is_some() {
            self.waiting_bytes -= bytes;
        }
    }
}
