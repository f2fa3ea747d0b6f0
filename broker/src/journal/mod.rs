//! The journal: a write-ahead log that makes accepted requests durable, with one write and one sync
//! per batch.
//!
//! It stores opaque records in order, chained by checksum, in segments that are reused once a
//! checkpoint covers them. It knows nothing of queues, of the store or of tokio: it is synchronous,
//! owned by one thread, and group commit happens because the next batch collects while
//! [`Journal::append`] blocks. In a cluster the same files are the Raft log. All file operations go
//! through `files/`. Opening one is `recovery.rs`; the layouts are in `segment.rs`, `batch.rs` and
//! `record.rs`.
//!
//! Invariants: a batch is acknowledged only after it and all before it were synced
//! (`Durability::Fsync`); a segment is reused only when a checkpoint covers it and nobody reads it;
//! after a failed write or sync nothing is written or acknowledged any more; disk sectors that are
//! not being written keep their bytes at a power loss.

mod background;
mod batch;
mod bit_repair;
mod end_mark;
mod error;
mod layout;
mod options;
mod pinned;
mod pipelined_sync;
mod reader;
mod record;
mod recovery;
mod salvage;
mod scan;
mod segment;
mod slow;
mod spare;
mod sync;
mod torn_tail;

use std::collections::{BTreeSet, VecDeque};
use std::ops::ControlFlow;
use std::sync::Arc;
use std::time::Instant;

use bytes::Bytes;

use crate::files::Files;

pub use background::{Background, BackgroundWork, Pace};
pub use batch::Batch;
pub use error::{JournalError, ReplayError};
pub use options::{Durability, Options};
pub use pipelined_sync::{PipelinedSync, PipelinedSyncDone};
pub use reader::{Hold, Reader};
pub use record::{Applied, Position, Record};
pub use recovery::refusal;
pub use salvage::{Flaw, Salvage, Salvaged, store_of};
pub use spare::{Spare, SpareJob};
pub use sync::{SyncJob, Synced, Syncer};
pub use torn_tail::TornTail;

use batch::BatchPlacement;
use end_mark::{End, EndMark};
use pinned::PinnedSegments;
use reader::Shared;
use segment::{HEADER_END, LiveSegment, Segment, SegmentHeader, Slot};
pub(crate) use segment::{has_segments, is_its_file};
use slow::{CommitTimes, SlowCommits};
use sync::{Handles, Unsynced};

/// Where batches are larger on average, the next segment is not written in advance: it would cost
/// more than it saves their syncs.
const LARGE_BATCH_BYTES: u64 = 128 << 10;

/// The journal of one shard.
pub struct Journal<F: Files> {
    files: F,
    options: Options,
    shared: Arc<Shared<F::File>>,
    current: Arc<Segment<F::File>>,
    /// Where the next batch goes in the current segment.
    end: u32,
    last: Applied,
    /// Number of the last write, segment headers included.
    number: u64,
    /// Number of the last write that is known to be synced.
    synced: u64,
    /// Number of the last write whose sync was deferred in the mode `fsync`.
    deferred: u64,
    /// Numbers of the pipelined batches whose sync is pending, in order.
    ahead: VecDeque<u64>,
    /// Former segments with writes above `synced`, each with the number of its last one.
    unsynced: Vec<(u64, Arc<Segment<F::File>>)>,
    handles: Handles<F::File>,
    /// Recycled segments that somebody may still read.
    retired: Vec<Arc<Segment<F::File>>>,
    spares: Vec<Slot<F::File>>,
    spare: SpareRequest,
    /// Batches that were written to the current segment, and their bytes.
    batches: (u64, u64),
    /// How many spares are kept.
    spares_max: usize,
    next_slot: u32,
    /// None: the disk had no room for it.
    mark: Option<EndMark<F::File>>,
    found: LastShutdown,
    background: Arc<Background>,
    slow: SlowCommits,
}

/// How the journal's last use has ended, as recovery found it.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct LastShutdown {
    /// Whether it was closed cleanly. `None`: there is no end mark.
    pub in_order: Option<bool>,
    /// Recovery has corrected one bit of the last write.
    pub mended: bool,
    /// The unreadable bytes after its end. They were never acknowledged, unless the disk has
    /// damaged them.
    pub unread: Option<TornTail>,
}

/// Whether a spare was asked for since the current segment began.
#[derive(Clone, Copy, PartialEq, Eq)]
enum SpareRequest {
    NotYet,
    Asked,
    Answered,
}

/// What an append did.
#[derive(Clone, Debug)]
pub struct Appended {
    /// Index of the batch's first record.
    pub first_index: u64,
    /// Index of its last record.
    pub last_index: u64,
    /// The segment that it went to.
    pub segment: u32,
    /// Offset of `buffer[0]` in the segment: byte `i` of the buffer is at `base + i`.
    pub base: u32,
    /// What was written, for the caller to keep as a cache.
    pub buffer: Bytes,
    /// Whether it is synced, and not only in the page cache.
    pub synced: bool,
}

impl Appended {
    /// The position of byte `offset` of the batch's buffer.
    pub fn position(&self, offset: usize) -> Position {
        let offset = u32::try_from(offset).expect("a batch fits a segment");
        Position { segment: self.segment, offset: self.base + offset }
    }
}

impl<F: Files> Journal<F> {
    /// Opens the journal, or creates it when the directory is empty and the store is new.
    ///
    /// Everything is checked before anything is handed out or changed: a torn tail is cut,
    /// corruption refuses the start. Then `replay` gets the records above `after`, what the store's
    /// last checkpoint holds, in order.
    ///
    /// # Panics
    /// When `options.segment_bytes` is no multiple of eight or holds no batch.
    pub fn open(
        files: F,
        options: Options,
        after: Applied,
        replay: &mut dyn FnMut(Record<'_>) -> Result<(), ReplayError>,
    ) -> Result<Journal<F>, JournalError> {
        assert!(
            segment::is_valid_size(options.segment_bytes),
            "invalid segment size of {} bytes",
            options.segment_bytes
        );

        let recovered = recovery::recover(&files, &options, after)?;
        let newest = recovered.live.back().expect("recovery leaves a segment");
        // The journal works without an end mark.
        let mark = EndMark::open(&files, options.store_id).ok().map(|(mark, _)| mark);
        let spares_max = options.spares_max;
        let opener = files.clone();
        let kept = PinnedSegments::new(recovered.kept, move |name| opener.open(name));
        let mut journal = Journal {
            current: Arc::clone(&newest.segment),
            shared: Arc::new(Shared::new(options.store_id, recovered.live, kept)),
            background: Arc::default(),
            slow: SlowCommits::new(Arc::clone(&options.slow_commits)),
            files,
            options,
            end: recovered.end,
            last: recovered.last,
            number: recovered.number,
            synced: recovered.number,
            deferred: 0,
            ahead: VecDeque::new(),
            unsynced: Vec::new(),
            handles: Handles::new(),
            retired: Vec::new(),
            spares: recovered.spares,
            spares_max,
            spare: SpareRequest::NotYet,
            batches: (0, 0),
            next_slot: recovered.next_slot,
            mark,
            found: recovered.ending,
        };
        journal.open_handles()?;
        journal.mark(false);
        let wanted = after.index + 1..=journal.last.index;
        journal.reader().chained(wanted, |record, _| {
            let index = record.index;
            replay(record).map_err(|source| JournalError::Replay { index, source })?;
            Ok(ControlFlow::Continue(()))
        })?;
        Ok(journal)
    }

    /// Writes a batch, and syncs it with [`Durability::Fsync`]. After an error of the system every
    /// call fails.
    ///
    /// # Panics
    /// When the batch is empty, its last record was not ended, or a batch that was written ahead
    /// has not arrived.
    pub fn append(&mut self, batch: Batch) -> Result<Appended, JournalError> {
        self.shared.healthy()?;
        assert!(self.ahead.is_empty(), "what was written ahead arrives first");
        let mut took = self.make_room(&batch)?;
        let bytes = batch.len();
        let sync = self.options.durability == Durability::Fsync;
        let appended = self.poisoning(|journal| journal.write(batch, sync, &mut took))?;
        self.slow.note(took, bytes, &self.background);
        Ok(appended)
    }

    /// Writes a batch that survives the end of the process, but not yet a power loss. The sync of
    /// any later batch covers it, and so does [`Journal::sync_deferred`].
    ///
    /// # Panics
    /// As [`Journal::append`].
    pub fn append_deferred(&mut self, batch: Batch) -> Result<Appended, JournalError> {
        assert!(self.ahead.is_empty(), "what was written ahead arrives first");
        let mut took = self.make_room(&batch)?;
        let appended = self.poisoning(|journal| journal.write(batch, false, &mut took))?;
        if self.options.durability == Durability::Fsync {
            self.deferred = self.number;
        }
        Ok(appended)
    }

    /// Syncs what [`Journal::append_deferred`] has written, unless the sync of a later batch covers
    /// it.
    pub fn sync_deferred(&mut self) -> Result<(), JournalError> {
        if self.deferred > self.synced && self.ahead.is_empty() {
            self.shared.healthy()?;
            self.poisoning(Self::sync_current)?;
        }
        Ok(())
    }

    /// Writes a batch, and returns its sync for any thread to run. Several such syncs may overlap.
    /// The batch is durable once [`Journal::arrived`] was called for it and for all earlier ones.
    ///
    /// # Panics
    /// When the batch is empty or its last record was not ended.
    pub fn append_ahead(
        &mut self,
        batch: Batch,
    ) -> Result<(Appended, PipelinedSync<F::File>), JournalError> {
        let mut took = self.make_room(&batch)?;
        let bytes = batch.len();
        let (appended, file) = self.poisoning(|journal| {
            // Opened before the write, because only such a handle reports that the write failed.
            let file = journal.current.slot.reopen(&journal.files)?;
            Ok((journal.write(batch, false, &mut took)?, file))
        })?;
        self.ahead.push_back(self.number);
        let synced = Synced { last: self.last, number: self.number };
        Ok((
            appended,
            PipelinedSync {
                shared: Arc::clone(&self.shared),
                segment: Arc::clone(&self.current),
                file,
                synced,
                took,
                bytes,
            },
        ))
    }

    /// Records that a pipelined batch is synced.
    ///
    /// # Panics
    /// When an earlier batch is still pending: recovery would find neither.
    pub fn arrived(&mut self, arrived: PipelinedSyncDone) {
        let PipelinedSyncDone { synced, took, bytes } = arrived;
        assert_eq!(
            self.ahead.pop_front(),
            Some(synced.number),
            "batches arrive in the order in which they were written"
        );
        self.slow.note(took, bytes, &self.background);
        self.note_synced(synced);
    }

    /// Begins a new segment if the batch does not fit into the current one.
    fn make_room(&mut self, batch: &Batch) -> Result<CommitTimes, JournalError> {
        self.shared.healthy()?;
        assert!(!batch.is_empty(), "an empty batch is not appended");
        let bytes = batch.len();
        if bytes > self.batch_bytes_max() {
            return Err(JournalError::TooLarge { bytes, capacity: self.batch_bytes_max() });
        }

        self.background.grew(bytes);
        let mut took = CommitTimes::default();
        if self.end as usize + bytes > self.options.segment_bytes as usize {
            let began = Instant::now();
            let end = self.last;
            // The sync of a batch that is written ahead covers only its own segment.
            self.sync_deferred()?;
            self.poisoning(|journal| journal.begin_segment(end, false))?;
            took.segment = began.elapsed();
        }
        Ok(took)
    }

    fn write(
        &mut self,
        batch: Batch,
        sync: bool,
        took: &mut CommitTimes,
    ) -> Result<Appended, JournalError> {
        let base = self.end;
        let place = BatchPlacement {
            store_id: self.options.store_id,
            segment: self.current.number,
            offset: base,
            number: self.number + 1,
            synced: self.synced,
        };
        let first_index = self.last.index + 1;
        let (buffer, last) = batch.seal(place, self.last);
        let began = Instant::now();
        self.current.slot.write(base, &buffer)?;
        took.write = began.elapsed();
        self.number += 1;
        self.last = last;
        self.end += u32::try_from(buffer.len()).expect("a batch fits a segment");
        if sync {
            self.sync_current()?;
            took.sync = began.elapsed() - took.write;
        }

        if let Some(live) = self.shared.live_mut().back_mut() {
            live.grew(first_index, last.index, base);
        }
        self.batches = (self.batches.0 + 1, self.batches.1 + buffer.len() as u64);
        Ok(Appended {
            first_index,
            last_index: last.index,
            segment: self.current.number,
            base,
            buffer: Bytes::from(buffer),
            synced: sync,
        })
    }

    /// Syncs everything, and writes the end mark of a clean close.
    pub fn close(&mut self) -> Result<(), JournalError> {
        self.background.end();
        self.shared.healthy()?;
        self.poisoning(Self::sync_current)?;
        self.mark(true);
        if let Some(Err(error)) = self.mark.as_ref().map(EndMark::sync) {
            tracing::warn!(%error, "cannot write the journal's end mark; the next startup will \
                treat this shutdown as a crash");
        }
        Ok(())
    }

    /// How the journal's last use has ended.
    pub fn found(&self) -> &LastShutdown {
        &self.found
    }

    /// Moves the end mark up to what is synced.
    fn mark(&mut self, closed: bool) {
        let end = End { number: self.synced, index: self.last.index, closed };
        if let Some(Err(error)) = self.mark.as_mut().map(|mark| mark.write(end)) {
            tracing::debug!(%error, "cannot update the journal's end mark");
        }
    }

    /// The last record appended.
    pub fn last(&self) -> Applied {
        self.last
    }

    /// The largest batch that an append takes, in bytes of [`Batch::len`].
    pub fn batch_bytes_max(&self) -> usize {
        segment::capacity(self.options.segment_bytes)
    }

    /// Number of the segment that the next batch goes to, unless it is full.
    pub fn segment(&self) -> u32 {
        self.current.number
    }

    /// What the segments take on the disk, spares included.
    pub fn disk_bytes(&self) -> u64 {
        let segments = self.shared.live().len()
            + self.shared.kept.count()
            + self.retired.len()
            + self.spares.len();
        segments as u64 * u64::from(self.options.segment_bytes)
    }

    /// A reader for any thread.
    pub fn reader(&self) -> Reader<F::File> {
        Reader::new(Arc::clone(&self.shared))
    }

    /// The throttle for background writes to the same disk.
    pub fn background(&self) -> Arc<Background> {
        Arc::clone(&self.background)
    }

    /// A sync of all that was appended so far, to be run on any thread; `None` when all of it is
    /// synced.
    pub fn sync_job(&self, syncer: Syncer) -> Option<SyncJob<F::File>> {
        if self.synced == self.number {
            return None;
        }
        let former = self.unsynced.iter().map(|(_, segment)| segment);
        let with_handle = |segment: &Arc<Segment<F::File>>| Unsynced {
            segment: Arc::clone(segment),
            handle: self.handles.of(syncer, segment.number),
        };
        Some(SyncJob {
            shared: Arc::clone(&self.shared),
            segments: former.chain([&self.current]).map(with_handle).collect(),
            synced: Synced { last: self.last, number: self.number },
        })
    }

    /// Records that a [`SyncJob`] has run.
    pub fn note_synced(&mut self, synced: Synced) {
        self.synced = self.synced.max(synced.number);
        self.unsynced.retain(|(number, _)| *number > self.synced);
        self.close_synced_handles();
    }

    /// Gives the syncers their handles of the current segment, in the modes in which they have
    /// work.
    fn open_handles(&mut self) -> Result<(), JournalError> {
        self.close_synced_handles();
        match self.options.durability {
            Durability::Fsync => Ok(()),
            Durability::Interval | Durability::None => {
                self.handles.open(&self.files, &self.current)
            }
        }
    }

    fn close_synced_handles(&mut self) {
        self.handles.close_before(
            self.unsynced.first().map_or(self.current.number, |(_, segment)| segment.number),
        );
    }

    /// Lets segments be reused whose records are all at or below `index`, but for those in `kept`,
    /// which the store has messages in. Call it only after the checkpoint that says so is durable.
    /// Segments that are held or being synced wait for that to end. The next checkpoint is expected
    /// to cover as many.
    pub fn recycle_through(&mut self, index: u64, kept: &BTreeSet<u32>) {
        let mut covered = 0;
        {
            let mut live = self.shared.live_mut();
            // A kept segment is read by its name, so one that was deleted must stay open.
            let must_stay = |segment: &Segment<F::File>| {
                kept.contains(&segment.number)
                    && matches!(segment.slot.reopen(&self.files), Ok(None))
            };
            while live.len() > 1
                && live.front().is_some_and(|it| it.last_index <= index && !must_stay(&it.segment))
            {
                let Some(LiveSegment { segment, .. }) = live.pop_front() else { break };
                covered += 1;
                match kept.contains(&segment.number) {
                    // A reader always finds the segment in one of the two lists.
                    true => self.shared.kept.keep(segment.number, &segment.slot),
                    false => self.retired.push(segment),
                }
            }
        }
        self.spares_max = self.options.spares_max.max(covered);
        self.spares.extend(self.shared.kept.release(kept));
        self.reclaim();
    }

    /// The next segment to be written in advance, once the current one is half full and no spare is
    /// there.
    pub fn wants_spare(&mut self) -> Option<SpareJob<F>> {
        let is_early = self.end < self.options.segment_bytes / 2;
        if is_early || self.spare != SpareRequest::NotYet {
            return None;
        }
        self.reclaim();
        if !self.spares.is_empty() {
            return None;
        }

        self.spare = SpareRequest::Asked;
        let segment_bytes = self.options.segment_bytes;
        // The spare is due long before the segment is full, so that it is ready for a burst.
        let due_after = (segment_bytes - self.end) / 2;
        let pace =
            self.background.begin(BackgroundWork::Spare, segment_bytes.into(), due_after.into());
        let (batches, bytes) = self.batches;
        let is_written = bytes <= batches * LARGE_BATCH_BYTES;
        Some(SpareJob {
            files: self.files.clone(),
            slot: self.take_slot_id(),
            segment_bytes,
            is_written,
            pace,
        })
    }

    /// Takes what a [`SpareJob`] made. Its failure is handed back for the caller to log: the
    /// journal goes on and asks again in the next segment.
    pub fn add_spare(
        &mut self,
        outcome: Result<Spare<F::File>, JournalError>,
    ) -> Result<(), JournalError> {
        self.spare = SpareRequest::Answered;
        self.spares.push(outcome?.slot);
        Ok(())
    }

    /// Removes the files that were written in advance, for a disk that is nearly full.
    pub fn give_back_spares(&mut self) {
        for slot in self.spares.drain(..) {
            // A file that stays is found, and offered again, at the next start.
            let _ = self.files.remove(&slot.name);
        }
    }

    /// Removes the records from `index` on, durably; the next append gets that index. It must not
    /// be below the first index held.
    pub fn truncate_from(&mut self, index: u64) -> Result<(), JournalError> {
        self.shared.healthy()?;
        if index > self.last.index {
            return Ok(());
        }
        let before = self.reader().applied(index - 1)?;
        self.poisoning(|journal| {
            for live in journal.shared.live_mut().iter_mut() {
                live.cut(index);
            }
            journal.begin_segment(before, true)?;
            journal.sync_current()
        })
    }

    /// Forgets all records, durably, and goes on after `last`: for a store that was replaced by a
    /// snapshot.
    pub fn restart_after(&mut self, last: Applied) -> Result<(), JournalError> {
        self.shared.healthy()?;
        self.poisoning(|journal| {
            journal.begin_segment(last, true)?;
            journal.sync_current()
        })?;
        let newest = self.current.number;
        {
            let mut live = self.shared.live_mut();
            while live.front().is_some_and(|live| live.segment.number < newest) {
                self.retired.extend(live.pop_front().map(|live| live.segment));
            }
        }
        self.reclaim();
        Ok(())
    }

    /// Closes the current segment and begins the next one after `previous`.
    fn begin_segment(&mut self, previous: Applied, cut: bool) -> Result<(), JournalError> {
        self.reclaim();
        let slot = match self.spares.pop() {
            Some(slot) => slot,
            // Without a spare, blocks are allocated as the segment fills, which makes syncs slower.
            None => {
                let id = self.take_slot_id();
                Slot::create(&self.files, id, 0, None)?
            }
        };
        slot.lengthen(self.options.segment_bytes)?;
        let header = SegmentHeader {
            segment: self.current.number + 1,
            cut,
            number: self.number + 1,
            synced: self.synced,
            previous,
            file_bytes: self.options.segment_bytes,
        };
        slot.write(0, &header.encode(self.options.store_id))?;

        // A batch behind a header that is not on the disk would be out of recovery's sight after a
        // crash, and could come back once the same header is written again.
        slot.sync()?;
        if self.synced == self.number {
            self.synced = header.number;
        } else {
            self.unsynced.push((self.number, Arc::clone(&self.current)));
        }

        self.number = header.number;
        self.last = previous;
        self.end = HEADER_END;
        self.batches = (0, 0);
        self.spare = match self.spare {
            SpareRequest::Asked => SpareRequest::Asked,
            SpareRequest::NotYet | SpareRequest::Answered => SpareRequest::NotYet,
        };
        self.current = Arc::new(Segment { number: header.segment, slot });
        let live = LiveSegment::new(Arc::clone(&self.current), previous);
        self.shared.live_mut().push_back(live);
        self.mark(false);
        self.open_handles()
    }

    /// Syncs the current segment; with those before it, if they are not.
    fn sync_current(&mut self) -> Result<(), JournalError> {
        for (_, segment) in &self.unsynced {
            segment.slot.sync()?;
        }
        self.current.slot.sync()?;
        self.unsynced.clear();
        self.synced = self.number;
        Ok(())
    }

    /// Turns retired segments that nobody holds into spares, and removes what is too many of them.
    fn reclaim(&mut self) {
        let retired = std::mem::take(&mut self.retired);
        for segment in retired {
            match Arc::try_unwrap(segment) {
                Ok(segment) => self.spares.push(segment.slot),
                Err(held) => self.retired.push(held),
            }
        }
        while self.spares.len() > self.spares_max {
            if let Some(slot) = self.spares.pop() {
                // A file that stays is found, and offered again, at the next start.
                let _ = self.files.remove(&slot.name);
            }
        }
    }

    fn take_slot_id(&mut self) -> u32 {
        let id = self.next_slot;
        self.next_slot += 1;
        id
    }

    fn poisoning<T>(
        &mut self,
        run: impl FnOnce(&mut Self) -> Result<T, JournalError>,
    ) -> Result<T, JournalError> {
        let result = run(self);
        self.shared.or_poison(result)
    }
}

impl<F: Files> Drop for Journal<F> {
    fn drop(&mut self) {
        self.background.end();
    }
}
