//! The thread that owns the journal of a node. It runs the log's jobs in order.
//!
//! Appends that are queued together share a batch. On a fast disk the thread syncs each batch
//! itself. On a slow one, other threads sync several batches at once, so that an entry does not wait
//! for the sync of an earlier one before its own begins. Either way, a batch counts as synced only
//! when all earlier ones are. A vote, a truncation and a purge wait for all syncs.

use std::collections::VecDeque;
use std::io;
use std::ops::ControlFlow;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::sync::mpsc::{Receiver, Sender};
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

use openraft::EntryPayload;
use openraft::storage::IOFlushed;
use qwerq_storage::journal::{
    Applied, Batch, Journal, JournalError, PipelinedSync, PipelinedSyncDone, SYNC_THREADS, Spare,
    SyncOutcome, SyncThreads,
};
use tokio::sync::oneshot;

use super::{LogError, Shared, Synced, bytes_of, chain, next};
use crate::cluster::raft::hard_state::HardState;
use crate::cluster::raft::record::{self, journal_index};
use crate::cluster::raft::types::{Entry, LogId, Raft, Turn};
use crate::files::Files;
use crate::runtime::{now, since};

/// The size in bytes at which a batch stops taking queued appends.
const BATCH_BYTES_MAX: usize = 8 << 20;

/// The largest buffer that the thread keeps for its next batch.
const BUFFER_BYTES_MAX: usize = 4 << 20;

/// The mean time of a write and its sync from which syncs overlap. Below it, the two thread switches
/// cost more than they save.
const SLOW: Duration = Duration::from_millis(1);

/// Work for the thread.
pub(super) enum Job<F: Files> {
    Append { entries: Vec<Entry>, done: IOFlushed<Raft> },
    Truncate { index: u64, done: Done },
    Purge { through: LogId, done: Done },
    Change { change: Box<dyn FnOnce(&mut HardState) + Send>, done: Done },
    Synced(SyncOutcome),
    Spare(Result<Spare<F::File>, JournalError>),
    Reuse,
    Stop,
}

/// Receives the result of a job.
pub(super) type Done = oneshot::Sender<Result<(), LogError>>;

/// The entries of a batch that is being collected, each with its offset in the batch.
type Places = Vec<(LogId, usize, Turn)>;

/// A batch that is written, and not yet known to be synced.
struct Written {
    last: LogId,
    began: Instant,
    /// Set when its own sync has finished.
    synced: Option<PipelinedSyncDone>,
    /// The appends that end with this batch.
    appends: Vec<IOFlushed<Raft>>,
}

/// The state of the thread.
pub(super) struct Writer<F: Files> {
    journal: Journal<F>,
    files: F,
    shared: Arc<Shared>,
    back: Sender<Job<F>>,
    /// The jobs that were received, and have not begun.
    jobs: VecDeque<Job<F>>,
    /// The batches whose syncs overlap, oldest first.
    written: VecDeque<Written>,
    /// The number of the oldest batch in `written`.
    oldest: u64,
    /// They start with the first overlapped sync.
    sync_threads: Option<SyncThreads<F::File>>,
    /// The moving average of the time that a write and its sync take.
    mean_sync: Duration,
    /// Memory for the next batch.
    buffer: Vec<u8>,
    /// The thread that prepares a spare segment, if one was started.
    spare: Option<JoinHandle<()>>,
    failed: bool,
}

impl<F: Files> Writer<F> {
    /// Takes over a journal. `back` sends jobs to this writer.
    pub(super) fn new(
        journal: Journal<F>,
        files: F,
        shared: Arc<Shared>,
        back: Sender<Job<F>>,
    ) -> Writer<F> {
        Writer {
            journal,
            files,
            shared,
            back,
            jobs: VecDeque::new(),
            written: VecDeque::new(),
            oldest: 0,
            sync_threads: None,
            mean_sync: Duration::ZERO,
            buffer: Vec::new(),
            spare: None,
            failed: false,
        }
    }

    /// Runs jobs until [`Job::Stop`].
    pub(super) fn run(mut self, inbox: &Receiver<Job<F>>) {
        loop {
            for job in inbox.try_iter() {
                self.receive(job);
            }

            let received = match self.until_next_job() {
                None => inbox.recv().ok(),
                Some(pause) if !pause.is_zero() => inbox.recv_timeout(pause).ok(),
                Some(_) if matches!(self.jobs.front(), Some(Job::Stop)) => return self.stop(),
                Some(_) => {
                    self.work();
                    self.ask_for_spare();
                    None
                }
            };
            if let Some(job) = received {
                self.receive(job);
            }
        }
    }

    fn stop(mut self) {
        if !self.failed
            && let Err(error) = self.journal.close()
        {
            tracing::error!(error = %chain(&error), "cannot close the Raft log");
        }
        // The thread holds the directory's lock, too. A panic in it has been logged.
        let _ = self.spare.map(JoinHandle::join);
    }

    /// Queues a job. A finished sync is handled at once, because queued jobs wait for it.
    fn receive(&mut self, job: Job<F>) {
        match job {
            Job::Synced(outcome) => self.note_sync(outcome),
            other => self.jobs.push_back(other),
        }
    }

    /// Returns how long the next job must still wait, or `None` if there is none or it waits for a
    /// sync.
    fn until_next_job(&self) -> Option<Duration> {
        let job = self.jobs.front()?;
        let Some(newest) = self.written.back() else { return Some(Duration::ZERO) };
        match job {
            // A burst that took all threads would make the next entry wait for a whole sync.
            Job::Append { .. } if self.overlaps() && self.written.len() < SYNC_THREADS => {
                let spacing = self.mean_sync.div_f64(SYNC_THREADS as f64);
                Some(spacing.saturating_sub(since(newest.began)))
            }
            Job::Spare(_) | Job::Reuse => Some(Duration::ZERO),
            _ => None,
        }
    }

    /// Whether the next batch's sync runs on another thread.
    fn overlaps(&self) -> bool {
        self.mean_sync >= SLOW
    }

    /// Runs the next job, or as many appends as share a batch.
    fn work(&mut self) {
        match self.jobs.pop_front() {
            Some(Job::Append { entries, done }) => self.append(entries, done),
            Some(Job::Truncate { index, done }) => {
                let outcome = self.truncate(index);
                self.answer(done, outcome);
            }
            Some(Job::Purge { through, done }) => {
                let outcome = self.purge(through);
                self.answer(done, outcome);
            }
            Some(Job::Change { change, done }) => {
                let outcome = self.change(change);
                self.answer(done, outcome);
            }
            Some(Job::Spare(outcome)) => {
                if let Err(error) = self.journal.add_spare(outcome) {
                    tracing::warn!(%error, "cannot prepare a spare journal segment; the next \
                        segment will be created on demand");
                }
            }
            Some(Job::Reuse) => self.reuse(),
            Some(Job::Synced(_) | Job::Stop) | None => {}
        }
        self.shared.disk_bytes.store(self.journal.disk_bytes(), Ordering::Relaxed);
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

    /// Fails the log, these appends and all that wait for a sync.
    fn fail_appends(&mut self, error: &LogError, appends: Vec<IOFlushed<Raft>>) {
        tracing::error!(error = %chain(error), "cannot write the Raft log");
        self.fail();
        let waiting = self.written.drain(..).flat_map(|written| written.appends);
        for append in waiting.chain(appends) {
            append.io_completed(Err(io::Error::other(error.to_string())));
        }
    }

    /// Writes these entries and the queued appends as one batch.
    fn append(&mut self, mut entries: Vec<Entry>, done: IOFlushed<Raft>) {
        let mut appends = vec![done];
        let mut bytes: usize = entries.iter().map(bytes_of).sum();
        while bytes < BATCH_BYTES_MAX
            && let Some(Job::Append { entries: more, done }) =
                self.jobs.pop_front_if(|job| matches!(job, Job::Append { .. }))
        {
            bytes += more.iter().map(bytes_of).sum::<usize>();
            entries.extend(more);
            appends.push(done);
        }

        if let Err(error) = self.write_entries(&entries) {
            self.fail_appends(&error, appends);
        } else if let Some(newest) = self.written.back_mut() {
            newest.appends.extend(appends);
        } else {
            report_synced(appends);
        }
    }

    /// Writes entries as one batch, or as several if they do not fit into a segment.
    fn write_entries(&mut self, entries: &[Entry]) -> Result<(), LogError> {
        const SLACK_BYTES: usize = 1 << 10;

        let mut batch = Batch::with_buffer(std::mem::take(&mut self.buffer));
        let mut places = Places::new();
        for entry in entries {
            if batch.len() + bytes_of(entry) + SLACK_BYTES > self.journal.batch_bytes_max() {
                self.write(std::mem::take(&mut batch), std::mem::take(&mut places))?;
            }

            let index = journal_index(entry.log_id.index);
            if batch.is_empty() && index > self.journal.last().index + 1 {
                // A log may begin anywhere, as after a snapshot.
                self.journal.restart_after(Applied { index: index - 1, ..Applied::default() })?;
            }
            let at = record::append(&mut batch, entry);
            let turn = match &entry.payload {
                EntryPayload::Normal(turn) => turn.clone(),
                EntryPayload::Blank | EntryPayload::Membership(_) => Turn::default(),
            };
            places.push((entry.log_id, at, turn));
        }
        self.write(batch, places)
    }

    /// Writes a batch, unless it is empty, and syncs it or starts its sync.
    fn write(&mut self, batch: Batch, places: Places) -> Result<(), LogError> {
        let Some(&(last, ..)) = places.last() else { return Ok(()) };
        if self.failed {
            return Err(LogError::Stopped);
        }

        let began = now();
        let (appended, sync) = if self.overlaps() || !self.written.is_empty() {
            let (appended, sync) = self.journal.append_pipelined(batch)?;
            (appended, Some(sync))
        } else {
            (self.journal.append(batch)?, None)
        };
        for (_, at, turn) in places {
            turn.position.get_or_init(|| appended.position(at));
        }
        let buffer = Vec::from(appended.buffer);
        if buffer.capacity() <= BUFFER_BYTES_MAX {
            self.buffer = buffer;
        }

        if let Some(sync) = sync {
            self.start_sync(sync)?;
            self.written.push_back(Written { last, began, synced: None, appends: Vec::new() });
        } else {
            self.note_sync_time(since(began));
            self.announce_synced(last);
        }
        Ok(())
    }

    /// Runs the newest batch's sync on another thread.
    fn start_sync(&mut self, sync: PipelinedSync<F::File>) -> Result<(), LogError> {
        let threads = match &mut self.sync_threads {
            Some(threads) => threads,
            none => {
                let back = self.back.clone();
                // The writer may have failed and stopped.
                let report = move |outcome| drop(back.send(Job::Synced(outcome)));
                none.insert(SyncThreads::start(report).map_err(LogError::Threads)?)
            }
        };
        threads.run(self.oldest + self.written.len() as u64, sync);
        Ok(())
    }

    /// Records a finished sync, and completes the batches before which none is pending.
    fn note_sync(&mut self, (number, outcome): SyncOutcome) {
        if self.failed {
            return;
        }
        let at = usize::try_from(number - self.oldest).expect("few batches are pending");
        match outcome {
            Ok(synced) => self.written[at].synced = Some(synced),
            Err(error) => return self.fail_appends(&error.into(), Vec::new()),
        }
        self.note_sync_time(since(self.written[at].began));

        let mut appends = Vec::new();
        while let Some(Written { last, synced: Some(synced), appends: ended, .. }) =
            self.written.pop_front_if(|written| written.synced.is_some())
        {
            self.oldest += 1;
            self.journal.complete_sync(synced);
            self.announce_synced(last);
            appends.extend(ended);
        }
        report_synced(appends);
    }

    fn note_sync_time(&mut self, took: Duration) {
        self.mean_sync = (self.mean_sync * 7 + took) / 8;
    }

    fn announce_synced(&self, last: LogId) {
        self.shared.synced.send_replace(Synced::Through(Some(last)));
        self.shared.cache().trim(next(Some(last)));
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
        self.shared.cache().purge(through.index);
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

/// Tells Raft that these appends are durable. The newest goes first, because it covers the others,
/// and openraft sleeps for a timer tick when two reports follow each other at once.
fn report_synced(appends: Vec<IOFlushed<Raft>>) {
    for append in appends.into_iter().rev() {
        append.io_completed(Ok(()));
    }
}

/// The log's writer without threads. The simulation decides when it works, and when each
/// overlapped sync runs.
#[cfg(test)]
pub(crate) struct ManualWriter<F: Files> {
    writer: Writer<F>,
    inbox: Receiver<Job<F>>,
    syncs: Receiver<(u64, PipelinedSync<F::File>)>,
}

#[cfg(test)]
impl<F: Files> ManualWriter<F> {
    pub(crate) fn open(
        journal: Journal<F>,
        files: F,
        hard_state: HardState,
        last: Option<LogId>,
        applied: u64,
    ) -> (super::Log<F>, ManualWriter<F>) {
        let (log, mut writer, inbox) = super::Log::new(journal, files, hard_state, last, applied);
        let (threads, syncs) = SyncThreads::manual();
        writer.sync_threads = Some(threads);
        (log, ManualWriter { writer, inbox, syncs })
    }

    /// Whether a job can begin if syncs overlap, or if they do not.
    pub(crate) fn has_work(&mut self, overlaps: bool) -> bool {
        for job in self.inbox.try_iter() {
            self.writer.receive(job);
        }
        self.writer.mean_sync = if overlaps { SLOW } else { Duration::ZERO };
        self.writer.until_next_job().is_some()
    }

    /// Whether the next job is an append.
    pub(crate) fn appends_next(&self) -> bool {
        matches!(self.writer.jobs.front(), Some(Job::Append { .. }))
    }

    /// Runs the next job, or as many appends as share a batch. Returns the syncs that it has left
    /// to other threads.
    pub(crate) fn work(&mut self, overlaps: bool) -> Vec<(u64, PipelinedSync<F::File>)> {
        if self.has_work(overlaps) {
            self.writer.work();
            if let Some(job) = self.writer.journal.wants_spare() {
                self.writer.jobs.push_front(Job::Spare(job.run()));
                self.writer.work();
            }
        }
        self.syncs.try_iter().collect()
    }

    /// Reports a finished sync.
    pub(crate) fn note_sync(&mut self, outcome: SyncOutcome) {
        self.writer.note_sync(outcome);
    }
}
