//! Finds the types that convert stored messages, results and replies to JSON. Each contract version
//! is fetched once.

use std::collections::HashMap;
use std::sync::{Arc, OnceLock};
use std::time::SystemTime;

use prost_reflect::DescriptorPool;
use qwerq::{Client, Schema, SchemaVersion};
use qwerq_contracts::registry::Side;
use qwerq_contracts::written_version::VersionMark;
use qwerq_contracts::{Answer, Contract, descriptor_pool, json};
use qwerq_proto::{ErrorCode, name, wire};

use super::contract::JsonContract;
use crate::input::time;

/// How long the active version of a queue is assumed to stay the same, in milliseconds.
const ACTIVE_FOR_MS: u64 = 1_000;

/// The contract versions that a command has fetched.
#[derive(Debug, Default)]
pub struct StoredTypes {
    /// By queue and number. `None` stands for a version that is not available.
    versions: HashMap<(String, u32), Option<Arc<Version>>>,
    histories: HashMap<String, History>,
    /// By descriptor set, which is the same for all job types of a router.
    pools: HashMap<Vec<u8>, Arc<LazyPool>>,
}

/// The pool of a descriptor set, or why it cannot be built.
type LazyPool = OnceLock<Result<DescriptorPool, String>>;

/// One version of a queue's contract. Its types are built on first use.
#[derive(Debug)]
pub struct Version {
    pub schema: Schema,
    pool: Arc<LazyPool>,
    contract: OnceLock<Option<Contract>>,
    message: OnceLock<Result<JsonContract, String>>,
    answer: OnceLock<Result<JsonContract, String>>,
}

/// The versions that a queue had at the time `listed_at`.
#[derive(Debug)]
struct History {
    versions: Vec<SchemaVersion>,
    listed_at: u64,
}

impl StoredTypes {
    /// Returns the version that validated a message of the queue `holder`, if the broker still has
    /// it and the token may read it.
    pub async fn written_version(
        &mut self,
        client: &Client,
        holder: &str,
        message: &wire::Delivered,
    ) -> Result<Option<Arc<Version>>, qwerq::Error> {
        let mark = VersionMark::from(message);
        let typed_since = if name::is_dlq(holder) {
            None
        } else if mark.number != 0 && mark.is_dead_letter() {
            let is_outdated =
                |it: &History| it.active().is_none() && !mark.has_failed_before(it.listed_at);
            self.history(client, holder, is_outdated).await?.typed_since()
        } else {
            Some(0)
        };

        let Some(owner) = mark.owner(holder, typed_since) else { return Ok(None) };
        self.version(client, owner, mark.number).await
    }

    /// Returns a version by its number. There is none with the number 0.
    pub async fn version(
        &mut self,
        client: &Client,
        queue: &str,
        number: u32,
    ) -> Result<Option<Arc<Version>>, qwerq::Error> {
        let key = (queue.to_owned(), number);
        if number != 0 && !self.versions.contains_key(&key) {
            let schema = fetch(client, queue, Some(number)).await?;
            let version = schema.map(|schema| {
                let pool = self.pools.entry(schema.descriptor_set.to_vec()).or_default();
                Arc::new(Version::new(schema, Arc::clone(pool)))
            });
            self.versions.insert(key.clone(), version);
        }
        Ok(self.versions.get(&key).cloned().flatten())
    }

    /// Returns the type in `written`, or the active one if that shows more of the payload. The inner
    /// error is why the type cannot be built.
    pub async fn for_payload(
        &mut self,
        client: &Client,
        written: &Version,
        side: Side,
        payload: &[u8],
    ) -> Result<Result<JsonContract, String>, qwerq::Error> {
        let own = match written.json(side) {
            Ok(own) if !written.declares_all_of(side, payload) => own,
            other => return Ok(other),
        };

        let queue = &written.schema.version.queue;
        let is_outdated = |history: &History| time::ms_since(history.listed_at) > ACTIVE_FOR_MS;
        let number = self.history(client, queue, is_outdated).await?.active().unwrap_or(0);
        if let Some(active) = self.version(client, queue, number).await?
            && let Ok(active) = active.json(side)
            && json::can_replace(own.descriptor(), active.descriptor(), payload)
        {
            return Ok(Ok(active));
        }
        Ok(Ok(own))
    }

    async fn history(
        &mut self,
        client: &Client,
        queue: &str,
        is_outdated: impl FnOnce(&History) -> bool,
    ) -> Result<&History, qwerq::Error> {
        if self.histories.get(queue).is_none_or(is_outdated) {
            let listed_at = time::to_ms(SystemTime::now());
            let versions = available(client.schema_versions(queue).await)?.unwrap_or_default();
            self.histories.insert(queue.to_owned(), History { versions, listed_at });
        }
        Ok(&self.histories[queue])
    }
}

impl History {
    fn active(&self) -> Option<u32> {
        self.versions.iter().find(|it| it.active).map(|it| it.version)
    }

    /// The time since which the queue has a contract, as [`VersionMark::owner`] expects it.
    fn typed_since(&self) -> Option<u64> {
        self.active()?;
        Some(self.versions.iter().find(|it| it.version == 1).map_or(0, |it| it.registered_at_ms))
    }
}

impl Version {
    fn new(schema: Schema, pool: Arc<LazyPool>) -> Version {
        Version {
            schema,
            pool,
            contract: OnceLock::new(),
            message: OnceLock::new(),
            answer: OnceLock::new(),
        }
    }

    pub(crate) fn answer_type(&self) -> Answer<'_> {
        Answer::of(&self.schema.version.reply_type, &self.schema.version.result_type)
    }

    fn json(&self, side: Side) -> Result<JsonContract, String> {
        let (built, name) = match side {
            Side::Message => (&self.message, self.schema.version.message_type.as_str()),
            Side::Reply => (&self.answer, self.answer_type().name().unwrap_or_default()),
        };
        let pool = self.pool.get_or_init(|| {
            descriptor_pool(&self.schema.descriptor_set).map_err(|error| error.to_string())
        });
        built.get_or_init(|| JsonContract::in_pool(pool.as_ref()?, name)).clone()
    }

    fn declares_all_of(&self, side: Side, payload: &[u8]) -> bool {
        let Schema { descriptor_set, version, .. } = &self.schema;
        let compile =
            || Contract::restore(descriptor_set, &version.message_type, self.answer_type());
        let contract = self.contract.get_or_init(|| compile().ok());
        contract.as_ref().is_none_or(|contract| contract.declares_all_of(side, payload))
    }
}

/// Fetches a contract version, by default the active one. Returns `None` if it does not exist, or
/// if the token may not read it.
pub async fn fetch(
    client: &Client,
    queue: &str,
    version: Option<u32>,
) -> Result<Option<Schema>, qwerq::Error> {
    available(client.schema(queue, version).await)
}

fn available<T>(fetched: Result<T, qwerq::Error>) -> Result<Option<T>, qwerq::Error> {
    match fetched {
        Ok(found) => Ok(Some(found)),
        Err(error) => match error.code() {
            Some(ErrorCode::SchemaNotFound | ErrorCode::QueueNotFound | ErrorCode::Forbidden) => {
                Ok(None)
            }
            _ => Err(error),
        },
    }
}
