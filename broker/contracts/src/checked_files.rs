//! [`CheckedFiles`]: checks the files of several new descriptor sets in one pass.
//!
//! The contracts of a project often differ in one small file, and import the same large ones. Each
//! limit and rule that holds for all of their files together also holds for the files of one
//! contract. Each set is still linked alone, so no contract sees the types of another.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use bytes::Bytes;

use crate::descriptors::{descriptor_set, error::SchemaError, split};
use crate::{ContractFile, StoredFiles};

/// Raw files that have passed the checks for a new contract.
#[derive(Debug, Default)]
pub struct CheckedFiles(BTreeMap<Bytes, ContractFile>);

impl CheckedFiles {
    /// Returns a descriptor set with each file of `sets` once. Returns `None` if one of them is
    /// malformed, or if they share too little for a joint check to save time.
    #[must_use]
    pub fn union<'a>(sets: impl IntoIterator<Item = &'a Bytes>) -> Option<Vec<u8>> {
        let mut total_bytes = 0;
        let mut seen = BTreeSet::new();
        let mut files = Vec::new();
        for set in sets {
            total_bytes += set.len();
            files.extend(split(set.clone()).ok()?.into_iter().filter(|it| seen.insert(it.clone())));
        }
        let union_bytes: usize = files.iter().map(Bytes::len).sum();
        (union_bytes < total_bytes / 2).then(|| descriptor_set(&files))
    }

    /// Checks the files of a [union](Self::union). If any check fails, no file counts as checked.
    /// The sets may still be valid, for example with different files of the same name.
    #[must_use]
    pub fn of(union: &[u8]) -> CheckedFiles {
        let Ok(files) = StoredFiles::of_new_set(union) else { return CheckedFiles::default() };
        // One file in an edition would exempt all others from the check by `prost-reflect`.
        if files.has_editions()
            || !matches!(files.breach(), Ok(None))
            || files.check_pool().is_err()
        {
            return CheckedFiles::default();
        }
        CheckedFiles(files.hashed().iter().map(|it| (it.content.clone(), it.clone())).collect())
    }

    /// Like [`StoredFiles::of_new_set`]. If all files of the set are checked, no contract checks
    /// them again while the result is held.
    ///
    /// # Errors
    /// As [`Contract::compile`](crate::Contract::compile).
    pub fn link(&self, set: &Bytes) -> Result<Arc<StoredFiles>, SchemaError> {
        let checked = split(set.clone())?.into_iter().map(|raw| self.0.get(&raw).cloned());
        match checked.collect() {
            Some(files) => StoredFiles::link_checked(files),
            None => StoredFiles::of_new_set(set),
        }
    }
}
