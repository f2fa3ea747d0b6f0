//! Chooses the settled events to delete early from the streams that
//! [keep their history](crate::QueueOptions::keeps_history). The shard decides when, and how many
//! bytes.
//!
//! The largest history loses its oldest events first, so a busy stream does not erase a quiet one.

use crate::Group;
use crate::dispatch::{Proposal, propose_removal};
use crate::queue::Queue;
use crate::state::State;

/// This much of each history is never deleted early. It would free little space, and readers without
/// a group may not have seen it yet.
const SPARED_BYTES: u64 = 4 << 20;

/// Histories of about the same size take turns in steps of this size.
const STEP_BYTES: u64 = 1 << 20;

/// The oldest settled events of one stream.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct OldestEvents {
    /// The proposals that delete them.
    pub proposals: Vec<Proposal>,
    /// Their number.
    pub count: u64,
    /// Their total size.
    pub bytes: u64,
}

impl Queue {
    /// Returns how many bytes of settled events may be deleted before their `max_age`.
    #[must_use]
    pub fn evictable_bytes(&self) -> u64 {
        if !self.options.keeps_history() {
            return 0;
        }
        self.settled_bytes().saturating_sub(SPARED_BYTES)
    }

    /// Returns the bytes of history that only a replay keeps from being evictable, and the group that
    /// is furthest behind.
    #[must_use]
    pub fn replayed_history(&self) -> Option<(&Group, u64)> {
        if !self.options.keeps_history() || !self.is_replayed() {
            return None;
        }
        let group = self.groups().values().min_by_key(|group| group.floor)?;
        let without_replay = self.settled_bytes() + self.replayed_bytes();
        Some((group, without_replay.saturating_sub(SPARED_BYTES) - self.evictable_bytes()))
    }

    /// Selects the oldest evictable events until they add up to `bytes`, but at most `count_max`.
    #[must_use]
    pub fn oldest_events(&self, bytes: u64, count_max: usize) -> OldestEvents {
        let wanted = bytes.min(self.evictable_bytes());
        let mut selected = OldestEvents::default();
        let mut seqs = Vec::new();
        while selected.bytes < wanted
            && seqs.len() < count_max
            && let Some(seq) = self.next_settled_event(seqs.last().map_or(0, |last| last + 1))
        {
            selected.bytes += self.messages.get(seq).map_or(0, |meta| u64::from(meta.size));
            seqs.push(seq);
        }
        selected.count = seqs.len() as u64;
        propose_removal(self, &seqs, &mut selected.proposals);
        selected
    }
}

impl State {
    /// Returns the stream with the most evictable bytes, and how many it loses before that is another
    /// one's turn.
    #[must_use]
    pub fn largest_history(&self) -> Option<(&Queue, u64)> {
        let mut largest = None;
        let mut most = 0;
        let mut second_most = 0;
        for stream in self.queues() {
            let bytes = stream.evictable_bytes();
            second_most = second_most.max(bytes.min(most));
            if bytes > most {
                largest = Some(stream);
                most = bytes;
            }
        }
        largest.map(|stream| (stream, most - second_most + STEP_BYTES))
    }
}
