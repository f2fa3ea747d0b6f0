//! Downloads the contracts of many queues, and each of their files only once.
//!
//! Queues share files: all job types of a router have the same ones, and most contracts have common
//! imports. So the broker is asked for the digests of a version first, and then for the files that
//! are still unknown.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::rc::Rc;

use bytes::Bytes;
use futures_util::future::try_join_all;
use futures_util::{StreamExt, TryStreamExt, stream};
use qwerq::{Client, ErrorCode, Schema, SchemaVersion, SourceFile};
use qwerq_contracts::{descriptor_set, files_of_set};
use qwerq_proto::wire;
use sha2::{Digest as _, Sha256};
use tokio::sync::OnceCell;

/// The maximum number of contracts to request at once.
pub const CONTRACTS_IN_FLIGHT: usize = 1_024;

/// The files that one command has downloaded, or had before.
pub struct Downloads<'a> {
    client: &'a Client,
    has_sources: bool,
    /// The content for each digest. Contracts that need a pending file wait for its cell.
    files: RefCell<BTreeMap<Bytes, Rc<OnceCell<Bytes>>>>,
    /// The descriptor set for each list of digests, so that equal sets share their memory.
    sets: RefCell<BTreeMap<Vec<Bytes>, Bytes>>,
}

impl<'a> Downloads<'a> {
    /// Downloads descriptors and .proto sources.
    pub fn with_sources(client: &'a Client) -> Downloads<'a> {
        Downloads { client, has_sources: true, files: RefCell::default(), sets: RefCell::default() }
    }

    /// Downloads only descriptors, except for the files that the `known` descriptor sets have.
    pub fn of_descriptors<'k>(
        client: &'a Client,
        known: impl IntoIterator<Item = &'k Bytes>,
    ) -> Downloads<'a> {
        // Comparing files is much faster than hashing them again.
        let mut distinct: Vec<Bytes> = known
            .into_iter()
            .flat_map(|set| files_of_set(set.clone()).unwrap_or_default())
            .collect();
        distinct.sort_unstable();
        distinct.dedup();

        let mut files = BTreeMap::new();
        for file in distinct {
            let digest = Bytes::copy_from_slice(&Sha256::digest(&file));
            files.insert(digest, Rc::new(OnceCell::from(file)));
        }
        Downloads { client, has_sources: false, files: files.into(), sets: RefCell::default() }
    }

    /// Returns the client that it uses.
    pub fn client(&self) -> &'a Client {
        self.client
    }

    /// Returns these versions with their files, in the same order.
    pub async fn all<'v>(
        &self,
        versions: impl IntoIterator<Item = &'v SchemaVersion>,
    ) -> Result<Vec<Schema>, qwerq::Error> {
        let requests = versions.into_iter().map(|it| self.get(&it.queue, it.version));
        stream::iter(requests).buffered(CONTRACTS_IN_FLIGHT).try_collect().await
    }

    /// Returns a version of a queue's contract with its files.
    pub async fn get(&self, queue: &str, version: u32) -> Result<Schema, qwerq::Error> {
        let request = wire::SchemaGet {
            queue: queue.to_owned(),
            version,
            digests_only: true,
            omits_sources: !self.has_sources,
            ..wire::SchemaGet::default()
        };
        let listed = self.client.lookup_schema(&request).await?;
        match self.with_files(listed).await {
            // Somebody has replaced the files of this version meanwhile.
            Err(error) if error.code() == Some(ErrorCode::SchemaNotFound) => {
                self.client.schema(queue, Some(version)).await
            }
            outcome => outcome,
        }
    }

    /// Returns the version of a queue's contract that has this fingerprint, without its files.
    pub async fn version_with(
        &self,
        queue: &str,
        fingerprint: &[u8],
    ) -> Result<Option<SchemaVersion>, qwerq::Error> {
        let request = wire::SchemaGet {
            queue: queue.to_owned(),
            fingerprint: Bytes::copy_from_slice(fingerprint),
            digests_only: true,
            omits_sources: true,
            ..wire::SchemaGet::default()
        };
        match self.client.lookup_schema(&request).await {
            Ok(schema) => Ok(Some(schema.version)),
            Err(error) if error.code() == Some(ErrorCode::SchemaNotFound) => Ok(None),
            Err(error) => Err(error),
        }
    }

    /// Adds the files to a version that has only their digests.
    async fn with_files(&self, mut schema: Schema) -> Result<Schema, qwerq::Error> {
        let of_sources = schema.source_digests.iter().map(|source| &source.digest);
        let digests = schema.file_digests.iter().chain(of_sources);
        let mut files = try_join_all(digests.map(|it| self.file(&schema.version, it))).await?;

        let texts = files.split_off(schema.file_digests.len());
        for (source, text) in schema.source_digests.iter().zip(texts) {
            let text = String::from_utf8_lossy(&text).into_owned();
            schema.sources.push(SourceFile { path: source.path.clone(), text });
        }

        let mut sets = self.sets.borrow_mut();
        let set = sets.entry(schema.file_digests.clone());
        schema.descriptor_set = set.or_insert_with(|| descriptor_set(&files).into()).clone();
        Ok(schema)
    }

    async fn file(&self, of: &SchemaVersion, digest: &Bytes) -> Result<Bytes, qwerq::Error> {
        let cell = Rc::clone(self.files.borrow_mut().entry(digest.clone()).or_default());
        let download = || self.client.schema_file(&of.queue, of.version, digest);
        cell.get_or_try_init(download).await.cloned()
    }
}
