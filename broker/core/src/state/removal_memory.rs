//! Estimates the memory that a checkpoint needs for the messages that were removed.
//!
//! Removing one message rewrites the row of its whole chunk. That is cheap if messages leave in
//! order, but with lanes or priorities, a few thousand acks can touch every chunk of a backlog.

use super::State;

/// One in this many chunks is encoded for the estimate.
const SAMPLE_STEP: usize = 16;

/// Writing a row takes about 2.5 times its length in memory: the checkpoint and the LMDB
/// transaction each hold a copy, and both allocations are rounded up.
const ROW_PERCENT: usize = 250;

/// The memory of a range of removed messages, in the lists that [`State::take_changes`] builds.
const RANGE_BYTES: usize = 48;

impl State {
    /// Estimates the memory, in bytes, that the next checkpoint needs to record which messages have
    /// been removed since the previous checkpoint.
    #[must_use]
    pub fn removal_memory_bytes(&self) -> u64 {
        let chunks = self.dirty.gone.by_chunk();
        let total = chunks.len() as u64;
        let mut sampled = 0;
        let mut bytes = 0;
        let mut row = Vec::new();

        for (&(id, chunk), removed) in chunks.step_by(SAMPLE_STEP) {
            row.clear();
            if let Some(queue) = self.queues.get(&id)
                && queue.messages.chunk_is_live(chunk)
            {
                queue.messages.encode_chunk(chunk, &mut row);
            }
            sampled += 1;
            bytes += row.len() * ROW_PERCENT / 100 + RANGE_BYTES * removed.ranges().count();
        }
        bytes as u64 * total / u64::max(sampled, 1)
    }
}
