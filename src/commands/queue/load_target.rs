//! The contract of the queue that `queue load` fills. It encodes bodies, and is compared with the
//! contracts of payloads that are loaded as bytes.

use std::collections::HashSet;

use qwerq::{Client, Schema};
use qwerq_contracts::compatibility::Reading;
use qwerq_contracts::{Answer, Contract, Unknown};
use qwerq_proto::excerpt;
use qwerq_proto::option_value::Mode;

use super::dump_file::{Dumped, DumpedContract};
use crate::broker::stored_types::fetch;
use crate::broker::{self, contract::JsonContract};
use crate::failure::Failure;
use crate::output;

/// The target queue's active contract.
pub(super) struct Target {
    active: Option<(Schema, Contract)>,
    mode: Mode,
    /// The encoder of bodies, or the reason why there is none.
    pub(super) encoder: Result<JsonContract, String>,
}

/// A contract in a dump that is not known to be compatible with the target's.
pub(super) struct Source {
    /// Its type and version, for the user.
    name: String,
    version: u32,
    /// The contract and the target's reading of it, unless the dump does not describe it.
    types: Option<(Contract, Reading)>,
}

impl Source {
    /// Whether [`Target::check`] may refuse one of its payloads.
    pub(super) fn may_be_misread(&self) -> bool {
        self.types.as_ref().is_some_and(|(_, it)| it.may_misread() || it.lacks_members())
    }
}

impl Target {
    pub(super) async fn fetch(client: &Client, queue: &str, mode: Mode) -> Result<Target, Failure> {
        let schema = fetch(client, queue, None)
            .await
            .map_err(|error| broker::failure(error, Some(queue)))?;
        let encoder = match &schema {
            // A reserved key is refused too, because its value would be lost.
            Some(schema) => JsonContract::new(&schema.descriptor_set, &schema.version.message_type),
            None => Err(format!("queue {queue} has no contract that this token can read")),
        };
        let active = schema.and_then(|schema| {
            let message_type = &schema.version.message_type;
            let contract = Contract::restore(&schema.descriptor_set, message_type, Answer::None);
            Some((schema, contract.ok()?))
        });
        Ok(Target { active, mode, encoder })
    }

    pub(super) fn has_contract(&self) -> bool {
        self.active.is_some()
    }

    /// Returns `None` if the target is known to read every payload of `dumped` correctly.
    pub(super) fn compare(&self, dumped: &DumpedContract) -> Option<Source> {
        let (schema, reader) = self.active.as_ref()?;
        if dumped.fingerprint == hex::encode(&schema.version.fingerprint) {
            return None;
        }
        let types = dumped.restore().map(|writer| {
            let reading = reader.reading(&writer, None);
            (writer, reading)
        });
        if types.as_ref().is_some_and(|(_, reading)| reading.is_exact()) {
            return None;
        }

        let name = if dumped.message_type.is_empty() {
            "an unknown type".to_owned()
        } else {
            format!("{} v{}", excerpt(&dumped.message_type), dumped.version)
        };
        Some(Source { name, version: dumped.version, types })
    }

    /// Refuses the message with that number if the target would misread it. A message without a
    /// version may have been written with any of the `sources` that accepts it.
    pub(super) fn check(
        &self,
        sources: &[Source],
        number: u64,
        dumped: &Dumped,
    ) -> Result<(), Failure> {
        let Some((schema, reader)) = &self.active else { return Ok(()) };
        let payload = &dumped.message.payload;
        for source in sources {
            if dumped.is_bytes
                && dumped.schema_version.is_none_or(|version| version == source.version)
                && let Some((writer, reading)) = &source.types
                && writer.validate_stored(payload, Unknown::Accept).is_ok()
                && let Some(difference) = reader.first_loss(writer, reading, self.mode, payload)
            {
                let text = format!(
                    "queue {} would misread message {number} of the dump, a payload of {}: {difference}",
                    schema.version.queue, source.name
                );
                return Err(Failure::failed(text).next_step(
                    "to convert the messages by field name, load a dump made with --bodies instead",
                ));
            }
        }
        Ok(())
    }

    /// Warns once about each of `sources`, whose payloads have passed [`Target::check`].
    pub(super) fn warn_of<'a>(&self, sources: impl Iterator<Item = &'a Source>) {
        let Some((schema, _)) = &self.active else { return };
        let target = &schema.version;
        let mut names = HashSet::new();
        for source in sources.filter(|source| names.insert(&source.name)) {
            let consequence = match source.types {
                Some(_) => {
                    "so fields may be renamed or ignored; to convert them by field name, load a \
                     dump made with --bodies instead"
                }
                None => "so their values may change; check the loaded messages with `qwer-q peek`",
            };
            output::note(format!(
                "warning: the dump has payloads of {}, which is not known to be compatible with {} \
                 v{} of queue {}, {consequence}",
                source.name, target.message_type, target.version, target.queue
            ));
        }
    }
}
