//! [`Chunk`]: columnar metadata for 1,024 consecutive sequence numbers.
//!
//! A full chunk's columns are as narrow as their numbers allow (`collections/column.rs`). When most
//! of its messages are removed, the columns keep only the remaining ones. A chunk does not know its
//! neighbours. `stored.rs` defines its encoding.

mod stored;

use std::ops::Range;

use super::{CHUNK, MessageMeta};
use crate::collections::column::Column;
use crate::collections::presence::Presence;
use crate::ids::{Millis, Seq};
use crate::messages::find::{FindHashes, Probe};
use crate::messages::properties::{Priority, Properties};

/// The time column's marker for a message whose offset from `base_time` does not fit 32 bits.
const LATE: u32 = u32::MAX;

/// The columns are compacted when at most one in this many of their slots is in use.
const SPARSE: usize = 4;

/// The metadata of up to [`CHUNK`] messages. A *position* is a sequence number relative to the
/// chunk's first one. A *slot* is an index into the columns.
#[derive(Debug, Clone, Default)]
pub(super) struct Chunk {
    /// Chunk n holds sequences n * CHUNK and up.
    pub(super) number: u64,
    /// The number of positions assigned so far, including those of removed messages.
    pub(super) length: usize,
    pub(super) live: usize,
    /// The total size of the stored messages.
    pub(super) bytes: u64,
    pub(super) present: Presence,
    /// The position of each slot, in order. It is empty while slots and positions are equal.
    positions: Box<[u16]>,
    sizes: Column,
    /// Admission times as offsets from `base_time`, or [`LATE`] if the offset does not fit.
    times: Column,
    base_time: Millis,
    /// The admission times of the last messages, if they arrived 49 days or more after the first.
    late: Vec<Millis>,
    /// Ordering key hashes. It is empty if no message of the chunk has a key.
    keys: Vec<u64>,
    /// Lane hashes, up to the last message that has a lane.
    lanes: Vec<u64>,
    /// Priorities, up to the last message with a non-default priority.
    priorities: Vec<Priority>,
    /// [`FindHashes`], up to the last message that has any.
    finds: Vec<u64>,
    /// Expiry times, with 0 for never. It is empty if no message of the chunk expires.
    expiries: Vec<Millis>,
    /// The earliest and the latest expiry. Removals do not shrink the span, so it may be too wide.
    pub(super) expiry_span: Option<(Millis, Millis)>,
    /// The bytes that the queue's total includes for this chunk; see [`Chunk::recount`].
    pub(super) counted_bytes: usize,
}

impl Chunk {
    /// Creates a chunk whose first message arrives at `base_time`.
    pub(super) fn new(number: u64, base_time: Millis) -> Chunk {
        Chunk { number, base_time, ..Chunk::default() }
    }

    /// Whether all positions are assigned. Only the newest chunk can be incomplete, and the last
    /// one before a restore or a recovery.
    pub(super) fn is_full(&self) -> bool {
        self.length as u64 == CHUNK
    }

    /// Whether one of its messages has an ordering key. That message may have been removed.
    pub(super) fn has_keys(&self) -> bool {
        !self.keys.is_empty()
    }

    /// Returns the metadata of the message at a position.
    #[inline]
    pub(super) fn get(&self, at: usize) -> Option<MessageMeta> {
        let slot = self.present.has(at).then(|| self.slot(at))?;
        Some(MessageMeta {
            size: self.sizes.get(slot),
            properties: self.properties(slot),
            at: self.time(slot),
        })
    }

    /// Returns the size of the message at a position, which must be occupied.
    pub(super) fn size(&self, at: usize) -> u32 {
        self.sizes.get(self.slot(at))
    }

    /// Returns the positions that have a message.
    pub(super) fn stored(&self) -> impl Iterator<Item = usize> {
        self.present.ranges().flatten()
    }

    /// Returns the positions among the sequence numbers `seqs` that have a message.
    pub(super) fn stored_in(&self, seqs: Range<Seq>) -> impl Iterator<Item = usize> {
        let first = self.number * CHUNK;
        let position = |seq: Seq| {
            usize::try_from(seq.saturating_sub(first).min(CHUNK)).expect("at most CHUNK")
        };
        (position(seqs.start)..position(seqs.end)).filter(|at| self.present.has(*at))
    }

    /// Returns the ranges of sequence numbers that have a message.
    pub(super) fn ranges(&self) -> impl Iterator<Item = Range<Seq>> {
        self.present.seqs(self.number)
    }

    /// Returns the position and expiry of each stored message that expires.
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

    /// Replaces each expiry with `change(arrival, expiry)`. Returns whether any has changed.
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

    /// Returns the sequence number and lane of each stored message that has a lane.
    pub(super) fn live_lanes(&self) -> impl Iterator<Item = (Seq, u64)> {
        let all = self.lanes.iter().enumerate().map(|(slot, lane)| (self.position(slot), *lane));
        all.filter(|(at, lane)| *lane != 0 && self.present.has(*at))
            .map(|(at, lane)| (self.number * CHUNK + at as u64, lane))
    }

    /// Returns the sequence numbers of the stored messages that may match `probe`.
    pub(super) fn candidates(&self, probe: &Probe) -> Vec<Seq> {
        if self.finds.len() == self.slots() && probe.rules_out(&self.finds) {
            return Vec::new();
        }
        let positions = self.stored().filter(|at| probe.may_match(self.properties(self.slot(*at))));
        positions.map(|at| self.number * CHUNK + at as u64).collect()
    }

    /// Returns the admission time in the last slot. No stored message of the chunk arrived later.
    pub(super) fn last_time(&self) -> Millis {
        self.slots().checked_sub(1).map_or(self.base_time, |last| self.time(last))
    }

    /// Appends a message at position `at`.
    pub(super) fn push(&mut self, at: usize, meta: MessageMeta) {
        // After a purge the queue may begin in the middle of a chunk.
        while self.length < at {
            self.push_position(None, 0);
        }
        debug_assert_eq!(self.length, at, "sequences are given without gaps");
        let time = self.note_time(meta.at);
        self.push_position(Some(meta.size), time);
        let Properties { key, expires_at, lane, priority, find } = meta.properties;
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
        self.bytes -= u64::from(size);
        Some(size)
    }

    /// Compacts the columns if most messages were removed, so that a few waiting messages do not
    /// keep the memory of a whole chunk. Returns whether it did.
    #[inline]
    pub(super) fn thin_if_sparse(&mut self) -> bool {
        // Late times are indexed from the chunk's end, so such a chunk is not compacted. A queue
        // has few of them, because each spans 49 days.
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

    /// Rebuilds the columns with only the slots of stored messages.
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

    /// Returns the slot of a position. For a position without a slot it returns the preceding slot,
    /// or else the first.
    #[inline]
    fn slot(&self, at: usize) -> usize {
        if self.positions.is_empty() {
            return at;
        }
        self.positions.partition_point(|position| usize::from(*position) <= at).saturating_sub(1)
    }

    /// Returns the position of a slot.
    fn position(&self, slot: usize) -> usize {
        self.positions.get(slot).map_or(slot, |position| usize::from(*position))
    }

    /// Returns the number of slots.
    fn slots(&self) -> usize {
        if self.positions.is_empty() { self.length } else { self.positions.len() }
    }

    /// Returns the properties in a slot.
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

    /// Returns the admission time in a slot.
    fn time(&self, slot: usize) -> Millis {
        match self.times.get(slot) {
            // An older release did not store late times, so they may be missing.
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

    /// Appends a position, with or without a message.
    fn push_position(&mut self, size: Option<u32>, time: u32) {
        if let Some(size) = size {
            self.present.insert(self.length);
            self.bytes += u64::from(size);
            self.live += 1;
        }
        self.sizes.push(size.unwrap_or(0));
        self.times.push(time);
        self.length += 1;
    }

    /// Stores a message's lane and priority, unless they are the defaults.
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

    /// Stores a message's find hashes, if it has any.
    #[inline]
    fn push_find(&mut self, at: usize, find: FindHashes) {
        if find.are_some() {
            self.finds.resize(at, 0);
            self.finds.push(find.number());
        }
    }

    /// Compresses the columns once the chunk is full.
    fn narrow_if_full(&mut self) {
        if self.is_full() {
            self.sizes.finish();
            self.times.finish();
            self.priorities.shrink_to_fit();
            for column in [&mut self.keys, &mut self.lanes, &mut self.expiries, &mut self.finds] {
                column.shrink_to_fit();
            }
        }
    }

    /// Returns the time column's value for the next message, and stores its time separately if it
    /// is late.
    fn note_time(&mut self, time: Millis) -> u32 {
        // The clock never goes back, so all messages after a late one are late too.
        match u32::try_from(time.saturating_sub(self.base_time)) {
            Ok(time) if time != LATE && self.late.is_empty() => time,
            _ => {
                self.late.push(time);
                LATE
            }
        }
    }

    /// Widens `expiry_span` to include an expiry.
    fn note_expiry(&mut self, expiry: Millis) {
        if expiry != 0 {
            let (earliest, latest) = self.expiry_span.unwrap_or((expiry, expiry));
            self.expiry_span = Some((earliest.min(expiry), latest.max(expiry)));
        }
    }

    /// Returns the bytes allocated by the property columns.
    pub(super) fn property_bytes(&self) -> usize {
        8 * (self.keys.capacity()
            + self.lanes.capacity()
            + self.expiries.capacity()
            + self.finds.capacity())
            + self.priorities.capacity()
    }
}

/// Returns the values in `slots`, up to the last one that differs from `usual`.
fn only<T: Copy + PartialEq>(slots: &[usize], values: &[T], usual: T) -> Vec<T> {
    let end = slots
        .iter()
        .rposition(|slot| values.get(*slot).is_some_and(|value| *value != usual))
        .map_or(0, |last| last + 1);
    slots[..end].iter().map(|slot| values[*slot]).collect()
}
