//! [`Turns`]: an indexed min-heap of the lanes that can deliver.
//!
//! Each delivery and each end of a lease changes a lane's rank, so the heap tracks each lane's
//! index. `rank.rs` defines the ranks.

use crate::dispatch::select::lanes::Slot;
use crate::dispatch::select::rank::Rank;

/// The number of children of a node. Four ranks fill one cache line.
const CHILDREN: usize = 4;

/// The index of a lane that is not in the heap.
const ABSENT: usize = usize::MAX;

#[derive(Debug, Default)]
pub(crate) struct Turns {
    ranks: Vec<Rank>,
    /// The lane of each rank.
    slots: Vec<Slot>,
    /// The heap index of each lane, by slot.
    indexes: Vec<usize>,
}

impl Turns {
    /// Whether the heap has no lanes.
    pub(crate) fn is_empty(&self) -> bool {
        self.slots.is_empty()
    }

    /// Returns the lane with the lowest rank.
    pub(crate) fn first(&self) -> Option<(Slot, Rank)> {
        Some((*self.slots.first()?, self.ranks[0]))
    }

    /// Returns all lanes, in arbitrary order.
    pub(crate) fn slots(&self) -> &[Slot] {
        &self.slots
    }

    /// Inserts a lane, or updates its rank.
    pub(crate) fn set(&mut self, slot: Slot, rank: Rank) {
        if self.indexes.len() <= slot.index() {
            self.indexes.resize(slot.index() + 1, ABSENT);
        }
        match self.indexes[slot.index()] {
            ABSENT => {
                self.ranks.push(rank);
                self.slots.push(slot);
                self.rise(self.slots.len() - 1, slot, rank);
            }
            at => self.replace(at, slot, rank),
        }
    }

    /// Removes a lane, if it is in the heap.
    #[inline]
    pub(crate) fn remove(&mut self, slot: Slot) {
        let Some(at) = self.indexes.get(slot.index()).copied().filter(|at| *at != ABSENT) else {
            return;
        };
        self.indexes[slot.index()] = ABSENT;
        let (last, rank) = self.slots.pop().zip(self.ranks.pop()).expect("the lane is in the heap");
        if last != slot {
            self.replace(at, last, rank);
        }
    }

    /// Replaces the node at index `at`, and restores the heap order.
    fn replace(&mut self, at: usize, slot: Slot, rank: Rank) {
        if rank <= self.ranks[at] { self.rise(at, slot, rank) } else { self.sink(at, slot, rank) }
    }

    /// Sifts a lane up from index `at`.
    fn rise(&mut self, mut at: usize, slot: Slot, rank: Rank) {
        while at > 0 {
            let parent = (at - 1) / CHILDREN;
            if self.ranks[parent] <= rank {
                break;
            }
            self.put(at, self.slots[parent], self.ranks[parent]);
            at = parent;
        }
        self.put(at, slot, rank);
    }

    /// Sifts a lane down from index `at`.
    fn sink(&mut self, mut at: usize, slot: Slot, rank: Rank) {
        loop {
            let first = at * CHILDREN + 1;
            let children = self.ranks.iter().copied().enumerate().skip(first).take(CHILDREN);
            let Some((child, lowest)) =
                children.min_by_key(|(_, rank)| *rank).filter(|(_, lowest)| *lowest < rank)
            else {
                break;
            };
            self.put(at, self.slots[child], lowest);
            at = child;
        }
        self.put(at, slot, rank);
    }

    /// Stores a lane at index `at`, and records that index.
    fn put(&mut self, at: usize, slot: Slot, rank: Rank) {
        self.slots[at] = slot;
        self.ranks[at] = rank;
        self.indexes[slot.index()] = at;
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use super::*;

    proptest::proptest! {
        #[test]
        fn the_lowest_rank_is_on_top(steps in proptest::collection::vec((0_usize..60, 0_u128..90, 0_u8..5), 0..400)) {
            let mut turns = Turns::default();
            let mut plain = BTreeMap::new();
            for (index, rank, step) in steps {
                let slot = if step == 0 { turns.first().map_or(Slot::at(index), |(slot, _)| slot) } else { Slot::at(index) };
                if step < 2 {
                    turns.remove(slot);
                    plain.remove(&slot);
                } else {
                    turns.set(slot, rank);
                    plain.insert(slot, rank);
                }
                assert_eq!(turns.slots().len(), plain.len());
                assert_eq!(turns.first().map(|(slot, rank)| (plain[&slot], rank)), plain.values().min().map(|rank| (*rank, *rank)));
            }
        }
    }
}
