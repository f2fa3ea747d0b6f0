//! Moves streams past the offsets of events that a restore or the recovery of a cluster has lost.

use super::State;
use crate::ids::{QueueId, Seq};
use crate::options::Mode;

/// The fewest offsets that a recovery leaves out. Its target follows the clock, which may be wrong.
const LEFT_OUT_MIN: u64 = 1 << 32;

impl State {
    /// Returns the id and the next offset of each stream.
    #[must_use]
    pub fn stream_ends(&self) -> Vec<(QueueId, Seq)> {
        let streams = self.queues().filter(|queue| queue.options.mode == Mode::Stream);
        streams.map(|stream| (stream.id, stream.next_seq)).collect()
    }

    /// Makes `next_seq` the offset of a stream's next event, unless the stream has passed it. A
    /// restore or a repair calls this without an entry, because it writes the store directly.
    pub fn continue_stream_at(&mut self, id: QueueId, next_seq: Seq) {
        let Some(stream) = self.queues.get_mut(&id) else { return };
        stream.continue_at(next_seq);
        self.dirty.queues.insert(id);
        self.dirty.unused_offsets.insert(id);
        self.dirty.groups.extend(stream.groups.keys().map(|group| (id, *group)));
    }

    /// Applies [`Body::OffsetsRaised`](crate::Body::OffsetsRaised).
    pub(super) fn raise_offsets(&mut self, next_seq: Seq) {
        for (id, end) in self.stream_ends() {
            self.continue_stream_at(id, next_seq.max(end.saturating_add(LEFT_OUT_MIN)));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{Body, Entry, QueueOptions};

    #[test]
    fn a_recovery_moves_streams_ahead_even_if_its_clock_is_behind() {
        let mut state = State::default();
        for (name, mode) in [("events", Mode::Stream), ("jobs", Mode::Queue)] {
            let options = QueueOptions { mode, ..QueueOptions::for_new_queues() };
            state.apply(Entry { now: 1, body: state.create_queue(name, options) });
        }
        let mut recover = |next_seq| {
            state.apply(Entry { now: 0, body: Body::OffsetsRaised { next_seq } });
            [0, 1].map(|id| state.queues[&QueueId(id)].next_seq)
        };

        assert_eq!(recover(1 << 40), [1 << 40, 0]);
        assert_eq!(recover(0), [(1 << 40) + LEFT_OUT_MIN, 0]);
    }
}
