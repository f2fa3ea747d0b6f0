//! Implements openraft's storage traits for the log, and reads entries from the cache or the files.

use std::fmt::Debug;
use std::io;
use std::ops::{Bound, ControlFlow, RangeBounds};

use bytes::Bytes;
use openraft::storage::{IOFlushed, RaftLogStorage};
use openraft::{EntryPayload, LogState, OptionalSend, RaftLogReader};
use qwerq_storage::journal::Reader;

use super::{Job, Log, LogError, bytes_of, next};
use crate::cluster::raft::record::{self, journal_index};
use crate::cluster::raft::types::{Entry, LogId, Raft, Vote};
use crate::files::Files;
use crate::limits::REPLICATED_BYTES;
use crate::runtime::blocking;

impl<F: Files> Log<F> {
    /// Reads the entries from `start` up to `end`, stopping after `bytes_max` bytes. Returns at
    /// least one entry if the range has any.
    pub(super) async fn read(
        &self,
        start: u64,
        end: u64,
        bytes_max: usize,
    ) -> Result<Vec<Entry>, LogError> {
        let cached_from = {
            let cache = self.shared.cache();
            if start >= cache.first() {
                return Ok(cache.read(start, end, bytes_max));
            }
            cache.first()
        };
        let reader = self.reader.clone();
        let until = end.min(cached_from);
        let read = blocking(move || read_journal(&reader, start, until, bytes_max)).await;
        let mut entries = read.ok_or(LogError::Stopped)??;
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
    ) -> io::Result<Vec<Entry>> {
        let (start, end) = bounds(range);
        let kept = next(self.shared.cache().hard_state.purged);
        Ok(self.read(start.max(kept), end, usize::MAX).await?)
    }

    async fn limited_get_log_entries(&mut self, start: u64, end: u64) -> io::Result<Vec<Entry>> {
        Ok(self.read(start, end, REPLICATED_BYTES).await?)
    }

    async fn read_vote(&mut self) -> io::Result<Option<Vote>> {
        Ok(self.shared.cache().hard_state.vote)
    }
}

impl<F: Files> RaftLogStorage<Raft> for Log<F> {
    type LogReader = Log<F>;

    async fn get_log_state(&mut self) -> io::Result<LogState<Raft>> {
        let cache = self.shared.cache();
        Ok(LogState { last_purged_log_id: cache.hard_state.purged, last_log_id: cache.last })
    }

    async fn get_log_reader(&mut self) -> Log<F> {
        self.clone()
    }

    async fn save_vote(&mut self, vote: &Vote) -> io::Result<()> {
        let vote = *vote;
        if self.shared.cache().hard_state.confirm_leader(vote) {
            return Ok(());
        }
        Ok(self.change_hard_state(move |hard_state| hard_state.vote = Some(vote)).await?)
    }

    async fn append<I>(&mut self, entries: I, done: IOFlushed<Raft>) -> io::Result<()>
    where
        I: IntoIterator<Item = Entry> + OptionalSend,
        I::IntoIter: OptionalSend,
    {
        let entries: Vec<Entry> = entries.into_iter().collect();
        {
            let mut cache = self.shared.cache();
            for entry in &entries {
                cache.push(entry.clone());
            }
        }
        self.jobs.send(Job::Append { entries, done }).map_err(|_| LogError::Stopped.into())
    }

    async fn truncate_after(&mut self, last: Option<LogId>) -> io::Result<()> {
        Ok(self.job(|done| Job::Truncate { index: next(last), done }).await?)
    }

    async fn purge(&mut self, log_id: LogId) -> io::Result<()> {
        Ok(self.job(|done| Job::Purge { through: log_id, done }).await?)
    }
}
