//! The stored events of a stream that all of its groups have settled. With
//! `on_full = drop-settled`, the size limits delete only these, and only the others can fill the
//! stream.
//!
//! The set is derived from the groups and is not stored. It follows each change, so that neither a
//! publish nor a retention check has to pass the unsettled events.
//!
//! A stream that has run for long is at its limit, so a new group or a seek would fill it at once.
//! Therefore an event that was settled once never counts again. It is not deleted during its replay
//! either, so the stream can grow to twice its limit.

use std::ops::Range;

use crate::collections::interval::IntervalSet;
use crate::dispatch::Held;
use crate::encoding::codec::{DecodeError, Decoder};
use crate::encoding::format::{self, Format};
use crate::ids::Seq;
use crate::messages::Messages;
use crate::options::{Mode, OnFull, QueueOptions};
use crate::queue::Queue;

/// Stored events, and their total size.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(super) struct Events {
    pub(super) seqs: IntervalSet,
    pub(super) bytes: u64,
}

impl Events {
    /// Adds an event, if it is stored.
    #[inline]
    pub(super) fn add(&mut self, messages: &Messages, seq: Seq) {
        if let Some(meta) = messages.get(seq).filter(|_| !self.seqs.contains(seq)) {
            self.seqs.insert(seq..seq + 1);
            self.bytes += u64::from(meta.size);
        }
    }

    /// Adds the stored events in `seqs`.
    pub(super) fn add_all(&mut self, messages: &Messages, mut seqs: Range<Seq>) {
        while !seqs.is_empty() {
            if let Some(known) = self.seqs.find(seqs.start) {
                seqs.start = known.end;
                continue;
            }

            let end = self.seqs.next_start(seqs.start).map_or(seqs.end, |next| next.min(seqs.end));
            self.bytes += messages.bytes_in(seqs.start..end);
            for run in messages.runs(seqs.start..end) {
                self.seqs.insert(run);
            }
            seqs.start = end;
        }
    }

    #[inline]
    pub(super) fn remove(&mut self, messages: &Messages, seq: Seq) {
        if self.seqs.remove(seq) {
            self.bytes -= u64::from(messages.get(seq).expect("the event is stored").size);
        }
    }

    pub(super) fn remove_below(&mut self, messages: &Messages, to: Seq) {
        self.bytes -= self.seqs.within(0..to).map(|run| messages.bytes_in(run)).sum::<u64>();
        self.seqs.remove_below(to);
    }
}

/// The settled events of a stream. It is empty for a queue, and for a stream without groups.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct SettledEvents {
    now: Events,
    /// Also those that are being replayed. It is `None` if there are none.
    once: Option<Events>,
}

impl SettledEvents {
    /// Applies a change to both sets.
    #[inline]
    fn update(&mut self, change: impl Fn(&mut Events)) {
        change(&mut self.now);
        if let Some(once) = &mut self.once {
            change(once);
            self.end_finished_replay();
        }
    }

    fn end_finished_replay(&mut self) {
        self.once.take_if(|once| once.seqs.count() == self.now.seqs.count());
    }
}

impl QueueOptions {
    /// Whether the size limits delete settled events, and count only the others.
    #[must_use]
    #[inline]
    pub fn evicts_settled(&self) -> bool {
        self.mode == Mode::Stream && self.on_full == OnFull::DropSettled
    }

    /// Whether settled events stay beyond `max_bytes`, until `max_age` or until the broker needs
    /// their space.
    #[must_use]
    #[inline]
    pub fn keeps_history(&self) -> bool {
        self.has_auto_size && self.max_age_ms != 0 && self.evicts_settled()
    }
}

impl Queue {
    /// Returns the usage that counts toward the size limits, including delayed messages.
    #[must_use]
    #[inline]
    pub fn counted(&self) -> Held {
        if self.options.evicts_settled() { self.never_settled() } else { Held::by(self) }
    }

    /// Returns the usage that counts toward a stream's size limits with `on_full = drop-settled`.
    #[must_use]
    #[inline]
    pub fn never_settled(&self) -> Held {
        if self.groups.is_empty() {
            return Held { messages: self.delayed.count(), bytes: self.delayed.bytes() };
        }
        let stored = Held::by(self);
        let SettledEvents { now, once } = &self.settled_events;
        let settled = once.as_ref().unwrap_or(now);
        Held {
            messages: stored.messages - settled.seqs.count(),
            bytes: stored.bytes - settled.bytes,
        }
    }

    /// Returns the total size of the events that no group of a stream waits for.
    pub(crate) fn settled_bytes(&self) -> u64 {
        if self.groups.is_empty() { self.messages.bytes() } else { self.settled_events.now.bytes }
    }

    /// Returns the first stored event at or after `from` that no group of a stream waits for.
    #[must_use]
    pub fn next_settled_event(&self, from: Seq) -> Option<Seq> {
        if self.groups.is_empty() {
            return self.messages.next_at(from);
        }
        let seqs = &self.settled_events.now.seqs;
        if seqs.contains(from) { Some(from) } else { seqs.next_start(from) }
    }

    /// Adds an event that all groups have settled, if it is stored.
    #[inline]
    pub(crate) fn add_settled_event(&mut self, seq: Seq) {
        self.settled_events.update(|events| events.add(&self.messages, seq));
    }

    /// Adds the events in `seqs` that all groups have settled.
    pub(crate) fn add_settled_events(&mut self, seqs: Range<Seq>) {
        for run in self.settled_runs(seqs) {
            self.settled_events.update(|events| events.add_all(&self.messages, run.clone()));
        }
    }

    /// Marks all events as settled once if the stream has no group. Call it before adding a group.
    pub(crate) fn settle_events_without_groups(&mut self) {
        if self.options.mode == Mode::Stream && self.groups.is_empty() {
            self.settled_events.now.add_all(&self.messages, 0..self.next_seq);
        }
    }

    /// Rebuilds the set, after a group was added, deleted or moved.
    pub(crate) fn recount_settled_events(&mut self) {
        let SettledEvents { now, once } = std::mem::take(&mut self.settled_events);
        if self.options.mode != Mode::Stream || self.groups.is_empty() {
            return;
        }

        let before = once.unwrap_or(now);
        let now = self.all_settled_events();
        let mut once = now.clone();
        for run in before.seqs.iter() {
            once.add_all(&self.messages, run);
        }
        self.settled_events = SettledEvents { now, once: Some(once) };
        self.settled_events.end_finished_replay();
    }

    /// Whether the set agrees with the groups.
    pub(super) fn are_settled_events_exact(&self) -> bool {
        self.settled_events.now == self.all_settled_events()
    }

    fn all_settled_events(&self) -> Events {
        let mut events = Events::default();
        for run in self.settled_runs(0..self.next_seq) {
            events.add_all(&self.messages, run);
        }
        events
    }

    /// Returns the runs of positions in `seqs` that all groups of a stream have settled.
    fn settled_runs(&self, mut seqs: Range<Seq>) -> Vec<Range<Seq>> {
        let mut runs = Vec::new();
        while self.options.mode == Mode::Stream && !self.groups.is_empty() && !seqs.is_empty() {
            let (is_settled, alike) = self.is_settled_by_all(seqs.start);
            let end = alike.end.min(seqs.end);
            if is_settled {
                runs.push(seqs.start..end);
            }
            seqs.start = end;
        }
        runs
    }

    /// Subtracts an event that is about to be removed.
    #[inline]
    pub(crate) fn forget_settled_event(&mut self, seq: Seq) {
        self.settled_events.update(|events| events.remove(&self.messages, seq));
    }

    /// Subtracts the events below `to`, which are about to be removed.
    pub(crate) fn forget_settled_events_below(&mut self, to: Seq) {
        self.settled_events.update(|events| events.remove_below(&self.messages, to));
    }

    /// Whether a group waits for events that were settled once.
    pub(crate) fn is_replayed(&self) -> bool {
        self.settled_events.once.is_some()
    }

    /// Returns the total size of the events that were settled once, and that a group waits for again.
    pub(crate) fn replayed_bytes(&self) -> u64 {
        let SettledEvents { now, once } = &self.settled_events;
        once.as_ref().map_or(0, |once| once.bytes - now.bytes)
    }

    /// Returns the events that were settled once, if a group waits for some of them.
    pub(crate) fn replayed_events(&self) -> Option<&IntervalSet> {
        self.settled_events.once.as_ref().map(|once| &once.seqs)
    }

    /// Encodes the events that were settled once. The row stays true as it ages, so it is written
    /// only when a replay may have begun.
    pub(crate) fn encode_replayed_events(&self, out: &mut Vec<u8>) {
        let SettledEvents { now, once } = &self.settled_events;
        out.push(Format::PREVIOUS.0);
        once.as_ref().unwrap_or(now).seqs.encode(out);
    }

    /// Decodes that row. A recount must follow, which drops the events that are no longer stored.
    pub(crate) fn decode_replayed_events(
        &mut self,
        from: &mut Decoder<'_>,
    ) -> Result<(), DecodeError> {
        format::format(from, "replayed events version")?;
        self.settled_events.once.insert(Events::default()).seqs.decode(from, "replayed events")
    }
}
