//! How many messages each lane of a queue holds, delayed ones included, for the option `lane_max_messages`.
//!
//! The counts follow from the stored messages, so no row has them. They know no group and no lease. `admit.rs` compares them with the limit.

use std::collections::hash_map::Entry;

use rustc_hash::FxHashMap;

use crate::ids::Seq;
use crate::messages::Messages;
use crate::queue::Queue;

/// The messages of named lanes, by the hash of the name. All other messages are in the unnamed lane, so plain messages cost nothing here.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct LaneCounts {
    named: FxHashMap<u64, u64>,
    sum: u64,
}

impl LaneCounts {
    /// The messages of a lane, if there are `all` messages in all lanes.
    pub(crate) fn of(&self, lane: u64, all: u64) -> u64 {
        if lane == 0 { all - self.sum } else { self.named.get(&lane).copied().unwrap_or(0) }
    }

    pub(crate) fn add(&mut self, lane: u64) {
        if lane != 0 {
            *self.named.entry(lane).or_default() += 1;
            self.sum += 1;
        }
    }

    pub(crate) fn remove(&mut self, lane: u64) {
        let Entry::Occupied(mut count) = self.named.entry(lane) else { return };
        self.sum -= 1;
        *count.get_mut() -= 1;
        if *count.get() == 0 {
            count.remove();
        }
    }
}

/// The counts of a queue. Only a queue with `lane_max_messages` has them.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct StoredLanes(Option<LaneCounts>);

impl StoredLanes {
    /// The queue has got a message.
    #[inline]
    pub(crate) fn add(&mut self, lane: u64) {
        if let Some(counts) = &mut self.0 {
            counts.add(lane);
        }
    }

    /// A message has left the queue.
    pub(crate) fn remove(&mut self, lane: u64) {
        if let Some(counts) = &mut self.0 {
            counts.remove(lane);
        }
    }

    /// Takes a message out of `messages`, and out of its lane. Says whether it was there.
    #[inline]
    pub(crate) fn take(&mut self, messages: &mut Messages, seq: Seq) -> bool {
        if let Some(counts) = &mut self.0
            && let Some(facts) = messages.get(seq)
        {
            counts.remove(facts.properties.lane);
        }
        messages.remove(seq)
    }

    /// The messages below `to` are about to leave.
    pub(crate) fn remove_below(&mut self, messages: &Messages, to: Seq) {
        if let Some(counts) = &mut self.0 {
            lanes_below(messages, to).for_each(|lane| counts.remove(lane));
        }
    }
}

/// The lane of each message below `to`. It ends where only plain messages follow.
fn lanes_below(messages: &Messages, to: Seq) -> impl Iterator<Item = u64> {
    let seqs = std::iter::successors(messages.next_at(0), |seq| messages.next_at(seq + 1));
    seqs.take_while(move |seq| *seq < to.min(messages.plain_from())).filter_map(|seq| Some(messages.get(seq)?.properties.lane))
}

impl Queue {
    /// The stored messages of a lane, by the hash of its name. `None`: the queue has no `lane_max_messages`, so it does not count them.
    #[must_use]
    pub fn stored_in_lane(&self, lane: u64) -> Option<u64> {
        Some(self.stored_lanes.0.as_ref()?.of(lane, self.stored_messages()))
    }

    /// Begins or ends to count, as the options say. A changed limit keeps the counts.
    pub(crate) fn follow_lane_limit(&mut self) {
        if self.stored_lanes.0.is_some() != (self.options.lane_max_messages != 0) {
            self.stored_lanes = self.count_lanes();
        }
    }

    /// Counts what is stored, if the options ask for it.
    pub(crate) fn count_lanes(&self) -> StoredLanes {
        StoredLanes((self.options.lane_max_messages != 0).then(|| {
            let mut counts = LaneCounts::default();
            let delayed = self.delayed.iter().map(|(_, message)| message.properties.lane);
            lanes_below(&self.messages, Seq::MAX).chain(delayed).for_each(|lane| counts.add(lane));
            counts
        }))
    }
}
