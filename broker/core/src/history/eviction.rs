//! Chooses the records to evict when disk space is short: the oldest ones across all queues. The
//! shard decides when, and how many bytes.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BinaryHeap};

use crate::ids::{QueueId, Seq};
use crate::queue::Queue;
use crate::state::State;

/// The oldest records of one queue.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct OldestRecords {
    /// All records below this position are selected.
    pub below: Seq,
    /// Their number.
    pub count: u64,
    /// Their total size.
    pub bytes: u64,
}

impl State {
    /// Returns the total size of the records of all queues.
    #[must_use]
    pub fn record_bytes(&self) -> u64 {
        self.record_streams().map(Queue::stored_bytes).sum()
    }

    /// Selects the oldest records until they add up to `bytes`, but at most `count_max` of them.
    /// The keys are the ids of their streams.
    #[must_use]
    pub fn oldest_records(
        &self,
        mut bytes: u64,
        count_max: usize,
    ) -> BTreeMap<QueueId, OldestRecords> {
        let next_record = |stream: &Queue, from: Seq| {
            let seq = stream.messages().next_at(from)?;
            let meta = stream.messages().get(seq)?;
            Some(Reverse((meta.at, stream.id, seq, u64::from(meta.size))))
        };
        let mut heads: BinaryHeap<_> =
            self.record_streams().filter_map(|stream| next_record(stream, 0)).collect();

        let mut selected = BTreeMap::<QueueId, OldestRecords>::new();
        for _ in 0..count_max {
            let Some(Reverse((_, id, seq, size))) = heads.pop().filter(|_| bytes > 0) else {
                break;
            };
            let records = selected.entry(id).or_default();
            records.below = seq + 1;
            records.count += 1;
            records.bytes += size;

            bytes = bytes.saturating_sub(size);
            heads.extend(next_record(&self.queues[&id], seq + 1));
        }
        selected
    }

    fn record_streams(&self) -> impl Iterator<Item = &Queue> {
        self.queues().filter_map(|queue| self.records(queue))
    }
}
