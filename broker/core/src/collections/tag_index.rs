//! A compact hash index from 32 bits of a key's hash, its tag, to the key's address.
//!
//! It uses linear probing and grows by half, so an entry with a 32-bit address takes 10 to 15 bytes.
//! A large index is partitioned, so that growing never rehashes all entries at once.

use std::fmt::Debug;

/// The location of a key, in a form that the index's owner chooses.
pub(crate) trait Address: Copy + Eq + Debug {
    /// A value that is the location of no key.
    const NONE: Self;
}

/// An index is a single table up to this many entries.
const SINGLE_TABLE_MAX: usize = 16_384;

/// The number of tables in a larger index. The low bits of a tag select the table.
const PARTITIONS: usize = 256;

/// The size of a CPU cache line. Many probes continue into a second line.
const LINE_BYTES: usize = 64;

/// A multimap from tags to addresses.
#[derive(Debug, Clone)]
pub(crate) struct TagIndex<A> {
    tables: Vec<Table<A>>,
    len: usize,
}

#[derive(Debug, Clone)]
struct Table<A> {
    /// At least one bucket is vacant, which ends every probe.
    buckets: Box<[Bucket<A>]>,
    len: usize,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
struct Bucket<A> {
    tag: u32,
    address: A,
}

impl<A: Address> Bucket<A> {
    const VACANT: Bucket<A> = Bucket { tag: u32::MAX, address: A::NONE };
}

impl<A> Default for TagIndex<A> {
    fn default() -> TagIndex<A> {
        TagIndex { tables: Vec::new(), len: 0 }
    }
}

impl<A: Address> TagIndex<A> {
    pub(crate) fn len(&self) -> usize {
        self.len
    }

    /// Returns the first address with this tag that `is_match` accepts.
    #[inline]
    pub(crate) fn find(&self, tag: u32, is_match: impl Fn(A) -> bool) -> Option<A> {
        let table = self.tables.get(self.partition(tag))?;
        let at = table.probe(tag, |bucket| bucket.tag == tag && is_match(bucket.address));
        (table.buckets[at] != Bucket::VACANT).then(|| table.buckets[at].address)
    }

    /// Makes the next lookups of these tags faster, by loading their buckets into the CPU cache.
    /// One lookup after another would wait for a cache miss each, but here the misses overlap.
    pub(crate) fn prefetch(&self, tags: impl Iterator<Item = u32>) {
        if self.tables.len() < PARTITIONS {
            // A single table stays in the cache anyway.
            return;
        }
        let homes: Vec<&[Bucket<A>]> = tags
            .map(|tag| {
                let table = &self.tables[self.partition(tag)];
                &table.buckets[table.home(tag)..]
            })
            .collect();
        for offset in [0, LINE_BYTES / size_of::<Bucket<A>>()] {
            let buckets = homes.iter().filter_map(|buckets| buckets.get(offset));
            std::hint::black_box(buckets.fold(0, |all, bucket| all ^ bucket.tag));
        }
    }

    pub(crate) fn insert(&mut self, tag: u32, address: A) {
        if self.tables.is_empty() {
            self.tables = vec![Table::with_room_for(0)];
        } else if self.tables.len() == 1 && self.len == SINGLE_TABLE_MAX {
            self.split();
        }

        let partition = self.partition(tag);
        self.tables[partition].insert(Bucket { tag, address });
        self.len += 1;
    }

    /// Removes an entry, which must exist.
    pub(crate) fn remove(&mut self, tag: u32, address: A) {
        let partition = self.partition(tag);
        self.tables[partition].remove(Bucket { tag, address });
        self.len -= 1;
        if self.len == 0 {
            self.tables = Vec::new();
        }
    }

    fn partition(&self, tag: u32) -> usize {
        if self.tables.len() == PARTITIONS { tag as usize % PARTITIONS } else { 0 }
    }

    #[cold]
    fn split(&mut self) {
        let partitions = vec![Table::with_room_for(self.len / PARTITIONS); PARTITIONS];
        let single = std::mem::replace(&mut self.tables, partitions);
        for bucket in single.iter().flat_map(Table::occupied) {
            let partition = self.partition(bucket.tag);
            self.tables[partition].insert(bucket);
        }
    }
}

impl<A: Address> Table<A> {
    fn with_room_for(entries: usize) -> Table<A> {
        Table { buckets: vec![Bucket::VACANT; entries * 15 / 8 + 4].into(), len: 0 }
    }

    fn occupied(&self) -> impl Iterator<Item = Bucket<A>> {
        self.buckets.iter().copied().filter(|bucket| *bucket != Bucket::VACANT)
    }

    /// Returns the bucket at which the probe for a tag starts.
    fn home(&self, tag: u32) -> usize {
        ((u64::from(tag) * self.buckets.len() as u64) >> 32) as usize
    }

    fn next(&self, at: usize) -> usize {
        if at + 1 == self.buckets.len() { 0 } else { at + 1 }
    }

    /// Returns the first bucket from the tag's home on that is vacant or matches.
    #[inline]
    fn probe(&self, tag: u32, is_match: impl Fn(Bucket<A>) -> bool) -> usize {
        let mut at = self.home(tag);
        while self.buckets[at] != Bucket::VACANT && !is_match(self.buckets[at]) {
            at = self.next(at);
        }
        at
    }

    fn insert(&mut self, bucket: Bucket<A>) {
        if (self.len + 1) * 5 > self.buckets.len() * 4 {
            self.resize();
        }
        let at = self.probe(bucket.tag, |_| false);
        self.buckets[at] = bucket;
        self.len += 1;
    }

    fn remove(&mut self, bucket: Bucket<A>) {
        let mut hole = self.probe(bucket.tag, |other| other == bucket);
        assert_eq!(self.buckets[hole], bucket, "every remembered key is indexed");

        // Backward shift deletion: an entry fills the hole if its probe passes through it.
        let mut at = self.next(hole);
        while self.buckets[at] != Bucket::VACANT {
            let home = self.home(self.buckets[at].tag);
            if at.wrapping_sub(home) >= at.wrapping_sub(hole) {
                self.buckets[hole] = self.buckets[at];
                hole = at;
            }
            at = self.next(at);
        }
        self.buckets[hole] = Bucket::VACANT;

        self.len -= 1;
        if (self.len + 4) * 4 < self.buckets.len() {
            self.resize();
        }
    }

    #[cold]
    fn resize(&mut self) {
        let old = std::mem::replace(self, Table::with_room_for(self.len));
        old.occupied().for_each(|bucket| self.insert(bucket));
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    impl Address for u32 {
        const NONE: u32 = u32::MAX;
    }

    proptest! {
        #[test]
        fn agrees_with_a_list_when_tags_collide_and_probes_wrap_around(
            steps in prop::collection::vec(
                (prop_oneof![0..3_u32, u32::MAX - 2.., any::<u32>()], any::<Option<usize>>()),
                0..100,
            ),
        ) {
            let mut index = TagIndex::default();
            let mut list = Vec::new();
            for (address, (tag, removal)) in (0_u32..).zip(steps) {
                index.insert(tag, address);
                list.push((tag, address));
                if let Some(at) = removal {
                    let (tag, address) = list.swap_remove(at % list.len());
                    index.remove(tag, address);
                    prop_assert_eq!(index.find(tag, |found| found == address), None);
                }
                for (tag, address) in list.iter().copied() {
                    prop_assert_eq!(index.find(tag, |found| found == address), Some(address));
                }
            }
        }
    }
}
