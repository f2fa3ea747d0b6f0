//! The stored events of a stream that all of its groups have settled. With `on_full = reject`, the
//! size limits delete only these, and only the others can fill the stream.
//!
//! The set is derived from the groups and is not stored. It follows each change, so that neither a
//! publish nor a retention check has to pass the unsettled events.

use std::ops::Range;

use crate::collections::interval::IntervalSet;
use crate::dispatch::Held;
use crate::ids::Seq;
use crate::options::{Mode, OnFull, QueueOptions};
use crate::queue::Queue;

/// The settled events of a stream. It is empty for a queue, and for a stream without groups.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct SettledEvents {
    seqs: IntervalSet,
    bytes: u64,
}

impl QueueOptions {
    /// Whether the size limits delete settled events, and count only the others.
    #[must_use]
    #[inline]
    pub fn evicts_settled(&self) -> bool {
        self.mode == Mode::Stream && self.on_full == OnFull::Reject
    }
}

impl Queue {
    /// Returns the usage that counts toward the size limits, including delayed messages.
    #[must_use]
    #[inline]
    pub fn counted(&self) -> Held {
        let stored = Held::by(self);
        if !self.options.evicts_settled() {
            return stored;
        }
        if self.groups.is_empty() {
            return Held { messages: self.delayed.count(), bytes: self.delayed.bytes() };
        }
        Held {
            messages: stored.messages - self.settled_events.seqs.count(),
            bytes: stored.bytes - self.settled_events.bytes,
        }
    }

    /// Returns the first stored event at or after `from` that no group of a stream waits for.
    #[must_use]
    pub fn next_settled_event(&self, from: Seq) -> Option<Seq> {
        if self.groups.is_empty() {
            return self.messages.next_at(from);
        }
        let seqs = &self.settled_events.seqs;
        if seqs.contains(from) { Some(from) } else { seqs.next_start(from) }
    }

    /// Adds an event that all groups have settled, if it is stored.
    #[inline]
    pub(crate) fn add_settled_event(&mut self, seq: Seq) {
        let settled = &mut self.settled_events;
        if let Some(meta) = self.messages.get(seq).filter(|_| !settled.seqs.contains(seq)) {
            settled.seqs.insert(seq..seq + 1);
            settled.bytes += u64::from(meta.size);
        }
    }

    /// Adds the events in `seqs` that all groups have settled.
    pub(crate) fn add_settled_events(&mut self, seqs: Range<Seq>) {
        let mut settled = std::mem::take(&mut self.settled_events);
        self.find_settled_events(seqs, &mut settled);
        self.settled_events = settled;
    }

    /// Rebuilds the set, after a group was added, deleted or moved.
    pub(crate) fn recount_settled_events(&mut self) {
        self.settled_events = self.all_settled_events();
    }

    /// Computes the set from the groups.
    pub(super) fn all_settled_events(&self) -> SettledEvents {
        let mut settled = SettledEvents::default();
        self.find_settled_events(0..self.next_seq, &mut settled);
        settled
    }

    fn find_settled_events(&self, mut seqs: Range<Seq>, settled: &mut SettledEvents) {
        if self.options.mode != Mode::Stream || self.groups.is_empty() {
            return;
        }
        while !seqs.is_empty() {
            if let Some(known) = settled.seqs.find(seqs.start) {
                seqs.start = known.end;
                continue;
            }

            let (is_settled, alike) = self.is_settled_by_all(seqs.start);
            let next_known = settled.seqs.next_start(seqs.start).unwrap_or(Seq::MAX);
            let end = alike.end.min(next_known).min(seqs.end);
            if is_settled {
                settled.bytes += self.messages.bytes_in(seqs.start..end);
                for run in self.messages.runs(seqs.start..end) {
                    settled.seqs.insert(run);
                }
            }
            seqs.start = end;
        }
    }

    /// Subtracts an event that is about to be removed.
    #[inline]
    pub(crate) fn forget_settled_event(&mut self, seq: Seq) {
        if self.settled_events.seqs.remove(seq) {
            let meta = self.messages.get(seq).expect("a settled event is stored");
            self.settled_events.bytes -= u64::from(meta.size);
        }
    }

    /// Subtracts the events below `to`, which are about to be removed.
    pub(crate) fn forget_settled_events_below(&mut self, to: Seq) {
        let settled = &mut self.settled_events;
        let bytes: u64 = settled.seqs.within(0..to).map(|run| self.messages.bytes_in(run)).sum();
        settled.bytes -= bytes;
        settled.seqs.remove_below(to);
    }
}
