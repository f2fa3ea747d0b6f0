//! Converts between linked files and `qwerq.v1.Descriptors`, the reduced form in which a client
//! describes a contract that the broker may not know.
//!
//! That form is untrusted input. Linking it takes time and memory in proportion to its size.

use std::collections::{HashMap, HashSet};

use bytes::Bytes;
use prost::Message as _;
use qwerq_proto::{DESCRIPTORS_BYTES_MAX, wire};

use super::schema::{
    Enum, EnumValue, Field, FieldType, Label, LinkedFile, LinkedFiles, Message, Oneof,
};
use crate::editions::Syntax;
use crate::masks;

const NAME_BYTES_MAX: usize = 1_024;
const FIELD_NUMBER_MAX: u32 = (1 << 29) - 1;

/// The names of `FieldDescriptorProto.Type` and the values of `Label`, by number from 1.
const KINDS: [&str; 18] = [
    "double", "float", "int64", "uint64", "int32", "fixed64", "fixed32", "bool", "string", "group",
    "message", "bytes", "uint32", "enum", "sfixed32", "sfixed64", "sint32", "sint64",
];
const LABELS: [Label; 3] = [Label::Optional, Label::Required, Label::Repeated];

/// The indices of messages, or of enums, by full name.
type Indices<'a> = HashMap<&'a str, u32>;

/// Encodes the types that `message` and `reply` reach. Returns no bytes if they exceed the limit.
pub(crate) fn encode(schema: &LinkedFiles, message: u32, reply: Option<u32>) -> Vec<u8> {
    let roots: Vec<u32> = [Some(message), reply].into_iter().flatten().collect();
    let closure = schema.closure(&roots);
    let mut descriptors = wire::Descriptors {
        reply_type: reply.map(|reply| schema.message(reply).full_name.clone()).unwrap_or_default(),
        has_secrets: masks::has_marks(schema, &schema.closure(&[message])),
        ..wire::Descriptors::default()
    };
    for message in closure.messages.iter().map(|index| schema.message(*index)) {
        descriptors.messages.push(wire::TypeDescriptor {
            name: message.full_name.clone(),
            fields: message.fields.iter().map(|it| describe_field(schema, message, it)).collect(),
            map_entry: message.map_entry,
        });
    }
    for enumeration in closure.enums.iter().map(|index| schema.enumeration(*index)) {
        let describe = |value: &EnumValue| wire::FieldDescriptor {
            name: value.name.clone(),
            number: value.number.cast_unsigned(),
            ..wire::FieldDescriptor::default()
        };
        descriptors.enums.push(wire::TypeDescriptor {
            name: enumeration.full_name.clone(),
            fields: enumeration.values.iter().map(describe).collect(),
            map_entry: false,
        });
    }

    if descriptors.encoded_len() > DESCRIPTORS_BYTES_MAX {
        return Vec::new();
    }
    descriptors.encode_to_vec()
}

fn describe_field(schema: &LinkedFiles, message: &Message, field: &Field) -> wire::FieldDescriptor {
    let type_name: &str = match field.kind {
        FieldType::Message(index) | FieldType::Group(index) => &schema.message(index).full_name,
        FieldType::Enum(index) => &schema.enumeration(index).full_name,
        _ => "",
    };
    let oneof = field.oneof.map(|index| &message.oneofs[index as usize]).filter(|it| !it.synthetic);
    wire::FieldDescriptor {
        name: field.name.clone(),
        number: field.number,
        kind: number_in(&KINDS, &field.kind.name()),
        label: number_in(&LABELS, &field.label),
        type_name: type_name.to_owned(),
        oneof_name: oneof.map(|oneof| oneof.name.clone()).unwrap_or_default(),
        default_value: field.default.clone(),
    }
}

fn number_in<T: PartialEq>(table: &[T], entry: &T) -> u32 {
    let found = (1..).zip(table).find(|(_, known)| *known == entry);
    found.expect("the table is complete").0
}

fn numbered<T: Copy>(table: &[T], number: u32) -> Option<T> {
    table.get(number.checked_sub(1)? as usize).copied()
}

/// Links encoded descriptors, and also returns the index of the reply type. The message type has
/// the index 0. Returns `None` if they are malformed or too large.
pub(crate) fn link(encoded: &[u8]) -> Option<(LinkedFiles, Option<u32>)> {
    if encoded.len() > DESCRIPTORS_BYTES_MAX {
        return None;
    }
    let described = wire::Descriptors::decode(encoded).ok()?;
    described.messages.first()?;
    let message_indices = indices(&described.messages)?;
    let enum_indices = indices(&described.enums)?;

    let mut messages = Vec::with_capacity(described.messages.len());
    for message in &described.messages {
        messages.push(link_message(message, &message_indices, &enum_indices)?);
    }
    let enums = described.enums.iter().map(link_enum).collect::<Option<_>>()?;
    let reply = match described.reply_type.as_str() {
        "" => None,
        name => Some(*message_indices.get(name)?),
    };

    let file = LinkedFile {
        name: String::new(),
        package: String::new(),
        syntax: Syntax::Proto2,
        options: Bytes::new(),
    };
    Some((LinkedFiles { files: vec![file], messages, enums, symbols: HashMap::new() }, reply))
}

/// Returns whether encoded descriptors say that their contract has a secret field.
pub(crate) fn has_marks(encoded: &[u8]) -> bool {
    wire::Descriptors::decode(encoded).is_ok_and(|described| described.has_secrets)
}

/// Names appear in warnings, so they may not contain arbitrary text.
fn is_name(name: &str) -> bool {
    (1..=NAME_BYTES_MAX).contains(&name.len())
        && name.bytes().all(|byte| byte.is_ascii_alphanumeric() || matches!(byte, b'_' | b'.'))
}

fn indices(types: &[wire::TypeDescriptor]) -> Option<Indices<'_>> {
    let mut indices = HashMap::new();
    for (index, described) in (0..).zip(types) {
        let has_names =
            is_name(&described.name) && described.fields.iter().all(|it| is_name(&it.name));
        if !has_names || indices.insert(described.name.as_str(), index).is_some() {
            return None;
        }
    }
    Some(indices)
}

fn link_message(
    described: &wire::TypeDescriptor,
    messages: &Indices<'_>,
    enums: &Indices<'_>,
) -> Option<Message> {
    let mut numbers = HashSet::new();
    let mut oneof_indices = Indices::new();
    let mut oneofs = Vec::new();
    let mut fields = Vec::with_capacity(described.fields.len());
    for field in &described.fields {
        if !(1..=FIELD_NUMBER_MAX).contains(&field.number) || !numbers.insert(field.number) {
            return None;
        }

        let oneof_name = field.oneof_name.as_str();
        if !oneof_name.is_empty() && !oneof_indices.contains_key(oneof_name) {
            if !is_name(oneof_name) {
                return None;
            }
            oneof_indices.insert(oneof_name, u32::try_from(oneofs.len()).ok()?);
            oneofs.push(Oneof {
                name: oneof_name.to_owned(),
                synthetic: false,
                options: Bytes::new(),
            });
        }

        let type_name = field.type_name.as_str();
        let kind = match numbered(&KINDS, field.kind)? {
            "message" => FieldType::Message(*messages.get(type_name)?),
            "group" => FieldType::Group(*messages.get(type_name)?),
            "enum" => FieldType::Enum(*enums.get(type_name)?),
            scalar => FieldType::named(scalar)?,
        };
        fields.push(Field {
            name: field.name.clone(),
            number: field.number,
            kind,
            label: numbered(&LABELS, field.label)?,
            oneof: oneof_indices.get(oneof_name).copied(),
            proto3_optional: false,
            features: Syntax::Proto2.features(),
            default: field.default_value.clone(),
            json_name: None,
            options: Bytes::new(),
            extension: false,
        });
    }

    if described.map_entry && numbers != HashSet::from([1, 2]) {
        return None;
    }
    Some(Message {
        full_name: described.name.clone(),
        file: 0,
        fields,
        extensions: Vec::new(),
        oneofs,
        extension_ranges: Vec::new(),
        reserved_ranges: Vec::new(),
        reserved_names: Vec::new(),
        map_entry: described.map_entry,
        options: Bytes::new(),
    })
}

fn link_enum(described: &wire::TypeDescriptor) -> Option<Enum> {
    let first = described.fields.first()?;
    let link_value = |value: &wire::FieldDescriptor| EnumValue {
        name: value.name.clone(),
        number: value.number.cast_signed(),
        options: Bytes::new(),
    };
    Some(Enum {
        full_name: described.name.clone(),
        file: 0,
        // Only a closed enum can begin with another number, which is then its default.
        closed: first.number != 0,
        values: described.fields.iter().map(link_value).collect(),
        reserved_ranges: Vec::new(),
        reserved_names: Vec::new(),
        options: Bytes::new(),
    })
}
