//! [`Removal`] removes messages from blocks.
//!
//! A block is deleted with its last message. Until then, a bitmap marks its removed messages. Once
//! most are removed, the block is rewritten with the rest, so that a few old messages do not hold
//! the space of many. With lanes, all blocks of a backlog become sparse at the same time, so a
//! checkpoint rewrites only a limited amount, plus the blocks that are nearly empty.

use std::collections::BTreeMap;

use heed::RwTxn;

use super::block::{BLOCK_BYTES, Block, BlockBuilder};
use super::checkpoint::{RemovedRange, put_block};
use super::environment::{Environment, put_sealed, unseal};
use super::pinned::PinKey;
use super::{Location, MessageKey, StoreError};

/// A block is rewritten when fewer than one in this many of its bytes are in use.
const SPARSE: usize = 4;

/// The bytes of messages that one checkpoint rewrites at the [`SPARSE`] threshold. Its last
/// transaction holds them in memory.
const REWRITTEN_BYTES: usize = 8 << 20;

/// The threshold that replaces [`SPARSE`] after [`REWRITTEN_BYTES`].
const NEARLY_EMPTY: usize = 32;

/// A block below this size is not worth rewriting.
const SMALL: usize = BLOCK_BYTES / 8;

pub(super) struct Removal<'a, 'txn> {
    environment: &'a Environment,
    txn: &'a mut RwTxn<'txn>,
    open: Option<OpenBlock>,
    /// Bytes of removed messages that were in the journal.
    in_journal: BTreeMap<PinKey, u64>,
    rewritten_bytes: usize,
}

/// A block that messages are being taken out of.
struct OpenBlock {
    first: MessageKey,
    end: u64,
    removed: RemovedMap,
    /// Where its messages are, if they are in the journal.
    locations: Vec<Location>,
    changed: bool,
}

impl<'a, 'txn> Removal<'a, 'txn> {
    pub(super) fn new(environment: &'a Environment, txn: &'a mut RwTxn<'txn>) -> Self {
        Self { environment, txn, open: None, in_journal: BTreeMap::new(), rewritten_bytes: 0 }
    }

    /// Removes the messages of these ranges, which may overlap. Returns the removed bytes of each
    /// pinned range.
    pub(super) fn remove(
        mut self,
        runs: &mut [RemovedRange],
    ) -> Result<BTreeMap<PinKey, u64>, StoreError> {
        runs.sort_unstable_by_key(|run| (run.queue, run.space, run.numbers.start));
        for run in runs {
            let mut key =
                MessageKey { queue: run.queue, space: run.space, number: run.numbers.start };
            while key.number < run.numbers.end {
                let block = match self.block_at(key) {
                    // Its messages are unknown, so the block stays until its queue is dropped.
                    Err(StoreError::CorruptBlock(_)) => {
                        match self.environment.next_block_key(self.txn, key)? {
                            Some(next) if next.is_same_space(key) => {
                                key = next;
                                continue;
                            }
                            _ => break,
                        }
                    }
                    block => block?,
                };
                let Some(block) = block else { break };
                if block.first.number >= run.numbers.end {
                    break;
                }

                let from = key.number.max(block.first.number);
                let to = run.numbers.end.min(block.end);
                let in_journal = block.in_journal(from..to);
                block.changed |= block.removed.set(block.first.number, from..to);
                key.number = block.end;
                for location in in_journal {
                    *self.in_journal.entry(PinKey::of(location.segment, key)).or_default() +=
                        u64::from(location.len);
                }
            }
        }
        self.close()?;
        Ok(self.in_journal)
    }

    /// Opens the block that holds `key`, or else the next one in the same number space.
    fn block_at(&mut self, key: MessageKey) -> Result<Option<&mut OpenBlock>, StoreError> {
        let is_open = self.open.as_ref().is_some_and(|block| {
            // Ranges are sorted, so an open block that starts after `key` is the next one.
            block.first.is_same_space(key) && key.number < block.end
        });
        if !is_open {
            self.close()?;
            self.open = self.find(key)?;
        }
        Ok(self.open.as_mut())
    }

    /// Loads the block at or after `key`, with its bitmap of removed messages.
    fn find(&self, key: MessageKey) -> Result<Option<OpenBlock>, StoreError> {
        let Some(block) = self.environment.block_from(self.txn, key)? else {
            return Ok(None);
        };
        let removed = match self.environment.removed_of(self.txn, &block)? {
            Some(bits) => RemovedMap(bits.to_vec()),
            None => RemovedMap::of_gaps(&block),
        };
        let first = block.first();
        let end = block.end();
        let locations = block.locations();
        Ok(Some(OpenBlock { first, end, removed, locations, changed: false }))
    }

    /// Writes the changes to the open block: deletes it, rewrites it, or updates its bitmap.
    fn close(&mut self) -> Result<(), StoreError> {
        let Some(open) = self.open.take().filter(|open| open.changed) else {
            return Ok(());
        };
        let environment = self.environment;
        let fail = |error| environment.fail(error);
        let key = open.first.to_bytes();
        if open.removed.is_full(open.first.number..open.end) {
            environment.messages.delete(self.txn, &key).map_err(fail)?;
            environment.removed.delete(self.txn, &key).map_err(fail)?;
            return Ok(());
        }

        let block = environment.block_from(self.txn, open.first)?.expect("the block was just read");
        let left: usize = (0..block.count())
            .filter(|index| !open.removed.holds(*index))
            .map(|index| block.len_at(index))
            .sum();
        let sparse = if self.rewritten_bytes < REWRITTEN_BYTES { SPARSE } else { NEARLY_EMPTY };
        if block.payload_bytes() < SMALL || left * sparse >= block.payload_bytes() {
            return put_sealed(environment.removed, self.txn, &key, &open.removed.0).map_err(fail);
        }
        let Some(rewritten) = rewritten(&block, &open.removed) else {
            return put_sealed(environment.removed, self.txn, &key, &open.removed.0).map_err(fail);
        };

        environment.messages.delete(self.txn, &key).map_err(fail)?;
        environment.removed.delete(self.txn, &key).map_err(fail)?;
        self.rewritten_bytes += left;
        for block in &rewritten {
            put_block(environment, self.txn, block)?;
        }
        Ok(())
    }
}

impl OpenBlock {
    /// Returns the journal locations of those `numbers` that are not removed yet.
    fn in_journal(&self, numbers: std::ops::Range<u64>) -> Vec<Location> {
        let numbers = if self.locations.is_empty() { 0..0 } else { numbers };
        let indexes = numbers.map(|number| {
            u32::try_from(number - self.first.number).expect("a number inside the block")
        });
        indexes
            .filter(|index| !self.removed.holds(*index))
            .map(|index| self.locations[index as usize])
            .collect()
    }
}

/// Builds new blocks from the remaining messages. Returns `None` if one of them is damaged, so that
/// the block stays unchanged.
fn rewritten(block: &Block<'_>, removed: &RemovedMap) -> Option<Vec<BlockBuilder>> {
    let mut blocks = Vec::new();
    let mut builder = BlockBuilder::new();
    for index in (0..block.count()).filter(|index| !removed.holds(*index)) {
        let key = block.first().at(block.first().number + u64::from(index));
        let Some(payload) = block.get(key.number).ok()? else { continue };
        if !builder.fits_as(block.has_locations(), key, payload.len()) {
            blocks.push(std::mem::replace(&mut builder, BlockBuilder::new()));
        }
        builder.push_as(block.has_locations(), key, &payload);
    }
    blocks.push(builder);
    blocks.retain(|block| !block.is_empty());
    Some(blocks)
}

/// One bit per number of a block, set when it has no message any more.
#[derive(Debug, Clone, PartialEq, Eq)]
struct RemovedMap(Vec<u8>);

impl RemovedMap {
    /// Gaps count as removed, so that a block without messages is known by a full map.
    fn of_gaps(block: &Block<'_>) -> Self {
        let bytes = usize::try_from(block.count().div_ceil(8)).expect("usize holds a u32");
        let mut map = Self(vec![0; bytes]);
        // A flipped bit can make a message look like a gap.
        let is_gap = |index: &u32| {
            block.len_at(*index) == 0
                && block.verified(*index).is_none_or(|payload| payload.is_empty())
        };
        for index in (0..block.count()).filter(is_gap) {
            map.set_index(index);
        }
        map
    }

    /// Sets the bits of these numbers, and returns whether any bit changed.
    fn set(&mut self, first: u64, numbers: std::ops::Range<u64>) -> bool {
        let mut changed = false;
        for number in numbers {
            let index = u32::try_from(number - first).expect("a number inside the block");
            changed |= !self.holds(index);
            self.set_index(index);
        }
        changed
    }

    fn set_index(&mut self, index: u32) {
        let at = usize::try_from(index / 8).expect("usize holds a u32");
        self.0[at] |= 1 << (index % 8);
    }

    fn holds(&self, index: u32) -> bool {
        is_removed(&self.0, index)
    }

    fn is_full(&self, numbers: std::ops::Range<u64>) -> bool {
        let count = u32::try_from(numbers.end - numbers.start).expect("a block's count is a u32");
        (0..count).all(|index| self.holds(index))
    }
}

/// Reads a row of the table `removed`.
pub(super) fn is_removed(bits: &[u8], index: u32) -> bool {
    let at = usize::try_from(index / 8).expect("usize holds a u32");
    bits.get(at).is_some_and(|byte| byte & (1 << (index % 8)) != 0)
}

impl Environment {
    /// Returns the block that holds `key`, or else the next one in the same number space.
    pub(super) fn block_from<'txn>(
        &self,
        txn: &'txn heed::RoTxn<'_>,
        key: MessageKey,
    ) -> Result<Option<Block<'txn>>, StoreError> {
        let fail = |error| self.fail(error);
        let bytes = key.to_bytes();
        let before = self.messages.get_lower_than_or_equal_to(txn, &bytes).map_err(fail)?;
        if let Some(block) =
            parse_in_same_space(key, before)?.filter(|block| key.number < block.end())
        {
            return Ok(Some(block));
        }
        let behind = self.messages.get_greater_than(txn, &bytes).map_err(fail)?;
        parse_in_same_space(key, behind)
    }

    /// Returns the key of the next block, in any number space.
    pub(super) fn next_block_key(
        &self,
        txn: &heed::RoTxn<'_>,
        key: MessageKey,
    ) -> Result<Option<MessageKey>, StoreError> {
        let behind = self
            .messages
            .get_greater_than(txn, &key.to_bytes())
            .map_err(|error| self.fail(error))?;
        Ok(behind.and_then(|(first, _)| MessageKey::from_bytes(first)))
    }

    /// Returns the bitmap of a block's removed messages, or `None` if it is absent or damaged.
    /// Damage is harmless, because removed messages are never requested.
    pub(super) fn removed_of<'txn>(
        &self,
        txn: &'txn heed::RoTxn<'_>,
        block: &Block<'_>,
    ) -> Result<Option<&'txn [u8]>, StoreError> {
        let key = block.first().to_bytes();
        let sealed = self.removed.get(txn, &key).map_err(|error| self.fail(error))?;
        let bytes = usize::try_from(block.count().div_ceil(8)).expect("usize holds a u32");
        Ok(sealed.and_then(|sealed| unseal(&key, sealed)).filter(|bits| bits.len() == bytes))
    }
}

/// Parses a block that a lookup found, if it is in the same number space as `key`.
fn parse_in_same_space<'txn>(
    key: MessageKey,
    found: Option<(&'txn [u8], &'txn [u8])>,
) -> Result<Option<Block<'txn>>, StoreError> {
    let Some((first, value)) = found else {
        return Ok(None);
    };
    let corrupt = || StoreError::CorruptRow { table: "messages", key: first.to_vec() };
    let first = MessageKey::from_bytes(first).ok_or_else(corrupt)?;
    first.is_same_space(key).then(|| Block::parse(first, value)).transpose()
}
