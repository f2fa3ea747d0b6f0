//! [`Chunk`]: columnar metadata for 1,024 consecutive sequence numbers.
//!
//! A full chunk's columns are as narrow as their numbers allow (`column.rs`). When most of its
//! messages are gone, the columns keep only the others. A chunk does not know its neighbours.
//! `stored.rs` defines its encoding.

mod stored;

use std::ops::Range;

use super::{CHUNK, Facts};
use crate::collections::column::Column;
use crate::collections::presence::Presence;
use crate::ids::{Millis, Seq};
use crate::messages::find::{FindHashes, Probe};
use crate::messages::properties::{Priority, Properties};

/// The time column's mark for a message that came too long after the chunk's first one.
const LATE: u32 = u32::MAX;

/// The columns drop the messages that are gone when at most one in this many of their slots is in
/// use.
const SPARSE: usize = 4;

/// A *position* is a sequence less the chunk's first one. A *slot* is an index into the columns.
#[derive(Debug, Clone, Default)]
pub(super) struct Chunk {
    /// Chunk n holds sequences n * CHUNK and up.
    pub(super) number: u64,
    /// Sequences so far, whether they still have a message or not.
    pub(super) length: usize,
    pub(super) live: usize,
    pub(super) present: Presence,
    /// The position of each slot, in order. Empty: each position has the slot of its own number.
    positions: Box<[u16]>,
    sizes: Column,
    /// Admission times as differences from `base_time`; [`LATE`] where the difference is larger.
    times: Column,
    base_time: Millis,
    /// The admission times of the last ones, which came 49 days after the first or later.
    late: Vec<Millis>,
    /// Key hashes; empty when no message of the chunk has a key.
    keys: Vec<u64>,
    /// Lane hashes, up to the last message that has a lane.
    lanes: Vec<u64>,
    /// Priorities, up to the last message that has another one than the default.
    priorities: Vec<Priority>,
    /// [`FindHashes`], up to the last message that has any.
    finds: Vec<u64>,
    /// When messages expire, 0: never; empty when none of the chunk does.
    expiries: Vec<Millis>,
    /// The earliest and the latest of them; they stay when their messages go, so that they only
    /// ever span too much.
    pub(super) expiry_span: Option<(Millis, Millis)>,
    /// The bytes that the queue's total includes for this chunk; see [`Chunk::recount`].
    pub(super) counted_bytes: usize,
}

impl Chunk {
    /// A chunk whose first message comes at `base_time`.
    pub(super) fn new(number: u64, base_time: Millis) -> Chunk {
        Chunk { number, base_time, ..Chunk::default() }
    }

    /// Only the newest chunk is not.
    pub(super) fn is_full(&self) -> bool {
        self.length as u64 == CHUNK
    }

    /// The facts of the message at a position.
    #[inline]
    pub(super) fn get(&self, at: usize) -> Option<Facts> {
        let slot = self.present.has(at).then(|| self.slot(at))?;
        Some(Facts {
            size: self.sizes.get(slot),
            properties: self.properties(slot),
            at: self.time(slot),
        })
    }

    /// The size of the message at a position that has one.
    pub(super) fn size(&self, at: usize) -> u32 {
        self.sizes.get(self.slot(at))
    }

    /// The positions that have a message.
    pub(super) fn stored(&self) -> impl Iterator<Item = usize> {
        self.present.ranges().flatten()
    }

    /// The ranges of sequences that have a message.
    pub(super) fn ranges(&self) -> impl Iterator<Item = Range<Seq>> {
        self.present.seqs(self.number)
    }

    /// Position and expiry of each stored message that has one.
    pub(super) fn live_expiries(&self) -> impl Iterator<Item = (u64, Millis)> {
        let all =
            self.expiries.iter().enumerate().map(|(slot, expiry)| (self.position(slot), *expiry));
        all.filter(|(at, expiry)| *expiry != 0 && self.present.has(*at))
            .map(|(at, expiry)| (at as u64, expiry))
    }

    /// Changes the expiry of a stored message that has one.
    pub(super) fn replace_expiry(&mut self, at: usize, expires_at: Millis) {
        let slot = self.slot(at);
        self.expiries[slot] = expires_at;
        self.note_expiry(expires_at);
    }

    /// Returns whether an expiry has changed.
    pub(super) fn change_expiries(&mut self, change: impl Fn(Millis, Millis) -> Millis) -> bool {
        let mut has_changed = false;
        self.expiry_span = None;
        for slot in 0..self.expiries.len() {
            let expiry = change(self.time(slot), self.expiries[slot]);
            has_changed |= std::mem::replace(&mut self.expiries[slot], expiry) != expiry;
            self.note_expiry(expiry);
        }
        has_changed
    }

    /// Sequence and lane of each stored message that has a lane.
    pub(super) fn live_lanes(&self) -> impl Iterator<Item = (Seq, u64)> {
        let all = self.lanes.iter().enumerate().map(|(slot, lane)| (self.position(slot), *lane));
        all.filter(|(at, lane)| *lane != 0 && self.present.has(*at))
            .map(|(at, lane)| (self.number * CHUNK + at as u64, lane))
    }

    /// The sequences of the stored messages that may be what `probe` looks for.
    pub(super) fn candidates(&self, probe: &Probe) -> Vec<Seq> {
        if self.finds.len() == self.slots() && probe.rules_out(&self.finds) {
            return Vec::new();
        }
        let positions = self.stored().filter(|at| probe.may_match(self.properties(self.slot(*at))));
        positions.map(|at| self.number * CHUNK + at as u64).collect()
    }

    /// Admission time of the newest message that the columns have. No stored message of the chunk
    /// came later.
    pub(super) fn last_time(&self) -> Millis {
        self.slots().checked_sub(1).map_or(self.base_time, |last| self.time(last))
    }

    /// Adds a message behind all others.
    pub(super) fn push(&mut self, at: usize, facts: Facts) {
        // After a purge the queue may begin in the middle of a chunk.
        while self.length < at {
            self.push_position(None, 0);
        }
        debug_assert_eq!(self.length, at, "sequences are given without gaps");
        let time = self.note_time(facts.at);
        self.push_position(Some(facts.size), time);
        let Properties { key, expires_at, lane, priority, find } = facts.properties;
        self.push_find(at, find);
        self.push_lane_and_priority(at, lane, priority);
        if key != 0 || !self.keys.is_empty() {
            self.keys.resize(at, 0);
            self.keys.push(key);
        }

        if expires_at != 0 || !self.expiries.is_empty() {
            self.expiries.resize(at, 0);
            self.expiries.push(expires_at);
            self.note_expiry(expires_at);
        }
        self.narrow_if_full();
    }

    /// Removes the message at a position, and returns its size.
    pub(super) fn remove(&mut self, at: usize) -> Option<u32> {
        let size = self.present.remove(at).then(|| self.size(at))?;
        self.live -= 1;
        Some(size)
    }

    /// Drops the slots of messages that are gone, if these are most of them. So a message that
    /// waits does not keep the memory of a whole chunk. Returns whether it dropped any.
    #[inline]
    pub(super) fn thin_if_sparse(&mut self) -> bool {
        // Late times are found from the chunk's end. A queue has few chunks with such times,
        // because each spans 49 days.
        let is_sparse = self.live * SPARSE <= self.slots()
            && self.live > 0
            && self.is_full()
            && self.late.is_empty();
        if is_sparse {
            self.thin();
        }
        is_sparse
    }

    /// Updates this chunk's share of `total`, the memory of all full chunks of a queue.
    #[cold]
    pub(super) fn recount(&mut self, total: &mut usize) {
        let columns = self.sizes.memory_bytes() + self.times.memory_bytes();
        let bytes = size_of::<Chunk>() + columns + self.property_bytes() + 2 * self.positions.len();
        *total = *total - self.counted_bytes + bytes;
        self.counted_bytes = bytes;
    }

    fn thin(&mut self) {
        let kept: Vec<usize> = self.stored().map(|at| self.slot(at)).collect();
        self.positions =
            self.stored().map(|at| u16::try_from(at).expect("a chunk is small")).collect();
        for column in [&mut self.sizes, &mut self.times] {
            *column = Column::Words(kept.iter().map(|slot| column.get(*slot)).collect());
            column.finish();
        }
        self.keys = only(&kept, &self.keys, 0);
        self.lanes = only(&kept, &self.lanes, 0);
        self.finds = only(&kept, &self.finds, 0);
        self.priorities = only(&kept, &self.priorities, Priority::DEFAULT);
        self.expiries = only(&kept, &self.expiries, 0);
    }

    /// The slot of a position. For a position without one it is the slot before, or else the first.
    #[inline]
    fn slot(&self, at: usize) -> usize {
        if self.positions.is_empty() {
            return at;
        }
        self.positions.partition_point(|position| usize::from(*position) <= at).saturating_sub(1)
    }

    fn position(&self, slot: usize) -> usize {
        self.positions.get(slot).map_or(slot, |position| usize::from(*position))
    }

    fn slots(&self) -> usize {
        if self.positions.is_empty() { self.length } else { self.positions.len() }
    }

    #[inline]
    fn properties(&self, slot: usize) -> Properties {
        Properties {
            key: self.keys.get(slot).copied().unwrap_or(0),
            expires_at: self.expiries.get(slot).copied().unwrap_or(0),
            lane: self.lanes.get(slot).copied().unwrap_or(0),
            priority: self.priorities.get(slot).copied().unwrap_or(Priority::DEFAULT),
            find: FindHashes::from_number(self.finds.get(slot).copied().unwrap_or(0)),
        }
    }

    fn time(&self, slot: usize) -> Millis {
        match self.times.get(slot) {
            // A released version keeps no time of those.
            LATE => self
                .late
                .iter()
                .rev()
                .nth(self.slots() - 1 - slot)
                .copied()
                .unwrap_or(self.base_time + u64::from(LATE)),
            time => self.base_time + u64::from(time),
        }
    }

    /// Adds a sequence, with or without a message.
    fn push_position(&mut self, size: Option<u32>, time: u32) {
        if size.is_some() {
            self.present.insert(self.length);
            self.live += 1;
        }
        self.sizes.push(size.unwrap_or(0));
        self.times.push(time);
        self.length += 1;
    }

    fn push_lane_and_priority(&mut self, at: usize, lane: u64, priority: Priority) {
        if lane != 0 {
            self.lanes.resize(at, 0);
            self.lanes.push(lane);
        }
        if priority != Priority::DEFAULT {
            self.priorities.resize(at, Priority::DEFAULT);
            self.priorities.push(priority);
        }
    }

    #[inline]
    fn push_find(&mut self, at: usize, find: FindHashes) {
        if find.are_some() {
            self.finds.resize(at, 0);
            self.finds.push(find.number());
        }
    }

    fn narrow_if_full(&mut self) {
        if self.is_full() {
            self.sizes.finish();
            self.times.finish();
            self.priorities.shrink_to_fit();
            [&mut self.keys, &mut self.lanes, &mut self.expiries, &mut self.finds]
                .into_iter()
                .for_each(Vec::shrink_to_fit);
        }
    }

    /// What the column says of the time of the next message.
    fn note_time(&mut self, time: Millis) -> u32 {
        // The clock never goes back, so behind a late one there are only late ones.
        match u32::try_from(time.saturating_sub(self.base_time)) {
            Ok(time) if time != LATE && self.late.is_empty() => time,
            _ => {
                self.late.push(time);
                LATE
            }
        }
    }

    fn note_expiry(&mut self, expiry: Millis) {
        if expiry != 0 {
            let (earliest, latest) = self.expiry_span.unwrap_or((expiry, expiry));
            self.expiry_span = Some((earliest.min(expiry), latest.max(expiry)));
        }
    }

    /// Bytes that the columns of the properties have allocated.
    pub(super) fn property_bytes(&self) -> usize {
        8 * (self.keys.capacity()
            + self.lanes.capacity()
            + self.expiries.capacity()
            + self.finds.capacity())
            + self.priorities.capacity()
    }
}

/// The values of some slots, up to the last one that is not `usual`.
fn only<T: Copy + PartialEq>(slots: &[usize], values: &[T], usual: T) -> Vec<T> {
    let end = slots
        .iter()
        .rposition(|slot| values.get(*slot).is_some_and(|value| *value != usual))
        .map_or(0, |last| last + 1);
    slots[..end].iter().map(|slot| values[*slot]).collect()
}
