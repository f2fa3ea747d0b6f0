//! [`HeldKeys`]: an ordered map from a message's position to the ordering key that it holds.
//!
//! Holders are mostly neighbours. So the tree has one node for a block of positions, and most
//! changes only write into a block.

use std::collections::BTreeMap;
use std::collections::btree_map::Entry;

use crate::ids::Seq;

/// The number of positions in a block.
const BLOCK: usize = 32;

/// A map from positions to nonzero keys.
#[derive(Debug, Default)]
pub(super) struct HeldKeys {
    /// Zero marks an empty position. Empty blocks are removed.
    blocks: BTreeMap<u64, Box<[u64; BLOCK]>>,
}

/// Returns the block of a position, and its index in that block.
fn split(seq: Seq) -> (u64, usize) {
    (seq / BLOCK as u64, usize::try_from(seq % BLOCK as u64).expect("it is below BLOCK"))
}

impl HeldKeys {
    /// Whether no message holds a key.
    pub(super) fn is_empty(&self) -> bool {
        self.blocks.is_empty()
    }

    /// Returns the key that a message holds.
    pub(super) fn get(&self, seq: Seq) -> Option<u64> {
        let (block, index) = split(seq);
        Some(self.blocks.get(&block)?[index]).filter(|key| *key != 0)
    }

    /// Returns the lowest position.
    pub(super) fn first(&self) -> Option<Seq> {
        let (block, keys) = self.blocks.first_key_value()?;
        Some(block * BLOCK as u64 + keys.iter().position(|key| *key != 0)? as u64)
    }

    /// Records that a message holds a key.
    pub(super) fn insert(&mut self, seq: Seq, key: u64) {
        let (block, index) = split(seq);
        self.blocks.entry(block).or_default()[index] = key;
    }

    /// Removes and returns the key that a message holds.
    pub(super) fn remove(&mut self, seq: Seq) -> Option<u64> {
        let (block, index) = split(seq);
        let Entry::Occupied(mut keys) = self.blocks.entry(block) else { return None };
        let key = std::mem::take(&mut keys.get_mut()[index]);
        if keys.get().iter().rev().all(|key| *key == 0) {
            keys.remove();
        }
        (key != 0).then_some(key)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn agrees_with_an_ordered_map() {
        let mut held = HeldKeys::default();
        let mut model = BTreeMap::new();
        for step in 1..5_000_u64 {
            let seq = step * 7_919 % 101;
            if step % 3 == 0 && step < 4_000 {
                held.insert(seq, step);
                model.insert(seq, step);
            } else {
                assert_eq!(held.remove(seq), model.remove(&seq));
            }
            assert_eq!(held.get(seq + 1), model.get(&(seq + 1)).copied());
            assert_eq!(
                (held.first(), held.is_empty()),
                (model.keys().next().copied(), model.is_empty())
            );
        }
        assert!(held.is_empty());
    }
}
