//! The in-memory index of a queue's messages: size, time and properties, in chunks of 1,024
//! positions. Payloads are on disk.
//!
//! A backlog of plain messages takes 1 to 8 bytes per message. `chunk/mod.rs` has the columns.
//! `find.rs` and `id_cache.rs` support searches, and `unique_keys.rs` has the unique keys.

mod chunk;
pub(crate) mod find;
pub(crate) mod id_cache;
pub(crate) mod properties;
pub(crate) mod unique_keys;

use std::collections::VecDeque;
use std::ops::Range;

use crate::collections::presence::Presence;
use crate::encoding::codec::{DecodeError, Decoder};
use crate::ids::{Millis, Seq};
use crate::messages::find::{Candidates, Probe};
use crate::messages::properties::Properties;
use crate::messages::unique_keys::UniqueKeys;

use chunk::Chunk;

/// The number of positions in a chunk, which is one row of the store.
pub(crate) const CHUNK: u64 = 1_024;

/// The index of one queue's messages, not including delayed ones.
#[derive(Debug, Clone, Default)]
pub struct Messages {
    /// The chunks that hold messages, in order, and the newest chunk even if it is empty.
    chunks: VecDeque<Chunk>,
    count: u64,
    bytes: u64,
    /// No message from this position on has a lane or a priority.
    plain_from: Seq,
    /// The memory of the full chunks.
    memory_bytes: usize,
    /// The size of the largest message since the queue was last empty.
    largest: u32,
    pub(crate) unique_keys: UniqueKeys,
}

/// The metadata of one message.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct MessageMeta {
    /// The size of the payload and headers, in bytes.
    pub size: u32,
    /// Its key, expiry, lane and priority.
    pub properties: Properties,
    /// The time of admission, or for a delayed message the time when it became due.
    pub at: Millis,
}

impl MessageMeta {
    /// Whether its time to live has passed.
    #[must_use]
    pub fn is_expired(&self, now: Millis) -> bool {
        self.properties.expires_at != 0 && self.properties.expires_at <= now
    }
}

/// Splits a sequence number into its chunk's number and its position in that chunk.
pub(crate) fn split(seq: Seq) -> (u64, usize) {
    (seq / CHUNK, usize::try_from(seq % CHUNK).expect("below CHUNK"))
}

impl Messages {
    /// Returns the number of stored messages.
    #[must_use]
    pub fn count(&self) -> u64 {
        self.count
    }

    /// Returns their total bytes of payload and headers.
    #[must_use]
    pub fn bytes(&self) -> u64 {
        self.bytes
    }

    /// Returns the memory of the index, except for the newest chunk while that fills.
    pub(crate) fn memory_bytes(&self) -> u64 {
        self.memory_bytes as u64 + self.unique_keys.memory_bytes()
    }

    /// Returns the unique keys of the messages, by position.
    #[must_use]
    #[inline]
    pub fn unique_keys(&self) -> &UniqueKeys {
        &self.unique_keys
    }

    /// Returns an upper bound for the size of a stored message.
    pub(crate) fn largest(&self) -> u64 {
        self.bytes.min(self.largest.into())
    }

    /// Returns a position from which no stored message has a lane or a priority. Removals do not
    /// lower it, so it may be lower after a restart.
    #[must_use]
    #[inline]
    pub fn plain_from(&self) -> Seq {
        self.plain_from
    }

    /// Whether messages from `seq` on may be delivered out of order, because of a lane, a priority
    /// or an ordering key. Nearby messages that were removed or lie before `seq` can count too.
    #[must_use]
    pub fn may_be_reordered_from(&self, seq: Seq) -> bool {
        self.plain_from > seq || self.chunks_in(&(seq..Seq::MAX)).any(Chunk::has_keys)
    }

    /// Returns the position after the last one that the chunks cover, whether or not that still has
    /// a message.
    pub(crate) fn end(&self) -> Seq {
        self.chunks.back().map_or(0, |chunk| chunk.number * CHUNK + chunk.length as u64)
    }

    /// Searches for a chunk like `binary_search`: returns its index, or else the index at which it
    /// would be inserted.
    fn index(&self, number: u64) -> Result<usize, usize> {
        // Chunk numbers are mostly contiguous from one end, so the index can be computed.
        let (Some(first), Some(last)) = (self.chunks.front(), self.chunks.back()) else {
            return Err(0);
        };
        let found = |index: u64| {
            usize::try_from(index)
                .ok()
                .filter(|index| self.chunks.get(*index).is_some_and(|chunk| chunk.number == number))
        };
        let from_back =
            (self.chunks.len() as u64 - 1).wrapping_sub(last.number.wrapping_sub(number));
        match found(from_back).or_else(|| found(number.wrapping_sub(first.number))) {
            Some(index) => Ok(index),
            None => self.chunks.binary_search_by_key(&number, |chunk| chunk.number),
        }
    }

    /// Looks up a chunk by number.
    fn chunk(&self, number: u64) -> Option<&Chunk> {
        self.chunks.get(self.index(number).ok()?)
    }

    /// Returns the metadata of a stored message.
    #[must_use]
    #[inline]
    pub fn get(&self, seq: Seq) -> Option<MessageMeta> {
        let (number, at) = split(seq);
        self.chunk(number)?.get(at)
    }

    /// Whether a message is stored.
    #[must_use]
    #[inline]
    pub fn has(&self, seq: Seq) -> bool {
        let (number, at) = split(seq);
        self.chunk(number).is_some_and(|chunk| chunk.present.has(at))
    }

    /// Returns the first position at or above `seq` that has a message.
    #[must_use]
    pub fn next_at(&self, seq: Seq) -> Option<Seq> {
        let (number, at) = split(seq);
        let (index, at) = self.index(number).map_or_else(|next| (next, 0), |index| (index, at));
        self.next_in(index, at)
    }

    /// Returns the first position with a message, starting at offset `at` of the chunk at index
    /// `first`.
    fn next_in(&self, first: usize, mut at: usize) -> Option<Seq> {
        for chunk in self.chunks.range(first.min(self.chunks.len())..) {
            if let Some(found) = chunk.present.next(at) {
                return Some(chunk.number * CHUNK + found as u64);
            }
            at = 0;
        }
        None
    }

    /// Returns the position of the first message that was admitted at `time` or later.
    #[must_use]
    pub fn first_since(&self, time: Millis) -> Option<Seq> {
        // Chunks are in order of time, so whole chunks can be skipped by their last time.
        let before = self.chunks.partition_point(|chunk| chunk.last_time() < time);
        let mut seq = self.next_in(before, 0)?;
        while self.get(seq)?.at < time {
            seq = self.next_at(seq + 1)?;
        }
        Some(seq)
    }

    /// Returns the stored messages from `from` on whose expiry is later than `after` and not later
    /// than `now`, in order.
    pub fn expired(&self, from: Seq, after: Millis, now: Millis) -> impl Iterator<Item = Seq> {
        let first = self.index(from / CHUNK).unwrap_or_else(|next| next);
        let may_hold = move |chunk: &&Chunk| {
            chunk.expiry_span.is_some_and(|(earliest, latest)| earliest <= now && latest > after)
        };
        self.chunks.range(first..).filter(may_hold).flat_map(move |chunk| {
            let expiries =
                chunk.live_expiries().filter(move |(_, expiry)| *expiry > after && *expiry <= now);
            expiries.map(move |(at, _)| chunk.number * CHUNK + at).filter(move |seq| *seq >= from)
        })
    }

    /// Scans the newest chunk that overlaps `seqs`. Returns `None` if there is no such chunk, or if
    /// all its messages were admitted before `since`.
    #[must_use]
    pub fn candidates(&self, seqs: Range<Seq>, since: Millis, probe: &Probe) -> Option<Candidates> {
        let number = self.newest_chunk(&seqs, since)?;
        let mut found = self.chunk(number)?.candidates(probe);
        found.retain(|seq| seqs.contains(seq));
        Some(Candidates { from: number * CHUNK, seqs: found })
    }

    /// Returns the number of the chunk that [`Messages::candidates`] scans.
    pub(crate) fn newest_chunk(&self, seqs: &Range<Seq>, since: Millis) -> Option<u64> {
        let last = seqs.clone().next_back()?;
        let index = self.index(last / CHUNK).map_or_else(|next| next.checked_sub(1), Some)?;
        let chunk = &self.chunks[index];
        (chunk.number >= seqs.start / CHUNK && chunk.last_time() >= since).then_some(chunk.number)
    }

    /// Returns the positions in a chunk that have a message.
    pub(crate) fn live_slots(&self, chunk: u64) -> Presence {
        self.chunk(chunk).map(|chunk| chunk.present).unwrap_or_default()
    }

    /// Returns the chunks that overlap `seqs`.
    fn chunks_in(&self, seqs: &Range<Seq>) -> impl Iterator<Item = &Chunk> + use<'_> {
        let first = self.index(seqs.start / CHUNK).unwrap_or_else(|next| next);
        let end = seqs.end;
        self.chunks.range(first..).take_while(move |chunk| chunk.number * CHUNK < end)
    }

    /// Returns the runs of positions in `seqs` that have a message. Runs may be adjacent.
    pub(crate) fn runs(&self, seqs: Range<Seq>) -> impl Iterator<Item = Range<Seq>> {
        let runs = self.chunks_in(&seqs).flat_map(Chunk::ranges);
        runs.map(move |run| run.start.max(seqs.start)..run.end.min(seqs.end))
            .filter(|run| !run.is_empty())
    }

    /// Returns the last position below `end` that has a message.
    #[must_use]
    pub fn last_below(&self, end: Seq) -> Option<Seq> {
        self.runs(0..end).last().map(|run| run.end - 1)
    }

    /// Counts the stored messages in `seqs`.
    pub(crate) fn count_in(&self, seqs: Range<Seq>) -> u64 {
        self.runs(seqs).map(|run| run.end - run.start).sum()
    }

    /// Returns the total size of the stored messages in `seqs`.
    pub(crate) fn bytes_in(&self, seqs: Range<Seq>) -> u64 {
        let of_chunk = |chunk: &Chunk| {
            let first = chunk.number * CHUNK;
            if seqs.start <= first && first + CHUNK <= seqs.end {
                return chunk.bytes;
            }
            chunk.stored_in(seqs.clone()).map(|at| u64::from(chunk.size(at))).sum()
        };
        self.chunks_in(&seqs).map(of_chunk).sum()
    }

    /// Returns the lane of each stored message in `seqs` that has one.
    pub(crate) fn lanes(&self, seqs: Range<Seq>) -> impl Iterator<Item = u64> {
        self.chunks_in(&seqs)
            .flat_map(Chunk::live_lanes)
            .filter(move |(seq, _)| seqs.contains(seq))
            .map(|(_, lane)| lane)
    }

    /// Returns the earliest expiry after a time. It may belong to a message that was already
    /// removed.
    #[must_use]
    pub fn next_expiry(&self, after: Millis) -> Option<Millis> {
        let chunks = self.chunks.iter().filter_map(|chunk| match chunk.expiry_span? {
            (earliest, _) if earliest > after => Some(earliest),
            (_, latest) if latest <= after => None,
            _ => chunk
                .live_expiries()
                .map(|(_, expiry)| expiry)
                .filter(|expiry| *expiry > after)
                .min(),
        });
        chunks.min()
    }

    /// Replaces each message's expiry with `change(arrival, expiry)`. Returns the numbers of the
    /// changed chunks.
    pub(crate) fn change_expiries(
        &mut self,
        change: impl Fn(Millis, Millis) -> Millis,
    ) -> Vec<u64> {
        self.chunks
            .iter_mut()
            .filter_map(|chunk| chunk.change_expiries(&change).then_some(chunk.number))
            .collect()
    }

    /// Postpones a message's expiry to `expires_at`, where 0 means never. Returns the number of its
    /// chunk if the expiry has changed.
    pub(crate) fn postpone_expiry(&mut self, seq: Seq, expires_at: Millis) -> Option<u64> {
        let before = self.get(seq)?.properties.expires_at;
        if before == 0 || (1..=before).contains(&expires_at) {
            return None;
        }
        let (number, at) = split(seq);
        let index = self.index(number).ok()?;
        self.chunks[index].replace_expiry(at, expires_at);
        Some(number)
    }

    /// Appends a message, whose position must follow all others.
    pub(crate) fn push(&mut self, seq: Seq, meta: MessageMeta) {
        debug_assert!(meta.size != u32::MAX, "a size is far below 4 GiB");
        let (number, at) = split(seq);
        if self.chunks.back().is_none_or(|chunk| chunk.number != number) {
            self.chunks.pop_back_if(|chunk| chunk.live == 0);
            self.chunks.push_back(Chunk::new(number, meta.at));
        }

        let chunk = self.chunks.back_mut().expect("just pushed");
        chunk.push(at, meta);
        if chunk.is_full() {
            chunk.thin_if_sparse();
            chunk.recount(&mut self.memory_bytes);
        }

        if meta.properties.has_lane_or_priority() {
            self.plain_from = seq + 1;
        }
        self.largest = if self.count == 0 { meta.size } else { self.largest.max(meta.size) };
        self.count += 1;
        self.bytes += u64::from(meta.size);
    }

    /// Removes a message, and returns whether it was stored.
    pub(crate) fn remove(&mut self, seq: Seq) -> bool {
        let (number, at) = split(seq);
        let Ok(index) = self.index(number) else { return false };
        let is_newest = index + 1 == self.chunks.len();
        let chunk = &mut self.chunks[index];
        let Some(size) = chunk.remove(at) else { return false };
        self.bytes -= u64::from(size);
        self.count -= 1;
        self.unique_keys.remove(seq);
        if chunk.live == 0 && (chunk.is_full() || !is_newest) {
            self.memory_bytes -= chunk.counted_bytes;
            self.chunks.remove(index);
        } else if index > 0 && chunk.thin_if_sparse() {
            // The first chunk is not compacted: messages usually leave in order, so it is soon
            // dropped whole.
            chunk.recount(&mut self.memory_bytes);
        }
        true
    }

    /// Removes all messages below `to`, and calls `gone` for each removed range. Whole chunks are
    /// dropped at once.
    pub(crate) fn remove_below(&mut self, to: Seq, mut gone: impl FnMut(Range<Seq>)) {
        self.unique_keys.remove_below(to);
        while let Some(chunk) = self.chunks.front() {
            let first = chunk.number * CHUNK;
            if first >= to {
                return;
            }
            if first + CHUNK > to || (!chunk.is_full() && self.chunks.len() == 1) {
                break;
            }
            let chunk = self.chunks.pop_front().expect("just looked at");
            self.bytes -= chunk.bytes;
            self.memory_bytes -= chunk.counted_bytes;
            self.count -= chunk.live as u64;
            for range in chunk.ranges() {
                gone(range);
            }
        }
        while let Some(seq) = self.next_at(0).filter(|seq| *seq < to) {
            self.remove(seq);
            gone(seq..seq + 1);
        }
    }

    /// Returns the ranges of positions in `from..end` that have no message, in order.
    pub(crate) fn gaps(&self, from: Seq, end: Seq) -> Vec<Range<Seq>> {
        let mut gaps = Vec::new();
        let mut at = from;
        let first = self.index(from / CHUNK).unwrap_or_else(|next| next);
        for range in self.chunks.range(first.min(self.chunks.len())..).flat_map(Chunk::ranges) {
            if range.start >= end {
                break;
            }
            if range.start > at {
                gaps.push(at..range.start);
            }
            at = at.max(range.end);
        }

        if at < end {
            gaps.push(at..end);
        }
        gaps
    }

    /// Whether a chunk has messages, and so needs a row.
    pub(crate) fn chunk_is_live(&self, number: u64) -> bool {
        self.chunk(number).is_some_and(|chunk| chunk.live > 0)
    }

    /// Appends the row of a chunk, which must exist.
    pub(crate) fn encode_chunk(&self, number: u64, out: &mut Vec<u8>) {
        self.chunk(number).expect("only live chunks are encoded").encode(&self.unique_keys, out);
    }

    /// Decodes a chunk's row and appends the chunk. Rows must be loaded in ascending order.
    pub(crate) fn decode_chunk(
        &mut self,
        number: u64,
        from: &mut Decoder<'_>,
    ) -> Result<(), DecodeError> {
        let mut chunk = Chunk::decode(number, from, &mut self.unique_keys)?;
        self.count += chunk.live as u64;
        for size in chunk.stored().map(|at| chunk.size(at)) {
            self.bytes += u64::from(size);
            self.largest = self.largest.max(size);
        }
        if let Some(last) = chunk.last_with_lane_or_priority() {
            self.plain_from = number * CHUNK + last as u64 + 1;
        }
        if chunk.is_full() {
            chunk.thin_if_sparse();
            chunk.recount(&mut self.memory_bytes);
        }
        self.chunks.push_back(chunk);
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::messages::properties::Priority;

    fn filled(range: std::ops::Range<Seq>) -> Messages {
        let mut messages = Messages::default();
        for seq in range {
            let size = u32::try_from(seq % 7).unwrap();
            let key = if seq % 5 == 0 { seq + 1 } else { 0 };
            let expires_at = if seq % 3 == 0 { 9_000 + seq } else { 0 };
            messages.push(
                seq,
                MessageMeta {
                    size,
                    properties: Properties { key, expires_at, ..Properties::PLAIN },
                    at: 1_000 + seq / 10,
                },
            );
        }
        messages
    }

    #[test]
    fn partly_removed_chunks_can_be_searched_and_round_trip() {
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
            messages.push(seq, MessageMeta { size, properties: Properties::PLAIN, at });
        }
        messages.remove(2);
        let mut bytes = Vec::new();
        messages.encode_chunk(0, &mut bytes);
        let length = [4];
        let base_time = [0xe8, 7];
        let sizes = [0, 6, 0, 1];
        let times = [0, 0, 3, 0];
        let keys = [0];
        let expiries = [0];
        assert_eq!(bytes, [&length[..], &base_time, &sizes, &times, &keys, &expiries].concat());
    }

    #[test]
    fn message_months_after_its_neighbours_keeps_its_time() {
        const DAY: Millis = 24 * 60 * 60 * 1_000;
        let mut messages = Messages::default();
        (0..200).for_each(|day| {
            messages.push(
                day,
                MessageMeta {
                    size: 1,
                    properties: Properties { key: day % 2, ..Properties::PLAIN },
                    at: day * DAY,
                },
            )
        });
        let mut bytes = Vec::new();
        messages.encode_chunk(0, &mut bytes);
        let mut copy = Messages::default();
        copy.decode_chunk(0, &mut Decoder::new(&bytes)).unwrap();
        for messages in [&mut messages, &mut copy] {
            messages
                .push(200, MessageMeta { size: 1, properties: Properties::PLAIN, at: 200 * DAY });
            assert!((0..=200).all(|day| messages.get(day).unwrap().at == day * DAY
                && messages.first_since(day * DAY) == Some(day)));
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
    fn bulk_removal_matches_removal_one_by_one() {
        let whole = filled(100..9_000);
        let holes = |seq: &Seq| seq % 1_000 > 900 || (3_000..5_500).contains(seq);
        for to in [0, 100, 101, 1_024, 3_500, 5_000, 8_999, 9_000] {
            let mut together = whole.clone();
            let mut one_by_one = whole.clone();
            for seq in (100..9_000).filter(holes) {
                together.remove(seq);
                one_by_one.remove(seq);
            }

            let missing: Vec<_> =
                (150..to.max(150)).filter(|seq| together.get(*seq).is_none()).collect();
            assert_eq!(
                together.gaps(150, to.max(150)).into_iter().flatten().collect::<Vec<_>>(),
                missing,
                "gaps below {to}"
            );

            let mut gone = Vec::new();
            together.remove_below(to, |range| gone.extend(range));
            let expected: Vec<_> = (0..to).filter(|seq| one_by_one.remove(*seq)).collect();
            assert_eq!(gone, expected, "below {to}");
            assert_eq!(
                (together.count(), together.bytes(), together.next_at(0)),
                (one_by_one.count(), one_by_one.bytes(), one_by_one.next_at(0))
            );
        }
    }

    #[test]
    fn empty_chunks_are_freed_behind_a_remaining_message() {
        let mut messages = filled(0..20_000);
        for seq in (0..20_000).filter(|seq| *seq != 5 && *seq != 19_999) {
            messages.remove(seq);
        }
        assert_eq!(
            (messages.chunks.len(), messages.next_at(6), messages.first_since(1_001)),
            (2, Some(19_999), Some(19_999))
        );
        assert!(messages.get(9_000).is_none() && !messages.remove(9_000));
    }

    #[test]
    fn search_by_time_skips_removed_chunks_after_loading() {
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

    /// Builds messages with every property, each varying with its own period.
    fn with_everything(range: Range<Seq>) -> Messages {
        let mut messages = Messages::default();
        for seq in range {
            let priority = Priority::new(u32::try_from(seq / 7 % 10).unwrap()).unwrap();
            let properties = Properties {
                key: seq % 5,
                expires_at: seq % 3 * (9_000 + seq),
                lane: seq / 3 % 4,
                priority,
                ..Properties::PLAIN
            };
            messages.push(
                seq,
                MessageMeta {
                    size: u32::try_from(seq % 300).unwrap(),
                    properties,
                    at: 1_000 + seq / 10,
                },
            );
        }
        messages
    }

    fn reloaded(messages: &Messages) -> Messages {
        let mut copy = Messages::default();
        for number in messages
            .chunks
            .iter()
            .map(|chunk| chunk.number)
            .filter(|number| messages.chunk_is_live(*number))
        {
            let bytes = encoded(messages, number);
            let mut from = Decoder::new(&bytes);
            copy.decode_chunk(number, &mut from).unwrap();
            from.finish().unwrap();
        }
        copy
    }

    fn encoded(messages: &Messages, number: u64) -> Vec<u8> {
        let mut bytes = Vec::new();
        messages.encode_chunk(number, &mut bytes);
        bytes
    }

    fn property_bytes(messages: &Messages) -> usize {
        messages.chunks.iter().map(Chunk::property_bytes).sum()
    }

    #[test]
    fn messages_keep_their_metadata_when_their_chunk_is_thinned() {
        const END: Seq = 4_500;
        let whole = with_everything(100..END);
        let mut messages = whole.clone();
        for step in [1, 2, 6, 30, 210, 2_310] {
            let stays = |seq: &Seq| seq % step == 1 % step;
            (0..END).filter(|seq| !stays(seq)).for_each(|seq| _ = messages.remove(seq));
            let left: Vec<_> =
                (100..END).filter(stays).map(|seq| (seq, whole.get(seq).unwrap())).collect();
            for messages in [&messages, &reloaded(&messages)] {
                assert_eq!(
                    (0..END).filter_map(|seq| Some((seq, messages.get(seq)?))).collect::<Vec<_>>(),
                    left,
                    "one in {step}"
                );
                assert_eq!(
                    messages.bytes(),
                    left.iter().map(|(_, meta)| u64::from(meta.size)).sum::<u64>()
                );

                let expired =
                    left.iter().filter(|(_, meta)| meta.is_expired(20_000)).map(|(seq, _)| *seq);
                assert!(messages.expired(0, 0, 20_000).eq(expired), "one in {step}");
                for time in 990..1_460 {
                    assert_eq!(
                        messages.first_since(time),
                        left.iter().find(|(_, meta)| meta.at >= time).map(|(seq, _)| *seq)
                    );
                }
                assert!(left.iter().all(|(seq, meta)| *seq < messages.plain_from()
                    || !meta.properties.has_lane_or_priority()));
            }
        }
    }

    #[test]
    fn sparse_chunk_frees_the_memory_of_removed_messages() {
        let meta = MessageMeta {
            size: 1,
            properties: Properties {
                key: 1,
                expires_at: 2,
                lane: 3,
                priority: Priority::MAX,
                ..Properties::PLAIN
            },
            at: 0,
        };
        // Its neighbours leave before the chunk is full, or afterwards.
        for lag in [0, 5_000] {
            let mut messages = Messages::default();
            for seq in 0..20 * CHUNK + lag {
                if seq < 20 * CHUNK {
                    messages.push(seq, meta);
                }
                if let Some(gone) = seq.checked_sub(lag).filter(|seq| seq % CHUNK != CHUNK - 1) {
                    messages.remove(gone);
                }
            }
            assert!(
                messages.chunks.iter().skip(1).all(|chunk| chunk.property_bytes() <= SPARSE_BYTES),
                "{lag}"
            );
            assert!(property_bytes(&reloaded(&messages)) <= 20 * SPARSE_BYTES, "{lag}");
        }
    }

    /// Four slots with all properties.
    const SPARSE_BYTES: usize = 100;

    #[test]
    fn lane_and_priority_take_nine_bytes_and_their_absence_none() {
        for (lane, priority, bytes) in [
            (7, Priority::MAX, 9),
            (7, Priority::DEFAULT, 8),
            (0, Priority::MAX, 1),
            (0, Priority::DEFAULT, 0),
        ] {
            let mut messages = Messages::default();
            let meta = MessageMeta {
                size: 1,
                properties: Properties { lane, priority, ..Properties::PLAIN },
                at: 0,
            };
            (700..2 * CHUNK).for_each(|seq| messages.push(seq, meta));
            assert_eq!(
                [property_bytes(&messages), property_bytes(&reloaded(&messages))],
                [bytes * 2_048; 2]
            );
        }
    }

    #[test]
    fn a_chunk_has_format_4_only_while_a_message_of_it_has_a_lane_or_a_priority() {
        let mut plain = Messages::default();
        let mut messages = Messages::default();
        for (seq, lane, priority) in
            [(0, 0, Priority::DEFAULT), (1, 7, Priority::MAX), (2, 7, Priority::MAX)]
        {
            plain.push(seq, MessageMeta { size: 1, properties: Properties::PLAIN, at: 0 });
            messages.push(
                seq,
                MessageMeta {
                    size: 1,
                    properties: Properties { lane, priority, ..Properties::PLAIN },
                    at: 0,
                },
            );
        }

        let ranges = [1, 0, 0, 0, 0, 0, 0, 0, 0, 4, 2, 7, 0, 0, 0, 0, 0, 0, 0, 9];
        assert_eq!(encoded(&messages, 0), [&encoded(&plain, 0)[..], &ranges].concat());
        for seq in [1, 2] {
            assert!(plain.remove(seq) && messages.remove(seq));
        }
        assert_eq!(encoded(&messages, 0), encoded(&plain, 0));
        assert_eq!((messages.plain_from(), reloaded(&messages).plain_from()), (3, 0));
    }
}
