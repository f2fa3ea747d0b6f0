//! The journal as Raft's log.
//!
//! One thread owns the journal and does group commit: entries that arrive during a sync share the
//! next one. Unapplied entries stay in memory, from where they are replicated and applied. A leader
//! also keeps some applied entries for its followers. Older entries are read back from the files.
//!
//! A leader's own entries are reported to Raft before they are synced, so that its followers write
//! them at the same time. They are not announced as committed until this node has synced them too:
//! the state machine waits for [`Log::synced`], and `network/` limits the commit index that
//! followers receive.

use std::collections::{BTreeSet, VecDeque};
use std::fmt::Debug;
use std::io;
use std::ops::{Bound, ControlFlow, RangeBounds};
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::mpsc::{Receiver, Sender, channel};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::thread::JoinHandle;

use bytes::Bytes;
use openraft::storage::{LogFlushed, RaftLogStorage};
use openraft::{EntryPayload, LogState, OptionalSend, RaftLogReader, StorageIOError};
use qwerq_storage::journal::{Applied, Batch, Journal, JournalError, Reader, Spare};
use tokio::sync::{Notify, oneshot, watch};

use super::hard_state::{HardState, HardStateError};
use super::lagging_nodes::LaggingNodes;
use super::record::{self, InvalidEntry, journal_index};
use super::segment_reuse::{Covered, HeldJournal, Reuse};
use super::types::{Entry, LogId, Raft, StorageError, Vote};
use crate::files::Files;
use crate::limits::{LOG_CACHE_BYTES_MAX, REPLICATED_BYTES};
use crate::runtime::blocking;

/// The size in bytes at which a batch stops taking queued appends.
const BATCH_BYTES_MAX: usize = 8 << 20;

/// The largest buffer that the thread keeps for its next batch.
const BUFFER_BYTES_MAX: usize = 4 << 20;

/// The memory overhead of a cached entry, in bytes.
const ENTRY_BYTES: usize = 128;

/// A failure of the log. The node must stop after it.
#[derive(Debug, thiserror::Error)]
pub(crate) enum LogError {
    /// A journal operation failed.
    #[error(transparent)]
    Journal(#[from] JournalError),
    /// The hard state cannot be saved.
    #[error(transparent)]
    HardState(#[from] HardStateError),
    /// A record cannot be read.
    #[error(transparent)]
    InvalidEntry(#[from] InvalidEntry),
    /// The thread is gone.
    #[error("the Raft log thread has stopped")]
    Stopped,
}

/// How far the log has been synced to disk.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Synced {
    /// Up to this entry.
    Through(Option<LogId>),
    /// A write failed.
    Failed,
}

/// A value that changes whenever the log finishes a write.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct WriteProgress {
    synced: Option<LogId>,
    jobs_finished: u64,
}

/// A handle to the Raft log. Clones share the same log.
pub(crate) struct Log<F: Files> {
    shared: Arc<Shared>,
    jobs: Sender<Job<F>>,
    reader: Reader<F::File>,
}

impl<F: Files> Clone for Log<F> {
    fn clone(&self) -> Log<F> {
        Log {
            shared: Arc::clone(&self.shared),
            jobs: self.jobs.clone(),
            reader: self.reader.clone(),
        }
    }
}

struct Shared {
    node_id: u64,
    cache: Mutex<Cache>,
    synced: watch::Sender<Synced>,
    /// Signals that entries were appended, which may not be synced yet.
    grown: Notify,
    disk_bytes: AtomicU64,
    /// The number of truncations, purges and hard state changes that were requested.
    jobs_requested: AtomicU64,
    /// How many of those the writer has finished.
    jobs_finished: AtomicU64,
    /// The disk is low, so the journal keeps no spare segments.
    is_low: AtomicBool,
    thread: Mutex<Option<JoinHandle<()>>>,
    lagging_nodes: LaggingNodes,
    reuse: Reuse,
}

struct Cache {
    /// Consecutive entries that end with `last`.
    entries: VecDeque<Entry>,
    bytes: usize,
    /// The bytes that a leader caches for its followers: [`LOG_CACHE_BYTES_MAX`], or less if memory
    /// is short.
    bytes_max: usize,
    last: Option<LogId>,
    /// All entries below this index have been applied.
    applied: u64,
    hard_state: HardState,
}

enum Job<F: Files> {
    Append { entries: Vec<Entry>, done: Option<LogFlushed<Raft>> },
    Truncate { index: u64, done: Done },
    Purge { through: LogId, done: Done },
    Change { change: Box<dyn FnOnce(&mut HardState) + Send>, done: Done },
    Spare(Result<Spare<F::File>, JournalError>),
    Reuse,
    Stop,
}

type Done = oneshot::Sender<Result<(), LogError>>;

fn bytes_of(entry: &Entry) -> usize {
    ENTRY_BYTES
        + match &entry.payload {
            EntryPayload::Normal(turn) => turn.bytes.len(),
            EntryPayload::Blank | EntryPayload::Membership(_) => 0,
        }
}

fn on_write(error: &(impl std::error::Error + 'static)) -> StorageError {
    StorageIOError::write_logs(error).into()
}

fn on_read(error: &(impl std::error::Error + 'static)) -> StorageError {
    StorageIOError::read_logs(error).into()
}

impl Shared {
    fn cache(&self) -> MutexGuard<'_, Cache> {
        // Nothing that holds the lock can leave the cache half changed.
        self.cache.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Cache {
    /// The index of the first entry held.
    fn first(&self) -> u64 {
        self.entries.front().map_or_else(|| next(self.last), |entry| entry.log_id.index)
    }

    fn push(&mut self, entry: Entry) {
        self.bytes += bytes_of(&entry);
        self.last = Some(entry.log_id);
        self.entries.push_back(entry);
    }

    fn truncate(&mut self, index: u64) {
        while let Some(entry) = self.entries.pop_back_if(|entry| entry.log_id.index >= index) {
            self.bytes -= bytes_of(&entry);
        }
    }

    /// Evicts entries that are applied and synced. A leader keeps up to `bytes_max` of them
    /// for its followers.
    fn trim(&mut self, synced: u64) {
        let below = self.applied.min(synced);
        let leads = self
            .hard_state
            .vote
            .is_some_and(|vote| vote.leader_id.voted_for == Some(self.hard_state.node_id));
        let bytes_max = if leads { self.bytes_max } else { 0 };
        while self.bytes > bytes_max
            && let Some(entry) = self.entries.pop_front_if(|entry| entry.log_id.index < below)
        {
            self.bytes -= bytes_of(&entry);
        }
    }
}

/// The index that follows an entry.
pub(crate) fn next(log_id: Option<LogId>) -> u64 {
    log_id.map_or(0, |log_id| log_id.index + 1)
}

impl<F: Files> Log<F> {
    /// Takes over an open journal whose last entry is `last`. The entries below `applied` have been
    /// applied.
    pub(crate) fn start(
        journal: Journal<F>,
        files: F,
        hard_state: HardState,
        last: Option<LogId>,
        applied: u64,
    ) -> io::Result<Log<F>> {
        let (log, writer, inbox) = Log::new(journal, files, hard_state, last, applied);
        let thread = std::thread::Builder::new()
            .name("raft log".to_owned())
            .spawn(move || writer.run(&inbox))?;
        *log.shared.thread.lock().unwrap_or_else(PoisonError::into_inner) = Some(thread);
        Ok(log)
    }

    fn new(
        journal: Journal<F>,
        files: F,
        mut hard_state: HardState,
        last: Option<LogId>,
        applied: u64,
    ) -> (Log<F>, Writer<F>, Receiver<Job<F>>) {
        hard_state.forget_leader();
        let (jobs, inbox) = channel();
        let reader = journal.reader();
        let node_id = hard_state.node_id;
        let cache = Cache {
            entries: VecDeque::new(),
            bytes: 0,
            bytes_max: LOG_CACHE_BYTES_MAX,
            last,
            applied,
            hard_state,
        };
        let shared = Arc::new(Shared {
            node_id,
            cache: Mutex::new(cache),
            synced: watch::Sender::new(Synced::Through(last)),
            grown: Notify::new(),
            disk_bytes: AtomicU64::new(journal.disk_bytes()),
            jobs_requested: AtomicU64::default(),
            jobs_finished: AtomicU64::default(),
            is_low: AtomicBool::default(),
            thread: Mutex::default(),
            lagging_nodes: LaggingNodes::default(),
            reuse: Reuse::new(),
        });
        let writer = Writer {
            journal,
            files,
            shared: Arc::clone(&shared),
            back: jobs.clone(),
            buffer: Vec::new(),
            spare: None,
            failed: false,
        };
        (Log { shared, jobs, reader }, writer, inbox)
    }

    /// Flushes the log and closes its files. Raft must have stopped.
    pub(crate) fn stop(&self) {
        let thread = self.shared.thread.lock().unwrap_or_else(PoisonError::into_inner).take();
        // If the thread has exited, the cause has been logged.
        let _ = self.jobs.send(Job::Stop);
        let _ = thread.map(JoinHandle::join);
    }

    /// The followers for which purging is held back.
    pub(crate) fn lagging_nodes(&self) -> &LaggingNodes {
        &self.shared.lagging_nodes
    }

    /// Subscribes to the progress of syncs.
    pub(crate) fn synced(&self) -> watch::Receiver<Synced> {
        self.shared.synced.subscribe()
    }

    /// The term, index and checksum of a record, as a checkpoint stores them.
    #[cfg(test)]
    pub(crate) fn journal_applied(&self, index: u64) -> Option<Applied> {
        self.reader.applied(index).ok()
    }

    /// Reports an entry as synced although it is not.
    #[cfg(test)]
    pub(crate) fn pretend_synced(&self, log_id: LogId) {
        self.shared.synced.send_replace(Synced::Through(Some(log_id)));
    }

    /// The last entry that is on the disk, at most `log_id`.
    pub(crate) fn at_most_synced(&self, log_id: Option<LogId>) -> Option<LogId> {
        match *self.shared.synced.borrow() {
            Synced::Through(synced) => log_id.min(synced),
            Synced::Failed => None,
        }
    }

    /// The last entry.
    pub(crate) fn last(&self) -> Option<LogId> {
        self.shared.cache().last
    }

    /// Waits until the log has an entry after `log_id`.
    pub(crate) async fn grows_beyond(&self, log_id: Option<LogId>) {
        loop {
            let grown = self.shared.grown.notified();
            if self.last() > log_id {
                return;
            }
            grown.await;
        }
    }

    /// A checkpoint through the journal's record `index` is durable, and has messages in the
    /// segments `kept`.
    pub(crate) fn checkpointed(&self, index: u64, kept: BTreeSet<u32>) {
        self.shared.reuse.note(Covered { index, kept });
        // If the thread has exited, the cause has been logged.
        let _ = self.jobs.send(Job::Reuse);
    }

    /// Sets whether the disk is low.
    pub(crate) fn set_low(&self, is_low: bool) {
        self.shared.is_low.store(is_low, Ordering::Relaxed);
        // If the thread has exited, the cause has been logged.
        let _ = self.jobs.send(Job::Reuse);
    }

    /// Pins the journal for a snapshot that is taken after this call.
    pub(crate) fn hold(&self) -> HeldJournal<F::File> {
        self.shared.reuse.hold(self.reader.clone())
    }

    /// Records that all entries below `index` have been applied.
    pub(crate) fn applied(&self, index: u64) {
        self.shared.cache().applied = index;
    }

    /// This node's identity and vote.
    pub(crate) fn hard_state(&self) -> HardState {
        self.shared.cache().hard_state.clone()
    }

    /// Whether the node has lost its files and has not caught up yet.
    pub(crate) fn is_healing(&self) -> bool {
        self.shared.cache().hard_state.healing.is_some()
    }

    /// Whether the node has lost its vote, and may not follow any leader yet.
    pub(crate) fn has_no_promises(&self) -> bool {
        self.shared.cache().hard_state.healing.is_some_and(|healing| healing.has_no_promises)
    }

    /// Limits the memory of the entries that a leader keeps, from the next write on.
    pub(crate) fn limit_cache(&self, bytes: usize) {
        self.shared.cache().bytes_max = bytes.min(LOG_CACHE_BYTES_MAX);
    }

    /// Returns the size of the journal on disk, in bytes.
    pub(crate) fn disk_bytes(&self) -> u64 {
        self.shared.disk_bytes.load(Ordering::Relaxed)
    }

    /// Returns the progress so far if any write is waiting for the disk. Unsynced entries alone do
    /// not show that, because openraft appends nothing while it waits for a purge.
    pub(crate) fn progress_while_writing(&self) -> Option<WriteProgress> {
        let last = self.last();
        let synced = self.at_most_synced(last);
        let jobs_finished = self.shared.jobs_finished.load(Ordering::Relaxed);
        let has_jobs = jobs_finished < self.shared.jobs_requested.load(Ordering::Relaxed);
        (has_jobs || synced != last).then_some(WriteProgress { synced, jobs_finished })
    }

    /// Changes the hard state; durable on return.
    pub(crate) async fn change_hard_state(
        &self,
        change: impl FnOnce(&mut HardState) + Send + 'static,
    ) -> Result<(), LogError> {
        self.job(|done| Job::Change { change: Box::new(change), done }).await
    }

    async fn job(&self, job: impl FnOnce(Done) -> Job<F>) -> Result<(), LogError> {
        let (done, outcome) = oneshot::channel();
        self.shared.jobs_requested.fetch_add(1, Ordering::Relaxed);
        self.jobs.send(job(done)).map_err(|_| LogError::Stopped)?;
        outcome.await.map_err(|_| LogError::Stopped)?
    }

    /// Whether this node has proposed these entries as the current leader.
    fn are_own(&self, cache: &Cache, entries: &[Entry]) -> bool {
        let Some(vote) = cache
            .hard_state
            .vote
            .filter(|vote| vote.committed && vote.leader_id.voted_for == Some(self.shared.node_id))
        else {
            return false;
        };
        entries.iter().all(|entry| entry.log_id.leader_id.term == vote.leader_id.term)
    }

    /// Whether the log has this entry, or has applied or purged it.
    pub(crate) async fn holds(&self, log_id: LogId) -> Result<bool, StorageError> {
        let (applied, purged) = {
            let cache = self.shared.cache();
            (cache.applied, next(cache.hard_state.purged))
        };
        if log_id.index < applied.max(purged) {
            return Ok(true);
        }
        let found = self.read(log_id.index, log_id.index + 1, 1).await?;
        Ok(found.first().is_some_and(|entry| entry.log_id == log_id))
    }

    /// The last index that is not among the last `segments` segments of the journal.
    pub(crate) fn last_before(&self, segments: usize) -> Option<u64> {
        self.reader.last_before(segments).checked_sub(1)
    }

    /// Reads the entries from `start` up to `end`, stopping after `bytes_max` bytes. Returns at
    /// least one entry if the range has any.
    async fn read(
        &self,
        start: u64,
        end: u64,
        bytes_max: usize,
    ) -> Result<Vec<Entry>, StorageError> {
        let mut entries = Vec::new();
        let mut bytes = 0;
        let cached_from = {
            let cache = self.shared.cache();
            let first = cache.first();
            if start >= first {
                let skipped = usize::try_from(start - first).unwrap_or(usize::MAX);
                for entry in
                    cache.entries.iter().skip(skipped).take_while(|entry| entry.log_id.index < end)
                {
                    if bytes >= bytes_max {
                        break;
                    }
                    bytes += bytes_of(entry);
                    entries.push(entry.clone());
                }
                return Ok(entries);
            }
            first
        };
        let reader = self.reader.clone();
        let until = end.min(cached_from);
        let read = blocking(move || read_journal(&reader, start, until, bytes_max)).await;
        let mut entries =
            read.ok_or_else(|| on_read(&LogError::Stopped))?.map_err(|error| on_read(&error))?;
        let so_far: usize = entries.iter().map(bytes_of).sum();

        // The cache may have evicted entries during the read.
        if so_far < bytes_max && cached_from < end {
            entries.extend(Box::pin(self.read(cached_from, end, bytes_max - so_far)).await?);
        }
        Ok(entries)
    }
}

fn read_journal<H: crate::files::File>(
    reader: &Reader<H>,
    start: u64,
    end: u64,
    bytes_max: usize,
) -> Result<Vec<Entry>, LogError> {
    let mut entries = Vec::new();
    let mut bytes = 0;
    let mut broken = None;
    let (first, last) = reader.bounds();
    let range = journal_index(start).max(first)..=end.min(last);
    reader.records(range, |record| {
        if bytes >= bytes_max && !entries.is_empty() {
            return ControlFlow::Break(());
        }
        let entry = record::log_id_of(&record).and_then(|log_id| {
            let body = Bytes::copy_from_slice(record.payload);
            record::decode(log_id, record.kind, body)
        });
        match entry {
            Ok(entry) => {
                if let EntryPayload::Normal(turn) = &entry.payload {
                    let position = record.position;
                    turn.position.get_or_init(|| position);
                }
                bytes += bytes_of(&entry);
                entries.push(entry);
                ControlFlow::Continue(())
            }
            Err(error) => {
                broken = Some(error);
                ControlFlow::Break(())
            }
        }
    })?;
    match broken {
        Some(error) => Err(error.into()),
        None => Ok(entries),
    }
}

fn bounds(range: impl RangeBounds<u64>) -> (u64, u64) {
    let start = match range.start_bound() {
        Bound::Included(start) => *start,
        Bound::Excluded(start) => start + 1,
        Bound::Unbounded => 0,
    };
    let end = match range.end_bound() {
        Bound::Included(end) => end + 1,
        Bound::Excluded(end) => *end,
        Bound::Unbounded => u64::MAX,
    };
    (start, end)
}

impl<F: Files> RaftLogReader<Raft> for Log<F> {
    async fn try_get_log_entries<R: RangeBounds<u64> + Clone + Debug + OptionalSend>(
        &mut self,
        range: R,
    ) -> Result<Vec<Entry>, StorageError> {
        let (start, end) = bounds(range);
        let kept = next(self.shared.cache().hard_state.purged);
        self.read(start.max(kept), end, usize::MAX).await
    }

    async fn limited_get_log_entries(
        &mut self,
        start: u64,
        end: u64,
    ) -> Result<Vec<Entry>, StorageError> {
        self.read(start, end, REPLICATED_BYTES).await
    }
}

impl<F: Files> RaftLogStorage<Raft> for Log<F> {
    type LogReader = Log<F>;

    async fn get_log_state(&mut self) -> Result<LogState<Raft>, StorageError> {
        let cache = self.shared.cache();
        Ok(LogState { last_purged_log_id: cache.hard_state.purged, last_log_id: cache.last })
    }

    async fn get_log_reader(&mut self) -> Log<F> {
        self.clone()
    }

    async fn save_vote(&mut self, vote: &Vote) -> Result<(), StorageError> {
        let vote = *vote;
        if self.shared.cache().hard_state.confirm_leader(vote) {
            return Ok(());
        }
        let saved = self.change_hard_state(move |hard_state| hard_state.vote = Some(vote)).await;
        saved.map_err(|error| StorageIOError::write_vote(&error).into())
    }

    async fn read_vote(&mut self) -> Result<Option<Vote>, StorageError> {
        Ok(self.shared.cache().hard_state.vote)
    }

    async fn append<I>(
        &mut self,
        entries: I,
        callback: LogFlushed<Raft>,
    ) -> Result<(), StorageError>
    where
        I: IntoIterator<Item = Entry> + OptionalSend,
        I::IntoIter: OptionalSend,
    {
        let entries: Vec<Entry> = entries.into_iter().collect();
        let own = {
            let mut cache = self.shared.cache();
            for entry in &entries {
                cache.push(entry.clone());
            }
            self.are_own(&cache, &entries)
        };
        self.shared.grown.notify_waiters();
        let (done, early) = if own { (None, Some(callback)) } else { (Some(callback), None) };
        self.jobs.send(Job::Append { entries, done }).map_err(|_| on_write(&LogError::Stopped))?;
        if let Some(early) = early {
            early.log_io_completed(Ok(()));
        }
        Ok(())
    }

    async fn truncate(&mut self, log_id: LogId) -> Result<(), StorageError> {
        self.job(|done| Job::Truncate { index: log_id.index, done })
            .await
            .map_err(|error| on_write(&error))
    }

    async fn purge(&mut self, log_id: LogId) -> Result<(), StorageError> {
        self.job(|done| Job::Purge { through: log_id, done })
            .await
            .map_err(|error| on_write(&error))
    }
}

/// The thread that owns the journal.
struct Writer<F: Files> {
    journal: Journal<F>,
    files: F,
    shared: Arc<Shared>,
    back: Sender<Job<F>>,
    /// Memory for the next batch.
    buffer: Vec<u8>,
    /// The thread that prepares a spare segment, if one was started.
    spare: Option<JoinHandle<()>>,
    failed: bool,
}

impl<F: Files> Writer<F> {
    fn run(mut self, inbox: &Receiver<Job<F>>) {
        let mut ahead = None;
        while let Some(job) = ahead.take().or_else(|| inbox.recv().ok()) {
            if matches!(job, Job::Stop) {
                if !self.failed
                    && let Err(error) = self.journal.close()
                {
                    tracing::error!(error = %chain(&error), "cannot close the Raft log");
                }
                // The thread holds the directory's lock, too. A panic in it has been logged.
                let _ = self.spare.map(JoinHandle::join);
                return;
            }
            ahead = self.work(job, inbox);
            self.ask_for_spare();
        }
    }

    /// Runs a job. An append is batched with the queued appends. Returns the next job, if it has
    /// already been received.
    fn work(&mut self, job: Job<F>, inbox: &Receiver<Job<F>>) -> Option<Job<F>> {
        let mut behind = None;
        match job {
            Job::Append { entries, done } => behind = self.append(entries, done, inbox),
            Job::Truncate { index, done } => {
                let outcome = self.truncate(index);
                self.answer(done, outcome);
            }
            Job::Purge { through, done } => {
                let outcome = self.purge(through);
                self.answer(done, outcome);
            }
            Job::Change { change, done } => {
                let outcome = self.change(change);
                self.answer(done, outcome);
            }
            Job::Spare(outcome) => {
                if let Err(error) = self.journal.add_spare(outcome) {
                    tracing::warn!(%error, "cannot prepare a spare journal segment; the next \
                        segment will be created on demand");
                }
            }
            Job::Reuse => self.reuse(),
            Job::Stop => {}
        }
        self.shared.disk_bytes.store(self.journal.disk_bytes(), Ordering::Relaxed);
        behind
    }

    fn answer(&mut self, done: Done, outcome: Result<(), LogError>) {
        if outcome.is_err() {
            self.fail();
        }
        self.shared.jobs_finished.fetch_add(1, Ordering::Relaxed);
        // The caller may have stopped waiting.
        let _ = done.send(outcome);
    }

    fn fail(&mut self) {
        self.failed = true;
        self.shared.synced.send_replace(Synced::Failed);
    }

    /// Writes these entries and the queued appends as one batch. Returns the next job, if it has
    /// already been received.
    fn append(
        &mut self,
        entries: Vec<Entry>,
        done: Option<LogFlushed<Raft>>,
        inbox: &Receiver<Job<F>>,
    ) -> Option<Job<F>> {
        let mut batch = Batch::with_buffer(std::mem::take(&mut self.buffer));
        let mut places = Vec::new();
        let mut callbacks = Vec::new();
        let mut outcome = Ok(());
        let mut next_job = Some(Job::Append { entries, done });
        let mut behind = None;
        while let Some(job) = next_job.take() {
            match job {
                Job::Append { entries, done } => {
                    for entry in entries {
                        outcome = outcome.and_then(|()| self.add(&mut batch, &mut places, &entry));
                    }
                    callbacks.extend(done);
                    if batch.len() < BATCH_BYTES_MAX {
                        next_job = inbox.try_recv().ok();
                    }
                }
                other => behind = Some(other),
            }
        }

        let outcome = outcome.and_then(|()| self.write(batch, &mut places));
        if let Err(error) = &outcome {
            tracing::error!(error = %chain(error), "cannot write the Raft log");
            self.fail();
        }

        for callback in callbacks {
            callback.log_io_completed(
                outcome.as_ref().map(|_| ()).map_err(|error| io::Error::other(error.to_string())),
            );
        }
        behind
    }

    /// Adds an entry to a batch. If it does not fit, the batch is written first.
    fn add(
        &mut self,
        batch: &mut Batch,
        places: &mut Vec<(LogId, usize, super::types::Turn)>,
        entry: &Entry,
    ) -> Result<(), LogError> {
        let index = journal_index(entry.log_id.index);
        let slack = 1 << 10;
        if !batch.is_empty()
            && batch.len() + bytes_of(entry) + slack > self.journal.batch_bytes_max()
        {
            self.write(std::mem::take(batch), places)?;
        }

        if batch.is_empty() && index > self.journal.last().index + 1 {
            // A log may begin anywhere, as after a snapshot.
            self.journal.restart_after(Applied { index: index - 1, ..Applied::default() })?;
        }
        let at = record::append(batch, entry);
        let turn = match &entry.payload {
            EntryPayload::Normal(turn) => turn.clone(),
            EntryPayload::Blank | EntryPayload::Membership(_) => super::types::Turn::default(),
        };
        places.push((entry.log_id, at, turn));
        Ok(())
    }

    fn write(
        &mut self,
        batch: Batch,
        places: &mut Vec<(LogId, usize, super::types::Turn)>,
    ) -> Result<(), LogError> {
        if batch.is_empty() {
            return Ok(());
        }
        if self.failed {
            return Err(LogError::Stopped);
        }

        let appended = self.journal.append(batch)?;
        let last = places.last().map(|(log_id, ..)| *log_id);
        for (_, at, turn) in places.drain(..) {
            turn.position.get_or_init(|| appended.position(at));
        }

        self.shared.synced.send_replace(Synced::Through(last));
        self.shared.cache().trim(next(last));
        let buffer = Vec::from(appended.buffer);
        if buffer.capacity() <= BUFFER_BYTES_MAX {
            self.buffer = buffer;
        }
        Ok(())
    }

    fn ask_for_spare(&mut self) {
        if self.shared.is_low.load(Ordering::Relaxed) {
            return self.journal.delete_spares();
        }
        let Some(job) = self.journal.wants_spare() else { return };
        let back = self.back.clone();
        let spawned = std::thread::Builder::new()
            .name("spare segment".to_owned())
            .spawn(move || drop(back.send(Job::Spare(job.run()))));
        match spawned {
            Ok(thread) => self.spare = Some(thread),
            Err(error) => {
                tracing::warn!(%error, "cannot start a thread to prepare a spare journal segment; \
                    the next segment will be created on demand")
            }
        }
    }

    fn truncate(&mut self, index: u64) -> Result<(), LogError> {
        self.journal.truncate_from(journal_index(index))?;
        let last = self.last_held()?;
        let mut cache = self.shared.cache();
        cache.truncate(index);
        cache.last = last;
        drop(cache);
        self.shared.synced.send_replace(Synced::Through(last));
        Ok(())
    }

    /// The id of the last entry in the files.
    fn last_held(&self) -> Result<Option<LogId>, LogError> {
        let purged = self.shared.cache().hard_state.purged;
        let end = self.journal.last().index;
        if end <= purged.map_or(0, |purged| journal_index(purged.index)) {
            return Ok(purged);
        }
        let mut last = None;
        self.journal.reader().records(end..=end, |record| {
            last = Some(record::log_id_of(&record));
            ControlFlow::Continue(())
        })?;
        Ok(last.transpose()?)
    }

    fn purge(&mut self, through: LogId) -> Result<(), LogError> {
        let index = journal_index(through.index);
        if index > self.journal.last().index {
            self.journal.restart_after(Applied { term: through.leader_id.term, index, crc: 0 })?;
            let mut cache = self.shared.cache();
            cache.truncate(0);
            cache.last = Some(through);
            drop(cache);
            self.shared.synced.send_replace(Synced::Through(Some(through)));
        }

        self.change(Box::new(move |hard_state| hard_state.purged = Some(through)))?;
        let mut cache = self.shared.cache();
        while let Some(entry) =
            cache.entries.pop_front_if(|entry| entry.log_id.index <= through.index)
        {
            cache.bytes -= bytes_of(&entry);
        }

        drop(cache);
        self.reuse();
        Ok(())
    }

    /// Lets the journal reuse the segments that neither Raft nor the store needs.
    fn reuse(&mut self) {
        let covered = self.shared.reuse.oldest();
        let purged =
            self.shared.cache().hard_state.purged.map_or(0, |purged| journal_index(purged.index));
        if covered.index > 0 {
            self.journal.recycle_through(purged.min(covered.index), &covered.kept);
        }
    }

    fn change(&mut self, change: Box<dyn FnOnce(&mut HardState) + Send>) -> Result<(), LogError> {
        let mut hard_state = self.shared.cache().hard_state.clone();
        change(&mut hard_state);
        hard_state.save(&self.files)?;

        // `save_vote` may have confirmed the leader during the sync.
        let mut cache = self.shared.cache();
        if let Some(vote) = cache.hard_state.vote {
            hard_state.confirm_leader(vote);
        }
        cache.hard_state = hard_state;
        Ok(())
    }
}

/// The log's writer without a thread. The simulation decides when it runs.
#[cfg(test)]
pub(crate) struct ManualWriter<F: Files> {
    writer: Writer<F>,
    inbox: Receiver<Job<F>>,
    next: Option<Job<F>>,
}

#[cfg(test)]
impl<F: Files> ManualWriter<F> {
    pub(crate) fn open(
        journal: Journal<F>,
        files: F,
        hard_state: HardState,
        last: Option<LogId>,
        applied: u64,
    ) -> (Log<F>, ManualWriter<F>) {
        let (log, writer, inbox) = Log::new(journal, files, hard_state, last, applied);
        (log, ManualWriter { writer, inbox, next: None })
    }

    pub(crate) fn has_work(&mut self) -> bool {
        self.next = self.next.take().or_else(|| self.inbox.try_recv().ok());
        self.next.is_some()
    }

    /// Runs the next job, or as many appends as share a batch.
    pub(crate) fn work(&mut self) {
        if self.has_work()
            && let Some(job) = self.next.take()
        {
            self.next = self.writer.work(job, &self.inbox);
            if let Some(job) = self.writer.journal.wants_spare() {
                self.writer.work(Job::Spare(job.run()), &self.inbox);
            }
        }
    }
}

/// An error with its causes, in one line.
pub(crate) fn chain(error: &dyn std::error::Error) -> String {
    let mut text = error.to_string();
    let mut cause = error.source();
    while let Some(error) = cause {
        let next = error.to_string();
        if !text.contains(&next) {
            text = format!("{text}: {next}");
        }
        cause = error.source();
    }
    text
}
