//! Tracks a queue's waiting calls and its available responders, and chooses the next call.
//!
//! Calls are served in order. Under overload, that would start each call just before its deadline,
//! and none would succeed. So after a timeout, and until the line is empty, calls with too little
//! time left are passed over. The same applies to a nested call whose parent has too little time
//! left, or times out.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use super::nested::Parent;
use super::pace::{Elapsed, Pace};
use super::recovery::Progress;
use super::responder::Rank;
use super::timing::Timing;
use crate::ids::Millis;

/// The maximum number of calls that wait for the responders of one queue.
pub const LINE_CALLS_MAX: usize = 1_000;

/// The maximum total size of those calls' requests, in bytes.
pub const LINE_BYTES_MAX: u64 = 16 << 20;

/// A call in the line.
#[derive(Debug)]
pub(super) struct Waiting {
    pub(super) timing: Timing,
    pub(super) parent: Option<Parent>,
}

impl Waiting {
    /// Returns the call's deadline, or its parent's if that is earlier.
    fn useful_until(&self) -> Millis {
        let deadline = self.timing.deadline;
        self.parent.as_ref().map_or(deadline, |parent| deadline.min(parent.timing.deadline))
    }

    fn has_expired_parent(&self, now: Millis) -> bool {
        self.parent.as_ref().is_some_and(|parent| parent.timing.deadline <= now)
    }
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
    pub(super) progress: Progress,
    pub(super) pace: Pace,
    /// Whether a call or its parent has run out of time since the line was last empty.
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
        let (&oldest, _) = self.waiting.first_key_value()?;
        if !self.is_timing_out {
            return Some(oldest);
        }

        let latest = self.latest_deadline(now);
        let candidates = || self.waiting.iter().filter(|(_, call)| call.useful_until() <= latest);
        let in_time = candidates().find(|(_, call)| self.can_succeed(now, call));
        let most_time_left = || candidates().min_by_key(|(_, call)| Reverse(call.useful_until()));
        in_time.or_else(most_time_left).map(|(counter, _)| *counter)
    }

    /// Returns the latest deadline with which a call may overtake the oldest one.
    ///
    /// Slow calls can raise an estimate beyond a short timeout. Calls with long timeouts must not
    /// overtake then, or they would starve the short ones.
    fn latest_deadline(&self, now: Millis) -> Millis {
        let Some(oldest) = self.waiting.values().find(|call| !call.has_expired_parent(now)) else {
            return Millis::MAX;
        };

        let mut latest = Millis::MAX;
        for (timing, needs_ms) in self.needs(oldest) {
            if needs_ms > timing.timeout_ms() / 2 {
                latest = latest.min(now + timing.timeout_ms());
            }
        }
        latest
    }

    fn can_succeed(&self, now: Millis, call: &Waiting) -> bool {
        self.needs(call).all(|(timing, needs_ms)| timing.deadline >= now + needs_ms)
    }

    /// Returns the timings of a call and of its parent, each with the time that it should have left
    /// when the call starts.
    fn needs(&self, call: &Waiting) -> impl Iterator<Item = (Timing, u64)> {
        let own = (call.timing, self.pace.call_needs_ms());
        let of_parent = |parent: &Parent| (parent.timing, self.pace.parent_needs_ms(&parent.queue));
        std::iter::once(own).chain(call.parent.as_ref().map(of_parent))
    }

    /// Records the end of a call. A call that was still waiting has run for 0 ms.
    pub(super) fn note_call(&mut self, elapsed: Elapsed) {
        self.is_timing_out |= matches!(elapsed, Elapsed::TimedOut(_));
        self.pace.note_call(elapsed);
    }

    /// Records the end of a call to `queue` whose nested call has waited in this line. `elapsed`
    /// counts from the end of that wait.
    pub(super) fn note_parent(&mut self, queue: &Arc<str>, elapsed: Elapsed) {
        self.is_timing_out |= matches!(elapsed, Elapsed::TimedOut(_));
        self.pace.note_parent(queue, elapsed);
    }

    pub(super) fn wait(&mut self, now: Millis, counter: u64, call: Waiting, bytes: u64) {
        if self.waiting.is_empty() {
            self.is_timing_out = false;
            self.progress.begin(now);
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
