//! Removes the keys of fields that a type has removed and reserved by name.
//!
//! All other mistakes are left for `decode` to report.

use std::cell::OnceCell;
use std::collections::{HashMap, HashSet};

use prost_reflect::{Kind, MessageDescriptor, OneofDescriptor};
use qwerq_proto::wire::RemovedField;

use super::decode::any_type;
use super::error::JsonError;
use super::field::{Field, Shape};
use super::tree::Json;
use super::well_known::WellKnown;
use crate::canonical::default_json_name;

/// The fields that earlier versions had. They are looked up only if a key is unknown.
pub(super) struct History<'a> {
    pub(super) look_up: &'a dyn Fn() -> Vec<RemovedField>,
    pub(super) fields: OnceCell<Vec<RemovedField>>,
}

/// Removes the reserved keys of a message, at any depth. The parser has limited that depth.
pub(super) fn remove_keys(
    message: &MessageDescriptor,
    json: &mut Json,
    history: &History<'_>,
) -> Result<(), JsonError> {
    let Json::Object(entries) = json else { return Ok(()) };
    match WellKnown::of(message) {
        None => remove_from(message, entries, history),
        Some(WellKnown::Any) => {
            let url = entries.iter().find(|(key, _)| key == "@type");
            let Some((_, Json::String(url))) = url else { return Ok(()) };
            match any_type(message, url) {
                Ok(inner) if WellKnown::of(&inner).is_none() => {
                    remove_from(&inner, entries, history)
                }
                _ => Ok(()),
            }
        }
        Some(_) => Ok(()),
    }
}

fn remove_from(
    message: &MessageDescriptor,
    entries: &mut Vec<(String, Json)>,
    history: &History<'_>,
) -> Result<(), JsonError> {
    let mut reserved = None;
    let mut set_oneofs = HashSet::new();
    let mut is_reserved = Vec::with_capacity(entries.len());
    for (key, value) in &mut *entries {
        let Some(field) = Field::find(message, key) else {
            if !reserved.get_or_insert_with(|| reserved_keys(message, history)).contains_key(key) {
                // The conversion fails here anyway.
                break;
            }
            is_reserved.push(true);
            continue;
        };
        is_reserved.push(false);
        remove_inside(&field, value, history).map_err(|error| error.under(key))?;
        if *value != Json::Null || field.takes_null() {
            set_oneofs.extend(field.oneof);
        }
    }

    let is_complete = is_reserved.len() == entries.len();
    let mut marks = is_reserved.into_iter();
    let removed: Vec<_> = entries.extract_if(.., |_| marks.next() == Some(true)).collect();

    // Without the member of a oneof, the message would be an event of no kind.
    for (key, _) in removed.iter().filter(|(_, value)| is_complete && *value != Json::Null) {
        let former = reserved.as_ref().and_then(|keys| *keys.get(key)?);
        let mut suspects = possible_oneofs(message, former).into_iter();
        if let Some(unset) = suspects.find(|it| !set_oneofs.contains(it.name())) {
            let oneof = unset.name();
            return Err(JsonError::new(format!(
                "{} has removed this field, and no member of the oneof `{oneof}` is set; leave the \
                 key out, or set a member",
                message.full_name()
            ))
            .under(key));
        }
    }
    Ok(())
}

/// Returns the oneofs of which a removed field may have been a member. That is any of them, unless
/// the history knows better.
fn possible_oneofs(
    message: &MessageDescriptor,
    former: Option<&RemovedField>,
) -> Vec<OneofDescriptor> {
    if former.is_some_and(|former| former.oneof.is_empty()) {
        return Vec::new();
    }
    let oneofs = message.oneofs().filter(|it| !it.is_synthetic());
    match message.oneofs().find(|it| former.is_some_and(|former| former.oneof == it.name())) {
        Some(own) => vec![own],
        None => oneofs.collect(),
    }
}

fn remove_inside(field: &Field, value: &mut Json, history: &History<'_>) -> Result<(), JsonError> {
    let Kind::Message(inner) = &field.kind else { return Ok(()) };
    match (field.shape, value) {
        (Shape::Map, Json::Object(entries)) => {
            let Kind::Message(of_value) = inner.map_entry_value_field().kind() else {
                return Ok(());
            };
            for (key, value) in entries {
                remove_keys(&of_value, value, history).map_err(|error| error.at(key))?;
            }
        }
        (Shape::List { .. }, Json::Array(elements)) => {
            for (index, element) in elements.iter_mut().enumerate() {
                remove_keys(inner, element, history).map_err(|error| error.at(index))?;
            }
        }
        (Shape::Single, value) => remove_keys(inner, value, history)?,
        _ => {}
    }
    Ok(())
}

/// Returns each key of the reserved fields, with the field if an earlier version has it.
fn reserved_keys<'a>(
    message: &MessageDescriptor,
    history: &'a History<'_>,
) -> HashMap<String, Option<&'a RemovedField>> {
    let mut keys = HashMap::new();
    for name in message.reserved_names() {
        let all = history.fields.get_or_init(history.look_up).iter();
        let mut known = None;
        for former in all.filter(|it| it.name == name && it.message == message.full_name()) {
            known = Some(former);
            if !former.json_name.is_empty() {
                keys.insert(former.json_name.clone(), known);
            }
        }
        keys.extend([(name.to_owned(), known), (default_json_name(name), known)]);
    }
    keys
}
