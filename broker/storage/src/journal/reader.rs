//! Reads the journal concurrently with its writer, from any thread: bytes at a position, or records
//! by index.
//!
//! This module owns the list of segments that both sides share. A segment is not reused while a
//! reader holds it. A recycled segment can no longer be looked up, so a stale position never yields
//! another segment's bytes.

use std::collections::VecDeque;
use std::io;
use std::ops::{ControlFlow, RangeInclusive};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, PoisonError, RwLock, RwLockReadGuard, RwLockWriteGuard};

use crate::files::File;

use super::JournalError;
use super::pinned::PinnedSegments;
use super::record::{Applied, Position, Record};
use super::scan::Scan;
use super::segment::{LiveSegment, SEGMENT_HEADER, Segment};

/// The state that the writer, the readers and the jobs share.
pub(super) struct Shared<H> {
    pub(super) store_id: u128,
    live: RwLock<VecDeque<LiveSegment<H>>>,
    /// Segments that a checkpoint covers, but that still hold stored messages.
    pub(super) kept: PinnedSegments<H>,
    poisoned: AtomicBool,
}

impl<H> Shared<H> {
    pub(super) fn new(
        store_id: u128,
        live: VecDeque<LiveSegment<H>>,
        kept: PinnedSegments<H>,
    ) -> Shared<H> {
        debug_assert!(!live.is_empty(), "a journal always has a segment");
        debug_assert!(
            live.iter().is_sorted_by_key(|live| live.segment.number),
            "segments are in order"
        );

        Shared { store_id, live: RwLock::new(live), kept, poisoned: AtomicBool::new(false) }
    }

    // Nothing that holds the lock can leave the list half changed, so a panic elsewhere does not
    // spoil it.
    pub(super) fn live(&self) -> RwLockReadGuard<'_, VecDeque<LiveSegment<H>>> {
        self.live.read().unwrap_or_else(PoisonError::into_inner)
    }

    /// Locks the list of live segments for writing.
    pub(super) fn live_mut(&self) -> RwLockWriteGuard<'_, VecDeque<LiveSegment<H>>> {
        self.live.write().unwrap_or_else(PoisonError::into_inner)
    }

    /// Marks the journal as failed, so that all later writes and syncs are refused.
    pub(super) fn poison(&self) {
        self.poisoned.store(true, Ordering::Release);
    }

    /// Fails if the journal is poisoned.
    pub(super) fn healthy(&self) -> Result<(), JournalError> {
        if self.poisoned.load(Ordering::Acquire) {
            return Err(JournalError::Poisoned);
        }
        Ok(())
    }

    /// Returns `result`, and poisons the journal if it is an error.
    pub(super) fn or_poison<T>(&self, result: Result<T, JournalError>) -> Result<T, JournalError> {
        if result.is_err() {
            self.poison();
        }
        result
    }
}

/// Reads a journal; clones read the same one.
pub struct Reader<H> {
    shared: Arc<Shared<H>>,
}

impl<H> Clone for Reader<H> {
    fn clone(&self) -> Reader<H> {
        Reader { shared: Arc::clone(&self.shared) }
    }
}

/// Prevents a segment from being reused, and reads from it even after it has been recycled.
pub struct Hold<H> {
    segment: Arc<Segment<H>>,
}

impl<H: File> Hold<H> {
    /// Fills `buffer` with the bytes at `offset` of the segment.
    pub fn read_into(&self, offset: u32, buffer: &mut [u8]) -> Result<(), JournalError> {
        self.segment.slot.read_into(offset, buffer)
    }
}

impl<H: File> Reader<H> {
    pub(super) fn new(shared: Arc<Shared<H>>) -> Reader<H> {
        Reader { shared }
    }

    /// Fills `buffer` with the bytes at `position`. They are not verified, because checksums cover
    /// only whole records.
    pub fn read_into(&self, position: Position, buffer: &mut [u8]) -> Result<(), JournalError> {
        let Position { segment, offset } = position;
        if let Some(hold) = self.hold(segment) {
            return hold.read_into(offset, buffer);
        }
        let missing = |bytes: usize| {
            self.missing(format!("{bytes} bytes at byte {offset} of segment {segment}"))
        };
        let bytes = buffer.len();
        match self.shared.kept.read_into(segment, offset, buffer) {
            // An error would stop the broker, which has the only handles of the other segments.
            // Zeros fail their checksum instead, so only this message is lost.
            Some(Err(JournalError::Io { source, .. }))
                if source.kind() == io::ErrorKind::NotFound && self.has_deleted_segment() =>
            {
                buffer.fill(0);
                Ok(())
            }
            Some(read) => read,
            None => Err(missing(bytes)),
        }
    }

    /// Returns whether the file of any live segment has been deleted.
    fn has_deleted_segment(&self) -> bool {
        self.shared.live().iter().any(|live| live.segment.slot.file.is_deleted())
    }

    /// Reads `len` bytes at `position`.
    pub fn read(&self, position: Position, len: usize) -> Result<Vec<u8>, JournalError> {
        let mut buffer = vec![0; len];
        self.read_into(position, &mut buffer)?;
        Ok(buffer)
    }

    /// Holds a segment by number. Returns `None` if a checkpoint has covered it.
    pub fn hold(&self, segment: u32) -> Option<Hold<H>> {
        let live = self.shared.live();
        // Numbers in the list are consecutive.
        let place = segment.checked_sub(live.front()?.segment.number)?;
        let live = live.get(usize::try_from(place).ok()?)?;
        debug_assert_eq!(live.segment.number, segment);
        let segment = Arc::clone(&live.segment);
        Some(Hold { segment })
    }

    /// Returns the first and the last index in the journal. If it is empty, the first is one above
    /// the last.
    pub fn bounds(&self) -> (u64, u64) {
        let live = self.shared.live();
        let first = live.front().map_or(0, |front| front.previous.index) + 1;
        // A truncation may have emptied earlier segments, so only the last one counts.
        let last = live.back().map_or(0, |back| back.last_index);
        (first.min(last + 1), last)
    }

    /// Returns the last index before the newest `segments` segments. A log that retains that many
    /// may be purged up to this index.
    pub fn last_before(&self, segments: usize) -> u64 {
        let live = self.shared.live();
        let first_kept = live.len().saturating_sub(segments);
        live.get(first_kept).or(live.front()).map_or(0, |live| live.previous.index)
    }

    /// Visits the records of an index range in order until `visit` breaks. Each is checked against
    /// its CRC again.
    pub fn records(
        &self,
        range: RangeInclusive<u64>,
        mut visit: impl FnMut(Record<'_>) -> ControlFlow<()>,
    ) -> Result<(), JournalError> {
        self.chained(range, |record, _| Ok(visit(record)))
    }

    /// Returns the term and CRC of the record at `index`, as a checkpoint that ends there stores
    /// them. `index` may also be the one just before the journal's first.
    pub fn applied(&self, index: u64) -> Result<Applied, JournalError> {
        let before = self.shared.live().front().map(|front| front.previous);
        if let Some(previous) = before.filter(|previous| previous.index == index) {
            return Ok(previous);
        }
        let mut found = Applied::default();
        self.chained(index..=index, |_, applied| {
            found = applied;
            Ok(ControlFlow::Break(()))
        })?;
        Ok(found)
    }

    /// Like [`Reader::records`], but `visit` also receives each record's identity, and may fail.
    pub(super) fn chained(
        &self,
        range: RangeInclusive<u64>,
        mut visit: impl FnMut(Record<'_>, Applied) -> Result<ControlFlow<()>, JournalError>,
    ) -> Result<(), JournalError> {
        let (mut next, end) = range.into_inner();
        while next <= end {
            let (segment, mut offset, last) = self.locate(next)?;
            let last = last.min(end);
            let mut scan = Scan::new(&segment.slot.file, self.shared.store_id);
            while next <= last {
                let batch = scan
                    .batch_at(offset)
                    .map_err(|error| segment.slot.read_failed(error))?
                    .map_err(|defect| JournalError::Misplaced {
                        file: segment.slot.path.clone(),
                        defect: format!(
                            "{defect} at byte {offset}, where record {next} was \
                            expected"
                        ),
                    })?;
                for (record, applied) in batch.records() {
                    if record.index < next || record.index > last {
                        continue;
                    }
                    if visit(record, applied)?.is_break() {
                        return Ok(());
                    }
                    next = record.index + 1;
                }
                offset += batch.header.length;
            }
        }
        Ok(())
    }

    /// Returns the segment that holds record `index`, an offset at or before the record, and the
    /// segment's last index.
    fn locate(&self, index: u64) -> Result<(Arc<Segment<H>>, u32, u64), JournalError> {
        let found = {
            let live = self.shared.live();
            let holder =
                live.iter().find(|live| live.previous.index < index && index <= live.last_index);
            holder.and_then(|live| {
                let offset = live.offset_before(index)?;
                debug_assert!(offset as usize >= SEGMENT_HEADER);
                Some((Arc::clone(&live.segment), offset, live.last_index))
            })
        };
        found.ok_or_else(|| self.missing(format!("record {index}")))
    }

    /// Builds the error for a position or an index that the journal does not hold.
    fn missing(&self, wanted: String) -> JournalError {
        let (first, last) = self.bounds();
        JournalError::Absent { wanted, first, last }
    }
}
