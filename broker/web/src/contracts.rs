//! A cache of contract descriptors, for converting payloads to and from JSON. Descriptors are large
//! and slow to build, so they are cached by fingerprint.
//!
//! For a new message, the registry selects the version and validates the bytes. `stored_types.rs`
//! finds the type of a stored one.

use std::collections::VecDeque;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use bytes::Bytes;
use prost_reflect::MessageDescriptor;
use qwerq_broker::front_end::{Broker, Cache, LocalSession};
use qwerq_proto::{ErrorCode, Opcode, op, wire};

use qwerq_contracts::Unknown;
use qwerq_contracts::json::{JsonError, Transcoder, decode_for};
use qwerq_contracts::registry::ContractVersion;
use qwerq_contracts::{Fingerprint, compile_memory, message_descriptor};

/// Maximum number of cached contracts. The oldest one is evicted first.
const KEPT_MAX: usize = 256;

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
    memory_bytes: u64,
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
}

/// Recently loaded types, by contract fingerprint.
#[derive(Debug)]
pub struct TypeCache {
    kept: Mutex<VecDeque<(Fingerprint, Arc<Types>)>>,
}

impl Cache for TypeCache {
    /// The newest entry stays unless `bytes` is 0, or every request for it would load it again.
    fn shrink_to(&self, bytes: u64) -> u64 {
        let mut kept = self.lock();
        let mut size: u64 = kept.iter().map(|(_, types)| types.memory_bytes).sum();
        while size > bytes && (kept.len() > 1 || bytes == 0) {
            size -= kept.pop_front().map_or(0, |(_, types)| types.memory_bytes);
        }
        size
    }
}

impl TypeCache {
    /// Creates a cache that follows the broker's memory limit.
    #[must_use]
    pub fn new(broker: &Broker) -> Arc<TypeCache> {
        let cache = Arc::new(TypeCache { kept: Mutex::default() });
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
        session: &mut LocalSession,
        needed_for: Opcode,
        queue: &str,
    ) -> Result<Option<Typed>, wire::Error> {
        session.demand_any(needed_for, queue)?;
        let contract = session.broker().contracts().get(queue);
        match contract.as_ref().and_then(|contract| contract.active()) {
            Some(version) => self.typed(session, queue, version).await.map(Some),
            None => Ok(None),
        }
    }

    /// Returns a version of a queue's contract. Returns `None` if it does not exist, if the caller
    /// may not know the queue, or if its types cannot be built.
    pub async fn version(
        &self,
        session: &mut LocalSession,
        queue: &str,
        version: u32,
    ) -> Option<Typed> {
        let contract = session
            .broker()
            .contracts()
            .get(queue)
            .filter(|_| session.caller().principal.knows(queue))?;
        let version = contract.version(version)?;
        self.typed(session, queue, version).await.ok()
    }

    async fn typed(
        &self,
        session: &mut LocalSession,
        queue: &str,
        version: &Arc<ContractVersion>,
    ) -> Result<Typed, wire::Error> {
        let types = match self.kept(version.contract.fingerprint()) {
            Some(types) => types,
            // The box keeps the future of every JSON request small.
            None => Box::pin(self.load(session, queue, version)).await?,
        };
        let unknown = session.broker().unknown_fields(queue);
        Ok(Typed { version: Arc::clone(version), types, unknown })
    }

    /// Builds and caches the types of a version. It may wait for memory, but is never refused for
    /// lack of it, because consumers need the types to drain the queue.
    async fn load(
        &self,
        session: &mut LocalSession,
        queue: &str,
        version: &ContractVersion,
    ) -> Result<Arc<Types>, wire::Error> {
        let fingerprint = version.contract.fingerprint();
        let get = wire::SchemaGet {
            queue: queue.to_owned(),
            version: version.version,
            fingerprint: Bytes::new(),
        };
        let schema = session.ask(op::SchemaGet, &get).await?;
        let memory_bytes = MEMORY_FACTOR * compile_memory(&schema.descriptor_set);
        let _permit = session.broker().budget().take_for_contract(memory_bytes).await;
        // Another request may have loaded the types meanwhile.
        if let Some(types) = self.kept(fingerprint) {
            return Ok(types);
        }
        session.broker().budget().shrink_caches_for(memory_bytes);

        let made = tokio::task::spawn_blocking(move || types(&schema, memory_bytes)).await;
        let types = made
            .unwrap_or_else(|_| Err("the descriptor library failed to load it".to_owned()))
            .map_err(|why| {
                let text = format!(
                    "the contract of `{queue}` cannot be read for JSON: {why}; publish raw bytes \
                     instead"
                );
                ErrorCode::SchemaInvalid.with(text)
            })?;
        Ok(self.keep(*fingerprint, Arc::new(types)))
    }

    fn kept(&self, fingerprint: &Fingerprint) -> Option<Arc<Types>> {
        self.lock()
            .iter()
            .find(|(known, _)| known == fingerprint)
            .map(|(_, types)| Arc::clone(types))
    }

    fn keep(&self, fingerprint: Fingerprint, types: Arc<Types>) -> Arc<Types> {
        let mut kept = self.lock();
        if kept.len() == KEPT_MAX {
            kept.pop_front();
        }
        kept.push_back((fingerprint, Arc::clone(&types)));
        types
    }

    fn lock(&self) -> MutexGuard<'_, VecDeque<(Fingerprint, Arc<Types>)>> {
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
        decode_for(transcoder.descriptor(), json, self.unknown).map_err(|error| {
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

fn types(schema: &wire::SchemaResponse, memory_bytes: u64) -> Result<Types, String> {
    let version = schema.version.as_ref().ok_or("it has no version")?;
    let message = message_descriptor(&schema.descriptor_set, &version.message_type)
        .map_err(|error| error.to_string())?;
    let reply = message.parent_pool().get_message_by_name(&version.reply_type);
    let result = message.parent_pool().get_message_by_name(&version.result_type);
    Ok(Types {
        message_transcoder: Transcoder::new(&message),
        result_transcoder: result.as_ref().map(Transcoder::new),
        message,
        reply,
        result,
        memory_bytes,
    })
}
