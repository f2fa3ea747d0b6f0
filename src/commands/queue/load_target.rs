//! The contract of the queue that `queue load` fills. It encodes bodies, and is compared with the
//! contracts of payloads that are loaded as bytes.

use std::collections::HashSet;

use qwerq::{Client, Schema};
use qwerq_contracts::{Answer, Contract};
use qwerq_proto::excerpt;

use super::dump_file::DumpedContract;
use crate::broker::stored_types::fetch;
use crate::broker::{self, contract::JsonContract};
use crate::failure::Failure;
use crate::output;

/// The target queue's active contract.
pub(super) struct Target {
    schema: Option<Schema>,
    /// The encoder of bodies, or the reason why there is none.
    pub(super) encoder: Result<JsonContract, String>,
    /// The fingerprints that were already compared.
    compared: HashSet<String>,
}

impl Target {
    pub(super) async fn fetch(client: &Client, queue: &str) -> Result<Target, Failure> {
        let schema = fetch(client, queue, None)
            .await
            .map_err(|error| broker::failure(error, Some(queue)))?;
        let encoder = match &schema {
            Some(schema) => JsonContract::new(&schema.descriptor_set, &schema.version.message_type),
            None => Err(format!("queue {queue} has no contract that this token can read")),
        };
        Ok(Target { schema, encoder, compared: HashSet::new() })
    }

    /// Warns once about each of `sources` whose bytes the target may misread.
    pub(super) fn warn_if_incompatible(&mut self, sources: &[DumpedContract]) {
        let Some(schema) = &self.schema else { return };
        for source in sources {
            if !self.compared.insert(source.fingerprint.clone()) || reads(schema, source) {
                continue;
            }

            let (origin, remedy) = if source.message_type.is_empty() {
                ("an unknown type".to_owned(), "check the loaded messages with `qwer-q peek`")
            } else {
                let origin = format!("{} v{}", excerpt(&source.message_type), source.version);
                (origin, "to convert them by field name, load a dump made with --bodies instead")
            };
            let target = &schema.version;
            output::note(format!(
                "warning: the dump has payloads of {origin}, which is not known to be compatible \
                 with {} v{} of queue {}, so their values may change; {remedy}",
                target.message_type, target.version, target.queue
            ));
        }
    }
}

/// Returns whether `target` is known to decode the payloads of `source` correctly.
fn reads(target: &Schema, source: &DumpedContract) -> bool {
    if source.fingerprint == hex::encode(&target.version.fingerprint) {
        return true;
    }
    let reader =
        Contract::restore(&target.descriptor_set, &target.version.message_type, Answer::None);
    match (reader, source.restore()) {
        (Ok(reader), Some(writer)) => reader.reading(&writer, None).is_exact(),
        _ => false,
    }
}
