//! [`UniqueKeys`]: the unique keys of stored messages, and the index that finds a message by its key.
//!
//! [`Messages`](super::Messages) and [`Delayed`](crate::Delayed) each own one. They add, load and
//! remove a key in the same call as its message, so no key can outlive its message.
//!
//! Applying an entry never reads a key. `dispatch/unique_keys.rs` decides whether a message that
//! has a key still holds it.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::ops::Range;

use siphasher::sip128::SipHasher24;

use super::{CHUNK, split};
use crate::collections::tag_index::{Address, TagIndex};
use crate::encoding::codec::{DecodeError, Decoder};
use crate::ids::MessageId;

/// The tag of a unique key among the [extensions](crate::encoding::extension) of a message.
pub(crate) const EXTENSION: u8 = 4;

/// The memory of a key, with its share of the index.
const KEY_BYTES: u64 = 64;

/// The additional memory of a key that a later message has too.
const COPY_BYTES: u64 = 24;

/// The 128-bit hash that stands for a unique key.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct UniqueKey([u8; 16]);

impl UniqueKey {
    /// Hashes a key. Returns `None` for an empty string, which means no key.
    ///
    /// The hash is stored, so the function must not change.
    #[must_use]
    #[inline]
    pub fn of(text: &str) -> Option<UniqueKey> {
        let hash = || SipHasher24::new_with_keys(0, 0).hash(text.as_bytes()).as_u128();
        (!text.is_empty()).then(|| UniqueKey(hash().to_le_bytes()))
    }
}

/// What the state keeps for a message with a unique key. The key's text is in the stored form.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Uniqueness {
    /// The key.
    pub key: UniqueKey,
    /// The message's id, which the publisher of a duplicate receives.
    pub id: MessageId,
}

impl Uniqueness {
    /// The encoded size, in bytes.
    pub(crate) const BYTES: u64 = 32;

    /// Appends the content of the extension.
    pub(crate) fn encode(&self, out: &mut Vec<u8>) {
        out.extend_from_slice(&self.key.0);
        out.extend_from_slice(&self.id.0);
    }

    /// Decodes the content of the extension.
    pub(crate) fn decode(from: &mut Decoder<'_>) -> Result<Uniqueness, DecodeError> {
        let key = UniqueKey(from.array()?);
        Ok(Uniqueness { key, id: MessageId(from.array()?) })
    }
}

/// The unique keys of messages, which are identified by their positions or their delayed numbers.
#[derive(Debug, Clone, Default)]
pub struct UniqueKeys {
    /// Randomizes the index, so that a publisher cannot choose keys that crowd one part of it.
    pub(crate) secret: [u8; 16],
    /// The keys of each [`CHUNK`] numbers, in ascending order. No block is empty.
    blocks: BTreeMap<u64, VecDeque<Slot>>,
    /// The newest message of each key.
    newest: TagIndex<Number>,
    /// All other messages. A key has several if it was free again while its message was stored.
    older: BTreeSet<(UniqueKey, u64)>,
}

#[derive(Debug, Clone, Copy)]
struct Slot {
    /// The message's number within its block.
    offset: u16,
    uniqueness: Uniqueness,
}

/// A message's number, unaligned so that an entry of the index has no padding.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
struct Number([u8; 8]);

impl Number {
    fn new(number: u64) -> Number {
        Number(number.to_le_bytes())
    }

    fn get(self) -> u64 {
        u64::from_le_bytes(self.0)
    }
}

impl Address for Number {
    const NONE: Number = Number([0xff; 8]);
}

impl UniqueKeys {
    /// Returns the number of messages that have a key.
    #[must_use]
    pub fn count(&self) -> u64 {
        (self.newest.len() + self.older.len()) as u64
    }

    /// Whether no message has a key.
    #[must_use]
    #[inline]
    pub fn is_empty(&self) -> bool {
        self.blocks.is_empty()
    }

    /// Returns the key of a message, if it has one.
    #[must_use]
    #[inline]
    pub fn get(&self, number: u64) -> Option<&Uniqueness> {
        let (block, offset) = split(number);
        let slots = self.blocks.get(&block)?;
        Some(&slots[search(slots, offset).ok()?].uniqueness)
    }

    /// Returns the messages that have a key, newest first.
    pub fn numbers(&self, key: UniqueKey) -> impl Iterator<Item = u64> {
        let newest = self.newest_with(key);
        newest.into_iter().chain(self.older_than(key, newest.unwrap_or(0)))
    }

    /// Returns the messages below `end` that have a key and are not its newest one, newest first.
    pub(crate) fn older_than(&self, key: UniqueKey, end: u64) -> impl Iterator<Item = u64> {
        self.older.range((key, 0)..(key, end)).rev().map(|(_, number)| *number)
    }

    /// Whether several messages have the same key.
    #[inline]
    pub(crate) fn has_copies(&self) -> bool {
        !self.older.is_empty()
    }

    /// Returns each key that several messages have.
    pub(crate) fn shared_keys(&self) -> impl Iterator<Item = UniqueKey> {
        let mut last = None;
        self.older.iter().map(|(key, _)| *key).filter(move |key| last.replace(*key) != Some(*key))
    }

    /// Returns the messages among `numbers` that have a key, in ascending order.
    pub fn within(&self, numbers: Range<u64>) -> impl Iterator<Item = (u64, &Uniqueness)> {
        let Range { start, end } = numbers;
        let slots = self.blocks.range(start / CHUNK..).flat_map(move |(block, slots)| {
            let first = block * CHUNK;
            let skipped = slots.partition_point(|slot| first + u64::from(slot.offset) < start);
            slots
                .range(skipped..)
                .map(move |slot| (first + u64::from(slot.offset), &slot.uniqueness))
        });
        slots.take_while(move |(number, _)| *number < end)
    }

    pub(crate) fn memory_bytes(&self) -> u64 {
        self.count() * KEY_BYTES + self.older.len() as u64 * COPY_BYTES
    }

    /// Adds the key of a message, unless that message has one already.
    pub(crate) fn insert(&mut self, number: u64, uniqueness: Uniqueness) {
        let (block, offset) = split(number);
        let slots = self.blocks.entry(block).or_default();
        let Err(at) = search(slots, offset) else { return };
        if slots.len() == slots.capacity() {
            // Grow by half instead of doubling, so that unused slots add little memory to each key.
            let unused = usize::try_from(CHUNK).expect("a block is small") - slots.len();
            slots.reserve_exact((slots.len() / 2 + 1).min(unused));
        }
        let offset = u16::try_from(offset).expect("a block is small");
        slots.insert(at, Slot { offset, uniqueness });

        let key = uniqueness.key;
        let tag = self.tag(key);
        match self.newest_with(key) {
            None => self.newest.insert(tag, Number::new(number)),
            Some(newest) if newest > number => {
                self.older.insert((key, number));
            }
            Some(former) => {
                self.newest.insert(tag, Number::new(number));
                self.newest.remove(tag, Number::new(former));
                self.older.insert((key, former));
            }
        }
    }

    /// Removes the key of a message, if it has one.
    #[inline]
    pub(crate) fn remove(&mut self, number: u64) {
        if !self.is_empty() {
            self.remove_slot(number);
        }
    }

    /// Removes the keys of all messages below `end`.
    pub(crate) fn remove_below(&mut self, end: u64) {
        if self.is_empty() {
            return;
        }
        if self.within(end..u64::MAX).next().is_none() {
            *self = UniqueKeys { secret: self.secret, ..UniqueKeys::default() };
            return;
        }

        loop {
            let Some((first, _)) = self.within(0..end).next() else { return };
            self.remove_slot(first);
        }
    }

    #[inline(never)]
    fn remove_slot(&mut self, number: u64) {
        let (block, offset) = split(number);
        let Some(slots) = self.blocks.get_mut(&block) else { return };
        let Some(slot) = search(slots, offset).ok().and_then(|at| slots.remove(at)) else { return };
        if slots.is_empty() {
            self.blocks.remove(&block);
        } else if slots.len() * 5 < slots.capacity() * 3 {
            slots.shrink_to_fit();
        }

        let key = slot.uniqueness.key;
        if self.older.remove(&(key, number)) {
            return;
        }
        let tag = self.tag(key);
        let next = self.older_than(key, number).next();
        if let Some(next) = next {
            self.older.remove(&(key, next));
            self.newest.insert(tag, Number::new(next));
        }
        self.newest.remove(tag, Number::new(number));
    }

    fn newest_with(&self, key: UniqueKey) -> Option<u64> {
        let has_key = |number: Number| self.get(number.get()).is_some_and(|found| found.key == key);
        self.newest.find(self.tag(key), has_key).map(Number::get)
    }

    /// Mixes a key with the secret into the 32 bits that the index uses.
    fn tag(&self, key: UniqueKey) -> u32 {
        let mixed = u128::from_le_bytes(key.0) ^ u128::from_le_bytes(self.secret);
        let product = (mixed >> 64) * (mixed & u128::from(u64::MAX));
        let folded = (product ^ (product >> 64)) >> 32;
        u32::try_from(folded & u128::from(u32::MAX)).expect("it was masked")
    }
}

/// Searches a block like `binary_search`. Messages mostly arrive and leave in order, so it tries
/// both ends first.
#[inline]
fn search(slots: &VecDeque<Slot>, offset: usize) -> Result<usize, usize> {
    let offset_of = |slot: &Slot| usize::from(slot.offset);
    if slots.back().is_none_or(|last| offset_of(last) < offset) {
        return Err(slots.len());
    }
    if offset_of(&slots[0]) == offset {
        return Ok(0);
    }
    slots.binary_search_by_key(&offset, offset_of)
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn uniqueness(name: u8) -> Uniqueness {
        let key = UniqueKey::of(&name.to_string()).unwrap();
        Uniqueness { key, id: MessageId([name; 16]) }
    }

    #[test]
    fn the_hash_of_a_key_is_pinned() {
        assert_eq!(UniqueKey::of(""), None);
        let hash = u128::from_le_bytes(UniqueKey::of("customer-7").unwrap().0);
        assert_eq!(hash, 0x3cf8_37ad_ed03_05b4_7d88_aa76_7813_f734);
    }

    proptest! {
        #[test]
        fn agrees_with_a_plain_map(
            steps in prop::collection::vec((0..10_u8, 0..40_u64, 0..5_u8), 0..120),
        ) {
            let mut keys = UniqueKeys::default();
            let mut plain = BTreeMap::new();
            for (action, number, name) in steps {
                let number = number * 100;
                match action {
                    0 => {
                        keys.remove_below(number);
                        plain = plain.split_off(&number);
                    }
                    1..=3 => {
                        keys.remove(number);
                        plain.remove(&number);
                    }
                    _ => {
                        keys.insert(number, uniqueness(name));
                        plain.entry(number).or_insert(uniqueness(name));
                    }
                }

                prop_assert_eq!(keys.count(), plain.len() as u64);
                let expected = plain.range(number..3_000.max(number)).map(|(at, it)| (*at, it));
                prop_assert!(keys.within(number..3_000).eq(expected));
                for key in (0..5).map(|name| uniqueness(name).key) {
                    let expected = plain.iter().rev().filter(|(_, found)| found.key == key);
                    prop_assert!(keys.numbers(key).eq(expected.map(|(at, _)| *at)));
                }
            }
        }
    }
}
