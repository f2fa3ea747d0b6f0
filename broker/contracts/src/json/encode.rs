//! Converts a payload to JSON, ordering fields by number and map entries by key.

use std::collections::{BTreeMap, HashMap};

use prost_reflect::{DynamicMessage, Kind, MapKey, MessageDescriptor, ReflectMessage as _, Value};
use qwerq_proto::mask::{MASK, NUMBERS_FIELD};

use super::HIDDEN_WHOLE;
use super::decode::any_type;
use super::display::Viewer;
use super::error::JsonError;
use super::field::{Field, Shape};
use super::time::Time;
use super::tree::Json;
use super::well_known::WellKnown;
use super::{field_mask, number, scalar};
use crate::masks::listed_numbers;

/// The maximum nesting depth of messages. It is twice a payload's limit, because an `Any` can hold
/// another payload.
pub(super) const DEPTH_MAX: usize = 200;

/// The place of a message within a conversion.
#[derive(Clone, Copy)]
pub(super) struct Level<'a> {
    /// The nesting depth, which is 1 for the root.
    depth: usize,
    /// Set if the JSON is for a person, and need not follow the mapping.
    viewer: Option<&'a Viewer>,
}

impl<'a> Level<'a> {
    pub(super) fn root(viewer: Option<&'a Viewer>) -> Level<'a> {
        Level { depth: 1, viewer }
    }

    fn deeper(self) -> Level<'a> {
        Level { depth: self.depth + 1, ..self }
    }
}

pub(super) fn payload(
    descriptor: &MessageDescriptor,
    payload: &[u8],
    level: Level<'_>,
) -> Result<Json, JsonError> {
    let decoded = DynamicMessage::decode(descriptor.clone(), payload);
    message(
        &decoded.map_err(|error| {
            if payload == MASK.as_bytes() {
                return JsonError::new(HIDDEN_WHOLE);
            }
            JsonError::new(format!("not a {}: {error}", descriptor.full_name()))
        })?,
        level,
    )
}

fn message(message: &DynamicMessage, level: Level<'_>) -> Result<Json, JsonError> {
    if level.depth > DEPTH_MAX {
        return Err(JsonError::new(format!(
            "messages are nested more than {DEPTH_MAX} levels deep"
        )));
    }
    let Some(known) = WellKnown::of(&message.descriptor()) else {
        return Ok(Json::Object(entries(message, level)?));
    };
    match (well_known(known, message, level), level.viewer) {
        // A `Struct` or `ListValue` fails only if it is nested too deeply.
        (Err(error), Some(viewer))
            if !matches!(known, WellKnown::Struct | WellKnown::ListValue) =>
        {
            viewer.note_unmapped(error);
            Ok(Json::Object(entries(message, Level { viewer: None, ..level })?))
        }
        (json, _) => json,
    }
}

fn well_known(
    known: WellKnown,
    message: &DynamicMessage,
    level: Level<'_>,
) -> Result<Json, JsonError> {
    match known {
        WellKnown::Any => any(message, level),
        WellKnown::Timestamp => time(message).timestamp_text().map(Json::String),
        WellKnown::Duration => time(message).duration_text().map(Json::String),
        WellKnown::FieldMask => mask(message),
        WellKnown::Struct => structure(message, level),
        WellKnown::ListValue => list_value(message, level),
        WellKnown::Value => value(message, level),
        WellKnown::Wrapper => Ok(wrapper(message)),
    }
}

/// Returns the fields that are set, with their JSON names.
fn entries(message: &DynamicMessage, level: Level<'_>) -> Result<Vec<(String, Json)>, JsonError> {
    let descriptor = message.descriptor();
    let mut numbered = Vec::new();
    let fields = message.fields().map(|(field, value)| (Field::of(&field), value));
    let extensions =
        message.extensions().map(|(extension, value)| (Field::of_extension(&extension), value));
    for (field, value) in fields.chain(extensions) {
        let json =
            field_json(&field, value, level).map_err(|error| error.under(&field.json_name))?;
        if let Some(json) = json {
            numbered.push((field.number, (field.json_name, json)));
        }
    }

    // `prost-reflect` treats -0.0 as zero, and therefore as unset.
    for field in descriptor.fields().filter(|field| {
        matches!(field.kind(), Kind::Double | Kind::Float) && !field.supports_presence()
    }) {
        let minus_zero = match message.get_field(&field).as_ref() {
            Value::F32(value) => *value == 0.0 && value.is_sign_negative(),
            Value::F64(value) => *value == 0.0 && value.is_sign_negative(),
            _ => false,
        };
        if minus_zero && let Some(json) = Json::finite(-0.0) {
            numbered.push((field.number(), (field.json_name().to_owned(), json)));
        }
    }
    if let Some(viewer) = level.viewer {
        for (field, json) in viewer.zeros(message) {
            numbered.push((field.number(), (field.json_name().to_owned(), json)));
        }
    }

    mask_entries(message, &mut numbered);

    // Minus zero can appear twice.
    numbered.sort_by_key(|(number, _)| *number);
    numbered.dedup_by_key(|(number, _)| *number);
    Ok(numbered.into_iter().map(|(_, entry)| entry).collect())
}

/// Shows the fields that the broker has masked as [`MASK`], whatever their type.
fn mask_entries(message: &DynamicMessage, numbered: &mut Vec<(u32, (String, Json))>) {
    let mut list = Vec::new();
    for field in message.unknown_fields().filter(|field| field.number() == NUMBERS_FIELD) {
        field.encode(&mut list);
    }
    if list.is_empty() {
        return;
    }

    let masked = listed_numbers(&list);
    numbered.retain(|(number, _)| !masked.contains(number));
    let descriptor = message.descriptor();
    for number in masked {
        let field = descriptor.get_field(number).map(|field| Field::of(&field));
        let extension = || descriptor.get_extension(number).map(|it| Field::of_extension(&it));
        if let Some(field) = field.or_else(extension) {
            numbered.push((number, (field.json_name, Json::String(MASK.to_owned()))));
        }
    }
}

/// Converts a field. Returns `None` if it has no known value, such as a number that a closed enum
/// does not define.
fn field_json(field: &Field, value: &Value, level: Level<'_>) -> Result<Option<Json>, JsonError> {
    match (value, field.shape) {
        (Value::Map(entries), _) => map(field, entries, level),
        (Value::List(elements), Shape::List { .. }) => {
            let mut list = Vec::with_capacity(elements.len());
            for (index, element) in elements.iter().enumerate() {
                list.extend(one(&field.kind, element, level).map_err(|error| error.at(index))?);
            }
            Ok(Some(Json::Array(list)).filter(|list| *list != Json::Array(Vec::new())))
        }
        (single, _) => one(&field.kind, single, level),
    }
}

fn map(
    field: &Field,
    entries: &HashMap<MapKey, Value>,
    level: Level<'_>,
) -> Result<Option<Json>, JsonError> {
    let Kind::Message(entry) = &field.kind else { return Ok(None) };
    let kind = entry.map_entry_value_field().kind();
    let sorted: BTreeMap<&MapKey, &Value> = entries.iter().collect();
    let mut object = Vec::with_capacity(sorted.len());
    for (key, value) in sorted {
        let key = scalar::shown_map_key(key);
        if let Some(json) = one(&kind, value, level).map_err(|error| error.at(&key))? {
            object.push((key, json));
        }
    }
    Ok((!object.is_empty()).then_some(Json::Object(object)))
}

fn one(kind: &Kind, value: &Value, level: Level<'_>) -> Result<Option<Json>, JsonError> {
    match value {
        Value::Message(inner) => message(inner, level.deeper()).map(Some),
        scalar => Ok(scalar::json(kind, scalar)),
    }
}

fn time(message: &DynamicMessage) -> Time {
    let seconds =
        message.get_field_by_number(1).and_then(|value| value.as_i64()).unwrap_or_default();
    let nanos = message.get_field_by_number(2).and_then(|value| value.as_i32()).unwrap_or_default();
    Time { seconds, nanos }
}

fn mask(message: &DynamicMessage) -> Result<Json, JsonError> {
    let paths = message.get_field_by_number(1);
    let paths = paths.as_ref().and_then(|value| value.as_list()).unwrap_or_default();
    let camel: Vec<String> = paths
        .iter()
        .filter_map(Value::as_str)
        .map(field_mask::camel_case)
        .collect::<Result<_, _>>()?;
    Ok(Json::String(camel.join(",")))
}

fn any(message: &DynamicMessage, level: Level<'_>) -> Result<Json, JsonError> {
    let type_url = message.get_field_by_number(1);
    let type_url = type_url.as_ref().and_then(|value| value.as_str()).unwrap_or_default();
    let content = message.get_field_by_number(2);
    let content = content.as_ref().and_then(|value| value.as_bytes()).cloned().unwrap_or_default();
    if type_url.is_empty() && content.is_empty() {
        return Ok(Json::Object(Vec::new()));
    }
    let inner = any_type(&message.descriptor(), type_url)?;
    let mut object = vec![("@type".to_owned(), Json::string(type_url))];
    match (payload(&inner, &content, level.deeper())?, WellKnown::of(&inner)) {
        (Json::Object(fields), None) => object.extend(fields),
        (value, _) => object.push(("value".to_owned(), value)),
    }
    Ok(Json::Object(object))
}

fn structure(message: &DynamicMessage, level: Level<'_>) -> Result<Json, JsonError> {
    let fields = message.get_field_by_number(1);
    let Some(entries) = fields.as_ref().and_then(|value| value.as_map()) else {
        return Ok(Json::Object(Vec::new()));
    };
    let sorted: BTreeMap<&MapKey, &Value> = entries.iter().collect();
    let mut object = Vec::with_capacity(sorted.len());
    for (key, inner) in sorted {
        let (Some(key), Some(inner)) = (key.as_str(), inner.as_message()) else { continue };
        object.push((
            key.to_owned(),
            member(inner, level.deeper()).map_err(|error| error.under(key))?,
        ));
    }
    Ok(Json::Object(object))
}

fn list_value(message: &DynamicMessage, level: Level<'_>) -> Result<Json, JsonError> {
    let values = message.get_field_by_number(1);
    let values = values.as_ref().and_then(|value| value.as_list()).unwrap_or_default();
    let elements = values.iter().filter_map(Value::as_message).enumerate();
    elements
        .map(|(index, element)| member(element, level.deeper()).map_err(|error| error.at(index)))
        .collect::<Result<_, _>>()
        .map(Json::Array)
}

/// Converts a member of a `Struct` or `ListValue`. A viewer shows one that has no JSON form as an
/// ordinary message.
fn member(message: &DynamicMessage, level: Level<'_>) -> Result<Json, JsonError> {
    if level.viewer.is_some() { self::message(message, level) } else { value(message, level) }
}

/// Converts a `google.protobuf.Value`. One with no member set becomes null.
fn value(message: &DynamicMessage, level: Level<'_>) -> Result<Json, JsonError> {
    let Some((_, set)) = message.fields().next() else { return Ok(Json::Null) };
    Ok(match set {
        Value::F64(double) => number::from_free_form(*double).ok_or_else(|| {
            JsonError::new(format!(
                "{double} in a google.protobuf.Value has no JSON form: it would be read as text"
            ))
        })?,
        Value::String(text) => Json::string(text.as_str()),
        Value::Bool(value) => Json::Bool(*value),
        Value::Message(inner) => self::message(inner, level.deeper())?,
        _ => Json::Null,
    })
}

fn wrapper(message: &DynamicMessage) -> Json {
    let Some(field) = message.descriptor().get_field(1) else { return Json::Null };
    // An unset scalar is its default.
    scalar::json(&field.kind(), &message.get_field(&field)).unwrap_or(Json::Null)
}
