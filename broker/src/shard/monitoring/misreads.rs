//! Remembers the misread deliveries of the last day, for the notes of `status`.

use qwerq_core::QueueId;
use rustc_hash::FxHashMap;

use crate::metrics::MisreadStats;

/// How long a misread is reported. Its handler has probably succeeded, so nothing else shows it.
const REPORTED_MS: u64 = 24 * 60 * 60_000;

/// The maximum number of entries for one queue. The least recent one is dropped first.
const PER_QUEUE_MAX: usize = 8;

/// One entry for each queue, group and pair of versions, the most recent last.
#[derive(Default)]
pub(in crate::shard) struct RecentMisreads(FxHashMap<QueueId, Vec<MisreadStats>>);

impl RecentMisreads {
    pub(in crate::shard) fn add(&mut self, queue: QueueId, mut new: MisreadStats) {
        let entries = self.0.entry(queue).or_default();
        let same = entries.iter().position(|old| {
            old.group == new.group && old.written == new.written && old.read == new.read
        });
        if let Some(at) = same {
            new.deliveries += entries.remove(at).deliveries;
        } else if entries.len() == PER_QUEUE_MAX {
            entries.remove(0);
        }
        entries.push(new);
    }

    /// Returns a queue's entries at the wall-clock time `now_ms`.
    pub(in crate::shard) fn get(&self, queue: QueueId, now_ms: u64) -> Vec<MisreadStats> {
        let entries = self.0.get(&queue).into_iter().flatten();
        entries.filter(|entry| now_ms < entry.last_ms + REPORTED_MS).cloned().collect()
    }

    pub(super) fn forget(&mut self, queue: QueueId) {
        self.0.remove(&queue);
    }
}
