//! Finds the contract version of each dumped message, and decodes its payload for `--bodies`.

use std::collections::BTreeMap;
use std::sync::Arc;

use qwerq::{Client, Peeked};
use qwerq_contracts::json;
use qwerq_contracts::registry::Side;
use qwerq_contracts::written_version::VersionMark;
use qwerq_proto::excerpt;

use super::dump_file::{Body, DumpedContract};
use super::messages;
use crate::broker::contract::JsonContract;
use crate::broker::stored_types::{StoredTypes, Version};
use crate::output::message_json::on_wire;

/// Maximum number of distinct warnings about bodies. Further ones are counted together.
const WARNINGS_MAX: usize = 16;

/// Maximum bytes of descriptors in the end mark, which must stay below the line limit of `load`.
const DESCRIPTOR_BYTES_MAX: usize = 4 << 20;

/// A queue and the number of one of its contract versions.
type VersionKey = (String, u32);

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
    types: StoredTypes,
    /// The versions of the payloads that stay bytes, with `None` for an unknown one.
    undecoded: BTreeMap<Option<VersionKey>, Option<Arc<Version>>>,
    warnings: BTreeMap<String, Affected>,
}

impl Payloads {
    pub(super) fn new(client: &Client, queue: &str, wants_bodies: bool) -> Payloads {
        Payloads {
            client: client.clone(),
            queue: queue.to_owned(),
            wants_bodies,
            types: StoredTypes::default(),
            undecoded: BTreeMap::new(),
            warnings: BTreeMap::new(),
        }
    }

    /// Returns a message's body, or `None` if the dump must hold its bytes.
    pub(super) async fn body(&mut self, message: &Peeked) -> Result<Option<Body>, qwerq::Error> {
        let stored = on_wire(message);
        let mut version = None;
        let mark = VersionMark::from(&stored);
        if !mark.is_invalid {
            version = self.types.written_version(&self.client, &self.queue, &stored).await?;
            // A body replaces the bytes, so it must not come from a later queue of the same name.
            version.take_if(|it| mark.has_failed_before(it.schema.version.registered_at_ms));
        }

        if self.wants_bodies {
            let contract = match &version {
                Some(version) => {
                    self.types
                        .for_payload(&self.client, version, Side::Message, &message.payload)
                        .await?
                }
                None => Err("no available contract has accepted the payload".to_owned()),
            };
            match contract.and_then(|contract| self.decode(&contract, message)) {
                Ok(body) => return Ok(Some(body)),
                Err(why) => {
                    let warning = format!(
                        "`payload_base64` stands in place of `body`, so convert it yourself: {why}"
                    );
                    self.warn(warning, message);
                }
            }
        }
        let key =
            version.as_ref().map(|it| (it.schema.version.queue.clone(), stored.schema_version));
        self.undecoded.insert(key, version);
        Ok(None)
    }

    /// Returns the contracts of the payloads that stayed bytes, or nothing if none is known.
    pub(super) fn contracts(&self) -> Vec<DumpedContract> {
        if self.undecoded.keys().all(Option::is_none) {
            return Vec::new();
        }

        let mut contracts = Vec::new();
        let mut bytes = 0;
        for version in self.undecoded.values().rev() {
            contracts.push(match version.as_deref() {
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

    fn decode(&mut self, contract: &JsonContract, message: &Peeked) -> Result<Body, String> {
        let mut decoded = contract
            .decode(&message.payload)
            .map_err(|error| format!("{}: {}", excerpt(&error.path), excerpt(&error.message)))?;
        json::name_zero_enums(contract.descriptor(), &mut decoded);
        let json = qwerq_json::Body::text_of(&decoded).map_err(|error| error.to_string())?;

        for omitted in json::omitted(contract.descriptor(), &message.payload) {
            let warning =
                format!("`body` lacks the unknown {omitted}; a dump without --bodies keeps it");
            self.warn(warning, message);
        }
        Ok(json)
    }

    fn warn(&mut self, mut warning: String, message: &Peeked) {
        if self.warnings.len() >= WARNINGS_MAX && !self.warnings.contains_key(&warning) {
            warning = "more data has no JSON form; a dump without --bodies keeps it".to_owned();
        }
        let first = || Affected { count: 0, first_id: message.id.to_string() };
        self.warnings.entry(warning).or_insert_with(first).count += 1;
    }
}
