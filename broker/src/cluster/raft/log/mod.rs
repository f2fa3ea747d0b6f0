//! The journal as Raft's log.
//!
//! One thread owns the journal, and writes and syncs the entries (`writer.rs`). Recent entries stay
//! in memory, from where they are replicated and applied (`cache.rs`). Older ones are read back from
//! the files. `storage.rs` is openraft's view of the log.
//!
//! An entry is reported to Raft only when it and all earlier ones are synced. Raft replicates it
//! meanwhile, so the leader and its followers sync at the same time.

mod cache;
mod storage;
mod writer;

use std::collections::BTreeSet;
use std::io;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::mpsc::{Receiver, Sender, channel};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::thread::JoinHandle;

use qwerq_storage::journal::{Journal, JournalError, Reader};
use tokio::sync::{oneshot, watch};

use super::hard_state::{HardState, HardStateError};
use super::lagging_nodes::LaggingNodes;
use super::record::InvalidEntry;
use super::segment_reuse::{Covered, HeldJournal, Reuse};
use super::types::LogId;
use crate::files::Files;
use crate::limits::LOG_CACHE_BYTES_MAX;
use cache::Cache;
pub(crate) use cache::bytes_of;
#[cfg(test)]
pub(crate) use writer::ManualWriter;
use writer::{Done, Job, Writer};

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
    /// The threads that sync the journal cannot be started.
    #[error("cannot start the threads `journal sync`")]
    Threads(#[source] io::Error),
    /// The thread is gone.
    #[error("the Raft log thread has stopped")]
    Stopped,
}

impl From<LogError> for io::Error {
    fn from(error: LogError) -> io::Error {
        io::Error::other(error)
    }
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
    cache: Mutex<Cache>,
    synced: watch::Sender<Synced>,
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

impl Shared {
    fn cache(&self) -> MutexGuard<'_, Cache> {
        // Nothing that holds the lock can leave the cache half changed.
        self.cache.lock().unwrap_or_else(PoisonError::into_inner)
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
        let shared = Arc::new(Shared {
            cache: Mutex::new(Cache::new(hard_state, last, applied)),
            synced: watch::Sender::new(Synced::Through(last)),
            disk_bytes: AtomicU64::new(journal.disk_bytes()),
            jobs_requested: AtomicU64::default(),
            jobs_finished: AtomicU64::default(),
            is_low: AtomicBool::default(),
            thread: Mutex::default(),
            lagging_nodes: LaggingNodes::default(),
            reuse: Reuse::new(),
        });
        let writer = Writer::new(journal, files, Arc::clone(&shared), jobs.clone());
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
    pub(crate) fn journal_applied(&self, index: u64) -> Option<qwerq_storage::journal::Applied> {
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

    /// Whether the log has this entry, or has applied or purged it.
    pub(crate) async fn holds(&self, log_id: LogId) -> Result<bool, LogError> {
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
