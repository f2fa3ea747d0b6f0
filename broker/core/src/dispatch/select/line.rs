//! [`Line`]: messages that wait, the most urgent first, and among those the oldest.
//!
//! It knows positions and priorities, and nothing else of a message. `lanes.rs` has one for each lane.

use std::collections::{BTreeSet, VecDeque};

use crate::ids::Seq;
use crate::properties::Priority;

/// The bits of a [`Place`] that hold the position.
const SEQ_BITS: u32 = 60;

/// A line keeps room for so many places, however few it holds.
const ROOM_KEPT: usize = 64;

/// A line has so many of its first places at hand.
const AT_HAND: usize = 4;

/// The priority and the position of a message. The lower place goes first.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, PartialOrd, Ord)]
pub(super) struct Place(u64);

impl Place {
    pub(super) fn new(priority: Priority, seq: Seq) -> Place {
        debug_assert!(seq < 1 << SEQ_BITS, "no queue lives to get so many messages");
        Place(u64::from(Priority::MAX.number() - priority.number()) << SEQ_BITS | seq)
    }

    pub(super) fn seq(self) -> Seq {
        self.0 & ((1 << SEQ_BITS) - 1)
    }

    /// How far its priority is below the highest.
    pub(super) fn level(self) -> u64 {
        self.0 >> SEQ_BITS
    }

    /// The first place of the next lower priority.
    fn next_level(self) -> Place {
        Place((self.level() + 1) << SEQ_BITS)
    }
}

/// Places in order. Most come in that order, and take 8 bytes and no search.
#[derive(Debug, Default)]
pub(super) struct Line {
    rising: VecDeque<Place>,
    /// None of them is above this one. With many lanes, reading their last one would wait for the memory.
    last: Place,
    /// A copy of their first `at_hand` ones, backwards, for the same reason.
    firsts: [Place; AT_HAND],
    at_hand: usize,
    /// Those that came behind a higher place.
    others: BTreeSet<Place>,
}

impl Line {
    pub(super) fn len(&self) -> usize {
        self.rising.len() + self.others.len()
    }

    pub(super) fn is_empty(&self) -> bool {
        self.rising.is_empty() && self.others.is_empty()
    }

    /// Adds a place that it does not have. Says whether that surely stands behind another one.
    pub(super) fn push(&mut self, place: Place) -> bool {
        let is_empty = self.rising.is_empty();
        if !is_empty && place < self.last {
            self.others.insert(place);
            return false;
        }
        self.rising.push_back(place);
        self.last = place;
        !is_empty
    }

    /// The first place whose position is below `end`.
    #[inline]
    pub(super) fn first_below(&self, end: Seq) -> Option<Place> {
        let mut first = lower(self.first_rising(), self.others.first())?;
        while first.seq() >= end {
            let from = first.next_level();
            first = lower(self.rising.get(self.rising.partition_point(|place| *place < from)), self.others.range(from..).next())?;
        }
        Some(first)
    }

    pub(super) fn contains(&self, place: Place) -> bool {
        self.others.contains(&place) || self.rising.binary_search(&place).is_ok()
    }

    /// Takes out a place that it has.
    pub(super) fn remove(&mut self, place: Place) {
        if self.first_rising() == Some(&place) {
            self.rising.pop_front();
            self.at_hand = self.at_hand.saturating_sub(1);
        } else if !self.others.remove(&place) {
            self.rising.remove(self.rising.binary_search(&place).expect("the line has the place"));
            self.at_hand = 0;
        }
        if self.at_hand == 0 {
            self.at_hand = self.rising.len().min(AT_HAND);
            self.firsts[..self.at_hand].iter_mut().rev().zip(&self.rising).for_each(|(copy, place)| *copy = *place);
        }
        self.shrink();
    }

    pub(super) fn retain(&mut self, stays: impl Fn(&Place) -> bool) {
        self.rising.retain(&stays);
        self.at_hand = 0;
        self.others.retain(&stays);
        self.shrink();
    }

    /// The places before `end`, in no order.
    pub(super) fn before(&self, end: Place) -> impl Iterator<Item = Place> {
        self.rising.iter().take_while(move |place| **place < end).chain(self.others.range(..end)).copied()
    }

    #[inline]
    fn first_rising(&self) -> Option<&Place> {
        self.firsts[..self.at_hand].last().or_else(|| self.rising.front())
    }

    fn shrink(&mut self) {
        if self.rising.capacity() > ROOM_KEPT.max(4 * self.rising.len()) {
            self.rising.shrink_to(ROOM_KEPT.max(2 * self.rising.len()));
        }
    }
}

fn lower(one: Option<&Place>, other: Option<&Place>) -> Option<Place> {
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
            let (mut line, mut plain) = (Line::default(), BTreeSet::new());
            for (priority, seq) in steps {
                let place = Place::new(Priority::new(priority).unwrap(), seq);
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
