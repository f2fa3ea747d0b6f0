//! What memory keeps of a queue's stored messages: size, time and key hash in columns, 1,024 sequences a chunk. Payloads are elsewhere.
//!
//! A full chunk's columns are as narrow as what they hold allows (`column.rs`), so that a backlog takes 1 to 8 bytes a message.

use std::collections::VecDeque;
use std::ops::Range;

use crate::codec::{DecodeError, Decoder, put_varint};
use crate::column::Column;
use crate::ids::{Millis, Seq};
use crate::presence::Presence;
use crate::properties::{Priority, Properties};

/// Sequences in one chunk, which is one row of the store.
pub(crate) const CHUNK: u64 = 1_024;

/// The time column's mark for a message that came too long after the chunk's first one.
const LATE: u32 = u32::MAX;

/// The live messages of one queue.
#[derive(Debug, Clone, Default)]
pub struct Messages {
    /// Those that hold messages, in order, and the newest one.
    chunks: VecDeque<Chunk>,
    count: u64,
    bytes: u64,
    /// No message from here on has a lane or a priority.
    plain_from: Seq,
}

#[derive(Debug, Clone, Default, PartialEq, Eq)]
struct Chunk {
    /// Chunk n holds sequences n * CHUNK and up.
    number: u64,
    /// Sequences so far, whether they still have a message or not.
    length: usize,
    live: u32,
    present: Presence,
    sizes: Column,
    /// Admission times as differences from `base_time`; [`LATE`] where the difference is larger.
    times: Column,
    base_time: Millis,
    /// The admission times of the last ones, which came 49 days after the first or later.
    late: Vec<Millis>,
    /// Key hashes; empty when no message of the chunk has a key.
    keys: Vec<u64>,
    /// Lane hashes; empty when no message of the chunk has a lane.
    lanes: Vec<u64>,
    /// Empty when all messages of the chunk have the default.
    priorities: Vec<Priority>,
    /// When messages expire, 0: never; empty when none of the chunk does.
    expiries: Vec<Millis>,
    /// The earliest and the latest of them; they stay when their messages go, so that they only ever span too much.
    expiry_span: Option<(Millis, Millis)>,
}

/// What the columns say of one message.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Facts {
    /// Payload and headers, in bytes.
    pub size: u32,
    /// What travels with the message.
    pub properties: Properties,
    /// Admission time; for what was delayed, when it fell due.
    pub at: Millis,
}

impl Facts {
    /// Whether its time to live has passed.
    #[must_use]
    pub fn is_expired(&self, now: Millis) -> bool {
        self.properties.expires_at != 0 && self.properties.expires_at <= now
    }
}

impl Chunk {
    /// Adds a sequence, with or without a message.
    fn push(&mut self, size: Option<u32>, time: u32) {
        if size.is_some() {
            self.present.insert(self.length);
            self.live += 1;
        }
        self.sizes.push(size.unwrap_or(0));
        self.times.push(time);
        self.length += 1;
        if self.is_full() {
            self.sizes.finish();
            self.times.finish();
        }
    }

    /// Only the newest chunk is not.
    fn is_full(&self) -> bool {
        self.length as u64 == CHUNK
    }

    /// Position and expiry of each stored message that has one.
    fn live_expiries(&self) -> impl Iterator<Item = (u64, Millis)> {
        let stored = self.expiries.iter().enumerate().filter(|(at, expiry)| **expiry != 0 && self.present.has(*at));
        stored.map(|(at, expiry)| (at as u64, *expiry))
    }

    fn note_expiry(&mut self, expiry: Millis) {
        if expiry != 0 {
            let (earliest, latest) = self.expiry_span.unwrap_or((expiry, expiry));
            self.expiry_span = Some((earliest.min(expiry), latest.max(expiry)));
        }
    }

    /// The runs of sequences that have a message.
    fn runs(&self) -> impl Iterator<Item = Range<Seq>> {
        let first = self.number * CHUNK;
        self.present.runs().map(move |run| first + run.start as u64..first + run.end as u64)
    }

    fn time(&self, at: usize) -> Millis {
        match self.times.get(at) {
            // A released version keeps no time of those.
            LATE => self.late.iter().rev().nth(self.length - 1 - at).copied().unwrap_or(self.base_time + u64::from(LATE)),
            time => self.base_time + u64::from(time),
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

    /// Admission time of the newest message that it ever held.
    fn last_time(&self) -> Millis {
        self.length.checked_sub(1).map_or(self.base_time, |last| self.time(last))
    }
}

fn split(seq: Seq) -> (u64, usize) {
    (seq / CHUNK, usize::try_from(seq % CHUNK).expect("below CHUNK"))
}

impl Messages {
    /// How many messages are stored.
    #[must_use]
    pub fn count(&self) -> u64 {
        self.count
    }

    /// Their bytes of payload and headers.
    #[must_use]
    pub fn bytes(&self) -> u64 {
        self.bytes
    }

    /// No stored message from here on has a lane or a priority. Those before it may have gone, so the value may be lower after a start.
    #[must_use]
    #[inline]
    pub fn plain_from(&self) -> Seq {
        self.plain_from
    }

    /// The sequence after the last one that it knows of, whether that still has a message or not.
    pub(crate) fn end(&self) -> Seq {
        self.chunks.back().map_or(0, |chunk| chunk.number * CHUNK + chunk.length as u64)
    }

    /// Where a chunk is, or where it would be.
    fn index(&self, number: u64) -> Result<usize, usize> {
        // Mostly none is missing in between.
        let first = self.chunks.front().map_or(0, |chunk| chunk.number);
        let guess = number.checked_sub(first).and_then(|index| usize::try_from(index).ok());
        match guess.filter(|index| self.chunks.get(*index).is_some_and(|chunk| chunk.number == number)) {
            Some(index) => Ok(index),
            None => self.chunks.binary_search_by_key(&number, |chunk| chunk.number),
        }
    }

    fn chunk(&self, number: u64) -> Option<&Chunk> {
        self.chunks.get(self.index(number).ok()?)
    }

    /// The facts of a stored message.
    #[must_use]
    pub fn get(&self, seq: Seq) -> Option<Facts> {
        let (number, at) = split(seq);
        let chunk = self.chunk(number)?;
        chunk.present.has(at).then(|| Facts {
            size: chunk.sizes.get(at),
            properties: Properties {
                key: chunk.keys.get(at).copied().unwrap_or(0),
                expires_at: chunk.expiries.get(at).copied().unwrap_or(0),
                lane: chunk.lanes.get(at).copied().unwrap_or(0),
                priority: chunk.priorities.get(at).copied().unwrap_or(Priority::DEFAULT),
            },
            at: chunk.time(at),
        })
    }

    /// The first stored sequence at or above `seq`.
    #[must_use]
    pub fn next_at(&self, seq: Seq) -> Option<Seq> {
        let (number, at) = split(seq);
        let (index, at) = self.index(number).map_or_else(|next| (next, 0), |index| (index, at));
        self.next_in(index, at)
    }

    /// The first stored sequence from a place in a chunk on.
    fn next_in(&self, first: usize, mut at: usize) -> Option<Seq> {
        for chunk in self.chunks.range(first.min(self.chunks.len())..) {
            if let Some(found) = chunk.present.next(at) {
                return Some(chunk.number * CHUNK + found as u64);
            }
            at = 0;
        }
        None
    }

    /// The first sequence whose message was admitted at `time` or later.
    #[must_use]
    pub fn first_since(&self, time: Millis) -> Option<Seq> {
        // Chunks are in order of time, so whole chunks can be passed over by their last entry.
        let before = self.chunks.partition_point(|chunk| chunk.last_time() < time);
        let mut seq = self.next_in(before, 0)?;
        while self.get(seq)?.at < time {
            seq = self.next_at(seq + 1)?;
        }
        Some(seq)
    }

    /// The stored messages from `from` on that expire after `after` and at `now` at the latest, in order.
    pub fn expired(&self, from: Seq, after: Millis, now: Millis) -> impl Iterator<Item = Seq> {
        let first = self.index(from / CHUNK).unwrap_or_else(|next| next);
        let may_hold = move |chunk: &&Chunk| chunk.expiry_span.is_some_and(|(earliest, latest)| earliest <= now && latest > after);
        self.chunks.range(first..).filter(may_hold).flat_map(move |chunk| {
            let expiries = chunk.live_expiries().filter(move |(_, expiry)| *expiry > after && *expiry <= now);
            expiries.map(move |(at, _)| chunk.number * CHUNK + at).filter(move |seq| *seq >= from)
        })
    }

    /// The earliest expiry after a time; may name one whose message is gone.
    #[must_use]
    pub fn next_expiry(&self, after: Millis) -> Option<Millis> {
        let chunks = self.chunks.iter().filter_map(|chunk| match chunk.expiry_span? {
            (earliest, _) if earliest > after => Some(earliest),
            (_, latest) if latest <= after => None,
            _ => chunk.live_expiries().map(|(_, expiry)| expiry).filter(|expiry| *expiry > after).min(),
        });
        chunks.min()
    }

    pub(crate) fn push(&mut self, seq: Seq, facts: Facts) {
        debug_assert!(facts.size != u32::MAX, "a size is far below 4 GiB");
        let (number, at) = split(seq);
        if self.chunks.back().is_none_or(|chunk| chunk.number != number) {
            self.chunks.push_back(Chunk { number, base_time: facts.at, ..Chunk::default() });
        }
        let chunk = self.chunks.back_mut().expect("just pushed");
        // After a purge the queue may begin in the middle of a chunk.
        while chunk.length < at {
            chunk.push(None, 0);
        }
        debug_assert_eq!(chunk.length, at, "sequences are given without gaps");
        let time = chunk.note_time(facts.at);
        chunk.push(Some(facts.size), time);
        let Properties { key, expires_at, lane, priority } = facts.properties;
        if lane != 0 {
            chunk.lanes.resize(at, 0);
            chunk.lanes.push(lane);
            self.plain_from = seq + 1;
        }
        if priority != Priority::DEFAULT {
            chunk.priorities.resize(at, Priority::DEFAULT);
            chunk.priorities.push(priority);
            self.plain_from = seq + 1;
        }
        if key != 0 || !chunk.keys.is_empty() {
            chunk.keys.resize(at, 0);
            chunk.keys.push(key);
        }
        if expires_at != 0 || !chunk.expiries.is_empty() {
            chunk.expiries.resize(at, 0);
            chunk.expiries.push(expires_at);
            chunk.note_expiry(expires_at);
        }
        self.count += 1;
        self.bytes += u64::from(facts.size);
    }

    /// Takes a message out; says whether it was there.
    pub(crate) fn remove(&mut self, seq: Seq) -> bool {
        let (number, at) = split(seq);
        let Ok(index) = self.index(number) else { return false };
        let chunk = &mut self.chunks[index];
        if !chunk.present.remove(at) {
            return false;
        }
        self.bytes -= u64::from(chunk.sizes.get(at));
        self.count -= 1;
        chunk.live -= 1;
        if chunk.live == 0 && chunk.is_full() {
            self.chunks.remove(index);
        }
        true
    }

    /// Takes out everything below `to`; `gone` is told of each run. Whole chunks go at once.
    pub(crate) fn remove_below(&mut self, to: Seq, mut gone: impl FnMut(Range<Seq>)) {
        while let Some(chunk) = self.chunks.front() {
            let first = chunk.number * CHUNK;
            if first >= to {
                return;
            }
            if first + CHUNK > to || !chunk.is_full() {
                break;
            }
            let chunk = self.chunks.pop_front().expect("just looked at");
            let sizes = chunk.present.runs().flatten().map(|at| u64::from(chunk.sizes.get(at)));
            self.bytes -= sizes.sum::<u64>();
            self.count -= u64::from(chunk.live);
            chunk.runs().for_each(&mut gone);
        }
        while let Some(seq) = self.next_at(0).filter(|seq| *seq < to) {
            self.remove(seq);
            gone(seq..seq + 1);
        }
    }

    /// The runs of sequences without a message from `from` up to `end`, in order.
    pub(crate) fn gaps(&self, from: Seq, end: Seq) -> Vec<Range<Seq>> {
        let (mut gaps, mut at) = (Vec::new(), from);
        let first = self.index(from / CHUNK).unwrap_or_else(|next| next);
        for run in self.chunks.range(first.min(self.chunks.len())..).flat_map(Chunk::runs) {
            if run.start >= end {
                break;
            }
            if run.start > at {
                gaps.push(at..run.start);
            }
            at = at.max(run.end);
        }
        if at < end {
            gaps.push(at..end);
        }
        gaps
    }

    /// Numbers of the chunks in memory, for the store's rows.
    pub(crate) fn chunk_is_live(&self, number: u64) -> bool {
        self.chunk(number).is_some_and(|chunk| chunk.live > 0)
    }

    pub(crate) fn encode_chunk(&self, number: u64, out: &mut Vec<u8>) {
        let chunk = self.chunk(number).expect("only live chunks are encoded");
        put_varint(out, chunk.length as u64);
        put_varint(out, chunk.base_time);
        for at in 0..chunk.length {
            put_varint(out, if chunk.present.has(at) { u64::from(chunk.sizes.get(at)) + 1 } else { 0 });
        }
        let mut last = 0;
        for time in (0..chunk.length).map(|at| chunk.times.get(at)) {
            // Times rise, but for the zeros of a purged beginning.
            put_varint(out, u64::from(time.wrapping_sub(last)));
            last = time;
        }
        // Late times stand behind the keys of all messages, where released versions read and ignore them.
        let keys = if chunk.late.is_empty() { chunk.keys.len() } else { chunk.length };
        put_varint(out, (keys + chunk.late.len()) as u64);
        for key in chunk.keys.iter().chain(std::iter::repeat(&0)).take(keys).chain(&chunk.late) {
            out.extend_from_slice(&key.to_le_bytes());
        }
        put_varint(out, chunk.expiries.len() as u64);
        for expiry in &chunk.expiries {
            put_varint(out, *expiry);
        }
        // Only a chunk that has lanes or priorities goes on, so all others keep the first format.
        if !chunk.lanes.is_empty() || !chunk.priorities.is_empty() {
            put_varint(out, chunk.lanes.len() as u64);
            out.extend(chunk.lanes.iter().flat_map(|lane| lane.to_le_bytes()));
            put_varint(out, chunk.priorities.len() as u64);
            out.extend(chunk.priorities.iter().map(|priority| priority.number()));
        }
    }

    /// Adds a chunk that was encoded; chunks come in ascending order.
    pub(crate) fn decode_chunk(&mut self, number: u64, from: &mut Decoder<'_>) -> Result<(), DecodeError> {
        let length = from.count("chunk length")?;
        if length as u64 > CHUNK {
            return Err(DecodeError::Invalid { field: "chunk length", value: length as u64 });
        }
        let mut chunk = Chunk { number, base_time: from.varint()?, ..Chunk::default() };
        let mut sizes = Vec::with_capacity(length);
        for _ in 0..length {
            // 0: it has no message any more.
            sizes.push(from.u32("message size")?.checked_sub(1));
        }
        let mut last = 0_u32;
        for size in sizes {
            last = last.wrapping_add(from.u32("message time")?);
            chunk.push(size, last);
            self.count += u64::from(size.is_some());
            self.bytes += u64::from(size.unwrap_or(0));
        }
        for _ in 0..from.count("chunk keys")? {
            chunk.keys.push(u64::from_le_bytes(from.array()?));
        }
        chunk.late = chunk.keys.split_off(length.min(chunk.keys.len()));
        if chunk.keys.iter().all(|key| *key == 0) {
            chunk.keys.clear();
        }
        for _ in 0..from.count("chunk expiries")? {
            let expiry = from.varint()?;
            chunk.expiries.push(expiry);
            chunk.note_expiry(expiry);
        }
        if !from.is_empty() {
            chunk.lanes = (0..from.count("chunk lanes")?).map(|_| from.array().map(u64::from_le_bytes)).collect::<Result<_, _>>()?;
            chunk.priorities = (0..from.count("chunk priorities")?).map(|_| Priority::decode(from)).collect::<Result<_, _>>()?;
            self.plain_from = number * CHUNK + chunk.lanes.len().max(chunk.priorities.len()).min(length) as u64;
        }
        self.chunks.push_back(chunk);
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn filled(range: std::ops::Range<Seq>) -> Messages {
        let mut messages = Messages::default();
        for seq in range {
            let size = u32::try_from(seq % 7).unwrap();
            let key = if seq % 5 == 0 { seq + 1 } else { 0 };
            let expires_at = if seq % 3 == 0 { 9_000 + seq } else { 0 };
            messages.push(seq, Facts { size, properties: Properties { key, expires_at, ..Properties::PLAIN }, at: 1_000 + seq / 10 });
        }
        messages
    }

    #[test]
    fn chunks_leave_from_the_front_and_survive_encoding() {
        let mut messages = filled(100..5_000);
        for seq in (100..3_000).chain(3_500..3_600) {
            assert!(messages.remove(seq));
            assert!(!messages.remove(seq));
        }
        assert_eq!(messages.next_at(0), Some(3_000));
        assert_eq!(messages.next_at(3_500), Some(3_600));
        assert_eq!(messages.next_at(5_000), None);
        assert_eq!(messages.first_since(1_000 + 400), Some(4_000));
        assert_eq!(messages.first_since(0), Some(3_000));
        assert_eq!(messages.first_since(9_999), None);
        let mut copy = Messages::default();
        for number in 0..10 {
            if messages.chunk_is_live(number) {
                let mut bytes = Vec::new();
                messages.encode_chunk(number, &mut bytes);
                let mut from = Decoder::new(&bytes);
                copy.decode_chunk(number, &mut from).unwrap();
                from.finish().unwrap();
            }
        }
        assert_eq!((copy.count(), copy.bytes()), (messages.count(), messages.bytes()));
        for seq in 0..5_100 {
            assert_eq!(copy.get(seq), messages.get(seq), "{seq}");
        }
    }

    #[test]
    fn a_stored_chunk_is_pinned() {
        let mut messages = Messages::default();
        for (seq, size, at) in [(1, 5, 1_000), (2, 300, 1_003), (3, 0, 1_003)] {
            messages.push(seq, Facts { size, properties: Properties::PLAIN, at });
        }
        messages.remove(2);
        let mut bytes = Vec::new();
        messages.encode_chunk(0, &mut bytes);
        let (length, base_time, sizes, times, keys, expiries) = ([4], [0xe8, 7], [0, 6, 0, 1], [0, 0, 3, 0], [0], [0]);
        assert_eq!(bytes, [&length[..], &base_time, &sizes, &times, &keys, &expiries].concat());
    }

    #[test]
    fn a_message_that_comes_long_after_its_neighbours_keeps_its_time() {
        const DAY: Millis = 24 * 60 * 60 * 1_000;
        let mut messages = Messages::default();
        (0..200).for_each(|day| {
            messages.push(day, Facts { size: 1, properties: Properties { key: day % 2, ..Properties::PLAIN }, at: day * DAY })
        });
        let mut bytes = Vec::new();
        messages.encode_chunk(0, &mut bytes);
        let mut copy = Messages::default();
        copy.decode_chunk(0, &mut Decoder::new(&bytes)).unwrap();
        for messages in [&mut messages, &mut copy] {
            messages.push(200, Facts { size: 1, properties: Properties::PLAIN, at: 200 * DAY });
            assert!((0..=200).all(|day| messages.get(day).unwrap().at == day * DAY && messages.first_since(day * DAY) == Some(day)));
        }
    }

    #[test]
    fn expiries_are_found_in_order_and_once() {
        let mut messages = filled(0..3_000);
        assert_eq!(messages.expired(0, 0, 9_010).collect::<Vec<_>>(), [0, 3, 6, 9]);
        assert_eq!(messages.expired(0, 9_003, 9_010).collect::<Vec<_>>(), [6, 9]);
        assert_eq!(messages.expired(7, 0, 9_010).collect::<Vec<_>>(), [9]);
        assert_eq!(messages.next_expiry(0), Some(9_000));
        assert_eq!(messages.next_expiry(9_003), Some(9_006));
        messages.remove(6);
        assert_eq!(messages.expired(0, 9_003, 9_010).collect::<Vec<_>>(), [9]);
        assert_eq!(messages.next_expiry(9_003), Some(9_009));
        assert_eq!(messages.next_expiry(12_000), None);
    }

    #[test]
    fn what_goes_together_goes_as_if_it_went_one_by_one() {
        let whole = filled(100..9_000);
        let holes = |seq: &Seq| seq % 1_000 > 900 || (3_000..5_500).contains(seq);
        for to in [0, 100, 101, 1_024, 3_500, 5_000, 8_999, 9_000] {
            let (mut together, mut one_by_one) = (whole.clone(), whole.clone());
            for seq in (100..9_000).filter(holes) {
                together.remove(seq);
                one_by_one.remove(seq);
            }
            let missing: Vec<_> = (150..to.max(150)).filter(|seq| together.get(*seq).is_none()).collect();
            assert_eq!(together.gaps(150, to.max(150)).into_iter().flatten().collect::<Vec<_>>(), missing, "gaps below {to}");
            let mut gone = Vec::new();
            together.remove_below(to, |run| gone.extend(run));
            let expected: Vec<_> = (0..to).filter(|seq| one_by_one.remove(*seq)).collect();
            assert_eq!(gone, expected, "below {to}");
            assert_eq!(
                (together.count(), together.bytes(), together.next_at(0)),
                (one_by_one.count(), one_by_one.bytes(), one_by_one.next_at(0))
            );
        }
    }

    #[test]
    fn a_message_that_stays_keeps_no_chunk_but_its_own() {
        let mut messages = filled(0..20_000);
        for seq in (0..20_000).filter(|seq| *seq != 5 && *seq != 19_999) {
            messages.remove(seq);
        }
        assert_eq!((messages.chunks.len(), messages.next_at(6), messages.first_since(1_001)), (2, Some(19_999), Some(19_999)));
        assert!(messages.get(9_000).is_none() && !messages.remove(9_000));
    }

    #[test]
    fn a_chunk_that_went_hides_no_time_after_loading() {
        let mut messages = filled(0..5_000);
        for seq in 1_000..3_100 {
            messages.remove(seq);
        }
        let mut copy = Messages::default();
        for number in (0..5).filter(|number| messages.chunk_is_live(*number)) {
            let mut bytes = Vec::new();
            messages.encode_chunk(number, &mut bytes);
            copy.decode_chunk(number, &mut Decoder::new(&bytes)).unwrap();
        }
        for time in 900..1_600 {
            assert_eq!(copy.first_since(time), messages.first_since(time), "since {time}");
        }
    }
}
