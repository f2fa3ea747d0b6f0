//! The in-memory index of a queue's delayed messages, which get a sequence number when they become
//! due. It holds no payloads.
//!
//! A message takes only the bytes of the properties that it has (`delayed/packed.rs`). The rules of
//! delay keys are in `state/delays.rs`.

mod arrivals;
pub(crate) mod packed;
pub(crate) mod rows;

use std::collections::BTreeMap;
use std::ops::Range;

use crate::collections::presence::Presence;
use crate::encoding::codec::{DecodeError, Decoder, put_bytes, put_varint};
use crate::encoding::extension;
use crate::ids::Millis;
use crate::messages::CHUNK;
use crate::messages::find::{self, FindHashes};
use crate::messages::properties::{Priority, Properties};
use crate::messages::unique_keys::{self, UniqueKeys, Uniqueness};

use arrivals::Arrivals;
use packed::Packed;
use rows::{Loading, Unsaved};

/// The memory that the index of delay keys takes for a key, besides its text.
const DELAY_KEY_BYTES: u64 = 72;

/// The memory that the index by arrival takes for a message, on average.
const ARRIVAL_BYTES: u64 = 2;

/// The sort key of a delayed message: its due time, then the order of acceptance.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct DelayedKey {
    /// When it falls due.
    pub due: Millis,
    /// Its number among the queue's delayed messages, counted from 0 without gaps in order of
    /// acceptance. The payload is stored under this number.
    pub number: u64,
}

impl DelayedKey {
    /// The lowest possible key.
    pub(crate) const FIRST: DelayedKey = DelayedKey { due: 0, number: 0 };
}

/// The in-memory metadata of a delayed message.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct DelayedMessage {
    /// The size of the payload and headers, in bytes.
    pub size: u32,
    /// Its key, expiry, lane and priority.
    pub properties: Properties,
}

impl DelayedMessage {
    /// Appends the in-memory encoding. A plain message has only its size. Others also have a byte
    /// with the priority and presence flags, the flagged numbers, and the delay key.
    fn pack(self, delay_key: &str, out: &mut Vec<u8>) {
        put_varint(out, u64::from(self.size));
        if self.properties == Properties::PLAIN && delay_key.is_empty() {
            return;
        }
        let Properties { key, expires_at, lane, priority, find } = self.properties;
        let numbers = [key, expires_at, lane, find.number()];
        out.push(
            numbers
                .iter()
                .fold(priority.number(), |marks, number| marks << 1 | u8::from(*number != 0)),
        );
        numbers
            .iter()
            .filter(|number| **number != 0)
            .for_each(|number| out.extend_from_slice(&number.to_le_bytes()));
        out.extend_from_slice(delay_key.as_bytes());
    }

    /// Appends the encoding for the store.
    fn encode(self, delay_key: &str, uniqueness: Option<&Uniqueness>, out: &mut Vec<u8>) {
        let DelayedMessage { size, properties } = self;
        let Properties { key, expires_at, lane, priority, find } = properties;
        let has_extensions = find.are_some() || uniqueness.is_some();
        put_varint(out, u64::from(size));
        out.extend_from_slice(&key.to_le_bytes());
        put_varint(out, expires_at);
        if properties.has_lane_or_priority() || !delay_key.is_empty() || has_extensions {
            out.extend_from_slice(&lane.to_le_bytes());
            out.push(priority.number());
        }

        if !delay_key.is_empty() || has_extensions {
            put_bytes(out, delay_key.as_bytes());
        }
        if has_extensions {
            find.put_extension(out);
            if let Some(uniqueness) = uniqueness {
                out.push(unique_keys::EXTENSION);
                uniqueness.encode(out);
            }
            out.push(extension::MARK);
        }
    }

    /// Decodes the output of `pack` into the message and its delay key.
    fn unpack(bytes: &[u8]) -> (DelayedMessage, &str) {
        const PACKED: &str = "`pack` has written it";
        let mut from = Decoder::new(bytes);
        let size = from.u32("size").expect(PACKED);
        let Ok(marks) = from.byte() else {
            return (DelayedMessage { size, properties: Properties::PLAIN }, "");
        };
        let [key, expires_at, lane, find] = [8, 4, 2, 1].map(|bit| {
            if marks & bit == 0 { 0 } else { u64::from_le_bytes(from.array().expect(PACKED)) }
        });
        let priority = Priority::new(u32::from(marks >> 4)).expect(PACKED);
        let properties =
            Properties { key, expires_at, lane, priority, find: FindHashes::from_number(find) };
        (DelayedMessage { size, properties }, std::str::from_utf8(from.rest()).expect(PACKED))
    }
}

/// The delayed messages of one queue.
#[derive(Debug, Clone, Default)]
pub struct Delayed {
    messages: Packed,
    arrivals: Arrivals,
    /// `None` unless the store has packed rows.
    unsaved: Option<Unsaved>,
    /// Whether packed rows were ever discarded, so that the store may have outdated ones.
    has_discarded_rows: bool,
    /// The newest message published with each delay key. It holds the key only until it is due.
    delay_keys: BTreeMap<Box<str>, DelayedKey>,
    /// The memory of `delay_keys`.
    delay_key_bytes: u64,
    pub(crate) unique_keys: UniqueKeys,
    /// Used only while packed rows are loaded.
    loading: Option<Box<Loading>>,
    /// A reusable buffer for packing a message.
    scratch: Vec<u8>,
    count: u64,
    bytes: u64,
    /// The size of the largest message since the index was last empty.
    largest: u32,
}

impl Delayed {
    /// Returns the number of delayed messages.
    #[must_use]
    pub fn count(&self) -> u64 {
        self.count
    }

    /// Returns their total bytes of payload and headers.
    #[must_use]
    pub fn bytes(&self) -> u64 {
        self.bytes
    }

    pub(crate) fn memory_bytes(&self) -> u64 {
        let key_bytes = self.delay_key_bytes + self.unique_keys.memory_bytes();
        self.messages.memory_bytes() + key_bytes + self.count * ARRIVAL_BYTES
    }

    /// Returns the unique keys of the messages, by [`DelayedKey::number`].
    #[must_use]
    pub fn unique_keys(&self) -> &UniqueKeys {
        &self.unique_keys
    }

    /// Returns an upper bound for the size of a message.
    pub(crate) fn largest(&self) -> u64 {
        self.bytes.min(self.largest.into())
    }

    /// Returns the numbers of all messages, as ascending ranges.
    pub(crate) fn numbers(&self) -> impl Iterator<Item = Range<u64>> {
        self.arrivals.numbers()
    }

    /// Returns the key of the message that is due first.
    #[must_use]
    pub fn first(&self) -> Option<DelayedKey> {
        self.messages.first()
    }

    /// Returns the key that follows `key`, or the first key if `key` is `None`.
    #[must_use]
    pub fn after(&self, key: Option<DelayedKey>) -> Option<DelayedKey> {
        self.behind(key).next().map(|(key, _)| key)
    }

    /// Returns the messages after `key` in order of due time, or all messages if `key` is `None`.
    pub fn behind(
        &self,
        key: Option<DelayedKey>,
    ) -> impl Iterator<Item = (DelayedKey, DelayedMessage)> {
        let packed = self
            .messages
            .since(key.unwrap_or(DelayedKey::FIRST))
            .skip_while(move |(at, _)| Some(*at) == key);
        packed.map(|(at, bytes)| (at, DelayedMessage::unpack(bytes).0))
    }

    /// Returns all messages in order of due time.
    pub fn iter(&self) -> impl Iterator<Item = (DelayedKey, DelayedMessage)> {
        self.behind(None)
    }

    /// Returns the messages that are due at `now`, in order.
    pub fn due(&self, now: Millis) -> impl Iterator<Item = (DelayedKey, DelayedMessage)> {
        self.iter().take_while(move |(key, _)| key.due <= now)
    }

    /// Looks up a message.
    #[must_use]
    pub fn get(&self, key: DelayedKey) -> Option<DelayedMessage> {
        Some(DelayedMessage::unpack(self.messages.get(key)?).0)
    }

    /// Returns the delay key that a message was published with, or an empty string.
    #[must_use]
    pub fn delay_key(&self, key: DelayedKey) -> &str {
        self.messages.get(key).map_or("", |bytes| DelayedMessage::unpack(bytes).1)
    }

    /// Returns the message that holds a delay key at `now`. A message releases its key when it is
    /// due, even before it is moved.
    #[must_use]
    pub fn holder(&self, delay_key: &str, now: Millis) -> Option<DelayedKey> {
        self.delay_keys.get(delay_key).copied().filter(|key| key.due > now)
    }

    /// Returns the key of the message with this number.
    #[must_use]
    pub fn key_of(&self, number: u64) -> Option<DelayedKey> {
        self.arrivals.get(number)
    }

    /// Returns the newest block of 1,024 numbers that has messages and overlaps `numbers`.
    pub(crate) fn newest_block(&self, numbers: &Range<u64>) -> Option<u64> {
        let block = self.arrivals.block_before(numbers.end)?;
        (!numbers.is_empty() && block >= numbers.start / CHUNK).then_some(block)
    }

    /// Returns the slots of such a block that have a message.
    pub(crate) fn live_slots(&self, block: u64) -> Presence {
        self.arrivals.live(block)
    }

    /// Adds a newly published message. `delay_key` may be empty.
    pub(crate) fn push(
        &mut self,
        key: DelayedKey,
        message: DelayedMessage,
        delay_key: &str,
        uniqueness: Option<&Uniqueness>,
    ) {
        self.insert(key, message, delay_key, uniqueness);
        self.arrivals.push(key);
        if let Some(unsaved) = &mut self.unsaved {
            unsaved.add(key, message, delay_key, uniqueness);
        }
    }

    /// Adds a message while loading, in any order. [`Delayed::loaded`] must follow.
    pub(crate) fn insert(
        &mut self,
        key: DelayedKey,
        message: DelayedMessage,
        delay_key: &str,
        uniqueness: Option<&Uniqueness>,
    ) {
        self.largest = if self.count == 0 { message.size } else { self.largest.max(message.size) };
        self.bytes += u64::from(message.size);
        self.count += 1;
        self.scratch.clear();
        message.pack(delay_key, &mut self.scratch);
        self.messages.insert(key, &self.scratch);
        if let Some(uniqueness) = uniqueness {
            self.unique_keys.insert(key.number, *uniqueness);
        }

        // Older messages with the same delay key are due already, and may load in any order.
        if !delay_key.is_empty() {
            let holder = self.delay_keys.entry(delay_key.into()).or_insert_with(|| {
                self.delay_key_bytes += DELAY_KEY_BYTES + delay_key.len() as u64;
                key
            });
            if holder.number < key.number {
                *holder = key;
            }
        }
    }

    /// Replaces each message's expiry with `change(due, expiry)`. Returns the keys of the changed
    /// messages.
    pub(crate) fn change_expiries(
        &mut self,
        change: impl Fn(Millis, Millis) -> Millis,
    ) -> Vec<DelayedKey> {
        let differs = |(key, message): &(DelayedKey, DelayedMessage)| {
            change(key.due, message.properties.expires_at) != message.properties.expires_at
        };
        let changed: Vec<_> = self.iter().filter(differs).map(|(key, _)| key).collect();
        for key in &changed {
            self.scratch.clear();
            self.messages.remove(*key, |bytes| {
                let (mut message, delay_key) = DelayedMessage::unpack(bytes);
                message.properties.expires_at = change(key.due, message.properties.expires_at);
                message.pack(delay_key, &mut self.scratch);
            });
            self.messages.insert(*key, &self.scratch);
        }

        if !changed.is_empty() {
            self.discard_packed_rows();
        }
        changed
    }

    pub(crate) fn remove(&mut self, key: DelayedKey) -> Option<DelayedMessage> {
        let message = self.messages.remove(key, |bytes| {
            let (message, delay_key) = DelayedMessage::unpack(bytes);
            if !delay_key.is_empty() && self.delay_keys.get(delay_key) == Some(&key) {
                self.delay_keys.remove(delay_key);
                self.delay_key_bytes -= DELAY_KEY_BYTES + delay_key.len() as u64;
            }
            message
        })?;
        self.count -= 1;
        self.bytes -= u64::from(message.size);
        self.unique_keys.remove(key.number);

        let empties_block = self.arrivals.remove(key.number);
        if let Some(unsaved) = &mut self.unsaved {
            unsaved.remove(key.number, empties_block);
        }
        Some(message)
    }

    /// Appends the value of a message's row, and returns whether the message exists. Lane, priority
    /// and delay key need format 4.
    pub(crate) fn encode(&self, key: DelayedKey, out: &mut Vec<u8>) -> bool {
        let Some((message, delay_key)) = self.messages.get(key).map(DelayedMessage::unpack) else {
            return false;
        };
        message.encode(delay_key, self.unique_keys.get(key.number), out);
        true
    }

    pub(crate) fn decode(
        &mut self,
        key: DelayedKey,
        from: &mut Decoder<'_>,
    ) -> Result<(), DecodeError> {
        let size = from.u32("message size")?;
        let mut properties = Properties {
            key: u64::from_le_bytes(from.array()?),
            expires_at: from.varint()?,
            ..Properties::PLAIN
        };
        if !from.is_empty() {
            properties.lane = u64::from_le_bytes(from.array()?);
            properties.priority = Priority::decode(from)?;
        }

        let delay_key = if from.is_empty() { "" } else { from.text()? };
        let mut uniqueness = None;
        if !from.is_empty() {
            extension::read_all(from, |tag, from| {
                match tag {
                    find::EXTENSION => properties.find = FindHashes::decode(from)?,
                    unique_keys::EXTENSION => uniqueness = Some(Uniqueness::decode(from)?),
                    _ => return Ok(false),
                }
                Ok(true)
            })?;
        }
        self.insert(key, DelayedMessage { size, properties }, delay_key, uniqueness.as_ref());
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn row_is_pinned_and_omits_unused_fields() {
        let old = Properties { key: 1, expires_at: 9, ..Properties::PLAIN };
        let new = Properties { lane: 2, priority: Priority::MAX, ..old };
        let first_format = [&[5][..], &1_u64.to_le_bytes(), &[9]].concat();
        for (properties, delay_key, more) in [
            (old, "", &[][..]),
            (new, "", &[2, 0, 0, 0, 0, 0, 0, 0, 9]),
            (old, "k", &[0, 0, 0, 0, 0, 0, 0, 0, 4, 1, b'k']),
        ] {
            let key = DelayedKey { due: 7, number: 0 };
            let message = DelayedMessage { size: 5, properties };
            let mut delayed = Delayed::default();
            let mut loaded = Delayed::default();
            let mut row = Vec::new();
            delayed.insert(key, message, delay_key, None);
            assert!(delayed.encode(key, &mut row));
            assert_eq!(row, [&first_format[..], more].concat());
            loaded.decode(key, &mut Decoder::new(&row)).unwrap();
            assert_eq!(
                (loaded.get(key), loaded.holder(delay_key, 6).is_some()),
                (Some(message), !delay_key.is_empty())
            );
        }
    }
}
