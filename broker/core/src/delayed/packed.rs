//! [`Packed`]: a sorted map from [`DelayedKey`] to a few bytes, which takes little more memory than
//! those bytes.
//!
//! Adjacent records share one buffer, a block. Each record stores its key as two deltas from the
//! block's base, followed by an opaque value. `delayed/mod.rs` interprets the values.

use std::collections::BTreeMap;
use std::ops::Range;

use super::DelayedKey;
use crate::encoding::codec::{Decoder, put_bytes, put_varint};

/// The size above which a block is split. A search reads half a block on average.
const BLOCK_BYTES: usize = 512;

/// The memory that a block takes besides its records.
const BLOCK_OVERHEAD_BYTES: usize = 140;

/// A sorted map from [`DelayedKey`] to bytes.
#[derive(Debug, Clone, Default)]
pub(crate) struct Packed {
    /// No block is empty. Each one's key is at most its first record's, and above all keys of the
    /// block before it.
    blocks: BTreeMap<DelayedKey, Block>,
    /// The total length of all blocks.
    bytes: usize,
}

#[derive(Debug, Clone)]
struct Block {
    base: DelayedKey,
    /// An upper bound for the keys of the block.
    last: DelayedKey,
    bytes: Vec<u8>,
}

struct Record<'a> {
    key: DelayedKey,
    value: &'a [u8],
    /// Its byte range in the block.
    place: Range<usize>,
}

impl Packed {
    /// Returns the entries from `from` on, in order.
    pub(crate) fn since(&self, from: DelayedKey) -> impl Iterator<Item = (DelayedKey, &[u8])> {
        let start = self.blocks.range(..=from).next_back().map_or(from, |(start, _)| *start);
        let records = self.blocks.range(start..).flat_map(|(_, block)| block.records());
        records.skip_while(move |record| record.key < from).map(|record| (record.key, record.value))
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.blocks.is_empty()
    }

    pub(crate) fn memory_bytes(&self) -> u64 {
        (self.bytes + self.blocks.len() * BLOCK_OVERHEAD_BYTES) as u64
    }

    pub(crate) fn first(&self) -> Option<DelayedKey> {
        Some(self.blocks.first_key_value()?.1.records().next()?.key)
    }

    pub(crate) fn get(&self, key: DelayedKey) -> Option<&[u8]> {
        Some(self.blocks.range(..=key).next_back()?.1.find(key)?.value)
    }

    /// Adds an entry with a new key.
    pub(crate) fn insert(&mut self, key: DelayedKey, value: &[u8]) {
        if self.blocks.first_key_value().is_none_or(|(start, _)| key < *start) {
            let first = self.blocks.pop_first().map_or_else(|| Block::new(key), |(_, block)| block);
            self.blocks.insert(key, first);
        }
        let (_, block) = self
            .blocks
            .range_mut(..=key)
            .next_back()
            .expect("the first block begins at the key or before it");
        self.bytes -= block.bytes.len();
        block.insert(key, value);
        let half = if block.bytes.len() > BLOCK_BYTES { block.split() } else { None };
        self.bytes += block.bytes.len();

        if let Some(half) = half {
            self.bytes += half.bytes.len();
            self.blocks.insert(half.base, half);
        }
    }

    /// Removes an entry, and returns the result of `read` on its value.
    pub(crate) fn remove<T>(
        &mut self,
        key: DelayedKey,
        read: impl FnOnce(&[u8]) -> T,
    ) -> Option<T> {
        let (&start, block) = self.blocks.range_mut(..=key).next_back()?;
        let Record { value, place, .. } = block.find(key)?;
        let removed = read(value);
        self.bytes -= place.len();
        block.bytes.drain(place);
        if block.bytes.is_empty() {
            self.blocks.remove(&start);
        } else if block.bytes.len() < block.bytes.capacity() / 4 {
            block.bytes.shrink_to_fit();
        }
        Some(removed)
    }

    /// Removes the entries from `first` through `last`. It drops whole blocks without reading them.
    pub(crate) fn remove_range(&mut self, first: DelayedKey, last: DelayedKey) {
        let inside: Vec<_> = self
            .blocks
            .range(first..=last)
            .filter(|(_, block)| block.last <= last)
            .map(|(start, _)| *start)
            .collect();
        for start in inside {
            self.bytes -= self.blocks.remove(&start).map_or(0, |block| block.bytes.len());
        }
        let rest: Vec<_> =
            self.since(first).map(|(key, _)| key).take_while(|key| *key <= last).collect();
        for key in rest {
            self.remove(key, |_| ());
        }
    }
}

impl Block {
    fn new(base: DelayedKey) -> Block {
        Block { base, last: base, bytes: Vec::new() }
    }

    fn records(&self) -> impl Iterator<Item = Record<'_>> {
        let mut from = Decoder::new(&self.bytes);
        std::iter::from_fn(move || {
            let start = from.at();
            let due = add_difference(self.base.due, from.varint().ok()?);
            let number = add_difference(self.base.number, from.varint().ok()?);
            Some(Record {
                key: DelayedKey { due, number },
                value: from.bytes().ok()?,
                place: start..from.at(),
            })
        })
    }

    fn find(&self, key: DelayedKey) -> Option<Record<'_>> {
        self.records().find(|record| record.key >= key).filter(|record| record.key == key)
    }

    fn insert(&mut self, key: DelayedKey, value: &[u8]) {
        // Messages with the same delay arrive in order, and need no search.
        let next = if key >= self.last {
            None
        } else {
            self.records().find(|record| record.key > key).map(|record| record.place.start)
        };
        let end = self.bytes.len();

        // Grow by a fixed amount, because a doubled buffer would be half empty.
        if self.bytes.capacity() - end < value.len() + 16 {
            self.bytes.reserve_exact(value.len() + BLOCK_BYTES / 4);
        }
        put_varint(&mut self.bytes, difference(key.due, self.base.due));
        put_varint(&mut self.bytes, difference(key.number, self.base.number));
        put_bytes(&mut self.bytes, value);
        let length = self.bytes.len() - end;
        self.bytes[next.unwrap_or(end)..].rotate_right(length);
        self.last = self.last.max(key);
    }

    /// Moves the second half of the records to a new block. Returns `None` if no record starts in
    /// that half.
    fn split(&mut self) -> Option<Block> {
        let mut moving = self
            .records()
            .skip_while(|record| record.place.start < self.bytes.len() / 2)
            .peekable();
        let (mut half, at) =
            moving.peek().map(|first| (Block::new(first.key), first.place.start))?;
        moving.for_each(|record| half.insert(record.key, record.value));
        self.bytes.truncate(at);
        self.bytes.shrink_to_fit();
        self.last = half.base;
        Some(half)
    }
}

/// Returns `value - base` in zigzag encoding, so that a small difference is short in both
/// directions.
fn difference(value: u64, base: u64) -> u64 {
    let difference = value.wrapping_sub(base).cast_signed();
    (difference << 1 ^ difference >> 63).cast_unsigned()
}

fn add_difference(base: u64, zigzag: u64) -> u64 {
    base.wrapping_add((zigzag >> 1) ^ (zigzag & 1).wrapping_neg())
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn agrees_with_a_plain_map(
            steps in prop::collection::vec((prop_oneof![0..40_u64, any::<u64>()], prop_oneof![9 => 0..9_usize, 1 => 0..320_usize], 0..3_u8), 0..200),
        ) {
            let mut packed = Packed::default();
            let mut plain = BTreeMap::<DelayedKey, Vec<u8>>::new();
            for (number, (due, length, what)) in (0..).zip(steps) {
                let key = DelayedKey { due, number };
                let next = plain.range(key..).next().map(|(key, value)| (*key, value.clone()));
                prop_assert_eq!(packed.since(key).next().map(|(key, value)| (key, value.to_vec())), next.clone());
                prop_assert_eq!(packed.remove(key, <[u8]>::to_vec), None);
                if let Some((key, value)) = next.filter(|_| what == 0) {
                    prop_assert_eq!(packed.get(key), Some(&value[..]));
                    prop_assert_eq!(packed.remove(key, <[u8]>::to_vec), plain.remove(&key));
                } else {
                    let value = vec![number.to_le_bytes()[0]; length];
                    packed.insert(key, &value);
                    plain.insert(key, value);
                }
                prop_assert_eq!(packed.first(), plain.keys().next().copied());
            }
            prop_assert!(packed.since(DelayedKey::FIRST).eq(plain.iter().map(|(key, value)| (*key, &value[..]))));
        }
    }

    #[test]
    fn small_value_takes_at_most_16_bytes_in_any_insertion_order() {
        const COUNT: u64 = 20_000;
        let orders: [fn(u64) -> u64; 3] =
            [|number| number, |number| COUNT - number, |number| number * 7_919 % COUNT * 1_000];
        for due in orders {
            let mut packed = Packed::default();
            (0..COUNT).for_each(|number| {
                packed.insert(DelayedKey { due: 1_800_000_000_000 + due(number), number }, &[1])
            });
            let bytes: usize = packed
                .blocks
                .values()
                .map(|block| block.bytes.capacity() + 2 * size_of::<(DelayedKey, Block)>())
                .sum();
            assert!(bytes as u64 <= 16 * COUNT, "{bytes} bytes");
        }
    }
}
