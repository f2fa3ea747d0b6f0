//! Turns the contract of a request into the version that a queue would store.

use std::sync::{Arc, OnceLock};

use qwerq_contracts::Contract;
use qwerq_contracts::registry::{ContractVersion, QueueContract};
use qwerq_core::SchemaRecord;
use qwerq_definition::Version;
use qwerq_proto::{ErrorCode, wire};
use sha2::{Digest as _, Sha256};

/// A compiled contract from a request.
#[derive(Debug, Clone)]
pub struct NewContract {
    pub(crate) contract: Arc<Contract>,
    /// Its source files, if the request included them.
    pub(crate) sources: Arc<Sources>,
}

/// The source files of one or more contracts.
#[derive(Debug, Default)]
pub(crate) struct Sources {
    pub(crate) files: Vec<wire::SourceFile>,
    hashes: OnceLock<Vec<[u8; 32]>>,
}

impl Sources {
    pub(crate) fn new(files: Vec<wire::SourceFile>) -> Arc<Sources> {
        Arc::new(Sources { files, hashes: OnceLock::new() })
    }

    /// Returns the content address of each file. Only the first call computes them.
    pub(crate) fn hashes(&self) -> &[[u8; 32]] {
        self.hashes.get_or_init(|| self.files.iter().map(|file| text_hash(&file.text)).collect())
    }

    fn hashed(&self) -> impl Iterator<Item = (&wire::SourceFile, [u8; 32])> {
        self.files.iter().zip(self.hashes().iter().copied())
    }
}

impl NewContract {
    /// Returns it as a version of a queue with the `registered` ones. It gets the number `next`,
    /// unless `stored` has the same content. That only gets new names, comments and source text.
    pub(crate) fn version(
        &self,
        stored: Option<&Arc<SchemaRecord>>,
        next: u32,
        registered: &QueueContract,
        (registered_at, registered_by): (u64, String),
    ) -> Result<Version, wire::Error> {
        let contract = &*self.contract;
        let same = registered.by_fingerprint(contract.fingerprint());
        if let Some(breach) = contract.breach().filter(|_| stored.is_none()) {
            return Err(ErrorCode::SchemaInvalid.with(breach.to_string()));
        }

        let mut record = SchemaRecord {
            version: next,
            message_type: contract.message_type().to_owned(),
            reply_type: contract.reply_type().map(str::to_owned),
            result_type: contract.result_type().map(str::to_owned),
            fingerprint: *contract.fingerprint(),
            files: contract.files().iter().map(|file| file.hash).collect(),
            sources: self.sources.hashed().map(|(file, hash)| (file.path.clone(), hash)).collect(),
            registered_at,
            registered_by,
        };
        if let Some((same, stored)) = same.zip(stored) {
            record.version = stored.version;
            record.registered_at = stored.registered_at;
            record.registered_by.clone_from(&stored.registered_by);
            if record.sources.is_empty() {
                record.sources.clone_from(&stored.sources);
            }
            // The version was stored with unsorted options. Clients declare its fingerprint, and
            // locks check that against its descriptors, so only the text can be refreshed.
            if record.fingerprint != stored.fingerprint {
                record.fingerprint = stored.fingerprint;
                record.files.clone_from(&stored.files);
            }
            // The marks inside an `Any` or on an option's enum are not part of the fingerprint. A
            // rollback must not lift them.
            if !contract.has_marks_of(&same.contract) {
                record = SchemaRecord::clone(stored);
            }
        }
        Ok(version_of(contract, record, stored))
    }

    /// Returns the content address and the bytes of each descriptor file and source text.
    pub(crate) fn files(&self) -> impl Iterator<Item = ([u8; 32], &[u8])> {
        let files = self.contract.files().iter().map(|file| (file.hash, file.content.as_ref()));
        files.chain(self.sources.hashed().map(|(source, hash)| (hash, source.text.as_bytes())))
    }
}

/// Pairs a contract with its record. `stored` is the record that the queue has under that number.
pub(crate) fn version_of(
    contract: &Contract,
    record: SchemaRecord,
    stored: Option<&Arc<SchemaRecord>>,
) -> Version {
    let SchemaRecord { version, registered_at, .. } = record;
    let compiled = Arc::new(ContractVersion { version, registered_at, contract: contract.clone() });
    Version { compiled, record: Arc::new(record), stored: stored.cloned() }
}

/// Returns a registered version as it is.
pub(crate) fn stored_version(
    registered: &QueueContract,
    record: &Arc<SchemaRecord>,
) -> Option<Version> {
    let compiled = Arc::clone(registered.version(record.version)?);
    Some(Version { compiled, record: Arc::clone(record), stored: Some(Arc::clone(record)) })
}

/// Returns the content address of a source text. It cannot collide with that of a descriptor file,
/// because no byte string is valid as both.
fn text_hash(text: &str) -> [u8; 32] {
    Sha256::digest(text).into()
}
