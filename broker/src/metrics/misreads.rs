//! Remembers the misread payloads of the last day, for `status`.

use std::hash::Hash;

use rustc_hash::FxHashMap;

use super::{MisreadStats, Occurrences};

/// How long a misread is reported. Its handler has probably succeeded, so nothing else shows it.
const REPORTED_MS: u64 = 24 * 60 * 60_000;

/// The maximum number of entries for one queue. The least recent one is dropped first.
const PER_QUEUE_MAX: usize = 8;

/// The maximum number of queues. Further ones are not reported.
const QUEUES_MAX: usize = 10_000;

/// One entry for each queue `Q`, group, route and pair of versions, the most recent last.
#[derive(Debug)]
pub(crate) struct RecentMisreads<Q>(FxHashMap<Q, Vec<MisreadStats>>);

impl<Q> Default for RecentMisreads<Q> {
    fn default() -> RecentMisreads<Q> {
        RecentMisreads(FxHashMap::default())
    }
}

impl<Q: Eq + Hash> RecentMisreads<Q> {
    pub(crate) fn add(&mut self, queue: Q, mut new: MisreadStats) {
        if self.0.len() >= QUEUES_MAX && !self.0.contains_key(&queue) {
            return;
        }
        let entries = self.0.entry(queue).or_default();
        let same = entries.iter().position(|old| {
            old.group == new.group
                && (old.route, old.written, old.read) == (new.route, new.written, new.read)
        });
        if let Some(at) = same {
            new.deliveries += entries.remove(at).deliveries;
        } else if entries.len() == PER_QUEUE_MAX {
            entries.remove(0);
        }
        entries.push(new);
    }

    /// Returns a queue's entries at the wall-clock time `now_ms`.
    pub(crate) fn get(&self, queue: &Q, now_ms: u64) -> Vec<MisreadStats> {
        let entries = self.0.get(queue).into_iter().flatten();
        let reported = entries.filter(|entry| now_ms < entry.last_ms + REPORTED_MS);
        let aged = |entry: &MisreadStats| MisreadStats {
            is_recent: now_ms < entry.last_ms + Occurrences::RECENT_MS,
            ..entry.clone()
        };
        reported.map(aged).collect()
    }

    pub(crate) fn forget(&mut self, queue: &Q) {
        self.0.remove(queue);
    }
}
