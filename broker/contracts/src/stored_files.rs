//! The linked files of a descriptor set, from which contracts are built.
//!
//! All job types of a router have the same files, so linking them for each would take quadratic time.
//! While anybody holds a [`StoredFiles`], equal files are therefore not linked or checked again.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, OnceLock, PoisonError, Weak};

use bytes::Bytes;
use sha2::{Digest as _, Sha256};

use crate::compatibility::SourceLocations;
use crate::contract::{Contract, ContractFile};
use crate::descriptors::{
    error::SchemaError,
    find::find_message,
    limits::check_size,
    link,
    option_order::link_sorted,
    pool::{self, PoolError},
    reduced,
    rules::{self, Breach},
    schema::LinkedFiles,
    split,
};
use crate::{Answer, Fingerprint, canonical, stated_rules};

type InUse = BTreeMap<Vec<Bytes>, Weak<StoredFiles>>;

/// Returns the instances that exist, by their raw files. Each removes itself when it is dropped.
fn in_use() -> MutexGuard<'static, InUse> {
    static IN_USE: Mutex<InUse> = Mutex::new(BTreeMap::new());
    // A panic cannot leave the map inconsistent.
    IN_USE.lock().unwrap_or_else(PoisonError::into_inner)
}

/// Previously accepted files, linked once for all contracts whose types they define.
#[derive(Debug)]
pub struct StoredFiles {
    pub(crate) schema: Arc<LinkedFiles>,
    pub(crate) raw_files: Vec<Bytes>,
    /// The same files with the maps in their options sorted, or `None` if they already are.
    sorted: OnceLock<Option<LinkedFiles>>,
    hashed: OnceLock<Vec<ContractFile>>,
    places: OnceLock<SourceLocations>,
    /// The outcomes of the checks for a new contract.
    breach: OnceLock<Result<Option<Arc<Breach>>, SchemaError>>,
    pool_check: OnceLock<Result<(), SchemaError>>,
}

impl StoredFiles {
    /// Links the raw files of a contract, imports included.
    ///
    /// # Errors
    /// As [`Contract::restore`].
    pub fn link(raw_files: &[Bytes]) -> Result<Arc<StoredFiles>, SchemaError> {
        if let Some(known) = StoredFiles::find(raw_files) {
            return Ok(known);
        }
        let files = Arc::new(StoredFiles {
            schema: Arc::new(link::link(raw_files)?),
            raw_files: raw_files.to_vec(),
            sorted: OnceLock::new(),
            hashed: OnceLock::new(),
            places: OnceLock::new(),
            breach: OnceLock::new(),
            pool_check: OnceLock::new(),
        });
        in_use().insert(raw_files.to_vec(), Arc::downgrade(&files));
        Ok(files)
    }

    fn find(raw_files: &[Bytes]) -> Option<Arc<StoredFiles>> {
        in_use().get(raw_files)?.upgrade()
    }

    /// Links the files of a descriptor set from a client, unless they exceed a limit.
    ///
    /// # Errors
    /// As [`Contract::compile`].
    pub fn of_new_set(descriptor_set: &[u8]) -> Result<Arc<StoredFiles>, SchemaError> {
        let raw_files = split(Bytes::copy_from_slice(descriptor_set))?;
        if let Some(checked) = StoredFiles::find(&raw_files).filter(|it| it.breach.get().is_some())
        {
            return Ok(checked);
        }
        check_size(&raw_files)?;
        StoredFiles::link(&raw_files)
    }

    /// Links files that have passed the checks for a new contract.
    pub(crate) fn link_checked(files: Vec<ContractFile>) -> Result<Arc<StoredFiles>, SchemaError> {
        let raw_files: Vec<Bytes> = files.iter().map(|file| file.content.clone()).collect();
        let linked = StoredFiles::link(&raw_files)?;
        linked.hashed.get_or_init(|| files);
        linked.breach.get_or_init(|| Ok(None));
        linked.pool_check.get_or_init(|| Ok(()));
        Ok(linked)
    }

    /// Links the files of a descriptor set.
    ///
    /// # Errors
    /// As [`Contract::restore`].
    pub fn of_set(descriptor_set: Bytes) -> Result<Arc<StoredFiles>, SchemaError> {
        StoredFiles::link(&split(descriptor_set)?)
    }

    /// The import paths of the files.
    pub fn names(&self) -> impl Iterator<Item = &str> {
        self.schema.files.iter().map(|file| file.name.as_str())
    }

    /// Returns the fingerprint of the contract with these types.
    ///
    /// # Errors
    /// Fails if the files do not define the types.
    pub fn fingerprint<'a>(
        &self,
        message_type: &str,
        answer: impl Into<Answer<'a>>,
    ) -> Result<Fingerprint, SchemaError> {
        fingerprint_in(&self.schema, message_type, answer.into())
    }

    /// Returns the [sorted fingerprint](Contract::sorted_fingerprint) of the contract with these
    /// types.
    ///
    /// # Errors
    /// Fails if the files do not define the types.
    pub fn sorted_fingerprint<'a>(
        &self,
        message_type: &str,
        answer: impl Into<Answer<'a>>,
    ) -> Result<Fingerprint, SchemaError> {
        fingerprint_in(self.sorted().unwrap_or(&self.schema), message_type, answer.into())
    }

    /// Returns the encoded `qwerq.v1.Descriptors` that a client of the contract with these types
    /// sends. They are empty if a broker would ignore them because of their size.
    ///
    /// # Errors
    /// Fails if the files do not define the types.
    pub fn client_descriptors(
        &self,
        message_type: &str,
        answer_type: Option<&str>,
    ) -> Result<Vec<u8>, SchemaError> {
        let message = find_message(&self.schema, message_type)?;
        let reply = answer_type.map(|name| find_message(&self.schema, name)).transpose()?;
        Ok(reduced::encode(&self.schema, message, reply))
    }

    /// Returns whether a message of this type can contain a field with `debug_redact`.
    #[must_use]
    pub fn has_secrets(&self, message_type: &str) -> bool {
        let message = self.schema.find_message(message_type);
        message.is_some_and(|it| crate::masks::has_marks(&self.schema, &self.schema.closure(&[it])))
    }

    /// Returns the first protoc rule that the files violate.
    pub(crate) fn breach(&self) -> Result<Option<Arc<Breach>>, SchemaError> {
        let check = || {
            let breaches = rules::linked_breaches(&self.raw_files, &self.schema)?;
            Ok(breaches.into_iter().next().map(Arc::new))
        };
        self.breach.get_or_init(check).clone()
    }

    /// Checks that `prost-reflect` accepts the files.
    ///
    /// # Errors
    /// Returns the library's reason, such as an invalid default value.
    pub fn check_pool(&self) -> Result<(), SchemaError> {
        // Lowering can lose features that only editions have. That limits the JSON mapping, but
        // does not refuse the contract.
        if self.has_editions() {
            return Ok(());
        }
        self.pool_check.get_or_init(|| pool::check(self.raw_files.iter()).map_err(refused)).clone()
    }

    pub(crate) fn has_editions(&self) -> bool {
        self.schema.files.iter().any(|file| file.syntax.is_edition())
    }

    pub(crate) fn hashed(&self) -> &[ContractFile] {
        let hashed = |(name, content): (&str, &Bytes)| ContractFile {
            name: name.to_owned(),
            hash: Sha256::digest(content).into(),
            content: content.clone(),
        };
        self.hashed.get_or_init(|| self.names().zip(&self.raw_files).map(hashed).collect())
    }

    pub(crate) fn places(&self) -> &SourceLocations {
        self.places.get_or_init(|| SourceLocations::read(&self.raw_files))
    }

    pub(crate) fn sorted(&self) -> Option<&LinkedFiles> {
        self.sorted.get_or_init(|| link_sorted(&self.schema, &self.raw_files)).as_ref()
    }

    /// Returns the name of each predefined rule that these types use, with a hash of its
    /// expressions, which the fingerprint does not cover. Contracts with the same fingerprint list
    /// the rules in the same order.
    ///
    /// # Errors
    /// Fails if the files do not define the types.
    pub fn predefined_rules<'a>(
        &self,
        message_type: &str,
        answer: impl Into<Answer<'a>>,
    ) -> Result<Vec<(String, [u8; 32])>, SchemaError> {
        let answer: Answer<'_> = answer.into();
        let roots = [Some(message_type), answer.name()]
            .into_iter()
            .flatten()
            .map(|name| find_message(&self.schema, name));
        Ok(stated_rules::predefined(&self.schema, &roots.collect::<Result<Vec<_>, _>>()?))
    }

    /// Builds the contract with a known fingerprint, for validation only. It has no files.
    ///
    /// # Errors
    /// As [`Contract::restore`].
    pub fn contract<'a>(
        &self,
        message_type: &str,
        answer: impl Into<Answer<'a>>,
        fingerprint: Fingerprint,
    ) -> Result<Contract, SchemaError> {
        Contract::of_types(self, message_type, answer.into(), Some(fingerprint))
    }
}

impl Drop for StoredFiles {
    fn drop(&mut self) {
        let mut in_use = in_use();
        if in_use.get(&self.raw_files).is_some_and(|known| known.strong_count() == 0) {
            in_use.remove(&self.raw_files);
        }
    }
}

pub(crate) fn fingerprint_in(
    schema: &LinkedFiles,
    message_type: &str,
    answer: Answer<'_>,
) -> Result<Fingerprint, SchemaError> {
    let message = find_message(schema, message_type)?;
    let reply = answer.name().map(|name| find_message(schema, name)).transpose()?;
    Ok(canonical::fingerprint(schema, message, reply, answer.is_result()))
}

pub(crate) fn refused(error: PoolError) -> SchemaError {
    match error {
        PoolError::LinkedFiles(error) => error,
        error => SchemaError::Rejected { reason: error.to_string() },
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn equal_files_are_linked_once_while_they_are_held_and_then_freed() {
        let file = || [Bytes::copy_from_slice(b"\n\x0aheld.proto")];
        let first = StoredFiles::link(&file()).unwrap();
        assert!(Arc::ptr_eq(&first, &StoredFiles::link(&file()).unwrap()));

        drop(first);
        assert!(!in_use().contains_key(&file()[..]));
    }
}
