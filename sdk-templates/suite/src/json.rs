//! Messages of the protocol as cases write them: fields by name, numbers as numbers, bytes as text.
//!
//! Ids are bytes of a fixed length, which a case writes as short text; the rest is zeros. Knows no
//! opcode.

use anyhow::{Context, Result, bail, ensure};
use bytes::Bytes;
use prost_reflect::{
    DynamicMessage, FieldDescriptor, Kind, MapKey, MessageDescriptor, ReflectMessage,
    Value as Field,
};
use qwerq_proto::{LEASE_ID_BYTES, MESSAGE_ID_BYTES};
use serde_json::{Map, Number, Value};

/// How long the bytes of a field are; 0: as long as the text.
fn length(field: &FieldDescriptor) -> usize {
    match field.name() {
        "lease_id" | "lease_ids" => LEASE_ID_BYTES,
        "id" | "call_id" => MESSAGE_ID_BYTES,
        _ => 0,
    }
}

/// The message that `fields` describe.
///
/// # Errors
/// Names the field that the message does not have, or that has another type.
pub(crate) fn to_message(
    descriptor: MessageDescriptor,
    fields: &Map<String, Value>,
) -> Result<DynamicMessage> {
    let mut message = DynamicMessage::new(descriptor.clone());
    for (name, value) in fields {
        let field = descriptor
            .get_field_by_name(name)
            .with_context(|| format!("{} has no field `{name}`", descriptor.name()))?;
        if value.is_null() {
            continue;
        }
        let value = to_field(&field, value)
            .with_context(|| format!("field `{name}` of {}", descriptor.name()))?;
        message.set_field(&field, value);
    }
    Ok(message)
}

fn to_field(field: &FieldDescriptor, value: &Value) -> Result<Field> {
    if field.is_map() {
        let entries = value.as_object().context("this is an object")?.iter();
        let text = |value: &Value| {
            Field::String(value.as_str().map_or_else(|| value.to_string(), str::to_owned))
        };
        return Ok(Field::Map(
            entries.map(|(key, value)| (MapKey::String(key.clone()), text(value))).collect(),
        ));
    }
    if field.is_list() {
        let items = value.as_array().context("this is a list")?;
        return Ok(Field::List(
            items.iter().map(|item| to_single(field, item)).collect::<Result<_>>()?,
        ));
    }
    to_single(field, value)
}

fn to_single(field: &FieldDescriptor, value: &Value) -> Result<Field> {
    let number = || value.as_u64().context("this is a number");
    Ok(match field.kind() {
        Kind::Bool => Field::Bool(value.as_bool().context("this is true or false")?),
        Kind::Uint32 => Field::U32(u32::try_from(number()?)?),
        Kind::Uint64 => Field::U64(number()?),
        Kind::String => Field::String(value.as_str().context("this is text")?.to_owned()),
        Kind::Bytes => {
            let mut bytes = value.as_str().context("this is text")?.as_bytes().to_vec();
            let length = length(field);
            ensure!(length == 0 || bytes.len() <= length, "an id has at most {length} bytes");
            // An empty id is absent.
            if !bytes.is_empty() {
                bytes.resize(bytes.len().max(length), 0);
            }
            Field::Bytes(Bytes::from(bytes))
        }
        Kind::Enum(values) => {
            let name = value.as_str().context("this is a name")?;
            Field::EnumNumber(
                values
                    .get_value_by_name(name)
                    .with_context(|| format!("no value is called {name}"))?
                    .number(),
            )
        }
        Kind::Message(inner) => {
            Field::Message(to_message(inner, value.as_object().context("this is an object")?)?)
        }
        other => bail!("the protocol has no fields of type {other:?}"),
    })
}

/// Every field of a message. One that is not set has its default, or is left out where the protocol
/// tells the two apart.
pub(crate) fn of_message(message: &DynamicMessage) -> Map<String, Value> {
    let fields = message.descriptor();
    let told =
        fields.fields().filter(|field| message.has_field(field) || !field.supports_presence());
    told.map(|field| (field.name().to_owned(), field_to_json(&field, &message.get_field(&field))))
        .collect()
}

fn field_to_json(field: &FieldDescriptor, value: &Field) -> Value {
    match value {
        Field::Bool(value) => Value::Bool(*value),
        Field::U32(value) => Value::Number(Number::from(*value)),
        Field::U64(value) => Value::Number(Number::from(*value)),
        Field::String(value) => Value::String(value.clone()),
        Field::Bytes(value) => Value::String(text(value, length(field))),
        Field::EnumNumber(number) => match field.kind() {
            Kind::Enum(values) => values
                .get_value(*number)
                .map_or(Value::from(*number), |value| Value::from(value.name())),
            _ => Value::from(*number),
        },
        Field::Message(value) => Value::Object(of_message(value)),
        Field::List(values) => values.iter().map(|value| field_to_json(field, value)).collect(),
        Field::Map(entries) => {
            let text = |value: &Field| value.as_str().unwrap_or_default().to_owned();
            Value::Object(
                entries
                    .iter()
                    .map(|(key, value)| {
                        (key.as_str().unwrap_or_default().to_owned(), text(value).into())
                    })
                    .collect(),
            )
        }
        other => Value::String(format!("{other:?}")),
    }
}

/// Bytes as a case writes them; what is no text is shown in hexadecimal.
fn text(bytes: &[u8], length: usize) -> String {
    let end = if length == 0 {
        bytes.len()
    } else {
        bytes.iter().rposition(|byte| *byte != 0).map_or(0, |last| last + 1)
    };
    match std::str::from_utf8(&bytes[..end]) {
        Ok(text) => text.to_owned(),
        Err(_) => hex::encode(bytes),
    }
}

/// Whether `found` has all that `wanted` asks for. A wanted null is a field that is not set; a list
/// must be as long; a number may be wanted as `{"at_least": N}`, a text as
/// `{"contains": [PART, ..]}`, and a list as `{"has": ITEM}`.
pub(crate) fn agrees(wanted: &Value, found: Option<&Value>) -> bool {
    match (wanted, found) {
        (Value::Null, None) => true,
        (Value::Object(wanted), Some(Value::Object(found))) => {
            wanted.iter().all(|(name, value)| agrees(value, found.get(name)))
        }
        (Value::Object(wanted), Some(Value::Number(found))) => wanted
            .get("at_least")
            .and_then(Value::as_u64)
            .is_some_and(|least| found.as_u64() >= Some(least)),
        (Value::Object(wanted), Some(Value::String(found))) => {
            wanted.get("contains").and_then(Value::as_array).is_some_and(|parts| {
                parts
                    .iter()
                    .try_fold(found.as_str(), |rest, part| Some(rest.split_once(part.as_str()?)?.1))
                    .is_some()
            })
        }
        (Value::Object(wanted), Some(Value::Array(found))) => {
            wanted.get("has").is_some_and(|item| found.contains(item))
        }
        (Value::Array(wanted), Some(Value::Array(found))) => {
            wanted.len() == found.len()
                && wanted.iter().zip(found).all(|(wanted, found)| agrees(wanted, Some(found)))
        }
        (wanted, Some(found)) => wanted == found,
        (_, None) => false,
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::message;

    #[test]
    fn what_a_case_writes_comes_back() {
        for (opcode, fields) in [
            (
                "MESSAGE",
                json!({"subscription": 1, "messages": [{"lease_id": "a", "seq": 7, "payload": "text"}]}),
            ),
            (
                "CONSUME",
                json!({"queue": "orders", "role": "ROLE_SERVE", "start_at": {"offset": 0}}),
            ),
            ("ERROR", json!({"code": 2002, "details": {"leader": "a:1"}, "subscription": 0})),
            ("ACK", json!({"lease_ids": ["a", "b"], "confirm": true})),
        ] {
            let message = to_message(
                message::descriptor(message::opcode(opcode).unwrap()),
                fields.as_object().unwrap(),
            )
            .unwrap();
            let told = Value::Object(of_message(&message));
            assert!(agrees(&fields, Some(&told)), "{fields} became {told}");
        }
    }

    #[test]
    fn a_frame_agrees_when_it_has_what_is_wanted_and_lists_are_whole() {
        let found = json!({"queue": "orders", "items": [{"payload": "a", "delay_ms": 0}]});
        for (wanted, agree) in [
            (json!({}), true),
            (json!({"queue": "orders", "items": [{"payload": "a"}]}), true),
            (json!({"items": [{"ttl_ms": null}]}), true),
            (json!({"items": [{"delay_ms": null}]}), false),
            (json!({"items": []}), false),
            (json!({"queue": "other"}), false),
            (json!({"queue": {"contains": ["or", "ers"]}}), true),
            (json!({"queue": {"contains": ["ers", "or"]}}), false),
            (json!({"items": [{"delay_ms": {"at_least": 0}}]}), true),
            (json!({"items": [{"delay_ms": {"at_least": 1}}]}), false),
        ] {
            assert_eq!(agrees(&wanted, Some(&found)), agree, "{wanted}");
        }
    }
}
