//! Tracks the journal locations of messages that no checkpoint has written to the store yet.

use std::collections::VecDeque;
use std::ops::Range;

use qwerq_core::{QueueId, Seq, Space};
use qwerq_storage::store::{Location, MessageKey, MessageRange};
use rustc_hash::FxHashMap;

/// The journal locations of the messages that are not in the store yet.
#[derive(Default)]
pub(crate) struct Locations {
    /// The messages of the current generation, which began at the last checkpoint.
    fresh: FxHashMap<(QueueId, Space), Positions>,
    /// Messages of the generation that a checkpoint is writing.
    frozen: FxHashMap<(QueueId, Space), Positions>,
    added: Added,
}

/// The messages that were added to the running generation, including those that are gone again.
#[derive(Clone, Copy, Default)]
pub(crate) struct Added {
    pub(crate) messages: u64,
    pub(crate) payload_bytes: u64,
}

impl Locations {
    /// Returns the totals added to the current generation.
    pub(crate) fn added(&self) -> Added {
        self.added
    }

    /// Returns a message's journal location, or `None` if it is not tracked here.
    pub(crate) fn get(&self, at: (QueueId, Space), number: u64) -> Option<Location> {
        let find = |generation: &FxHashMap<(QueueId, Space), Positions>| {
            generation.get(&at).and_then(|positions| positions.get(number))
        };
        find(&self.fresh).or_else(|| find(&self.frozen))
    }

    /// All messages that are not in the store yet, by queue, numbering and number.
    pub(crate) fn all(&self) -> impl Iterator<Item = ((QueueId, Space), u64, Location)> {
        self.fresh.iter().flat_map(|(at, positions)| {
            positions.numbered().map(|(number, location)| (*at, number, location))
        })
    }

    /// Whether a message is not in the store yet.
    pub(crate) fn has(&self, at: (QueueId, Space), number: u64) -> bool {
        self.get(at, number).is_some()
    }

    /// Records where new messages of a queue are; `first` follows the last one's number.
    pub(crate) fn add(
        &mut self,
        at: (QueueId, Space),
        first: u64,
        locations: impl Iterator<Item = Location>,
    ) {
        let positions = self.fresh.entry(at).or_default();
        if positions.locations.is_empty() {
            positions.first = first;
        }
        debug_assert_eq!(
            positions.first + positions.locations.len() as u64,
            first,
            "sequences are given without gaps"
        );
        positions.locations.extend(locations.inspect(|location| {
            self.added.messages += 1;
            self.added.payload_bytes += u64::from(location.len);
        }));
    }

    /// Lets the next message of each queue have any higher number.
    pub(crate) fn end_runs(&mut self) {
        #[expect(clippy::iter_over_hash_type, reason = "each queue changes on its own")]
        for positions in self.fresh.values_mut() {
            let earlier = Some(Box::new(std::mem::take(positions)));
            *positions = Positions { earlier, ..Positions::default() };
        }
    }

    /// Forgets messages of the current generation. The next checkpoint deletes those in the store.
    pub(crate) fn remove(&mut self, at: (QueueId, Space), range: Range<u64>) {
        if let Some(positions) = self.fresh.get_mut(&at) {
            positions.remove(range);
        }
    }

    /// Forgets the messages of a queue for which `keep` returns false.
    pub(crate) fn retain(&mut self, at: (QueueId, Space), keep: impl Fn(u64) -> bool) {
        if let Some(positions) = self.fresh.get_mut(&at) {
            let seqs = positions.numbered().map(|(seq, _)| seq);
            let gone: Vec<_> = seqs.filter(|seq| !keep(*seq)).collect();
            for seq in gone {
                positions.remove(seq..seq + 1);
            }
        }
    }

    /// Forgets a queue.
    pub(crate) fn drop_queue(&mut self, queue: QueueId) {
        for space in [Space::Live, Space::Delayed] {
            self.fresh.remove(&(queue, space));
            self.frozen.remove(&(queue, space));
        }
    }

    /// Ends the current generation, and returns the messages that its checkpoint must write.
    pub(crate) fn freeze(&mut self) -> Vec<MessageRange> {
        debug_assert!(self.frozen.is_empty(), "one checkpoint at a time");
        self.fresh.retain(|_, positions| positions.runs().next().is_some());
        self.frozen = std::mem::take(&mut self.fresh);
        self.added = Added::default();
        // Shrinking thousands of small buffers would stall the shard and free little.
        self.frozen.values_mut().for_each(|positions| positions.locations.shrink_to(64));

        let mut ranges = Vec::with_capacity(self.frozen.len());
        #[expect(clippy::iter_over_hash_type, reason = "the store is keyed by queue and number")]
        for ((queue, space), positions) in &self.frozen {
            ranges.extend(positions.runs().map(|run| MessageRange {
                first: MessageKey { queue: queue.0, space: store_space(*space), number: run.first },
                locations: run.locations.iter().copied().collect(),
            }));
        }
        ranges
    }

    /// Forgets the frozen generation, once its checkpoint is durable.
    pub(crate) fn thaw(&mut self) {
        self.frozen.clear();
    }
}

/// Positions of consecutive messages of a queue; a length of 0 marks one that is gone.
#[derive(Default)]
struct Positions {
    first: Seq,
    locations: VecDeque<Location>,
    /// The run before a jump of the queue's numbers.
    earlier: Option<Box<Positions>>,
}

impl Positions {
    /// Returns this run and the earlier ones, unless they are empty.
    fn runs(&self) -> impl Iterator<Item = &Positions> {
        let runs = std::iter::successors(Some(self), |run| run.earlier.as_deref());
        runs.filter(|run| !run.locations.is_empty())
    }

    /// Returns the number and the location of each message that is not gone.
    fn numbered(&self) -> impl Iterator<Item = (Seq, Location)> {
        let all = self.runs().flat_map(|run| (run.first..).zip(run.locations.iter().copied()));
        all.filter(|(_, location)| location.len > 0)
    }

    fn index(&self, seq: Seq) -> Option<usize> {
        usize::try_from(seq.checked_sub(self.first)?)
            .ok()
            .filter(|index| *index < self.locations.len())
    }

    fn get(&self, seq: Seq) -> Option<Location> {
        match self.index(seq) {
            Some(index) => Some(self.locations[index]).filter(|location| location.len > 0),
            None => self.earlier.as_ref()?.get(seq),
        }
    }

    fn remove(&mut self, range: Range<Seq>) {
        let end = range.end.min(self.first + self.locations.len() as u64);
        for seq in range.start.max(self.first)..end {
            if let Some(index) = self.index(seq) {
                self.locations[index].len = 0;
            }
        }
        while self.locations.front().is_some_and(|location| location.len == 0) {
            self.locations.pop_front();
            self.first += 1;
        }
        if let Some(earlier) = &mut self.earlier {
            earlier.remove(range);
        }
    }
}

/// The store's name for a [`Space`].
pub(crate) fn store_space(space: Space) -> u8 {
    match space {
        Space::Live => MessageKey::LIVE,
        Space::Delayed => MessageKey::DELAYED,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn messages_on_both_sides_of_a_jump_are_found_and_removed() {
        const AT: (QueueId, Space) = (QueueId(0), Space::Live);
        const FAR: u64 = 1 << 40;
        let of_length = |len| Location { len, ..Location::default() };
        let mut locations = Locations::default();
        locations.add(AT, 0, [1, 2].map(of_length).into_iter());
        locations.end_runs();
        locations.add(AT, FAR, [3, 4].map(of_length).into_iter());
        let lengths = |locations: &Locations| {
            [0, 1, 2, FAR, FAR + 1].map(|seq| locations.get(AT, seq).map(|found| found.len))
        };

        assert_eq!(lengths(&locations), [Some(1), Some(2), None, Some(3), Some(4)]);
        locations.remove(AT, 1..FAR + 1);
        assert_eq!(lengths(&locations), [Some(1), None, None, None, Some(4)]);
    }
}
