//! The entries of the [`TypeCache`](crate::contracts::TypeCache), grouped by their descriptor set.
//!
//! All job types of a router have the same set. Its pool is large, so they share it.

use std::collections::HashMap;
use std::hash::{BuildHasher, RandomState};
use std::sync::Arc;

use bytes::Bytes;
use prost_reflect::DescriptorPool;
use qwerq_contracts::Fingerprint;

use crate::contracts::Types;

/// A descriptor set and the pool that was built from it.
#[derive(Debug, Clone)]
pub(crate) struct Files {
    pub(crate) set: Bytes,
    pub(crate) pool: DescriptorPool,
    /// An estimate for both.
    pub(crate) memory_bytes: u64,
}

/// Loaded types, and the memory that they take.
#[derive(Debug, Default)]
pub(crate) struct KeptTypes {
    types: HashMap<Fingerprint, Arc<Types>>,
    /// The last one has the newest contract.
    groups: Vec<Group>,
    memory_bytes: u64,
}

/// The contracts whose types are in one pool.
#[derive(Debug)]
struct Group {
    files: Files,
    /// Each with the bytes that it takes beside the pool. The last one is the newest.
    contracts: Vec<(Fingerprint, u64)>,
}

impl KeptTypes {
    pub(crate) fn types(&self, fingerprint: &Fingerprint) -> Option<Arc<Types>> {
        self.types.get(fingerprint).cloned()
    }

    pub(crate) fn files(&self, set: &[u8]) -> Option<Files> {
        self.place_of(set).map(|at| self.groups[at].files.clone())
    }

    /// Adds the types of a contract, which are from the pool of `files`.
    pub(crate) fn add(&mut self, fingerprint: Fingerprint, types: &Arc<Types>, files: Files) {
        if self.types.contains_key(&fingerprint) {
            return;
        }
        let mut group = match self.place_of(&files.set) {
            Some(at) => self.groups.swap_remove(at),
            None => {
                self.memory_bytes += files.memory_bytes;
                Group { files, contracts: Vec::new() }
            }
        };

        let bytes = types.own_bytes();
        self.memory_bytes += bytes;
        self.types.insert(fingerprint, Arc::clone(types));
        group.contracts.push((fingerprint, bytes));
        self.groups.push(group);
    }

    /// Evicts entries until they take at most `bytes`, and returns their size. Unless `bytes` is 0,
    /// the newest pool stays, with contracts of about its own size, or each request would load it.
    ///
    /// Victims are random. With the oldest first, requests that go round slightly more contracts
    /// than fit would never find theirs.
    pub(crate) fn shrink_to(&mut self, bytes: u64) -> u64 {
        if bytes == 0 {
            *self = KeptTypes::default();
        }
        while self.memory_bytes > bytes
            && let Some(group) = take_older(&mut self.groups)
        {
            self.memory_bytes -= group.files.memory_bytes;
            for (fingerprint, own_bytes) in group.contracts {
                self.types.remove(&fingerprint);
                self.memory_bytes -= own_bytes;
            }
        }

        if let [group] = &mut self.groups[..] {
            while self.memory_bytes > bytes.max(2 * group.files.memory_bytes)
                && let Some((fingerprint, own_bytes)) = take_older(&mut group.contracts)
            {
                self.types.remove(&fingerprint);
                self.memory_bytes -= own_bytes;
            }
        }
        self.memory_bytes
    }

    fn place_of(&self, set: &[u8]) -> Option<usize> {
        self.groups.iter().rposition(|group| group.files.set == set)
    }
}

/// Removes a random item other than the last, which stays the last.
fn take_older<T>(items: &mut Vec<T>) -> Option<T> {
    let random = RandomState::new().hash_one(()).checked_rem(items.len().checked_sub(1)? as u64)?;
    Some(items.remove(usize::try_from(random).expect("it is below the length")))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Uses contract `number`, whose descriptor set is `set`. Returns whether it was kept.
    fn request(kept: &mut KeptTypes, number: u8, set: u8, bytes_max: u64) -> bool {
        if kept.types(&[number; 32]).is_some() {
            return true;
        }
        let files = kept.files(&[set]).unwrap_or_else(|| Files {
            set: vec![set].into(),
            pool: DescriptorPool::global(),
            memory_bytes: 1 << 20,
        });
        let message = files.pool.get_message_by_name("google.protobuf.Empty").unwrap();
        kept.add([number; 32], &Arc::new(Types::new(message, None, None)), files);
        kept.shrink_to(bytes_max);
        false
    }

    #[test]
    fn contracts_with_one_descriptor_set_count_its_pool_once_and_stay_below_its_size() {
        let mut kept = KeptTypes::default();
        for round in 0..2 {
            for number in 0..=255 {
                assert_eq!(request(&mut kept, number, 0, 1), round == 1, "contract {number}");
            }
        }
        assert!(kept.shrink_to(u64::MAX) < 2 << 20);
        assert_eq!(kept.shrink_to(0), 0);
        assert!(kept.types(&[0; 32]).is_none() && kept.files(&[0]).is_none());
    }

    #[test]
    fn most_requests_hit_when_slightly_more_pools_are_in_use_than_fit() {
        let mut kept = KeptTypes::default();
        let requests = (0..100).cycle().take(2_000);
        let hits = requests.filter(|number| request(&mut kept, *number, *number, 91 << 20)).count();

        assert!(hits > 1_000, "{hits} of 2,000");
        assert!(kept.shrink_to(u64::MAX) <= 91 << 20);
        assert_eq!(kept.types.len(), kept.groups.len());
    }
}
