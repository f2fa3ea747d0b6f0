//! Links the types of a lock's contracts.
//!
//! A pool is many times as large as its descriptors, and the contracts of a project share most of
//! their files, so they share a pool too.

use std::collections::{HashMap, HashSet};

use prost::{Message, bytes::Bytes};
use prost_reflect::DescriptorPool;
use qwerq_contracts::descriptor_pool;

use crate::descriptor::raw_files::{FileName, RawFiles, is_same};

/// Returns pools that have the types of these descriptor sets, except for sets that do not link.
pub(super) fn pools(sets: &[&Bytes]) -> Vec<DescriptorPool> {
    let mut seen = HashSet::new();
    let distinct: Vec<&Bytes> = sets.iter().copied().filter(|set| seen.insert(*set)).collect();
    link(&distinct)
}

/// Uses one pool if possible. Sets that contradict each other are split until they link.
fn link(sets: &[&Bytes]) -> Vec<DescriptorPool> {
    if sets.is_empty() {
        return Vec::new();
    }
    if let Some(pool) = shared_pool(sets) {
        return vec![pool];
    }
    if sets.len() == 1 {
        return Vec::new();
    }

    let (first, second) = sets.split_at(sets.len() / 2);
    [link(first), link(second)].concat()
}

fn shared_pool(sets: &[&Bytes]) -> Option<DescriptorPool> {
    let mut by_name = HashMap::new();
    let mut all = RawFiles::default();
    for set in sets {
        for file in RawFiles::decode((*set).clone()).ok()?.file {
            let name = FileName::decode(file.clone()).ok()?.name;
            match by_name.insert(name, file.clone()) {
                None => all.file.push(file),
                Some(known) if is_same(&known, &file) => {}
                Some(_) => return None,
            }
        }
    }
    descriptor_pool(&all.encode_to_vec()).ok()
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use super::*;
    use crate::compile::compile_texts;

    fn set(file: &str, message: &str) -> Bytes {
        let text =
            format!("syntax = 'proto3'; import 'id.proto'; message {message} {{ Id id = 1; }}");
        let id = "syntax = 'proto3'; message Id {}".to_owned();
        let files = BTreeMap::from([(file.to_owned(), text), ("id.proto".to_owned(), id)]);
        compile_texts(file, &files).unwrap().descriptor_set.into()
    }

    #[test]
    fn contracts_share_a_pool_unless_they_contradict_each_other() {
        let first = set("a.proto", "A");
        for (file, message, count) in
            [("a.proto", "A", 1), ("b.proto", "B", 1), ("a.proto", "B", 2), ("b.proto", "A", 2)]
        {
            let pools = pools(&[&first, &set(file, message)]);
            assert_eq!(pools.len(), count, "{file} {message}");
            assert!(pools[0].get_message_by_name("A").is_some());
            assert!(pools[count - 1].get_message_by_name(message).is_some());
        }
    }
}
