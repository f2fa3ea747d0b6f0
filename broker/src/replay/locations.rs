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
        let numbered = |(at, positions): (&(QueueId, Space), &Positions)| {
            let at = *at;
            let first = positions.first;
            let locations = positions.locations.clone();
            (first..).zip(locations).map(move |(number, location)| (at, number, location))
        };
        self.fresh.iter().flat_map(numbered).filter(|(_, _, location)| location.len > 0)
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

    /// Forgets messages of the current generation. The next checkpoint deletes those in the store.
    pub(crate) fn remove(&mut self, at: (QueueId, Space), range: Range<u64>) {
        if let Some(positions) = self.fresh.get_mut(&at) {
            positions.remove(range);
        }
    }

    /// Forgets the messages of a queue for which `keep` returns false.
    pub(crate) fn retain(&mut self, at: (QueueId, Space), keep: impl Fn(u64) -> bool) {
        if let Some(positions) = self.fresh.get_mut(&at) {
            let gone: Vec<_> = (positions.first..)
                .take(positions.locations.len())
                .filter(|seq| !keep(*seq))
                .collect();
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
        self.fresh.retain(|_, positions| !positions.locations.is_empty());
        self.frozen = std::mem::take(&mut self.fresh);
        self.added = Added::default();
        // Shrinking thousands of small buffers would stall the shard and free little.
        self.frozen.values_mut().for_each(|positions| positions.locations.shrink_to(64));
        let run = |((queue, space), positions): (&(QueueId, Space), &Positions)| MessageRange {
            first: MessageKey {
                queue: queue.0,
                space: store_space(*space),
                number: positions.first,
            },
            locations: positions.locations.iter().copied().collect(),
        };
        self.frozen.iter().map(run).collect()
    }

    /// Forgets the frozen generation, once its checkpoint is durable.
    pub(crate) fn thaw(&mut self) {
        self.frozen.clear();
    }
}

/// Positions of consecutive messages of a queue; a length of 0 marks one that is gone.
#[derive(Clone, Default)]
struct Positions {
    first: Seq,
    locations: VecDeque<Location>,
}

impl Positions {
    fn index(&self, seq: Seq) -> Option<usize> {
        usize::try_from(seq.checked_sub(self.first)?)
            .ok()
            .filter(|index| *index < self.locations.len())
    }

    fn get(&self, seq: Seq) -> Option<Location> {
        self.locations.get(self.index(seq)?).copied().filter(|location| location.len > 0)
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
    }
}

/// The store's name for a [`Space`].
pub(crate) fn store_space(space: Space) -> u8 {
    match space {
        Space::Live => MessageKey::LIVE,
        Space::Delayed => MessageKey::DELAYED,
    }
}
