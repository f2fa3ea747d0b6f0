//! Adds the names of enum values with the number 0, which the JSON form omits.

use prost_reflect::{FieldDescriptor, Kind, MessageDescriptor};

use super::decode::any_type;
use super::tree::Json;
use super::well_known::WellKnown;

/// Completes the result of [`super::encode()`] for a conversion to another type, in which 0 may mean
/// something else. Values whose names end in `UNSPECIFIED` stay absent.
pub fn name_zero_enums(descriptor: &MessageDescriptor, json: &mut Json) {
    let Json::Object(entries) = json else { return };
    match WellKnown::of(descriptor) {
        None => complete_message(descriptor, entries),
        Some(WellKnown::Any) => {
            let Some((_, Json::String(url))) = entries.first() else { return };
            let Ok(content) = any_type(descriptor, url) else { return };
            if WellKnown::of(&content).is_none() {
                complete_message(&content, entries);
            }
        }
        Some(_) => {}
    }
}

fn complete_message(descriptor: &MessageDescriptor, entries: &mut Vec<(String, Json)>) {
    for field in descriptor.fields() {
        let key = field.json_name();
        if let Some(at) = entries.iter().position(|entry| entry.0 == key) {
            complete_value(&field.kind(), &mut entries[at].1);
        } else if let Some(name) = zero_name(&field) {
            entries.push((key.to_owned(), Json::String(name)));
        }
    }
}

fn complete_value(kind: &Kind, json: &mut Json) {
    let Kind::Message(descriptor) = kind else { return };
    match json {
        Json::Array(elements) => {
            for element in elements {
                name_zero_enums(descriptor, element);
            }
        }
        Json::Object(entries) if descriptor.is_map_entry() => {
            let kind = descriptor.map_entry_value_field().kind();
            for (_, value) in entries {
                complete_value(&kind, value);
            }
        }
        single => name_zero_enums(descriptor, single),
    }
}

/// Returns the name of the enum value that the absence of a field stands for, if any.
fn zero_name(field: &FieldDescriptor) -> Option<String> {
    let Kind::Enum(values) = field.kind() else { return None };
    let name = values.default_value().name().to_owned();
    let is_implicit = !field.is_list() && !field.supports_presence();
    (is_implicit && !name.ends_with("UNSPECIFIED")).then_some(name)
}
