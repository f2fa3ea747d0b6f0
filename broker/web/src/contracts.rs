//! A cache of contract descriptors, for converting payloads to and from JSON. Descriptors are large
//! and slow to build, so `kept_types.rs` keeps them by fingerprint.
//!
//! For a new message, the registry selects the version and validates the bytes. `stored_types.rs`
//! finds the type of a stored one.

use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use bytes::Bytes;
use prost_reflect::MessageDescriptor;
use qwerq_broker::front_end::{Broker, Cache, LocalSession};
use qwerq_proto::{ErrorCode, Opcode, op, wire};

use qwerq_contracts::Unknown;
use qwerq_contracts::json::{JsonError, Transcoder, decode_for};
use qwerq_contracts::registry::{ContractVersion, QueueContract};
use qwerq_contracts::{PoolError, compile_memory, descriptor_pool};

use crate::kept_types::{Files, KeptTypes};

/// The maximum size of the cache, by its own estimate. A memory limit can lower it.
const KEPT_BYTES_MAX: u64 = 512 << 20;

/// The number of locks over which descriptor sets are spread while they load.
const LOAD_LOCKS: usize = 61;

/// Loaded types take up to this many times the memory that compiling them does.
const MEMORY_FACTOR: u64 = 2;

/// The types of one version of a contract.
#[derive(Debug)]
pub struct Types {
    /// The type of messages and requests.
    pub message: MessageDescriptor,
    /// The type of replies.
    pub reply: Option<MessageDescriptor>,
    /// The type of the results in acks.
    pub result: Option<MessageDescriptor>,
    message_transcoder: Transcoder,
    result_transcoder: Option<Transcoder>,
}

impl Types {
    pub(crate) fn new(
        message: MessageDescriptor,
        reply: Option<MessageDescriptor>,
        result: Option<MessageDescriptor>,
    ) -> Types {
        Types {
            message_transcoder: Transcoder::new(&message),
            result_transcoder: result.as_ref().map(Transcoder::new),
            message,
            reply,
            result,
        }
    }

    /// Estimates the bytes that the types take beside their pool.
    pub(crate) fn own_bytes(&self) -> u64 {
        let result = self.result_transcoder.as_ref().map_or(0, Transcoder::heap_bytes);
        (size_of::<Types>() + self.message_transcoder.heap_bytes() + result) as u64
    }
}

/// A contract version with its loaded types.
#[derive(Debug, Clone)]
pub struct Typed {
    /// The version.
    pub version: Arc<ContractVersion>,
    /// Its types.
    pub types: Arc<Types>,
    /// How its queue treats unknown fields.
    unknown: Unknown,
    /// All versions of the queue, which know the keys of removed fields.
    versions: Arc<QueueContract>,
}

/// Recently loaded types, by contract fingerprint.
#[derive(Debug)]
pub struct TypeCache {
    kept: Mutex<KeptTypes>,
    /// Concurrent requests for the job types of a router must not each build its pool.
    loading: [tokio::sync::Mutex<()>; LOAD_LOCKS],
}

impl Cache for TypeCache {
    fn shrink_to(&self, bytes: u64) -> u64 {
        self.lock().shrink_to(bytes)
    }
}

impl TypeCache {
    /// Creates a cache that follows the broker's memory limit.
    #[must_use]
    pub fn new(broker: &Broker) -> Arc<TypeCache> {
        let loading = std::array::from_fn(|_| tokio::sync::Mutex::default());
        let cache = Arc::new(TypeCache { kept: Mutex::default(), loading });
        broker.budget().add_cache(Arc::<TypeCache>::clone(&cache));
        cache
    }

    /// Returns the contract version that validates a queue's new messages, or `None` if the queue
    /// has no contract. The audit trail records `needed_for` as the request if the caller has no
    /// permission on the queue.
    ///
    /// # Errors
    /// Returns `forbidden`, or `schema-invalid` if the types cannot be built.
    pub async fn active(
        &self,
        session: &LocalSession,
        needed_for: Opcode,
        queue: &str,
    ) -> Result<Option<Typed>, wire::Error> {
        session.demand_any(needed_for, queue)?;
        let Some(contract) = session.broker().contracts().get(queue) else { return Ok(None) };
        match contract.active() {
            Some(version) => self.typed(session, queue, &contract, version).await.map(Some),
            None => Ok(None),
        }
    }

    /// Returns the version of a queue's contract that has this fingerprint, if there is one.
    ///
    /// # Errors
    /// See [`TypeCache::active`].
    pub async fn declared(
        &self,
        session: &LocalSession,
        needed_for: Opcode,
        queue: &str,
        fingerprint: &[u8],
    ) -> Result<Option<Typed>, wire::Error> {
        if fingerprint.is_empty() {
            return Ok(None);
        }
        session.demand_any(needed_for, queue)?;
        let Some(contract) = session.broker().contracts().get(queue) else { return Ok(None) };
        match contract.by_fingerprint(fingerprint) {
            Some(version) => self.typed(session, queue, &contract, version).await.map(Some),
            None => Ok(None),
        }
    }

    /// Returns the version that converts the JSON of a client: the one that it has declared if the
    /// queue knows that, or else the active one.
    ///
    /// # Errors
    /// Those of [`TypeCache::active`], and `contract-unknown` if the client has declared a version
    /// and the queue has no contract, because its JSON would be stored as text.
    pub async fn for_json(
        &self,
        session: &LocalSession,
        needed_for: Opcode,
        queue: &str,
        fingerprint: &[u8],
    ) -> Result<Option<Typed>, wire::Error> {
        if let Some(declared) = self.declared(session, needed_for, queue, fingerprint).await? {
            return Ok(Some(declared));
        }
        let active = self.active(session, needed_for, queue).await?;
        if active.is_none()
            && !fingerprint.is_empty()
            && session.broker().queue(queue).await.is_some()
        {
            let text = format!(
                "queue `{queue}` has no contract, so JSON cannot be converted for it; run `qwer-q \
                 apply` first"
            );
            return Err(ErrorCode::ContractUnknown.with(text).detail("queue", queue));
        }
        Ok(active)
    }

    /// Returns a version of a queue's contract. Returns `None` if it does not exist, if the caller
    /// may not know the queue, or if its types cannot be built.
    pub async fn version(
        &self,
        session: &LocalSession,
        queue: &str,
        version: u32,
    ) -> Option<Typed> {
        let contract = session
            .broker()
            .contracts()
            .get(queue)
            .filter(|_| session.caller().principal.knows(queue))?;
        let version = contract.version(version)?;
        self.typed(session, queue, &contract, version).await.ok()
    }

    async fn typed(
        &self,
        session: &LocalSession,
        queue: &str,
        versions: &Arc<QueueContract>,
        version: &Arc<ContractVersion>,
    ) -> Result<Typed, wire::Error> {
        let kept = self.lock().types(version.contract.fingerprint());
        let types = match kept {
            Some(types) => types,
            // The box keeps the future of every JSON request small.
            None => Box::pin(self.load(session, queue, version)).await?,
        };
        let unknown = session.broker().unknown_fields(queue);
        Ok(Typed { version: Arc::clone(version), types, unknown, versions: Arc::clone(versions) })
    }

    /// Builds and caches the types of a version. It may wait for memory, but is never refused for
    /// lack of it, because consumers need the types to drain the queue.
    async fn load(
        &self,
        session: &LocalSession,
        queue: &str,
        version: &ContractVersion,
    ) -> Result<Arc<Types>, wire::Error> {
        let fingerprint = version.contract.fingerprint();
        let get = wire::SchemaGet {
            queue: queue.to_owned(),
            version: version.version,
            omits_sources: true,
            ..wire::SchemaGet::default()
        };
        let schema = session.ask(op::SchemaGet, &get).await?;
        let _turn = self.loading[schema.descriptor_set.len() % LOAD_LOCKS].lock().await;
        // Another request may have loaded the types meanwhile.
        if let Some(types) = self.lock().types(fingerprint) {
            return Ok(types);
        }

        let files = self.lock().files(&schema.descriptor_set);
        let (memory_bytes, _permit) = if files.is_some() {
            (0, None)
        } else {
            let bytes = MEMORY_FACTOR * compile_memory(&schema.descriptor_set);
            let permit = session.broker().budget().take_for_contract(bytes).await;
            session.broker().budget().shrink_caches_for(bytes);
            (bytes, Some(permit))
        };

        let made = tokio::task::spawn_blocking(move || {
            let files = files.map_or_else(|| build(&schema.descriptor_set, memory_bytes), Ok)?;
            Ok((Arc::new(types(&schema, &files)?), files))
        });
        let (types, files) = made
            .await
            .unwrap_or_else(|_| Err("the descriptor library failed to load it".to_owned()))
            .map_err(|why| {
                let text = format!(
                    "the contract of `{queue}` cannot be read for JSON: {why}; publish raw bytes \
                     instead"
                );
                ErrorCode::SchemaInvalid.with(text)
            })?;

        self.lock().add(*fingerprint, &types, files);
        self.shrink_to(KEPT_BYTES_MAX);
        session.broker().budget().shrink_caches_for(0);
        Ok(types)
    }

    fn lock(&self) -> MutexGuard<'_, KeptTypes> {
        // A panic cannot leave the data inconsistent.
        self.kept.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Typed {
    /// Converts a message from JSON to its payload.
    ///
    /// # Errors
    /// `schema-violation`, or `invalid-argument` for too many entries.
    pub fn decode(&self, json: &[u8]) -> Result<Bytes, wire::Error> {
        self.transcode(&self.types.message_transcoder, json)
    }

    /// Converts a result from JSON to its payload. Returns `None` if there is no result type.
    ///
    /// # Errors
    /// See [`Typed::decode`].
    pub fn decode_result(&self, json: &[u8]) -> Result<Option<Bytes>, wire::Error> {
        let transcoder = self.types.result_transcoder.as_ref();
        transcoder.map(|transcoder| self.transcode(transcoder, json)).transpose()
    }

    fn transcode(&self, transcoder: &Transcoder, json: &[u8]) -> Result<Bytes, wire::Error> {
        crate::json_lists::check_payload(json)?;
        if let Some(payload) = transcoder.try_decode(json) {
            return Ok(payload);
        }
        let removed = || self.versions.removed_fields(self.version.version);
        decode_for(transcoder.descriptor(), json, self.unknown, &removed).map_err(|error| {
            violation(&error)
                .detail("type", transcoder.descriptor().full_name())
                .detail("version", self.version.version)
        })
    }

    /// The fingerprint that a publisher names to be validated against this version.
    #[must_use]
    pub fn fingerprint(&self) -> Bytes {
        Bytes::copy_from_slice(self.version.contract.fingerprint())
    }
}

fn violation(error: &JsonError) -> wire::Error {
    let violation = ErrorCode::SchemaViolation.with(error.to_string());
    if error.path.is_empty() { violation } else { violation.detail("path", &error.path) }
}

fn build(set: &[u8], memory_bytes: u64) -> Result<Files, String> {
    let pool = descriptor_pool(set).map_err(|error| error.to_string())?;
    // The set may be a slice of a larger buffer.
    Ok(Files { set: Bytes::copy_from_slice(set), pool, memory_bytes })
}

fn types(schema: &wire::SchemaResponse, files: &Files) -> Result<Types, String> {
    let version = schema.version.as_ref().ok_or("it has no version")?;
    let find = |name: &str| files.pool.get_message_by_name(name);
    let message = find(&version.message_type)
        .ok_or_else(|| PoolError::NoMessage(version.message_type.clone()).to_string())?;
    Ok(Types::new(message, find(&version.reply_type), find(&version.result_type)))
}
