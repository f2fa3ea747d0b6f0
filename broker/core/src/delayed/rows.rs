//! Saves and loads delayed messages as [packed rows](crate::encoding::packed_rows).
//!
//! Each message of a segment has its slot, its due time, and the length-prefixed value of its
//! single row without the version byte.

use std::collections::BTreeMap;

use super::{Arrivals, Delayed, DelayedKey, DelayedMessage};
use crate::encoding::codec::{DecodeError, Decoder, put_bytes, put_varint};
use crate::encoding::packed_rows::{BLOCK_SLOTS, BlockChange, Segment};
use crate::encoding::row::{self, QueueRow, RowChange};
use crate::ids::QueueId;
use crate::messages::unique_keys::Uniqueness;
use crate::messages::{CHUNK, split};

/// One checkpoint rewrites sparse blocks of a queue until it has copied this many messages.
const REWRITTEN_MAX: usize = 16_384;

/// How much longer a message is in a packed row than in memory.
const ROW_OVERHEAD_BYTES: u64 = 20;

/// The changes to a queue's packed rows since the last checkpoint.
#[derive(Debug, Clone, Default)]
pub(super) struct Unsaved {
    blocks: BTreeMap<u64, BlockChange>,
    scratch: Vec<u8>,
}

impl Unsaved {
    pub(super) fn add(
        &mut self,
        key: DelayedKey,
        message: DelayedMessage,
        delay_key: &str,
        uniqueness: Option<&Uniqueness>,
    ) {
        self.scratch.clear();
        message.encode(delay_key, uniqueness, &mut self.scratch);

        let (block, slot) = split(key.number);
        let out = self.blocks.entry(block).or_default().append(slot);
        put_varint(out, slot as u64);
        put_varint(out, key.due);
        put_bytes(out, &self.scratch);
    }

    pub(super) fn remove(&mut self, number: u64, empties_block: bool) {
        let change = self.blocks.entry(number / CHUNK).or_default();
        if empties_block {
            *change = BlockChange::cleared();
        } else {
            change.has_removals = true;
        }
    }
}

/// Indexes messages by number while their packed rows are loaded.
///
/// The rows arrive block by block, so it sorts one block at a time. Sorting all messages at the end
/// would nearly double the memory that a restart needs.
#[derive(Debug, Clone, Default)]
pub(super) struct Loading {
    arrivals: Arrivals,
    /// The number of messages in `arrivals`.
    indexed: u64,
    /// The number after the highest one in `arrivals`.
    next: u64,
    /// The messages of the current block.
    keys: Vec<DelayedKey>,
}

impl Loading {
    fn add(&mut self, key: DelayedKey) {
        if self.keys.first().is_some_and(|first| first.number / CHUNK != key.number / CHUNK) {
            self.index_block();
        }
        self.keys.push(key);
    }

    /// Indexes the current block, except for messages that are repeated or out of order.
    fn index_block(&mut self) {
        self.keys.sort_unstable_by_key(|key| key.number);
        for key in self.keys.drain(..) {
            if key.number >= self.next {
                self.arrivals.push(key);
                self.indexed += 1;
                self.next = key.number.saturating_add(1);
            }
        }
    }
}

impl Delayed {
    /// Whether the store has packed rows that the next checkpoint only needs to amend.
    pub(crate) fn has_packed_rows(&self) -> bool {
        self.unsaved.is_some()
    }

    /// Makes the next call of [`Delayed::take_packed_rows`] replace all rows.
    pub(crate) fn discard_packed_rows(&mut self) {
        self.has_discarded_rows |= self.unsaved.take().is_some();
    }

    /// Whether the store has no packed rows, so that a checkpoint may write either layout.
    pub(crate) fn has_only_single_rows(&self) -> bool {
        self.unsaved.is_none() && !self.has_discarded_rows
    }

    /// Estimates the memory that a checkpoint needs to pack all rows: for the rows, and for the
    /// store's copy of them.
    pub(crate) fn packing_bytes(&self) -> u64 {
        let key_bytes = self.unique_keys.count() * Uniqueness::BYTES;
        2 * (self.messages.memory_bytes() + key_bytes + self.count * ROW_OVERHEAD_BYTES)
    }

    /// Appends the changes since the last checkpoint as packed rows, which replace any single rows.
    /// `next` is the number that the queue's next delayed message gets.
    pub(crate) fn take_packed_rows(
        &mut self,
        queue: QueueId,
        next: u64,
        rows: &mut Vec<RowChange>,
    ) {
        let mut unsaved = self.unsaved.replace(Unsaved::default()).unwrap_or_else(|| {
            rows.push(row::delete_all(queue, QueueRow::Delayed));
            rows.push(row::delete_all(queue, QueueRow::DelayedBlock));
            self.encode_all()
        });
        let (open, used) = split(next);
        self.rewrite_sparse_blocks(&mut unsaved, open);

        for (block, change) in unsaved.blocks {
            let live = self.arrivals.live(block);
            let slots = 0..if block == open { used } else { BLOCK_SLOTS };
            let removed = || slots.filter(|slot| !live.has(*slot)).collect();
            change.write(queue, QueueRow::DelayedBlock, block, removed, rows);
        }
    }

    pub(crate) fn load_segment(
        &mut self,
        segment: &Segment,
        from: &mut Decoder<'_>,
    ) -> Result<(), DecodeError> {
        self.unsaved.get_or_insert_default();
        read_segment(segment, from, |key, message| {
            self.decode(key, &mut Decoder::new(message))?;
            self.loading.get_or_insert_default().add(key);
            Ok(())
        })
    }

    /// Finishes loading by indexing the messages by number.
    pub(crate) fn loaded(&mut self) {
        let mut loading = self.loading.take().map(|loading| *loading).unwrap_or_default();
        loading.index_block();
        if loading.indexed == self.count {
            self.arrivals = loading.arrivals;
        } else {
            self.index_all();
        }
    }

    /// Indexes messages that were loaded in any order, as from single rows or after a repair.
    fn index_all(&mut self) {
        let mut keys = Vec::with_capacity(usize::try_from(self.count).unwrap_or(0));
        keys.extend(self.messages.since(DelayedKey::FIRST).map(|(key, _)| key));
        keys.sort_unstable_by_key(|key| key.number);

        self.arrivals = Arrivals::default();
        let mut last = None;
        for key in keys {
            // A repair may recover rows of different checkpoints that have the same message.
            if last.replace(key.number) == Some(key.number) {
                self.remove_duplicate(key);
            } else {
                self.arrivals.push(key);
            }
        }
    }

    fn remove_duplicate(&mut self, key: DelayedKey) {
        if let Some(size) = self.messages.remove(key, |bytes| DelayedMessage::unpack(bytes).0.size)
        {
            self.count -= 1;
            self.bytes -= u64::from(size);
        }
    }

    fn encode_all(&self) -> Unsaved {
        let mut unsaved = Unsaved::default();
        for (key, bytes) in self.messages.since(DelayedKey::FIRST) {
            let (message, delay_key) = DelayedMessage::unpack(bytes);
            unsaved.add(key, message, delay_key, self.unique_keys.get(key.number));
        }
        unsaved
    }

    /// Rewrites the changed blocks below `open` that are sparse, so that a few long delays do not
    /// keep the rows of their neighbours alive.
    fn rewrite_sparse_blocks(&mut self, unsaved: &mut Unsaved, open: u64) {
        let changed: Vec<_> = unsaved.blocks.range(..open).map(|(block, _)| *block).collect();
        let mut rewritten = 0;
        for block in changed {
            if rewritten >= REWRITTEN_MAX {
                return;
            }
            let Some(keys) = self.arrivals.thin(block) else { continue };

            rewritten += keys.len();
            unsaved.blocks.insert(block, BlockChange::cleared());
            for key in keys {
                let bytes = self.messages.get(key).expect("both indexes have the same messages");
                let (message, delay_key) = DelayedMessage::unpack(bytes);
                unsaved.add(key, message, delay_key, self.unique_keys.get(key.number));
            }
        }
    }
}

/// Calls `each` with the key and the encoding of every message that has no tombstone.
fn read_segment(
    segment: &Segment,
    from: &mut Decoder<'_>,
    mut each: impl FnMut(DelayedKey, &[u8]) -> Result<(), DecodeError>,
) -> Result<(), DecodeError> {
    while !from.is_empty() {
        let slot = from.varint()?;
        let Some(first) = segment.block.checked_mul(CHUNK).filter(|_| slot < CHUNK) else {
            return Err(DecodeError::Invalid { field: "slot of a delayed message", value: slot });
        };
        let key = DelayedKey { due: from.varint()?, number: first + slot };
        let message = from.bytes()?;
        if !segment.removed.has(split(key.number).1) {
            each(key, message)?;
        }
    }
    Ok(())
}
