//! Indexes delayed messages by number, that is in order of arrival, with up to 4 bytes for each.

use std::collections::BTreeMap;
use std::ops::Range;

use super::DelayedKey;
use crate::collections::column::Column;
use crate::collections::presence::Presence;
use crate::messages::{CHUNK, split};

/// A block is sparse when at most one in this many of its indexed messages is left.
const SPARSE: usize = 4;

/// Maps the numbers of delayed messages to their due times.
#[derive(Debug, Clone, Default)]
pub(super) struct Arrivals {
    /// The blocks that have messages.
    blocks: BTreeMap<u64, Box<Block>>,
}

#[derive(Debug, Clone, Default)]
struct Block {
    live: Presence,
    /// The slots that have a value in the columns.
    indexed: Presence,
    /// The high and low halves of the due times. The high ones are nearly always equal.
    dues: [Column; 2],
}

impl Block {
    fn push(&mut self, key: DelayedKey) {
        let (_, slot) = split(key.number);
        self.live.insert(slot);
        self.indexed.insert(slot);
        for (column, half) in self.dues.iter_mut().zip([key.due >> 32, key.due & 0xffff_ffff]) {
            column.push(u32::try_from(half).expect("it has 32 bits"));
        }
    }

    fn finish(&mut self) {
        self.dues.iter_mut().for_each(Column::finish);
    }
}

impl Arrivals {
    /// Adds a message whose number is higher than all before it.
    pub(super) fn push(&mut self, key: DelayedKey) {
        let (number, _) = split(key.number);
        if let Some(mut last) = self.blocks.last_entry().filter(|last| *last.key() < number) {
            last.get_mut().finish();
        }
        self.blocks.entry(number).or_default().push(key);
    }

    /// Removes a message, and returns whether its block is now empty.
    pub(super) fn remove(&mut self, number: u64) -> bool {
        let (number, slot) = split(number);
        let Some(block) = self.blocks.get_mut(&number) else { return true };
        block.live.remove(slot);

        let is_empty = block.live.next(0).is_none();
        if is_empty {
            self.blocks.remove(&number);
        }
        is_empty
    }

    pub(super) fn get(&self, number: u64) -> Option<DelayedKey> {
        let (block, slot) = split(number);
        let block = self.blocks.get(&block).filter(|block| block.live.has(slot))?;
        let at = block.indexed.rank(slot);
        let [high, low] = block.dues.each_ref().map(|column| u64::from(column.get(at)));
        Some(DelayedKey { due: high << 32 | low, number })
    }

    /// Returns the numbers of all messages, as ascending ranges.
    pub(super) fn numbers(&self) -> impl Iterator<Item = Range<u64>> {
        self.blocks.iter().flat_map(|(number, block)| block.live.seqs(*number))
    }

    /// Returns the slots of a block that have a message.
    pub(super) fn live(&self, block: u64) -> Presence {
        self.blocks.get(&block).map(|block| block.live).unwrap_or_default()
    }

    /// Returns the newest block that starts below the message number `end`.
    pub(super) fn block_before(&self, end: u64) -> Option<u64> {
        self.blocks.range(..end.div_ceil(CHUNK)).next_back().map(|(number, _)| *number)
    }

    /// If a block is sparse, frees the due times of its removed messages and returns the others.
    /// The block must not get further messages.
    pub(super) fn thin(&mut self, number: u64) -> Option<Vec<DelayedKey>> {
        let block = self.blocks.get(&number)?;
        if block.live.count() * SPARSE > block.indexed.count() {
            return None;
        }

        let numbers = block.live.seqs(number).flatten();
        let keys: Vec<_> = numbers.filter_map(|number| self.get(number)).collect();
        let mut thinned = Box::<Block>::default();
        for key in &keys {
            thinned.push(*key);
        }
        thinned.finish();
        self.blocks.insert(number, thinned);
        Some(keys)
    }
}
