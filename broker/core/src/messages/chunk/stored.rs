//! Encodes a [`Chunk`] as a store row.
//!
//! | part | bytes |
//! |---|---|
//! | head | the number of positions, and the time of the first message |
//! | sizes | for each position the size + 1, or 0 without a message |
//! | times | for each position the difference from the one before |
//! | keys | their number, and 8 bytes for each position so far; then the late times |
//! | expiries | their number, and one for each position so far |
//! | extensions, in format 9 | a 0 and a list of `extension.rs`, if a stored message has one |
//! | lanes and priorities, in format 4 | runs that cover the stored messages: how many messages, the lane in 8 bytes, the priority |
//!
//! The extension with the unique keys, in format 14, has their number, and for each its position,
//! its hash and its message's id.
//!
//! The last part is there only while a stored message has a lane or a priority. Without it the row
//! has the first format.

use super::Chunk;
use crate::encoding::codec::{DecodeError, Decoder, put_varint};
use crate::encoding::extension;
use crate::ids::Seq;
use crate::messages::CHUNK;
use crate::messages::find::{self, FindHashes};
use crate::messages::properties::{Priority, Properties};
use crate::messages::unique_keys::{self, UniqueKeys, Uniqueness};

impl Chunk {
    /// Appends the chunk's row, with its share of the queue's unique keys.
    pub(in crate::messages) fn encode(&self, unique_keys: &UniqueKeys, out: &mut Vec<u8>) {
        put_varint(out, self.length as u64);
        put_varint(out, self.base_time);
        for at in 0..self.length {
            put_varint(out, if self.present.has(at) { u64::from(self.size(at)) + 1 } else { 0 });
        }

        let mut last = 0;
        for time in (0..self.length).map(|at| self.times.get(self.slot(at))) {
            // Times ascend, except for the zeros at the start of a purged chunk.
            put_varint(out, u64::from(time.wrapping_sub(last)));
            last = time;
        }

        // Late times follow the keys of all messages, where released versions read and ignore them.
        let keys = if self.late.is_empty() { self.positions_of(&self.keys) } else { self.length };
        put_varint(out, (keys + self.late.len()) as u64);
        for key in self.by_position(&self.keys, keys).chain(self.late.iter().copied()) {
            out.extend_from_slice(&key.to_le_bytes());
        }

        let expiries = self.positions_of(&self.expiries);
        put_varint(out, expiries as u64);
        for expiry in self.by_position(&self.expiries, expiries) {
            put_varint(out, expiry);
        }
        self.encode_extensions(unique_keys, out);

        if self.last_with_lane_or_priority().is_some() {
            self.encode_lanes_and_priorities(out);
        }
    }

    /// Decodes the row of the chunk with this number, and adds its keys to `unique_keys`.
    pub(in crate::messages) fn decode(
        number: u64,
        from: &mut Decoder<'_>,
        unique_keys: &mut UniqueKeys,
    ) -> Result<Chunk, DecodeError> {
        let length = from.count("chunk length")?;
        if length as u64 > CHUNK {
            return Err(DecodeError::Invalid { field: "chunk length", value: length as u64 });
        }
        let mut chunk = Chunk::new(number, from.varint()?);
        let mut sizes = Vec::with_capacity(length);
        for _ in 0..length {
            // A 0 means that the message was removed.
            sizes.push(from.u32("message size")?.checked_sub(1));
        }

        let mut last = 0_u32;
        for size in sizes {
            last = last.wrapping_add(from.u32("message time")?);
            chunk.push_position(size, last);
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

        let mut keys = Vec::new();
        if from.clone().byte() == Ok(extension::MARK) {
            from.byte()?;
            extension::read_all(from, |tag, from| match tag {
                find::EXTENSION => chunk.decode_find_hashes(from).map(|()| true),
                unique_keys::EXTENSION => chunk.decode_unique_keys(from, &mut keys).map(|()| true),
                _ => Ok(false),
            })?;
        }

        if !from.is_empty() {
            chunk.decode_lanes_and_priorities(from)?;
        }
        chunk.narrow_if_full();

        // A repair continues after a damaged row, which must leave no key behind.
        for (seq, uniqueness) in keys {
            unique_keys.insert(seq, uniqueness);
        }
        Ok(chunk)
    }

    /// Returns the position of the last stored message that has a lane or a priority.
    pub(in crate::messages) fn last_with_lane_or_priority(&self) -> Option<usize> {
        let slots = (0..self.lanes.len().max(self.priorities.len())).rev();
        slots
            .filter(|slot| self.properties(*slot).has_lane_or_priority())
            .map(|slot| self.position(slot))
            .find(|at| self.present.has(*at))
    }

    /// Appends the list of extensions, unless no stored message has one.
    fn encode_extensions(&self, unique_keys: &UniqueKeys, out: &mut Vec<u8>) {
        let first = self.number * CHUNK;
        let keys = || unique_keys.within(first..first + CHUNK);
        let key_count = keys().count();
        let has_find_hashes = self.has_find_hashes();
        if key_count == 0 && !has_find_hashes {
            return;
        }

        out.push(extension::MARK);
        if has_find_hashes {
            out.push(find::EXTENSION);
            for at in self.stored() {
                out.extend_from_slice(&self.properties(self.slot(at)).find.number().to_le_bytes());
            }
        }
        if key_count > 0 {
            out.push(unique_keys::EXTENSION);
            put_varint(out, key_count as u64);
            for (seq, uniqueness) in keys() {
                put_varint(out, seq - first);
                uniqueness.encode(out);
            }
        }
        out.push(extension::MARK);
    }

    /// Reads the unique keys into `keys`, each with the sequence number of its message.
    fn decode_unique_keys(
        &self,
        from: &mut Decoder<'_>,
        keys: &mut Vec<(Seq, Uniqueness)>,
    ) -> Result<(), DecodeError> {
        for _ in 0..from.count("unique keys")? {
            let at = from.varint()?;
            if !usize::try_from(at).is_ok_and(|at| at < self.length && self.present.has(at)) {
                return Err(DecodeError::Invalid { field: "position of a unique key", value: at });
            }
            keys.push((self.number * CHUNK + at, Uniqueness::decode(from)?));
        }
        Ok(())
    }

    /// Whether a stored message has hashes for `find`.
    fn has_find_hashes(&self) -> bool {
        self.finds
            .iter()
            .enumerate()
            .any(|(slot, hashes)| *hashes != 0 && self.present.has(self.position(slot)))
    }

    /// Reads the find hashes, 8 bytes for each stored message.
    fn decode_find_hashes(&mut self, from: &mut Decoder<'_>) -> Result<(), DecodeError> {
        let present = self.present;
        let mut last = FindHashes::NONE;
        for at in 0..self.length {
            // A position without a message repeats its neighbour, because one without hashes would
            // slow down the scan of its chunk.
            if present.has(at) {
                last = FindHashes::decode(from)?;
            }
            self.push_find(at, last);
        }
        Ok(())
    }

    /// Returns the number of positions that a column covers.
    fn positions_of(&self, column: &[u64]) -> usize {
        column.len().checked_sub(1).map_or(0, |last| self.position(last) + 1)
    }

    /// Returns a column's values for the first `positions` positions, with 0 where it has none.
    fn by_position(&self, column: &[u64], positions: usize) -> impl Iterator<Item = u64> {
        let mut values = column.iter().enumerate().peekable();
        (0..positions).map(move |at| {
            values.next_if(|(slot, _)| self.position(*slot) == at).map_or(0, |(_, value)| *value)
        })
    }

    /// Appends the lanes and priorities of the stored messages, run-length encoded.
    fn encode_lanes_and_priorities(&self, out: &mut Vec<u8>) {
        let properties = self.stored().map(|at| self.properties(self.slot(at)));
        let pairs: Vec<_> =
            properties.map(|Properties { lane, priority, .. }| (lane, priority)).collect();
        for run in pairs.chunk_by(PartialEq::eq) {
            let (lane, priority) = run[0];
            put_varint(out, run.len() as u64);
            out.extend_from_slice(&lane.to_le_bytes());
            out.push(priority.number());
        }
    }

    /// Decodes the runs of lanes and priorities.
    fn decode_lanes_and_priorities(&mut self, from: &mut Decoder<'_>) -> Result<(), DecodeError> {
        let present = self.present;
        let mut stored = present.ranges().flatten().peekable();
        while stored.peek().is_some() {
            let messages = from.varint()?;
            let lane = u64::from_le_bytes(from.array()?);
            let priority = Priority::decode(from)?;
            for _ in 0..messages {
                let at = stored
                    .next()
                    .ok_or(DecodeError::Invalid { field: "messages of a lane", value: messages })?;
                self.push_lane_and_priority(at, lane, priority);
            }
        }
        Ok(())
    }
}
