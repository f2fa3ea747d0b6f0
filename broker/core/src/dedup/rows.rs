//! Saves and loads idempotency keys as [packed rows](crate::encoding::packed_rows). It also loads
//! the single rows of older formats, which the next checkpoint replaces.

use super::block::{Base, Block, decode_key};
use super::{Address, Dedup, Remembered};
use crate::encoding::codec::{DecodeError, Decoder};
use crate::encoding::packed_rows::{BLOCK_SLOTS, BlockChange, Segment};
use crate::encoding::row::{self, QueueRow, RowChange};
use crate::ids::{QueueId, Seq};

impl Dedup {
    pub(crate) fn is_dirty(&self) -> bool {
        !self.dirty.is_empty()
    }

    /// Returns the memory that the store needs to replace the single rows in one transaction.
    pub(crate) fn packing_bytes(&self) -> u64 {
        if !self.has_single_rows {
            return 0;
        }
        self.blocks.iter().map(|block| block.unsaved.segment().len() as u64).sum()
    }

    /// Appends the changes since the last checkpoint as packed rows, which replace any single rows.
    pub(crate) fn take_packed_rows(&mut self, queue: QueueId, rows: &mut Vec<RowChange>) {
        if std::mem::take(&mut self.has_single_rows) {
            rows.push(row::delete_all(queue, QueueRow::IdempotencyKey));
        }

        for at in &self.dirty {
            let block = &mut self.blocks[*at];
            let change = match block.live {
                0 => BlockChange::cleared(),
                _ => std::mem::take(&mut block.unsaved),
            };
            let removed = || block.removed(self.open == Some(*at));
            change.write(queue, QueueRow::KeyBlock, block.number, removed, rows);
        }
        self.recycle_empty_blocks();
    }

    pub(crate) fn load_single(&mut self, key: &str, remembered: Remembered) {
        self.unsorted.push((key.into(), remembered));
    }

    /// Loads a segment. Segments load in order of arrival, so the last copy of a key wins.
    pub(crate) fn load_segment(
        &mut self,
        segment: &Segment,
        from: &mut Decoder<'_>,
    ) -> Result<(), DecodeError> {
        let base = Base::decode(from)?;
        let open = self.open.filter(|open| self.blocks[*open].number == segment.block);
        let block = open.unwrap_or_else(|| self.open_block(segment.block, base));
        if self.blocks[block].base != base || self.blocks[block].len() > segment.first {
            return Err(DecodeError::Invalid { field: "key block", value: segment.block });
        }

        for slot in segment.first..BLOCK_SLOTS {
            if from.is_empty() {
                break;
            }
            let (key, relative) = decode_key(from)?;
            if segment.removed.has(slot) {
                continue;
            }

            let hash = self.hash(key);
            let former = self.find(hash);
            // Inserting first keeps the block from becoming empty.
            self.insert(Address::new(block, slot), key, hash, relative);
            if let Some(former) = former {
                self.forget(former);
            }
        }
        Ok(())
    }

    /// Keeps a block's number from being reused while the store has tombstones for it.
    pub(crate) fn load_tombstones(&mut self, block: u64) {
        self.next_number = self.next_number.max(block.saturating_add(1));
    }

    /// Finishes loading. `next_seq` is the queue's next position.
    pub(crate) fn loaded(&mut self, next_seq: Seq) {
        // New keys start a new block, because the last slots of a loaded one may have tombstones.
        self.open = None;
        let empty = (0..self.blocks.len()).filter(|at| self.blocks[*at].live == 0);
        self.dirty.extend(empty);

        let mut keys = std::mem::take(&mut self.unsorted);
        if keys.is_empty() {
            return;
        }
        keys.sort_unstable_by_key(|(_, remembered)| (remembered.until, remembered.seq));
        for (key, remembered) in keys {
            self.record(&key, remembered, next_seq);
        }
        self.has_single_rows = true;
    }

    fn recycle_empty_blocks(&mut self) {
        for at in std::mem::take(&mut self.dirty) {
            if self.blocks[at].live == 0 {
                self.blocks[at] = Block::default();
                self.unused.push(at);
            }
        }
        if self.is_empty() {
            self.blocks = Vec::new();
            self.unused = Vec::new();
        }
    }
}
