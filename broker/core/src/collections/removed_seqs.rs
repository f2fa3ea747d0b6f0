//! [`RemovedSeqs`]: the sequence numbers whose messages were removed since the last checkpoint.
//!
//! It has a bit for each number, so the cost of a removal does not depend on the order of removals.
//! It does not record their reasons.

use std::ops::Range;

use rustc_hash::FxHashMap;

use crate::collections::presence::Presence;
use crate::ids::{QueueId, Seq};
use crate::messages::{CHUNK, split};

/// Removed sequences by queue and chunk.
#[derive(Debug, Clone, Default)]
pub(crate) struct RemovedSeqs(FxHashMap<(QueueId, u64), Presence>);

impl RemovedSeqs {
    pub(crate) fn insert(&mut self, queue: QueueId, mut seqs: Range<Seq>) {
        while !seqs.is_empty() {
            let (chunk, first) = split(seqs.start);
            let end = seqs.end.min((chunk + 1) * CHUNK);
            let removed = self.0.entry((queue, chunk)).or_default();
            (first..=split(end - 1).1).for_each(|at| removed.insert(at));
            seqs.start = end;
        }
    }

    /// Splits off the sequences of some queues.
    pub(crate) fn take(&mut self, queues: Range<QueueId>) -> RemovedSeqs {
        RemovedSeqs(self.0.extract_if(|(queue, _), _| queues.contains(queue)).collect())
    }

    /// Returns each chunk with its removed positions, in no particular order.
    pub(crate) fn by_chunk(&self) -> impl ExactSizeIterator<Item = (&(QueueId, u64), &Presence)> {
        self.0.iter()
    }

    /// Returns the chunks from which messages were removed, in order.
    pub(crate) fn chunks(&self) -> Vec<(QueueId, u64)> {
        let mut chunks: Vec<_> = self.0.keys().copied().collect();
        chunks.sort_unstable();
        chunks
    }

    /// Returns the removed sequence numbers as sorted, non-adjacent ranges.
    pub(crate) fn ranges(&self) -> Vec<(QueueId, Range<Seq>)> {
        let mut ranges: Vec<(QueueId, Range<Seq>)> = Vec::new();
        for (queue, chunk) in self.chunks() {
            for range in self.0[&(queue, chunk)].seqs(chunk) {
                match ranges.last_mut() {
                    Some((of, last)) if *of == queue && last.end == range.start => {
                        last.end = range.end
                    }
                    _ => ranges.push((queue, range)),
                }
            }
        }
        ranges
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn removals_in_any_order_merge_into_ranges() {
        let one = QueueId(1);
        let other = QueueId(2);
        let mut gone = RemovedSeqs::default();
        for (queue, seqs) in [
            (other, 3_073..3_074),
            (one, 1_000..3_072),
            (one, 5..6),
            (one, 3_072..3_073),
            (one, 4..5),
            (one, 9..9),
        ] {
            gone.insert(queue, seqs);
        }
        assert_eq!(gone.ranges(), [(one, 4..6), (one, 1_000..3_073), (other, 3_073..3_074)]);
        assert_eq!(gone.chunks(), [(one, 0), (one, 1), (one, 2), (one, 3), (other, 3)]);
    }
}
