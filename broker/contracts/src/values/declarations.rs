//! Type information needed to read values but not to validate them: presence, defaults and enum
//! value names.
//!
//! It uses the same indices as the validator's tables. The fingerprint covers all of it, so it is
//! shared along with the tables.

use super::reader::Stored;
use crate::canonical::{canonical_default, default_json_name};
use crate::descriptors::schema::{Closure, Field, FieldType, Label, LinkedFiles, Message};
use crate::editions::Presence;

#[derive(Debug)]
pub(crate) struct Declarations {
    /// For each field, whether it has explicit presence.
    presence: Box<[bool]>,
    /// The defaults that are not zero, ordered by field.
    defaults: Box<[(usize, DefaultValue)]>,
    /// The JSON names that were chosen with `json_name`, ordered by field.
    json_names: Box<[(usize, Box<str>)]>,
    /// The message, index and name of each oneof, in that order.
    oneof_names: Box<[(u32, u32, Box<str>)]>,
    /// By message.
    well_known: Box<[WellKnown]>,
    pub(crate) enums: Box<[EnumDeclaration]>,
}

#[derive(Debug)]
enum DefaultValue {
    /// The value as it is encoded on the wire.
    Number(u64),
    Bytes(Box<[u8]>),
}

#[derive(Debug)]
pub(crate) struct EnumDeclaration {
    pub(crate) full_name: Box<str>,
    /// Whether an undefined number is treated as an unknown field.
    pub(crate) closed: bool,
    /// The value names, separated by spaces. One string is much smaller than a string per value.
    names: Box<str>,
    numbers: Box<[i32]>,
}

/// The well-known types that expressions and rules treat specially.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum WellKnown {
    No,
    Timestamp,
    Duration,
    /// `Int64Value`, `StringValue` and so on.
    Wrapper,
    Struct,
    Value,
    ListValue,
    Any,
    FieldMask,
}

impl Declarations {
    pub(crate) fn of(schema: &LinkedFiles, closure: &Closure) -> Declarations {
        let mut presence = Vec::new();
        let mut defaults = Vec::new();
        let mut json_names = Vec::new();
        let mut oneof_names = Vec::new();
        for (number, index) in (0..).zip(&closure.messages) {
            let message = schema.message(*index);
            for (index, oneof) in (0..).zip(&message.oneofs).filter(|(_, it)| !it.synthetic) {
                oneof_names.push((number, index, oneof.name.as_str().into()));
            }

            let mut fields: Vec<&Field> = message.all_fields().collect();
            fields.sort_unstable_by_key(|field| field.number);
            for field in fields {
                let index = presence.len();
                presence.push(has_presence(field));
                defaults.extend(default_of(schema, field).map(|default| (index, default)));
                let chosen = field
                    .json_name
                    .as_deref()
                    .filter(|name| !field.extension && *name != default_json_name(&field.name));
                json_names.extend(chosen.map(|name| (index, name.into())));
            }
        }

        let enums =
            closure.enums.iter().map(|index| schema.enumeration(*index)).map(|enumeration| {
                EnumDeclaration {
                    full_name: enumeration.full_name.as_str().into(),
                    closed: enumeration.closed,
                    names: enumeration
                        .values
                        .iter()
                        .map(|value| value.name.as_str())
                        .collect::<Vec<_>>()
                        .join(" ")
                        .into(),
                    numbers: enumeration.values.iter().map(|value| value.number).collect(),
                }
            });
        Declarations {
            presence: presence.into(),
            defaults: defaults.into(),
            json_names: json_names.into(),
            oneof_names: oneof_names.into(),
            well_known: closure
                .messages
                .iter()
                .map(|index| well_known(schema, schema.message(*index)))
                .collect(),
            enums: enums.collect(),
        }
    }

    #[inline]
    pub(crate) fn has_presence(&self, field: u32) -> bool {
        self.presence[field as usize]
    }

    /// The default of a scalar field, if it is not zero or empty.
    pub(crate) fn default(&self, field: u32) -> Option<Stored<'_>> {
        let at = self.defaults.binary_search_by_key(&(field as usize), |(field, _)| *field).ok()?;
        Some(match &self.defaults[at].1 {
            DefaultValue::Number(number) => Stored::Number(*number),
            DefaultValue::Bytes(bytes) => Stored::Bytes(bytes),
        })
    }

    pub(crate) fn chosen_json_name(&self, field: u32) -> Option<&str> {
        let at =
            self.json_names.binary_search_by_key(&(field as usize), |(field, _)| *field).ok()?;
        Some(&self.json_names[at].1)
    }

    pub(crate) fn oneof_name(&self, message: u32, oneof: u32) -> Option<&str> {
        let at =
            self.oneof_names.binary_search_by_key(&(message, oneof), |it| (it.0, it.1)).ok()?;
        Some(&self.oneof_names[at].2)
    }

    #[inline]
    pub(crate) fn well_known(&self, message: u32) -> WellKnown {
        self.well_known[message as usize]
    }

    pub(crate) fn heap_bytes(&self) -> usize {
        let enums = self.enums.iter().map(|each| {
            size_of_val(each)
                + each.full_name.len()
                + each.names.len()
                + size_of_val(&*each.numbers)
        });
        self.presence.len()
            + size_of_val(&*self.defaults)
            + size_of_val(&*self.json_names)
            + size_of_val(&*self.oneof_names)
            + self.well_known.len()
            + enums.sum::<usize>()
    }
}

impl EnumDeclaration {
    pub(crate) fn values(&self) -> impl Iterator<Item = (&str, i32)> {
        self.names.split(' ').zip(self.numbers.iter().copied())
    }

    /// Returns the total length of the names, which is the cost of searching them.
    pub(crate) fn name_bytes(&self) -> usize {
        self.names.len()
    }
}

fn has_presence(field: &Field) -> bool {
    let is_message = matches!(field.kind, FieldType::Message(_) | FieldType::Group(_));
    field.label != Label::Repeated
        && (is_message
            || field.extension
            || field.oneof.is_some()
            || field.features.presence != Presence::Implicit)
}

fn default_of(schema: &LinkedFiles, field: &Field) -> Option<DefaultValue> {
    let text = field.default.as_deref();
    let number = match field.kind {
        FieldType::Enum(index) => {
            let enumeration = schema.enumeration(index);
            let named =
                text.and_then(|text| enumeration.values.iter().find(|value| value.name == text));
            let value = named.or(enumeration.values.first().filter(|_| enumeration.closed))?;
            i64::from(value.number).cast_unsigned()
        }
        FieldType::String | FieldType::Bytes => {
            return Some(DefaultValue::Bytes(canonical_default(field.kind, text?).into()));
        }
        FieldType::Double => text?.parse::<f64>().ok()?.to_bits(),
        FieldType::Float => u64::from(text?.parse::<f32>().ok()?.to_bits()),
        FieldType::Bool => u64::from(text? == "true"),
        FieldType::Uint32 | FieldType::Uint64 | FieldType::Fixed32 | FieldType::Fixed64 => {
            text?.parse().ok()?
        }
        FieldType::Int32 | FieldType::Int64 | FieldType::Sfixed32 | FieldType::Sfixed64 => {
            text?.parse::<i64>().ok()?.cast_unsigned()
        }
        FieldType::Sint32 | FieldType::Sint64 => {
            text?.parse::<i64>().ok().map(|number| (number << 1) ^ (number >> 63))?.cast_unsigned()
        }
        FieldType::Message(_) | FieldType::Group(_) => return None,
    };
    (number != 0).then_some(DefaultValue::Number(number))
}

/// Recognizes a well-known type. A contract can define its own `google.protobuf.Timestamp`, which
/// counts only if it has the standard fields.
fn well_known(schema: &LinkedFiles, message: &Message) -> WellKnown {
    let Some(name) = message.full_name.strip_prefix("google.protobuf.") else {
        return WellKnown::No;
    };
    let (kind, expected): (WellKnown, &[&str]) = match name {
        "Timestamp" => (WellKnown::Timestamp, &["int64", "int32"]),
        "Duration" => (WellKnown::Duration, &["int64", "int32"]),
        "DoubleValue" => (WellKnown::Wrapper, &["double"]),
        "FloatValue" => (WellKnown::Wrapper, &["float"]),
        "Int64Value" => (WellKnown::Wrapper, &["int64"]),
        "UInt64Value" => (WellKnown::Wrapper, &["uint64"]),
        "Int32Value" => (WellKnown::Wrapper, &["int32"]),
        "UInt32Value" => (WellKnown::Wrapper, &["uint32"]),
        "BoolValue" => (WellKnown::Wrapper, &["bool"]),
        "StringValue" => (WellKnown::Wrapper, &["string"]),
        "BytesValue" => (WellKnown::Wrapper, &["bytes"]),
        "Struct" => (WellKnown::Struct, &["map"]),
        "Value" => (WellKnown::Value, &["enum", "double", "string", "bool", "message", "message"]),
        "ListValue" => (WellKnown::ListValue, &["repeated message"]),
        "Any" => (WellKnown::Any, &["string", "bytes"]),
        "FieldMask" => (WellKnown::FieldMask, &["repeated string"]),
        _ => return WellKnown::No,
    };
    let spelling = |field: &Field| match (field.kind, field.label) {
        (FieldType::Message(entry), _) if schema.message(entry).map_entry => "map".to_owned(),
        (kind, Label::Repeated) => format!("repeated {}", kind.name()),
        (kind, _) => kind.name().to_owned(),
    };
    let fits = message.all_fields().count() == expected.len()
        && (1..).zip(expected).all(|(number, expected)| {
            message.field(number).is_some_and(|field| spelling(field) == *expected)
        });
    if fits { kind } else { WellKnown::No }
}
