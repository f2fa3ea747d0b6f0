//! The journal: a write-ahead log that makes accepted requests durable, with one write and one sync
//! per batch.
//!
//! It stores opaque records in order, chained by checksum, in segments that are reused once a
//! checkpoint covers them. It is independent of queues, the store and tokio: it is synchronous and
//! owned by one thread. Group commit happens because the next batch accumulates while
//! [`Journal::append`] blocks. In a cluster, the same files are the Raft log. All file operations
//! go through `files/`. `recovery.rs` opens a journal, and `segment.rs`, `batch.rs` and `record.rs`
//! define the layouts.
//!
//! Invariants:
//!
//! - With `Durability::Fsync`, a batch is acknowledged only after it and all earlier batches are
//!   synced.
//! - A segment is reused only when a checkpoint covers it and nobody is reading it.
//! - After a failed write or sync, nothing more is written or acknowledged.
//!
//! The journal assumes that a power loss does not change disk sectors that are not being written.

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
mod sync_threads;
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
pub use sync_threads::{SYNC_THREADS, SyncOutcome, SyncThreads};
pub use torn_tail::TornTail;

use batch::BatchPlacement;
use end_mark::{End, EndMark};
use pinned::PinnedSegments;
use reader::Shared;
pub use segment::has_segments;
pub(crate) use segment::is_journal_file;
use segment::{HEADER_END, LiveSegment, Segment, SegmentHeader, Slot};
use slow::{CommitTimes, SlowCommits};
use sync::{Handles, Unsynced};

/// If batches are larger than this on average, the next segment is not pre-filled with zeros,
/// because that would cost more than it saves in syncs.
const LARGE_BATCH_BYTES: u64 = 128 << 10;

/// The journal of one shard.
pub struct Journal<F: Files> {
    files: F,
    options: Options,
    shared: Arc<Shared<F::File>>,
    current: Arc<Segment<F::File>>,
    /// The offset of the next batch in the current segment.
    end: u32,
    last: Applied,
    /// Number of the last write, segment headers included.
    number: u64,
    /// Number of the last write that is known to be synced.
    synced: u64,
    /// Number of the last write whose sync was deferred in the mode `fsync`.
    deferred: u64,
    /// The numbers of the pipelined batches whose sync is pending, in order.
    ahead: VecDeque<u64>,
    /// Earlier segments with writes above `synced`, each with the number of its last write.
    unsynced: Vec<(u64, Arc<Segment<F::File>>)>,
    handles: Handles<F::File>,
    /// Recycled segments that a reader may still hold.
    retired: Vec<Arc<Segment<F::File>>>,
    spares: Vec<Slot<F::File>>,
    spare: SpareRequest,
    /// The number of batches written to the current segment, and their total size.
    batches: (u64, u64),
    /// The maximum number of spare segments to keep.
    spares_max: usize,
    next_slot: u32,
    /// The end mark, or `None` if it could not be created, for example on a full disk.
    mark: Option<EndMark<F::File>>,
    found: LastShutdown,
    background: Arc<Background>,
    slow: SlowCommits,
}

/// How the journal was last shut down, as determined by recovery.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct LastShutdown {
    /// Whether it was closed cleanly, or `None` if there is no end mark.
    pub was_clean: Option<bool>,
    /// Recovery has corrected one bit of the last write.
    pub mended: bool,
    /// The unreadable bytes after its end. They were never acknowledged, unless the disk has
    /// damaged them.
    pub unread: Option<TornTail>,
}

/// Whether a spare segment has been requested since the current segment began.
#[derive(Clone, Copy, PartialEq, Eq)]
enum SpareRequest {
    NotYet,
    Asked,
    Answered,
}

/// The result of an append.
#[derive(Clone, Debug)]
pub struct Appended {
    /// Index of the batch's first record.
    pub first_index: u64,
    /// Index of its last record.
    pub last_index: u64,
    /// The segment that the batch was written to.
    pub segment: u32,
    /// Offset of `buffer[0]` in the segment: byte `i` of the buffer is at `base + i`.
    pub base: u32,
    /// The written bytes, which the caller may keep as a cache.
    pub buffer: Bytes,
    /// Whether it is synced, and not only in the page cache.
    pub synced: bool,
}

impl Appended {
    /// The position of byte `offset` of the batch's buffer.
    pub fn position(&self, offset: usize) -> Position {
        debug_assert!(offset <= self.buffer.len(), "the offset is within the batch");

        let offset = u32::try_from(offset).expect("a batch fits a segment");
        Position { segment: self.segment, offset: self.base + offset }
    }
}

impl<F: Files> Journal<F> {
    /// Opens the journal, or creates it if the directory is empty and the store is new.
    ///
    /// Recovery verifies everything before it changes anything. It cuts off a torn tail, and fails
    /// on corruption. Then `replay` receives, in order, the records that follow `after`, the last
    /// record in the store's checkpoint.
    ///
    /// # Panics
    /// Panics if `options.segment_bytes` is not a multiple of eight, or is too small for a batch.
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

    /// Writes a batch, and syncs it with [`Durability::Fsync`]. After an I/O error, every later
    /// call fails.
    ///
    /// # Panics
    /// Panics if the batch is empty, its last record was not ended, or a pipelined batch is still
    /// pending.
    pub fn append(&mut self, batch: Batch) -> Result<Appended, JournalError> {
        self.shared.healthy()?;
        assert!(self.ahead.is_empty(), "what was written ahead arrives first");
        let mut took = self.ensure_segment_space(&batch)?;
        let bytes = batch.len();
        let sync = self.options.durability == Durability::Fsync;
        let appended = self.poison_on_error(|journal| journal.write(batch, sync, &mut took))?;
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
        let mut took = self.ensure_segment_space(&batch)?;
        let appended = self.poison_on_error(|journal| journal.write(batch, false, &mut took))?;
        if self.options.durability == Durability::Fsync {
            self.deferred = self.number;
        }
        Ok(appended)
    }

    /// Syncs the batches from [`Journal::append_deferred`], unless the sync of a later batch covers
    /// them.
    pub fn sync_deferred(&mut self) -> Result<(), JournalError> {
        if self.deferred > self.synced && self.ahead.is_empty() {
            self.shared.healthy()?;
            self.poison_on_error(Self::sync_current)?;
        }
        Ok(())
    }

    /// Writes a batch, and returns its sync for any thread to run. Several such syncs may overlap.
    /// The batch is durable once [`Journal::complete_sync`] has been called for it and for all earlier
    /// ones.
    ///
    /// # Panics
    /// Panics if the batch is empty or its last record was not ended.
    pub fn append_pipelined(
        &mut self,
        batch: Batch,
    ) -> Result<(Appended, PipelinedSync<F::File>), JournalError> {
        let mut took = self.ensure_segment_space(&batch)?;
        let bytes = batch.len();
        let (appended, file) = self.poison_on_error(|journal| {
            // Open the handle before the write, because only such a handle reports that the write
            // failed.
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
    /// Panics if an earlier batch is still pending, because recovery would find neither of them.
    pub fn complete_sync(&mut self, arrived: PipelinedSyncDone) {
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
    fn ensure_segment_space(&mut self, batch: &Batch) -> Result<CommitTimes, JournalError> {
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
            // A pipelined sync covers only its own segment, so sync deferred writes first.
            self.sync_deferred()?;
            self.poison_on_error(|journal| journal.begin_segment(end, false))?;
            took.segment = began.elapsed();
        }
        Ok(took)
    }

    /// Seals a batch, writes it at the end of the current segment, and syncs it if `sync` is set.
    fn write(
        &mut self,
        batch: Batch,
        sync: bool,
        took: &mut CommitTimes,
    ) -> Result<Appended, JournalError> {
        self.check_invariants();
        debug_assert!(
            self.end as usize + batch.len() <= self.options.segment_bytes as usize,
            "the batch fits into the current segment"
        );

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
        self.poison_on_error(Self::sync_current)?;
        self.mark(true);
        if let Some(Err(error)) = self.mark.as_ref().map(EndMark::sync) {
            tracing::warn!(
                target: "qwerq_broker::journal",
                %error,
                "cannot write the journal's end mark; the next startup will treat this shutdown \
                 as a crash"
            );
        }
        Ok(())
    }

    /// Returns how the journal was last shut down.
    pub fn last_shutdown(&self) -> &LastShutdown {
        &self.found
    }

    /// Advances the end mark to the last synced write.
    fn mark(&mut self, closed: bool) {
        debug_assert!(
            !closed || self.synced == self.number,
            "a clean close has synced every write"
        );

        let end = End { number: self.synced, index: self.last.index, closed };
        if let Some(Err(error)) = self.mark.as_mut().map(|mark| mark.write(end)) {
            tracing::debug!(
                target: "qwerq_broker::journal",
                %error,
                "cannot update the journal's end mark"
            );
        }
    }

    /// The last record appended.
    pub fn last(&self) -> Applied {
        self.last
    }

    /// Returns the size of the largest batch that can be appended, as measured by [`Batch::len`].
    pub fn batch_bytes_max(&self) -> usize {
        segment::capacity(self.options.segment_bytes)
    }

    /// Number of the segment that the next batch goes to, unless it is full.
    pub fn segment(&self) -> u32 {
        self.current.number
    }

    /// Returns the disk usage of all segments, including spares.
    pub fn disk_bytes(&self) -> u64 {
        let segments = self.shared.live().len()
            + self.shared.kept.count()
            + self.retired.len()
            + self.spares.len();
        segments as u64 * u64::from(self.options.segment_bytes)
    }

    /// Returns a reader that any thread can use.
    pub fn reader(&self) -> Reader<F::File> {
        Reader::new(Arc::clone(&self.shared))
    }

    /// The throttle for background writes to the same disk.
    pub fn background(&self) -> Arc<Background> {
        Arc::clone(&self.background)
    }

    /// Returns a job that syncs everything appended so far and can run on any thread, or `None` if
    /// everything is synced.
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
        debug_assert!(synced.number <= self.number, "the sync belongs to this journal");

        self.synced = self.synced.max(synced.number);
        self.unsynced.retain(|(number, _)| *number > self.synced);
        self.close_synced_handles();
    }

    /// Opens the syncers' handles for the current segment, unless the mode is `fsync`.
    fn open_handles(&mut self) -> Result<(), JournalError> {
        self.close_synced_handles();
        match self.options.durability {
            Durability::Fsync => Ok(()),
            Durability::Interval | Durability::None => {
                self.handles.open(&self.files, &self.current)
            }
        }
    }

    /// Closes the syncers' handles for segments that are fully synced.
    fn close_synced_handles(&mut self) {
        self.handles.close_before(
            self.unsynced.first().map_or(self.current.number, |(_, segment)| segment.number),
        );
    }

    /// Allows the reuse of segments whose records are all at or below `index`, except those in
    /// `kept`, which hold messages of the store. Call it only after that checkpoint is durable.
    ///
    /// A segment that is being read or synced is reused only afterwards. The journal keeps as many
    /// spares as the checkpoint covered segments, expecting the next one to be similar.
    pub fn recycle_through(&mut self, index: u64, kept: &BTreeSet<u32>) {
        self.check_invariants();

        let mut covered = 0;
        {
            let mut live = self.shared.live_mut();
            // A pinned segment is reopened by name, so one whose file was deleted must stay open.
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

    /// Returns a job that preallocates the next segment, once the current one is half full and
    /// there is no spare.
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

    /// Adds the result of a [`SpareJob`]. An error is returned for the caller to log: the journal
    /// continues, and requests another spare in the next segment.
    pub fn add_spare(
        &mut self,
        outcome: Result<Spare<F::File>, JournalError>,
    ) -> Result<(), JournalError> {
        self.spare = SpareRequest::Answered;
        self.spares.push(outcome?.slot);
        Ok(())
    }

    /// Deletes the spare segments, to free space on a nearly full disk.
    pub fn delete_spares(&mut self) {
        for slot in self.spares.drain(..) {
            // If this fails, the next startup finds the file and uses it as a spare.
            let _ = self.files.remove(&slot.name);
        }
    }

    /// Durably removes the records from `index` on, so that the next append gets that index. It
    /// must not be below the first index in the journal.
    pub fn truncate_from(&mut self, index: u64) -> Result<(), JournalError> {
        debug_assert!(index > 0, "indexes start at 1");

        self.shared.healthy()?;
        if index > self.last.index {
            return Ok(());
        }
        let before = self.reader().applied(index - 1)?;
        self.poison_on_error(|journal| {
            for live in journal.shared.live_mut().iter_mut() {
                live.cut(index);
            }
            journal.begin_segment(before, true)?;
            journal.sync_current()
        })
    }

    /// Durably discards all records, and continues after `last`. Used when a snapshot has replaced
    /// the store.
    pub fn restart_after(&mut self, last: Applied) -> Result<(), JournalError> {
        self.shared.healthy()?;
        self.poison_on_error(|journal| {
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
        self.check_invariants();
        debug_assert!(cut || previous == self.last, "only a cut restarts the checksum chain");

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

        // If this header were lost in a crash, recovery would not see the batches after it. They
        // could then reappear once the same header is written again.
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

    /// Syncs the current segment, and any earlier ones with unsynced writes.
    fn sync_current(&mut self) -> Result<(), JournalError> {
        self.check_invariants();

        for (_, segment) in &self.unsynced {
            segment.slot.sync()?;
        }
        self.current.slot.sync()?;
        self.unsynced.clear();
        self.synced = self.number;
        Ok(())
    }

    /// Turns retired segments that nobody holds into spares, and deletes surplus spares.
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
                // If this fails, the next startup finds the file and uses it as a spare.
                let _ = self.files.remove(&slot.name);
            }
        }
    }

    /// Asserts, in debug builds, what holds between any two writes.
    fn check_invariants(&self) {
        debug_assert!(self.end >= HEADER_END, "batches follow the segment header");
        debug_assert!((self.end as usize).is_multiple_of(batch::ALIGN), "batches are aligned");
        debug_assert!(self.synced <= self.number, "only what was written can be synced");
        debug_assert!(self.deferred <= self.number, "only what was written can be deferred");
        debug_assert!(self.ahead.iter().is_sorted(), "pending syncs are in the order of writes");
        debug_assert!(self.ahead.back() <= Some(&self.number), "a pending sync has its write");
        debug_assert_eq!(
            self.shared.live().back().map(|live| live.segment.number),
            Some(self.current.number),
            "readers see the current segment last"
        );
    }

    /// Allocates the id of a new segment file.
    fn take_slot_id(&mut self) -> u32 {
        let id = self.next_slot;
        self.next_slot += 1;
        id
    }

    /// Runs an I/O operation, and poisons the journal if it fails.
    fn poison_on_error<T>(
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
