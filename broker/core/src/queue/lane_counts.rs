//! Counts the messages in each lane of a queue, including delayed ones. `admit/mod.rs` compares the
//! counts with the option `lane_max_messages`.
//!
//! Every queue keeps these counts, so that setting the option needs no scan. They are derived from
//! the stored messages, so they have no row.

use crate::collections::partitioned_map::PartitionedMap;
use crate::ids::Seq;
use crate::messages::Messages;
use crate::queue::Queue;

/// The number of messages in each named lane, by the hash of its name. All other messages are in
/// the unnamed lane, so plain messages cost nothing here.
#[derive(Debug, Clone, Default, PartialEq)]
pub(crate) struct LaneCounts {
    named: PartitionedMap<u64>,
    sum: u64,
}

impl LaneCounts {
    /// Returns the number of messages in a lane, given the total `all` over all lanes.
    pub(crate) fn of(&self, lane: u64, all: u64) -> u64 {
        if lane == 0 { all - self.sum } else { self.named.get(lane).copied().unwrap_or(0) }
    }

    /// Returns the number of named lanes that have messages.
    pub(crate) fn lanes(&self) -> usize {
        self.named.len()
    }

    pub(crate) fn memory_bytes(&self) -> u64 {
        const LANE_BYTES: u64 = 28;
        self.lanes() as u64 * LANE_BYTES
    }

    #[inline]
    pub(crate) fn add(&mut self, lane: u64) {
        if lane != 0 {
            match self.named.get_mut(lane) {
                Some(count) => *count += 1,
                None => self.named.insert(lane, 1),
            }
            self.sum += 1;
        }
    }

    pub(crate) fn remove(&mut self, lane: u64) {
        let Some(count) = self.named.get_mut(lane) else { return };
        self.sum -= 1;
        *count -= 1;
        if *count == 0 {
            self.named.remove(lane);
        }
    }

    /// Removes a message from `messages` and from its lane. Returns whether it was there.
    #[inline]
    pub(crate) fn take(&mut self, messages: &mut Messages, seq: Seq) -> bool {
        if self.sum > 0
            && let Some(meta) = messages.get(seq)
        {
            self.remove(meta.properties.lane);
        }
        messages.remove(seq)
    }
}

impl Queue {
    /// Returns the number of stored messages in a lane, given the hash of its name.
    pub(crate) fn stored_in_lane(&self, lane: u64) -> u64 {
        self.stored_lanes.of(lane, self.stored_messages())
    }

    /// Subtracts the messages below `to`, which are about to be removed. If fewer messages remain,
    /// as after a purge, it recounts those instead.
    pub(crate) fn uncount_lanes_below(&mut self, to: Seq) {
        if self.stored_lanes.sum == 0 {
            return;
        }
        if self.next_seq - to + self.delayed.count() < to.saturating_sub(self.first_seq()) {
            self.stored_lanes = self.count_lanes(to);
        } else {
            self.messages.lanes(0..to).for_each(|lane| self.stored_lanes.remove(lane));
        }
    }

    /// Recounts the lanes from the delayed messages, and the other messages from position `from`
    /// on.
    pub(crate) fn count_lanes(&self, from: Seq) -> LaneCounts {
        let mut counts = LaneCounts::default();
        let delayed = self.delayed.iter().map(|(_, message)| message.properties.lane);
        self.messages.lanes(from..Seq::MAX).chain(delayed).for_each(|lane| counts.add(lane));
        counts
    }
}
