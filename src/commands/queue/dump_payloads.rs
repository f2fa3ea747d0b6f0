//! Finds the contract version of each dumped message, and decodes its payload for `--bodies`.

use std::collections::{BTreeMap, BTreeSet};

use qwerq::{Client, ErrorCode, Peeked, Schema};
use qwerq_broker::written_version::{contract_queue_by_name, has_failed_before};
use qwerq_contracts::json;
use qwerq_proto::{excerpt, name};

use super::dump_file::{Body, DumpedContract};
use super::messages;
use crate::broker::contract::JsonContract;
use crate::output::message_json::on_wire;

/// Maximum number of distinct warnings about bodies. Further ones are counted together.
const WARNINGS_MAX: usize = 16;

/// Maximum bytes of descriptors in the end mark, which must stay below the line limit of `load`.
const DESCRIPTOR_BYTES_MAX: usize = 4 << 20;

/// A queue and the number of one of its contract versions.
type VersionKey = (String, u32);

struct Version {
    schema: Schema,
    /// `None` unless the dump has bodies.
    json: Option<Result<JsonContract, String>>,
}

/// The messages that a warning applies to.
struct Affected {
    count: u64,
    first_id: String,
}

/// Decides the form of each payload in a dump, and records the contracts of those that stay bytes.
pub(super) struct Payloads {
    client: Client,
    queue: String,
    wants_bodies: bool,
    /// When the queue got its contract, or `None` if it has none.
    typed_since: Option<u64>,
    /// The versions that were requested, with `None` for those that are not available.
    versions: BTreeMap<VersionKey, Option<Version>>,
    /// The versions of the payloads that stay bytes, with `None` for an unknown one.
    undecoded: BTreeSet<Option<VersionKey>>,
    warnings: BTreeMap<String, Affected>,
}

impl Payloads {
    pub(super) async fn new(
        client: &Client,
        queue: &str,
        wants_bodies: bool,
    ) -> Result<Payloads, qwerq::Error> {
        Ok(Payloads {
            client: client.clone(),
            queue: queue.to_owned(),
            wants_bodies,
            typed_since: typed_since(client, queue).await?,
            versions: BTreeMap::new(),
            undecoded: BTreeSet::new(),
            warnings: BTreeMap::new(),
        })
    }

    /// Returns a message's body, or `None` if the dump must hold its bytes.
    pub(super) async fn body(&mut self, message: &Peeked) -> Result<Option<Body>, qwerq::Error> {
        let key = self.find_version(message).await?;
        if self.wants_bodies {
            match self.decode(key.as_ref(), message) {
                Ok(body) => return Ok(Some(body)),
                Err(why) => {
                    let warning = format!(
                        "`payload_base64` stands in place of `body`, so convert it yourself: {why}"
                    );
                    self.warn(warning, message);
                }
            }
        }
        self.undecoded.insert(key);
        Ok(None)
    }

    /// Returns the contracts of the payloads that stayed bytes, or nothing if none is known.
    pub(super) fn contracts(&self) -> Vec<DumpedContract> {
        if self.undecoded.iter().all(Option::is_none) {
            return Vec::new();
        }

        let mut contracts = Vec::new();
        let mut bytes = 0;
        for key in self.undecoded.iter().rev() {
            contracts.push(match self.version(key.as_ref()) {
                Some(Version { schema, .. }) => {
                    bytes += schema.descriptor_set.len();
                    DumpedContract::new(schema, bytes <= DESCRIPTOR_BYTES_MAX)
                }
                None => DumpedContract::default(),
            });
        }
        contracts
    }

    /// Describes the data that the bodies lack.
    pub(super) fn warnings(&self) -> impl Iterator<Item = String> {
        self.warnings.iter().map(|(warning, Affected { count, first_id })| {
            format!("in {} (first: {first_id}), {warning}", messages(*count))
        })
    }

    fn version(&self, key: Option<&VersionKey>) -> Option<&Version> {
        self.versions.get(key?)?.as_ref()
    }

    /// Returns the version that accepted a message, if the broker still has it.
    async fn find_version(&mut self, message: &Peeked) -> Result<Option<VersionKey>, qwerq::Error> {
        let message = on_wire(message);
        let Some(queue) = contract_queue_by_name(&self.queue, self.typed_since, &message) else {
            return Ok(None);
        };
        let key = (queue.to_owned(), message.schema_version);

        if !self.versions.contains_key(&key) {
            let schema = fetch(&self.client, queue, Some(message.schema_version)).await?;
            let version = schema.map(|schema| Version::new(schema, self.wants_bodies));
            self.versions.insert(key.clone(), version);
        }
        let Some(version) = self.version(Some(&key)) else { return Ok(None) };

        // A dead letter can outlive its queue. A new queue of that name reuses the version numbers.
        if has_failed_before(&message, version.schema.version.registered_at_ms) {
            return Ok(None);
        }
        Ok(Some(key))
    }

    fn decode(&mut self, key: Option<&VersionKey>, message: &Peeked) -> Result<Body, String> {
        let Some(Version { json: Some(contract), .. }) = self.version(key) else {
            return Err("no available contract has accepted the payload".to_owned());
        };
        let contract = contract.as_ref().map_err(String::clone)?;
        let mut decoded = contract
            .decode(&message.payload)
            .map_err(|error| format!("{}: {}", excerpt(&error.path), excerpt(&error.message)))?;
        json::name_zero_enums(contract.descriptor(), &mut decoded);
        let json = serde_json::value::to_raw_value(&decoded).map_err(|error| error.to_string())?;

        for omitted in json::omitted(contract.descriptor(), &message.payload) {
            let warning =
                format!("`body` lacks the unknown {omitted}; a dump without --bodies keeps it");
            self.warn(warning, message);
        }
        Ok(Body { json, schema_version: message.schema_version })
    }

    fn warn(&mut self, mut warning: String, message: &Peeked) {
        if self.warnings.len() >= WARNINGS_MAX && !self.warnings.contains_key(&warning) {
            warning = "more data has no JSON form; a dump without --bodies keeps it".to_owned();
        }
        let first = || Affected { count: 0, first_id: message.id.to_string() };
        self.warnings.entry(warning).or_insert_with(first).count += 1;
    }
}

impl Version {
    fn new(schema: Schema, wants_json: bool) -> Version {
        let json = wants_json
            .then(|| JsonContract::new(&schema.descriptor_set, &schema.version.message_type));
        Version { schema, json }
    }
}

/// Fetches the time at which a queue got its contract, as [`contract_queue_by_name`] expects it.
async fn typed_since(client: &Client, queue: &str) -> Result<Option<u64>, qwerq::Error> {
    if name::is_dlq(queue) || fetch(client, queue, None).await?.is_none() {
        return Ok(None);
    }
    let first = fetch(client, queue, Some(1)).await?;
    Ok(Some(first.map_or(0, |first| first.version.registered_at_ms)))
}

/// Fetches a contract version, by default the active one. Returns `None` if it does not exist, or
/// if the token may not read it.
pub(super) async fn fetch(
    client: &Client,
    queue: &str,
    version: Option<u32>,
) -> Result<Option<Schema>, qwerq::Error> {
    match client.schema(queue, version).await {
        Ok(schema) => Ok(Some(schema)),
        Err(error) => match error.code() {
            Some(ErrorCode::SchemaNotFound | ErrorCode::QueueNotFound | ErrorCode::Forbidden) => {
                Ok(None)
            }
            _ => Err(error),
        },
    }
}
