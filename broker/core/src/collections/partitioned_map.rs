//! [`PartitionedMap`]: a hash map that never rehashes all its entries at once.
//!
//! One table with a million entries stalls the shard for 100 ms when it grows. So a large map is
//! split into many tables. They get unequal shares of the keys, because equal tables would all grow
//! in the same step.

use rustc_hash::FxHashMap;

/// A map uses a single table up to this many entries.
const SINGLE_TABLE_MAX: usize = 14_336;

/// The number of tables in a larger map.
const PARTITIONS: usize = 192;

/// An unordered map with 64-bit keys.
#[derive(Debug, Clone)]
pub(crate) struct PartitionedMap<V> {
    /// All entries, while there are no partitions.
    single: FxHashMap<u64, V>,
    partitions: Vec<FxHashMap<u64, V>>,
    len: usize,
}

impl<V> Default for PartitionedMap<V> {
    fn default() -> PartitionedMap<V> {
        PartitionedMap { single: FxHashMap::default(), partitions: Vec::new(), len: 0 }
    }
}

/// Returns the partition of a key. Squaring gives the first partition twice as many keys as the
/// last.
fn partition(key: u64) -> usize {
    let point = (key.wrapping_mul(0x9e37_79b9_7f4a_7c15) >> 48) + (1 << 16);
    usize::try_from(((point * point) >> 26) - 64).expect("it is below PARTITIONS")
}

impl<V> PartitionedMap<V> {
    pub(crate) fn len(&self) -> usize {
        self.len
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.len == 0
    }

    #[inline]
    pub(crate) fn get(&self, key: u64) -> Option<&V> {
        if self.partitions.is_empty() { &self.single } else { &self.partitions[partition(key)] }
            .get(&key)
    }

    #[inline]
    pub(crate) fn get_mut(&mut self, key: u64) -> Option<&mut V> {
        self.table_mut(key).get_mut(&key)
    }

    #[inline]
    pub(crate) fn insert(&mut self, key: u64, value: V) {
        if self.single.len() == SINGLE_TABLE_MAX {
            self.split();
        }
        self.len += usize::from(self.table_mut(key).insert(key, value).is_none());
    }

    #[inline]
    pub(crate) fn remove(&mut self, key: u64) {
        self.len -= usize::from(self.table_mut(key).remove(&key).is_some());
        if self.len == 0 && !self.partitions.is_empty() {
            self.partitions = Vec::new();
        }
    }

    /// Returns all entries, in arbitrary order.
    fn iter(&self) -> impl Iterator<Item = (&u64, &V)> {
        self.partitions.iter().chain([&self.single]).flatten()
    }

    #[inline]
    fn table_mut(&mut self, key: u64) -> &mut FxHashMap<u64, V> {
        if self.partitions.is_empty() {
            &mut self.single
        } else {
            &mut self.partitions[partition(key)]
        }
    }

    #[cold]
    fn split(&mut self) {
        self.partitions.resize_with(PARTITIONS, FxHashMap::default);
        #[expect(clippy::iter_over_hash_type, reason = "the entries move to other hash maps")]
        for (key, value) in std::mem::take(&mut self.single) {
            self.partitions[partition(key)].insert(key, value);
        }
    }
}

impl<V: PartialEq> PartialEq for PartitionedMap<V> {
    fn eq(&self, other: &PartitionedMap<V>) -> bool {
        self.len == other.len && self.iter().all(|(key, value)| other.get(*key) == Some(value))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_inserts_of_one_step_rehash_a_small_part_of_a_large_map() {
        const KEYS: u64 = 500_000;
        let mut map = PartitionedMap::default();
        let mut rehashed = 0;
        let mut most = 0;
        for key in 0..KEYS {
            let table = map.table_mut(key);
            rehashed += if table.len() == table.capacity() { table.len() } else { 0 };
            map.insert(key, key + 1);
            most = most.max(rehashed);
            rehashed *= usize::from(!key.is_multiple_of(16_384));
        }

        assert!(most < 64_000, "{most} entries in one step");
        assert_eq!(map.len() as u64, KEYS);
        for key in 0..KEYS {
            assert_eq!(map.get(key), Some(&(key + 1)));
            map.remove(key);
        }
        assert!(map.is_empty() && map.partitions.is_empty() && map.get(7).is_none());
    }
}
