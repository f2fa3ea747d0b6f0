//! Keeps a lock valid that a release before 0.1.3 wrote with the maps of its options in random
//! order (docs/adr/contracts/0085).

use std::collections::BTreeMap;

use prost::{Message, bytes::Bytes};
use qwerq_contracts::with_sorted_options;

use super::Lock;
use crate::descriptor::raw_files::RawFiles;
use crate::folder::Folder;

impl Lock {
    /// Replaces freshly compiled descriptors with the lock's, where they differ only in the order
    /// of the maps in their options.
    pub fn restore_option_order(&self, folder: &mut Folder) {
        let mut sorted_sets: BTreeMap<&Bytes, Vec<Bytes>> = BTreeMap::new();
        let mut locked_files: BTreeMap<Bytes, Bytes> = BTreeMap::new();
        for contract in &mut folder.contracts {
            let Some(locked) = self.contract(&contract.queue) else { continue };
            let set = &locked.descriptor_set;
            if *set == contract.descriptor_set {
                continue;
            }

            let sorted = sorted_sets.entry(set).or_insert_with(|| with_sorted_options(files(set)));
            if *sorted == files(&contract.descriptor_set) {
                locked_files.extend(sorted.iter().cloned().zip(files(set)));
                contract.descriptor_set = set.clone();
            }
        }

        if !locked_files.is_empty() {
            let restore = |file: Bytes| locked_files.get(&file).cloned().unwrap_or(file);
            let file = files(&folder.types.descriptor_set).into_iter().map(restore).collect();
            folder.types.descriptor_set = RawFiles { file }.encode_to_vec().into();
        }
    }
}

fn files(descriptor_set: &Bytes) -> Vec<Bytes> {
    RawFiles::decode(descriptor_set.clone()).unwrap_or_default().file
}
