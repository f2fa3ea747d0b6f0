//! Removes the keys of fields that a type has removed and reserved by name.
//!
//! All other mistakes are left for `decode` to report.

use std::collections::HashSet;

use prost_reflect::{Kind, MessageDescriptor};

use super::decode::any_type;
use super::error::JsonError;
use super::field::{Field, Shape};
use super::tree::Json;
use super::well_known::WellKnown;
use crate::canonical::default_json_name;

/// Removes the reserved keys of a message, at any depth. The parser has limited that depth.
pub(super) fn remove_keys(message: &MessageDescriptor, json: &mut Json) -> Result<(), JsonError> {
    let Json::Object(entries) = json else { return Ok(()) };
    match WellKnown::of(message) {
        None => remove_from(message, entries),
        Some(WellKnown::Any) => {
            let url = entries.iter().find(|(key, _)| key == "@type");
            let Some((_, Json::String(url))) = url else { return Ok(()) };
            match any_type(message, url) {
                Ok(inner) if WellKnown::of(&inner).is_none() => remove_from(&inner, entries),
                _ => Ok(()),
            }
        }
        Some(_) => Ok(()),
    }
}

fn remove_from(
    message: &MessageDescriptor,
    entries: &mut Vec<(String, Json)>,
) -> Result<(), JsonError> {
    let mut reserved = None;
    let mut set_oneofs = HashSet::new();
    let mut is_reserved = Vec::with_capacity(entries.len());
    for (key, value) in &mut *entries {
        let Some(field) = Field::find(message, key) else {
            if !reserved.get_or_insert_with(|| reserved_keys(message)).contains(key) {
                // The conversion fails here anyway.
                break;
            }
            is_reserved.push(true);
            continue;
        };
        is_reserved.push(false);
        remove_inside(&field, value).map_err(|error| error.under(key))?;
        if *value != Json::Null || field.takes_null() {
            set_oneofs.extend(field.oneof);
        }
    }

    let is_complete = is_reserved.len() == entries.len();
    let mut marks = is_reserved.into_iter();
    let removed: Vec<_> = entries.extract_if(.., |_| marks.next() == Some(true)).collect();

    // The key may have been the member of a oneof, whose loss would leave an event of no kind.
    let with_value = removed.iter().find(|(_, value)| *value != Json::Null);
    if let Some((key, _)) = with_value.filter(|_| is_complete)
        && let Some(unset) =
            message.oneofs().find(|it| !it.is_synthetic() && !set_oneofs.contains(it.name()))
    {
        return Err(JsonError::new(format!(
            "{} has removed this field, and no member of its oneof `{}` is set; leave the key out, \
             or set a member",
            message.full_name(),
            unset.name()
        ))
        .under(key));
    }
    Ok(())
}

fn remove_inside(field: &Field, value: &mut Json) -> Result<(), JsonError> {
    let Kind::Message(inner) = &field.kind else { return Ok(()) };
    match (field.shape, value) {
        (Shape::Map, Json::Object(entries)) => {
            let Kind::Message(of_value) = inner.map_entry_value_field().kind() else {
                return Ok(());
            };
            for (key, value) in entries {
                remove_keys(&of_value, value).map_err(|error| error.at(key))?;
            }
        }
        (Shape::List { .. }, Json::Array(elements)) => {
            for (index, element) in elements.iter_mut().enumerate() {
                remove_keys(inner, element).map_err(|error| error.at(index))?;
            }
        }
        (Shape::Single, value) => remove_keys(inner, value)?,
        _ => {}
    }
    Ok(())
}

/// Returns the reserved names, as they are written and as JSON spells them.
fn reserved_keys(message: &MessageDescriptor) -> HashSet<String> {
    message.reserved_names().flat_map(|name| [name.to_owned(), default_json_name(name)]).collect()
}
