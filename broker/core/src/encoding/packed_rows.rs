//! The append-only row layout that idempotency keys and delayed messages share.
//!
//! Items are numbered in order of arrival, and 1,024 consecutive ones form a block. A checkpoint
//! adds one *segment* row with the new items of a block. One *tombstone* row per block has a bit
//! for each removed item, and sorts before the segments. A block's rows are deleted with its last
//! item. So a checkpoint writes the same amount whatever the keys and due times are.

use crate::collections::presence::Presence;
use crate::encoding::codec::{DecodeError, Decoder};
use crate::encoding::row::{self, QueueRow, RowChange};
use crate::ids::QueueId;

/// The number of items in a block.
pub(crate) const BLOCK_SLOTS: usize = 1_024;
const _: () = assert!(BLOCK_SLOTS as u64 == crate::messages::CHUNK);

/// The changes to a block since the last checkpoint.
#[derive(Debug, Clone, Default)]
pub(crate) struct BlockChange {
    /// The tombstone row is out of date.
    pub(crate) has_removals: bool,
    /// The existing rows are obsolete.
    is_cleared: bool,
    /// The slot of the first item in `segment`.
    first: u16,
    segment: Vec<u8>,
}

impl BlockChange {
    /// Returns a change that deletes the block's rows.
    pub(crate) fn cleared() -> BlockChange {
        BlockChange { is_cleared: true, ..BlockChange::default() }
    }

    /// Returns the buffer to which the caller appends the item in `slot`.
    pub(crate) fn append(&mut self, slot: usize) -> &mut Vec<u8> {
        if self.segment.is_empty() {
            self.first = u16::try_from(slot).expect("a block is small");
        }
        &mut self.segment
    }

    pub(crate) fn segment(&self) -> &[u8] {
        &self.segment
    }

    /// Appends the row changes. `removed` returns all tombstones of the block.
    pub(crate) fn write(
        self,
        queue: QueueId,
        kind: QueueRow,
        block: u64,
        removed: impl FnOnce() -> Presence,
        rows: &mut Vec<RowChange>,
    ) {
        let mut key = row::keyed(queue, kind, &block.to_be_bytes());
        if self.is_cleared {
            rows.push(RowChange::DeletePrefix { prefix: key.clone() });
        }
        if self.has_removals {
            rows.push(RowChange::Put { key: key.clone(), value: removed().encode() });
        }
        if !self.segment.is_empty() {
            key.extend_from_slice(&self.first.to_be_bytes());
            rows.push(RowChange::Put { key, value: self.segment });
        }
    }
}

/// The position of a segment row, and the tombstones of its block.
#[derive(Debug)]
pub(crate) struct Segment {
    pub(crate) block: u64,
    pub(crate) first: usize,
    pub(crate) removed: Presence,
}

/// A packed row whose key has been read.
#[derive(Debug)]
pub(crate) enum PackedRow {
    Tombstones { block: u64 },
    Segment(Segment),
}

/// Pairs segments with their tombstones while rows are read in key order.
#[derive(Debug, Clone, Default)]
pub(crate) struct PackedReader {
    block: Option<(QueueId, QueueRow, u64)>,
    removed: Presence,
}

impl PackedReader {
    /// Reads the rest of a row's key, and the value if it holds tombstones.
    pub(crate) fn read(
        &mut self,
        queue: QueueId,
        kind: QueueRow,
        key: &mut Decoder<'_>,
        value: &mut Decoder<'_>,
    ) -> Result<PackedRow, DecodeError> {
        let block = u64::from_be_bytes(key.array()?);
        if self.block != Some((queue, kind, block)) {
            self.block = Some((queue, kind, block));
            self.removed = Presence::default();
        }

        if key.is_empty() {
            self.removed = Presence::decode(value)?;
            return Ok(PackedRow::Tombstones { block });
        }
        let first = u16::from_be_bytes(key.array()?).into();
        Ok(PackedRow::Segment(Segment { block, first, removed: self.removed }))
    }
}
