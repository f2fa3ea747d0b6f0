//! The end of the log in memory. It holds every entry that is not yet synced and applied. A leader
//! also keeps some applied entries for its followers.

use std::collections::VecDeque;

use openraft::EntryPayload;

use super::next;
use crate::cluster::raft::hard_state::HardState;
use crate::cluster::raft::types::{Entry, LogId};
use crate::limits::LOG_CACHE_BYTES_MAX;

/// The memory overhead of a cached entry, in bytes.
const ENTRY_BYTES: usize = 128;

/// The recent entries and the hard state.
pub(super) struct Cache {
    /// Consecutive entries that end with `last`.
    entries: VecDeque<Entry>,
    bytes: usize,
    /// The bytes that a leader caches for its followers: [`LOG_CACHE_BYTES_MAX`], or less if memory
    /// is short.
    pub(super) bytes_max: usize,
    pub(super) last: Option<LogId>,
    /// All entries below this index have been applied.
    pub(super) applied: u64,
    pub(super) hard_state: HardState,
}

/// Returns the memory that an entry takes.
pub(crate) fn bytes_of(entry: &Entry) -> usize {
    ENTRY_BYTES
        + match &entry.payload {
            EntryPayload::Normal(turn) => turn.bytes.len(),
            EntryPayload::Blank | EntryPayload::Membership(_) => 0,
        }
}

impl Cache {
    pub(super) fn new(hard_state: HardState, last: Option<LogId>, applied: u64) -> Cache {
        let entries = VecDeque::new();
        Cache { entries, bytes: 0, bytes_max: LOG_CACHE_BYTES_MAX, last, applied, hard_state }
    }

    /// The index of the first entry held.
    pub(super) fn first(&self) -> u64 {
        self.entries.front().map_or_else(|| next(self.last), |entry| entry.log_id.index)
    }

    /// Returns the entries from `start`, which must not be below [`Cache::first`], up to `end`. It
    /// stops after `bytes_max` bytes.
    pub(super) fn read(&self, start: u64, end: u64, bytes_max: usize) -> Vec<Entry> {
        let skipped = usize::try_from(start - self.first()).unwrap_or(usize::MAX);
        let mut entries = Vec::new();
        let mut bytes = 0;
        for entry in self.entries.iter().skip(skipped) {
            if entry.log_id.index >= end || bytes >= bytes_max {
                break;
            }
            bytes += bytes_of(entry);
            entries.push(entry.clone());
        }
        entries
    }

    pub(super) fn push(&mut self, entry: Entry) {
        self.bytes += bytes_of(&entry);
        self.last = Some(entry.log_id);
        self.entries.push_back(entry);
    }

    /// Removes the entries from `index` on.
    pub(super) fn truncate(&mut self, index: u64) {
        while let Some(entry) = self.entries.pop_back_if(|entry| entry.log_id.index >= index) {
            self.bytes -= bytes_of(&entry);
        }
    }

    /// Removes the entries through `index`.
    pub(super) fn purge(&mut self, index: u64) {
        while let Some(entry) = self.entries.pop_front_if(|entry| entry.log_id.index <= index) {
            self.bytes -= bytes_of(&entry);
        }
    }

    /// Evicts entries that are applied and synced. A leader keeps up to `bytes_max` of them
    /// for its followers.
    pub(super) fn trim(&mut self, synced: u64) {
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
