//! Pinning lets a checkpoint leave messages in the journal instead of copying them. The store
//! records where each one is, and the journal does not reuse the segments that hold them.
//!
//! `candidates.rs` selects large messages and long runs of small ones. They stay when they fill
//! most of a segment, so each is written only once. When a segment becomes sparse, its remaining
//! messages are copied into the store, and the journal may reuse it. The table `kept` counts the
//! live bytes of each segment. The blocks have the locations. When the disk is short of space,
//! `sparse.rs` chooses further segments to copy.

mod candidates;
mod sparse;

use std::borrow::Cow;
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Bound;

use heed::{RoTxn, RwTxn};

use super::block::{Block, BlockBuilder};
use super::checkpoint::put_block;
use super::environment::{Environment, put_sealed, unseal};
use super::payloads::SpanReader;
use super::removal::is_removed;
use super::{Checkpoint, Location, MessageKey, MessageRange, Payloads, StoreError};
pub(super) use candidates::candidates;
pub use sparse::{Reclaim, SparseSegments};

/// A segment is unpinned when less than `1 / SPARSE` of its bytes are still in use.
const SPARSE: u64 = 4;

/// The key of the table `kept`: a segment, a queue and a number space.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct PinKey {
    pub(super) segment: u32,
    queue: u32,
    space: u8,
}

/// The pinned messages under one [`PinKey`].
#[derive(Debug, Clone, Copy)]
struct PinnedRange {
    /// Number of the first message, and of the last one.
    first: u64,
    last: u64,
    /// The total size of the messages that have not been removed.
    bytes: u64,
}

impl PinKey {
    pub(super) fn of(segment: u32, key: MessageKey) -> PinKey {
        PinKey { segment, queue: key.queue, space: key.space }
    }

    /// Encodes the key big-endian, so that the rows of a segment are adjacent.
    fn to_bytes(self) -> [u8; 9] {
        let mut bytes = [0; 9];
        bytes[..4].copy_from_slice(&self.segment.to_be_bytes());
        bytes[4..8].copy_from_slice(&self.queue.to_be_bytes());
        bytes[8] = self.space;
        bytes
    }

    fn from_bytes(bytes: &[u8]) -> Option<PinKey> {
        let (segment, rest) = bytes.split_first_chunk()?;
        let (queue, rest) = rest.split_first_chunk()?;
        let [space] = rest else { return None };
        Some(PinKey {
            segment: u32::from_be_bytes(*segment),
            queue: u32::from_be_bytes(*queue),
            space: *space,
        })
    }

    fn key(self, number: u64) -> MessageKey {
        MessageKey { queue: self.queue, space: self.space, number }
    }
}

impl PinnedRange {
    fn to_bytes(self) -> [u8; 24] {
        let mut bytes = [0; 24];
        let fields = [self.first, self.last, self.bytes];
        bytes.copy_from_slice(fields.map(u64::to_le_bytes).as_flattened());
        bytes
    }

    fn from_bytes(bytes: &[u8]) -> Option<PinnedRange> {
        let bytes: &[u8; 24] = bytes.try_into().ok()?;
        let field = |at: usize| Some(u64::from_le_bytes(bytes[at..at + 8].try_into().ok()?));
        Some(PinnedRange { first: field(0)?, last: field(8)?, bytes: field(16)? })
    }
}

/// Which messages of a checkpoint stay in the journal, and their sums.
#[derive(Default)]
pub(super) struct PinPlan {
    segments: BTreeSet<u32>,
    bulk_queues: BTreeSet<u32>,
    /// Whether all messages of the segments stay, and not only the [`candidates`].
    has_all: bool,
    shares: BTreeMap<PinKey, PinnedRange>,
}

impl PinPlan {
    /// Chooses the segments to pin: those that are already pinned, and those that consist at least
    /// half of [`candidates`].
    pub(super) fn choose(
        checkpoint: &Checkpoint,
        kept: &BTreeMap<u32, u64>,
        segment_bytes: u32,
    ) -> PinPlan {
        let Some(open) = checkpoint.open_segment.filter(|_| !checkpoint.copies_all) else {
            return PinPlan::default();
        };
        // Bytes of candidates, and where they begin and end.
        let mut found: BTreeMap<u32, (u64, u64, u64)> = BTreeMap::new();
        for location in checkpoint
            .messages
            .iter()
            .flat_map(|range| candidates(range, &checkpoint.bulk_queues))
            .filter(|location| location.len > 0)
        {
            let (bytes, start, end) = found.entry(location.segment).or_insert((0, u64::MAX, 0));
            *bytes += u64::from(location.len);
            *start = (*start).min(location.offset.into());
            *end = (*end).max(location.end());
        }

        let stays = |(segment, (bytes, start, end)): (u32, (u64, u64, u64))| {
            // The open segment is judged by the part written so far, but as at least half a
            // segment.
            let whole = u64::from(segment_bytes);
            let whole = if segment < open { whole } else { (end - start).max(whole / 2) };
            (kept.contains_key(&segment) || bytes * 2 >= whole).then_some(segment)
        };
        PinPlan {
            segments: found.into_iter().filter_map(stays).collect(),
            bulk_queues: checkpoint.bulk_queues.clone(),
            ..PinPlan::default()
        }
    }

    /// Pins all messages, for a disk without space for their copies. Later checkpoints can then
    /// remove them and free the journal.
    pub(super) fn all(checkpoint: &Checkpoint) -> PinPlan {
        let locations = checkpoint
            .messages
            .iter()
            .flat_map(|run| &run.locations)
            .filter(|_| checkpoint.open_segment.is_some());
        PinPlan {
            segments: locations.map(|location| location.segment).collect(),
            has_all: true,
            ..PinPlan::default()
        }
    }

    /// Returns the locations to copy, with gaps in place of the pinned ones.
    pub(super) fn others<'a>(&self, range: &'a MessageRange) -> Cow<'a, [Location]> {
        if self.segments.is_empty() {
            return (&range.locations).into();
        }
        let copied = |(location, candidate): (&Location, Location)| {
            let may_stay = self.has_all || candidate.len > 0;
            if may_stay && self.segments.contains(&location.segment) {
                Location::GAP
            } else {
                *location
            }
        };
        range.locations.iter().zip(candidates(range, &self.bulk_queues)).map(copied).collect()
    }

    /// Counts a pinned message.
    pub(super) fn count(&mut self, key: MessageKey, location: Location) {
        let none = PinnedRange { first: key.number, last: key.number, bytes: 0 };
        let share = self.shares.entry(PinKey::of(location.segment, key)).or_insert(none);
        share.last = key.number;
        share.bytes += u64::from(location.len);
    }
}

impl Environment {
    /// Returns the pinned segments, each with the bytes still in use.
    pub(super) fn pinned_segments(
        &self,
        txn: &RoTxn<'_>,
    ) -> Result<BTreeMap<u32, u64>, StoreError> {
        let mut segments = BTreeMap::new();
        for (part, share) in self.pinned_ranges(txn, 0..=u32::MAX)? {
            *segments.entry(part.segment).or_default() += share.bytes;
        }
        Ok(segments)
    }

    /// Returns the pinned ranges in these segments.
    fn pinned_ranges(
        &self,
        txn: &RoTxn<'_>,
        segments: std::ops::RangeInclusive<u32>,
    ) -> Result<Vec<(PinKey, PinnedRange)>, StoreError> {
        let first = segments.start().to_be_bytes();
        let end = segments.end().checked_add(1).map(u32::to_be_bytes);
        let end = end.as_ref().map_or(Bound::Unbounded, |end| Bound::Excluded(&end[..]));
        let rows = self
            .kept
            .range(txn, &(Bound::Included(&first[..]), end))
            .map_err(|error| self.fail(error))?;
        let read = |row: heed::Result<(&[u8], &[u8])>| {
            let (key, sealed) = row.map_err(|error| self.fail(error))?;
            let share =
                PinKey::from_bytes(key).zip(unseal(key, sealed).and_then(PinnedRange::from_bytes));
            share.ok_or_else(|| StoreError::CorruptRow { table: "kept", key: key.to_owned() })
        };
        rows.map(read).collect()
    }

    /// Reads one pinned range.
    fn pinned_range(
        &self,
        txn: &RoTxn<'_>,
        part: PinKey,
    ) -> Result<Option<PinnedRange>, StoreError> {
        let key = part.to_bytes();
        let Some(sealed) = self.kept.get(txn, &key).map_err(|error| self.fail(error))? else {
            return Ok(None);
        };
        let share = unseal(&key, sealed).and_then(PinnedRange::from_bytes);
        share.map(Some).ok_or_else(|| StoreError::CorruptRow { table: "kept", key: key.to_vec() })
    }

    /// Writes one pinned range.
    fn put_pinned_range(
        &self,
        txn: &mut RwTxn<'_>,
        part: PinKey,
        share: PinnedRange,
    ) -> Result<(), StoreError> {
        put_sealed(self.kept, txn, &part.to_bytes(), &share.to_bytes())
            .map_err(|error| self.fail(error))
    }

    /// Deletes one pinned range.
    fn delete_pinned_range(&self, txn: &mut RwTxn<'_>, part: PinKey) -> Result<(), StoreError> {
        self.kept.delete(txn, &part.to_bytes()).map(drop).map_err(|error| self.fail(error))
    }

    /// Records what a checkpoint has left in the journal.
    pub(super) fn record_pins(&self, txn: &mut RwTxn<'_>, pins: PinPlan) -> Result<(), StoreError> {
        for (part, added) in pins.shares {
            let share = match self.pinned_range(txn, part)? {
                Some(PinnedRange { first, last, bytes }) => PinnedRange {
                    first: first.min(added.first),
                    last: last.max(added.last),
                    bytes: bytes + added.bytes,
                },
                None => added,
            };
            self.put_pinned_range(txn, part, share)?;
        }
        Ok(())
    }

    /// Subtracts the bytes of removed messages.
    pub(super) fn subtract_removed(
        &self,
        txn: &mut RwTxn<'_>,
        removed: BTreeMap<PinKey, u64>,
    ) -> Result<(), StoreError> {
        for (part, bytes) in removed {
            if let Some(share) = self.pinned_range(txn, part)? {
                self.put_pinned_range(
                    txn,
                    part,
                    PinnedRange { bytes: share.bytes.saturating_sub(bytes), ..share },
                )?;
            }
        }
        Ok(())
    }

    /// Deletes the pinned ranges of a dropped queue.
    pub(super) fn forget_queue(&self, txn: &mut RwTxn<'_>, queue: u32) -> Result<(), StoreError> {
        let shares = self.pinned_ranges(txn, 0..=u32::MAX)?;
        shares
            .into_iter()
            .filter(|(part, _)| part.queue == queue)
            .try_for_each(|(part, _)| self.delete_pinned_range(txn, part))
    }

    /// Unpins empty segments, and sparse closed ones after copying their remaining messages. If a
    /// crash interrupts this, the next checkpoint continues.
    pub(super) fn unpin_sparse(
        &self,
        open: u32,
        payloads: &dyn Payloads,
        chunk_bytes: usize,
    ) -> Result<(), StoreError> {
        let txn = self.read()?;
        let kept = self.pinned_segments(&txn)?;
        drop(txn);
        let is_sparse = |(segment, left): &(u32, u64)| {
            *left == 0 || *segment < open && *left * SPARSE < u64::from(self.segment_bytes)
        };
        let sparse: Vec<u32> =
            kept.into_iter().filter(is_sparse).map(|(segment, _)| segment).collect();
        self.unpin(&sparse, payloads, chunk_bytes)
    }

    /// Unpins the emptiest closed segments after copying their remaining messages.
    pub(super) fn reclaim(
        &self,
        reclaim: Reclaim,
        open: u32,
        payloads: &dyn Payloads,
        chunk_bytes: usize,
    ) -> Result<(), StoreError> {
        let pinned = self.pinned_segments(&*self.read()?)?;
        let sparse = SparseSegments::among(&pinned, open, self.segment_bytes);
        let segments: Vec<u32> = sparse.choose(reclaim).map(|(segment, _)| segment).collect();
        self.unpin(&segments, payloads, chunk_bytes)
    }

    /// Copies the remaining messages of these segments into the store, and unpins the segments.
    pub(super) fn unpin(
        &self,
        segments: &[u32],
        payloads: &dyn Payloads,
        chunk_bytes: usize,
    ) -> Result<(), StoreError> {
        if segments.is_empty() {
            return Ok(());
        }
        let mut txn = self.write()?;
        let mut copied = 0;
        for segment in segments {
            for (part, share) in self.pinned_ranges(&txn, *segment..=*segment)? {
                if copied >= payloads.at_once(chunk_bytes) {
                    self.commit(txn)?;
                    txn = self.write()?;
                    copied = 0;
                }
                copied += self.copy(&mut txn, part, share, payloads)?;
                self.delete_pinned_range(&mut txn, part)?;
            }
        }
        self.commit(txn)
    }

    /// Copies the messages of one pinned range into the store, and returns the bytes written.
    fn copy(
        &self,
        txn: &mut RwTxn<'_>,
        part: PinKey,
        share: PinnedRange,
        payloads: &dyn Payloads,
    ) -> Result<usize, StoreError> {
        let mut copied = 0;
        let mut key = part.key(share.first);
        while key.number <= share.last {
            let block = match self.block_from(txn, key) {
                // The block's head is unreadable.
                Err(StoreError::CorruptBlock(_)) => match self.next_block_key(txn, key)? {
                    Some(next) if next.is_same_space(key) => {
                        key = next;
                        continue;
                    }
                    _ => break,
                },
                block => block?,
            };
            let Some(block) = block.filter(|block| block.first().number <= share.last) else {
                break;
            };

            key.number = block.end();
            if block.locations().iter().all(|location| location.segment != part.segment) {
                continue;
            }
            let first = block.first().to_bytes();
            let removed = self.removed_of(txn, &block)?;
            let blocks = copied_blocks(&block, removed, part.segment, payloads)?;
            let fail = |error| self.fail(error);
            self.messages.delete(txn, &first).map_err(fail)?;
            self.removed.delete(txn, &first).map_err(fail)?;
            for block in &blocks {
                copied += block.value_bytes();
                put_block(self, txn, block)?;
            }
        }
        Ok(copied)
    }
}

/// Rewrites a block, with payloads in place of its locations in this segment.
fn copied_blocks(
    block: &Block<'_>,
    removed: Option<&[u8]>,
    segment: u32,
    payloads: &dyn Payloads,
) -> Result<Vec<BlockBuilder>, StoreError> {
    let locations = block.locations();
    let here =
        |location: &Location| if location.segment == segment { *location } else { Location::GAP };
    let copied: Vec<Location> = locations.iter().map(here).collect();
    let mut blocks = Vec::new();
    let mut builder = BlockBuilder::new();
    let mut reader = SpanReader::new(payloads);
    for (at, index) in (0..block.count()).enumerate() {
        let location = locations[at];
        if location.len == 0 || removed.is_some_and(|bits| is_removed(bits, index)) {
            continue;
        }
        let key = MessageKey { number: block.first().number + u64::from(index), ..block.first() };
        let payload = if copied[at].len > 0 { Some(reader.read(&copied[at..])?) } else { None };
        let fits = payload
            .map_or_else(|| builder.fits_location(key), |payload| builder.fits(key, payload.len()));
        if !fits {
            blocks.push(std::mem::replace(&mut builder, BlockBuilder::new()));
        }

        match payload.map(|read| location.verified(read).ok_or(read)) {
            None => builder.push_location(key, location),
            Some(Ok(payload)) => builder.push(key, &payload),
            Some(Err(rest)) => {
                tracing::error!(
                    target: "qwerq_broker::store",
                    message = %key,
                    ?location,
                    "A MESSAGE WAS DAMAGED IN THE JOURNAL; it will not be delivered"
                );
                builder.push_damaged(key, rest);
            }
        }
    }

    blocks.push(builder);
    blocks.retain(|block| !block.is_empty());
    Ok(blocks)
}

#[cfg(test)]
mod tests;
