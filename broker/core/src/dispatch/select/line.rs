//! [`Line`]: a priority queue of waiting messages, ordered by priority and then by age.
//!
//! It stores only positions and priorities. `lanes.rs` keeps one per lane.

use std::collections::{BTreeSet, VecDeque};
use std::ops::Range;

use crate::ids::Seq;
use crate::messages::properties::Priority;

/// The bits of a [`PlaceInLine`] that hold the position.
const SEQ_BITS: u32 = 60;

/// The capacity below which a line is not shrunk.
const CAPACITY_MIN: usize = 64;

/// A line caches this many of its first places.
const CACHED_PLACES: usize = 4;

/// The priority and the position of a message. The lower place goes first.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, PartialOrd, Ord)]
pub(crate) struct PlaceInLine(u64);

impl PlaceInLine {
    /// A place after all messages.
    pub(crate) const END: PlaceInLine = PlaceInLine(u64::MAX);

    /// Packs a priority and a position into one number.
    pub(crate) fn new(priority: Priority, seq: Seq) -> PlaceInLine {
        debug_assert!(seq < 1 << SEQ_BITS, "no queue lives to get so many messages");
        PlaceInLine(u64::from(Priority::MAX.number() - priority.number()) << SEQ_BITS | seq)
    }

    /// Returns the message's position.
    pub(crate) fn seq(self) -> Seq {
        self.0 & ((1 << SEQ_BITS) - 1)
    }

    /// Returns how far its priority is below the highest.
    pub(crate) fn level(self) -> u64 {
        self.0 >> SEQ_BITS
    }

    /// Returns the first place of the next lower priority.
    fn next_level(self) -> PlaceInLine {
        PlaceInLine((self.level() + 1) << SEQ_BITS)
    }
}

/// An ordered set of places. Most arrive in order, and then take 8 bytes and no search.
#[derive(Debug, Default)]
pub(crate) struct Line {
    rising: VecDeque<PlaceInLine>,
    /// An upper bound of `rising`. With many lanes, reading its last element would miss the CPU
    /// cache.
    last: PlaceInLine,
    /// A reversed copy of its first `cached` places, for the same reason.
    firsts: [PlaceInLine; CACHED_PLACES],
    cached: usize,
    /// The places that arrived out of order.
    others: BTreeSet<PlaceInLine>,
}

impl Line {
    /// Returns the number of places.
    pub(crate) fn len(&self) -> usize {
        self.rising.len() + self.others.len()
    }

    /// Whether the line has no places.
    pub(crate) fn is_empty(&self) -> bool {
        self.rising.is_empty() && self.others.is_empty()
    }

    /// Adds a new place. Returns `true` only if it is certainly not the first.
    pub(crate) fn push(&mut self, place: PlaceInLine) -> bool {
        let is_empty = self.rising.is_empty();
        if !is_empty && place < self.last {
            self.others.insert(place);
            return false;
        }
        self.rising.push_back(place);
        self.last = place;
        !is_empty
    }

    /// Returns the first place whose position is below `end`.
    #[inline]
    pub(crate) fn first_below(&self, end: Seq) -> Option<PlaceInLine> {
        let mut first = lower(self.first_rising(), self.others.first())?;
        while first.seq() >= end {
            let from = first.next_level();
            first = lower(
                self.rising.get(self.rising.partition_point(|place| *place < from)),
                self.others.range(from..).next(),
            )?;
        }
        Some(first)
    }

    /// Whether the line has this place.
    pub(crate) fn contains(&self, place: PlaceInLine) -> bool {
        self.others.contains(&place) || self.rising.binary_search(&place).is_ok()
    }

    /// Removes a place, which must exist.
    pub(crate) fn remove(&mut self, place: PlaceInLine) {
        if self.first_rising() == Some(&place) {
            self.rising.pop_front();
            self.cached = self.cached.saturating_sub(1);
        } else if !self.others.remove(&place) {
            self.rising.remove(self.rising.binary_search(&place).expect("the line has the place"));
            self.cached = 0;
        }
        if self.cached == 0 {
            self.cached = self.rising.len().min(CACHED_PLACES);
            for (copy, place) in self.firsts[..self.cached].iter_mut().rev().zip(&self.rising) {
                *copy = *place;
            }
        }
        self.shrink();
    }

    /// Returns the end of a slice that begins at `from`, and has between `count` and twice as many
    /// places. Returns `None` if the line ends sooner.
    pub(crate) fn slice_end(&self, from: PlaceInLine, count: usize) -> Option<PlaceInLine> {
        lower(
            self.rising.get(self.rising.partition_point(|place| *place < from) + count),
            self.others.range(from..).nth(count),
        )
    }

    /// Removes the places in `slice` that fail `stays`.
    pub(crate) fn retain(
        &mut self,
        slice: Range<PlaceInLine>,
        stays: impl Fn(&PlaceInLine) -> bool,
    ) {
        let [start, end] = [slice.start, slice.end]
            .map(|bound| self.rising.partition_point(|place| *place < bound));
        let mut kept = start;
        for at in start..end {
            if stays(&self.rising[at]) {
                self.rising.swap(kept, at);
                kept += 1;
            }
        }
        self.rising.drain(kept..end);
        self.cached = 0;
        let gone: Vec<_> =
            self.others.range(slice).filter(|place| !stays(place)).copied().collect();
        for place in &gone {
            self.others.remove(place);
        }
        self.shrink();
    }

    /// Returns the places before `end`, in arbitrary order.
    pub(crate) fn before(&self, end: PlaceInLine) -> impl Iterator<Item = PlaceInLine> {
        self.rising
            .iter()
            .take_while(move |place| **place < end)
            .chain(self.others.range(..end))
            .copied()
    }

    /// Returns the first of the places that arrived in order.
    #[inline]
    fn first_rising(&self) -> Option<&PlaceInLine> {
        self.firsts[..self.cached].last().or_else(|| self.rising.front())
    }

    /// Releases memory if the line has become much shorter.
    fn shrink(&mut self) {
        if self.rising.capacity() > CAPACITY_MIN.max(4 * self.rising.len()) {
            self.rising.shrink_to(CAPACITY_MIN.max(2 * self.rising.len()));
        }
    }
}

/// Returns the lower of two optional places.
fn lower(one: Option<&PlaceInLine>, other: Option<&PlaceInLine>) -> Option<PlaceInLine> {
    match (one, other) {
        (Some(one), Some(other)) => Some(*one.min(other)),
        _ => one.or(other).copied(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    proptest::proptest! {
        #[test]
        fn agrees_with_a_sorted_set(steps in proptest::collection::vec((0_u32..10, 0_u64..20), 0..80)) {
            let mut line = Line::default();
            let mut plain = BTreeSet::new();
            for (priority, seq) in steps {
                let place = PlaceInLine::new(Priority::new(priority).unwrap(), seq);
                if plain.insert(place) {
                    line.push(place);
                } else {
                    plain.remove(&place);
                    line.remove(place);
                }
                assert_eq!(line.len(), plain.len());
                for end in [0, 5, 12, Seq::MAX] {
                    assert_eq!(line.first_below(end), plain.iter().copied().find(|place| place.seq() < end));
                }
            }
        }
    }
}
