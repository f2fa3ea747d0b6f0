//! Encodes a contract's types as a `qwerq.v1.Descriptors`, which a consumer sends so that a broker
//! that does not know its fingerprint can still check its messages.

use std::collections::{HashMap, HashSet};

use proc_macro2::Literal;
use prost::Message as _;

use crate::lock::schema::{Cardinality, Field, FieldType, Message, Scalar};
use crate::outline::Scope;

/// A broker ignores larger descriptors.
const BYTES_MAX: usize = 64 << 10;

/// The values of `FieldDescriptorProto.Label`.
const OPTIONAL: u32 = 1;
const REQUIRED: u32 = 2;
const REPEATED: u32 = 3;

#[derive(prost::Message)]
struct Descriptors {
    #[prost(message, repeated, tag = "1")]
    messages: Vec<TypeDescriptor>,
    #[prost(message, repeated, tag = "2")]
    enums: Vec<TypeDescriptor>,
    #[prost(string, tag = "3")]
    reply_type: String,
}

#[derive(prost::Message)]
struct TypeDescriptor {
    #[prost(string, tag = "1")]
    name: String,
    #[prost(message, repeated, tag = "2")]
    fields: Vec<FieldDescriptor>,
    #[prost(bool, tag = "3")]
    map_entry: bool,
}

#[derive(prost::Message)]
struct FieldDescriptor {
    #[prost(string, tag = "1")]
    name: String,
    #[prost(uint32, tag = "2")]
    number: u32,
    #[prost(uint32, tag = "3")]
    kind: u32,
    #[prost(uint32, tag = "4")]
    label: u32,
    #[prost(string, tag = "5")]
    type_name: String,
    #[prost(string, tag = "6")]
    oneof_name: String,
    #[prost(string, optional, tag = "7")]
    default_value: Option<String>,
}

/// Generates a byte string with the descriptors. It is empty without a contract, or if they are too
/// large.
pub(crate) fn literal(scope: Option<Scope<'_>>) -> Literal {
    let encoded = scope.and_then(describe).map(|descriptors| descriptors.encode_to_vec());
    Literal::byte_string(&encoded.filter(|bytes| bytes.len() <= BYTES_MAX).unwrap_or_default())
}

/// Returns `None` if the lock file lacks a type.
fn describe(Scope { lock, contract }: Scope<'_>) -> Option<Descriptors> {
    let messages: HashMap<&str, &Message> =
        lock.messages(contract).map(|message| (message.name.as_str(), message)).collect();
    let answer = contract.reply_type.as_deref().or(contract.result_type.as_deref());
    let mut descriptors =
        Descriptors { reply_type: answer.unwrap_or_default().to_owned(), ..Descriptors::default() };

    let mut open: Vec<&str> = answer.into_iter().chain([contract.message_type.as_str()]).collect();
    let mut seen = HashSet::new();
    while let Some(name) = open.pop() {
        if !seen.insert(name) {
            continue;
        }
        if let Some(message) = messages.get(name) {
            describe_message(message, &mut descriptors.messages);
            open.extend(message.fields.iter().filter_map(|field| field.kind.type_name()));
            continue;
        }

        let value = |(name, number): &(String, i32)| FieldDescriptor {
            name: name.clone(),
            number: number.cast_unsigned(),
            ..FieldDescriptor::default()
        };
        let fields = lock.enumeration(contract, name)?.values.iter().map(value).collect();
        descriptors.enums.push(TypeDescriptor { name: name.to_owned(), fields, map_entry: false });
    }
    Some(descriptors)
}

/// Adds a message, followed by the entries of its maps.
fn describe_message(message: &Message, described: &mut Vec<TypeDescriptor>) {
    let mut fields = Vec::new();
    let mut entries = Vec::new();
    for Field { name, number, cardinality, kind, oneof, default, .. } in &message.fields {
        let mut field = FieldDescriptor {
            label: match cardinality {
                Cardinality::Implicit | Cardinality::Optional => OPTIONAL,
                Cardinality::Required => REQUIRED,
                Cardinality::Repeated => REPEATED,
            },
            oneof_name: oneof.clone().unwrap_or_default(),
            default_value: default.clone(),
            ..singular(name, *number, kind)
        };
        if let FieldType::Map(key, value) = kind {
            // A nested type cannot have the name of a field, so this one is free.
            field.type_name = format!("{}.{name}", message.name);
            entries.push(TypeDescriptor {
                name: field.type_name.clone(),
                fields: vec![
                    singular("key", 1, &FieldType::Scalar(*key)),
                    singular("value", 2, value),
                ],
                map_entry: true,
            });
        }
        fields.push(field);
    }
    described.push(TypeDescriptor { name: message.name.clone(), fields, map_entry: false });
    described.extend(entries);
}

fn singular(name: &str, number: u32, kind: &FieldType) -> FieldDescriptor {
    FieldDescriptor {
        name: name.to_owned(),
        number,
        kind: type_number(kind),
        label: OPTIONAL,
        type_name: kind.type_name().unwrap_or_default().to_owned(),
        ..FieldDescriptor::default()
    }
}

/// Returns the value of `FieldDescriptorProto.Type`.
fn type_number(kind: &FieldType) -> u32 {
    match kind {
        FieldType::Scalar(Scalar::Double) => 1,
        FieldType::Scalar(Scalar::Float) => 2,
        FieldType::Scalar(Scalar::Int64) => 3,
        FieldType::Scalar(Scalar::Uint64) => 4,
        FieldType::Scalar(Scalar::Int32) => 5,
        FieldType::Scalar(Scalar::Fixed64) => 6,
        FieldType::Scalar(Scalar::Fixed32) => 7,
        FieldType::Scalar(Scalar::Bool) => 8,
        FieldType::Scalar(Scalar::String) => 9,
        FieldType::Group(_) => 10,
        FieldType::Message(_) | FieldType::Map(..) => 11,
        FieldType::Scalar(Scalar::Bytes) => 12,
        FieldType::Scalar(Scalar::Uint32) => 13,
        FieldType::Enum(_) => 14,
        FieldType::Scalar(Scalar::Sfixed32) => 15,
        FieldType::Scalar(Scalar::Sfixed64) => 16,
        FieldType::Scalar(Scalar::Sint32) => 17,
        FieldType::Scalar(Scalar::Sint64) => 18,
    }
}
