//! Lists what the earlier versions of a contract know about the JSON keys of removed fields.

use std::collections::{BTreeMap, HashMap};

use qwerq_proto::wire;

use super::QueueContract;

/// The maximum number of earlier versions to search.
const VERSIONS_MAX: usize = 100;

/// The maximum number of fields in the result, which is part of a reply.
const FIELDS_MAX: usize = 1_000;

impl QueueContract {
    /// Returns the fields that the version `number` has removed.
    #[must_use]
    pub fn removed_fields(&self, number: u32) -> Vec<wire::RemovedField> {
        let Some(now) = self.version(number).map(|it| it.contract.tables()) else {
            return Vec::new();
        };
        let messages: HashMap<&str, u32> =
            (0..).take(now.messages.len()).map(|it| (now.message_name(it), it)).collect();

        let mut removed = BTreeMap::new();
        for earlier in
            self.versions.iter().rev().filter(|it| it.version < number).take(VERSIONS_MAX)
        {
            let old = earlier.contract.tables();
            for message in (0..).take(old.messages.len()) {
                let Some(&kept) = messages.get(old.message_name(message)) else { continue };
                for index in old.field_range(message) {
                    let field = old.field(index);
                    let json_name = old.declarations.chosen_json_name(index);
                    let oneof = field.oneof.and_then(|it| old.declarations.oneof_name(message, it));
                    let name = old.field_name(field);
                    if now.field_named(kept, name).is_none() {
                        removed
                            .entry((old.message_name(message), name, json_name))
                            .or_insert(oneof);
                    }
                }
            }
        }

        let on_wire =
            |((message, name, json_name), oneof): ((&str, &str, Option<&str>), Option<&str>)| {
                wire::RemovedField {
                    message: message.to_owned(),
                    name: name.to_owned(),
                    json_name: json_name.unwrap_or_default().to_owned(),
                    oneof: oneof.unwrap_or_default().to_owned(),
                }
            };
        removed.into_iter().take(FIELDS_MAX).map(on_wire).collect()
    }
}
