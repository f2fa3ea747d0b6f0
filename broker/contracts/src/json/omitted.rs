//! Finds the data of a payload that its JSON form omits.

use std::collections::BTreeSet;

use prost_reflect::{DynamicMessage, Kind, MessageDescriptor, ReflectMessage as _, Value};
use qwerq_proto::mask::{NUMBERS_FIELD, SIGNATURE_FIELD};

use super::decode::any_type;
use super::encode::DEPTH_MAX;
use super::scalar;
use super::well_known::WellKnown;

/// Describes the unknown fields and the unknown values of closed enums that [`super::encode()`] omits,
/// such as `field 7 of shop.v1.Line`. Data for which that function fails is not listed.
#[must_use]
pub fn omitted(descriptor: &MessageDescriptor, payload: &[u8]) -> BTreeSet<String> {
    let mut found = BTreeSet::new();
    if let Ok(message) = DynamicMessage::decode(descriptor.clone(), payload) {
        search_message(&message, 1, &mut found);
    }
    found
}

fn search_message(message: &DynamicMessage, depth: usize, found: &mut BTreeSet<String>) {
    if depth > DEPTH_MAX {
        return;
    }
    let is_data = |number| !matches!(number, NUMBERS_FIELD | SIGNATURE_FIELD);
    for unknown in message.unknown_fields().filter(|field| is_data(field.number())) {
        found.insert(format!("field {} of {}", unknown.number(), message.descriptor().full_name()));
    }
    for (field, value) in message.fields() {
        search_value(&field.kind(), value, depth, found);
    }
    for (extension, value) in message.extensions() {
        search_value(&extension.kind(), value, depth, found);
    }
    if let Some(content) = unpack_any(message) {
        search_message(&content, depth + 1, found);
    }
}

fn search_value(kind: &Kind, value: &Value, depth: usize, found: &mut BTreeSet<String>) {
    match (value, kind) {
        (Value::Message(inner), _) => search_message(inner, depth + 1, found),
        (Value::List(elements), _) => {
            for element in elements {
                search_value(kind, element, depth, found);
            }
        }
        (Value::Map(entries), Kind::Message(entry)) => {
            let kind = entry.map_entry_value_field().kind();
            #[expect(clippy::iter_over_hash_type, reason = "the findings go into a sorted set")]
            for element in entries.values() {
                search_value(&kind, element, depth, found);
            }
        }
        (Value::EnumNumber(number), Kind::Enum(known)) if scalar::json(kind, value).is_none() => {
            found.insert(format!("value {number} of {}", known.full_name()));
        }
        _ => {}
    }
}

/// Returns the content of a `google.protobuf.Any`, or `None` for another message.
fn unpack_any(message: &DynamicMessage) -> Option<DynamicMessage> {
    let descriptor = message.descriptor();
    let Some(WellKnown::Any) = WellKnown::of(&descriptor) else { return None };
    let content_type = any_type(&descriptor, message.get_field_by_number(1)?.as_str()?).ok()?;
    let content = message.get_field_by_number(2)?.as_bytes()?.clone();
    DynamicMessage::decode(content_type, content).ok()
}
