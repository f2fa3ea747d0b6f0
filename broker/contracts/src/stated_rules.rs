//! Extracts the names and values of a contract's protovalidate rules, for comparing versions.
//!
//! It interprets the options with the declarations that the contract imports, so it needs no list
//! of rules. It neither evaluates nor validates them. `compatibility/stricter.rs` does the
//! comparison.

use std::collections::BTreeMap;

use prost::Message as _;
use prost_types::Duration;
use sha2::{Digest as _, Sha256};

use crate::cel::print::normalized;
use crate::descriptors::schema::{Field, FieldType, Label, LinkedFiles};
use crate::proto_text::quoted;
use crate::raw_fields::{RawFields, RawValue, take_varint};

/// The numbers of `buf.validate.field`, `message` and `oneof`, and of `buf.validate.predefined`.
const RULES_OPTION: u32 = 1159;
const PREDEFINED_OPTION: u32 = 1160;

/// The number of `cel` in `PredefinedRules`, and of `expression` in `Rule`.
const PREDEFINED_CEL: u32 = 1;
const EXPRESSION: u32 = 3;

/// The maximum nesting depth of rules, as in `map.values.string`. No valid rule is deeper.
const DEPTH_MAX: usize = 8;

/// One rule with all its values.
#[derive(Debug, Clone)]
pub(crate) struct Stated {
    /// Its path among the options, such as `repeated.items.string.min_len`.
    pub(crate) id: String,
    /// The rule's target: `items`, `keys`, `values`, or empty for the field itself.
    pub(crate) scope: String,
    /// The last part of `id`. For a predefined rule, its full name in parentheses.
    pub(crate) name: String,
    /// Its field number.
    number: u32,
    /// Each value, with its display text.
    pub(crate) values: BTreeMap<Value, String>,
    /// The expressions of a predefined rule, in normalized form.
    pub(crate) expressions: Vec<String>,
    /// Its values cannot be negative.
    pub(crate) is_unsigned: bool,
}

/// A value of a rule. Floats and times map to integers of the same order, so adding 1 gives the
/// next value.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Value {
    Number(i128),
    Bytes(Vec<u8>),
}

/// Returns the rules in the options of a field or a message. `kind` is `FieldRules` or
/// `MessageRules`. Early versions of validate.proto use `Constraints` instead of `Rules`.
pub(crate) fn stated(schema: &LinkedFiles, kind: &str, options: &[u8]) -> Vec<Stated> {
    let rules = parts(options, RULES_OPTION).concat();
    let mut found = Vec::new();
    if !rules.is_empty()
        && let Some(message) = [kind, &kind.replace("Rules", "Constraints")]
            .iter()
            .find_map(|kind| schema.find_message(&format!("buf.validate.{kind}")))
    {
        read(schema, message, &rules, &[], &mut found);
    }
    found
}

/// Returns the predefined rules that the types use, each with a hash of its expressions. A
/// fingerprint covers neither their names nor their expressions. Contracts with the same
/// fingerprint list them in the same order.
pub(crate) fn predefined(schema: &LinkedFiles, roots: &[u32]) -> Vec<(String, [u8; 32])> {
    if schema.find_message("buf.validate.PredefinedRules").is_none() {
        return Vec::new();
    }
    let fields = schema
        .closure(roots)
        .messages
        .into_iter()
        .flat_map(|message| schema.message(message).all_fields());
    let mut used = BTreeMap::new();
    for rule in fields
        .flat_map(|field| stated(schema, "FieldRules", &field.options))
        .filter(|rule| rule.name.starts_with('('))
    {
        let place = (rule.id.strip_suffix(&rule.name).unwrap_or_default().to_owned(), rule.number);
        used.entry(place)
            .or_insert_with(|| (rule.name, Sha256::digest(rule.expressions.join("\0")).into()));
    }
    used.into_values().collect()
}

fn read(schema: &LinkedFiles, message: u32, bytes: &[u8], path: &[&str], found: &mut Vec<Stated>) {
    let mut by_number: BTreeMap<u32, Vec<RawValue<'_>>> = BTreeMap::new();
    RawFields::new(bytes)
        .for_each(|field| by_number.entry(field.number).or_default().push(field.value));
    for (number, given) in by_number {
        let Some(field) = schema.message(message).all_fields().find(|field| field.number == number)
        else {
            continue;
        };
        let is_repeated = field.label == Label::Repeated;
        let merged = if is_repeated { Vec::new() } else { parts(bytes, number).concat() };
        let mut values: Vec<(Value, String)> = match field.kind {
            FieldType::Message(inner)
                if !is_repeated
                    && !field.extension
                    && schema.message(inner).full_name.ends_with("Rules") =>
            {
                if path.len() < DEPTH_MAX {
                    read(schema, inner, &merged, &[path, &[field.name.as_str()]].concat(), found);
                }
                continue;
            }
            FieldType::Message(_) if !is_repeated => {
                Vec::from_iter(value(schema, field.kind, RawValue::Bytes(&merged)))
            }
            kind => given
                .into_iter()
                .flat_map(|raw| unpacked(kind, raw))
                .filter_map(|raw| value(schema, kind, raw))
                .collect(),
        };
        if !is_repeated {
            values = Vec::from_iter(values.pop());
        }

        let name = if field.extension { format!("({})", field.name) } else { field.name.clone() };
        found.push(Stated {
            id: [path, &[name.as_str()]].concat().join("."),
            scope: path
                .iter()
                .copied()
                .filter(|part| matches!(*part, "items" | "keys" | "values"))
                .collect::<Vec<_>>()
                .join("."),
            name,
            number,
            values: values.into_iter().collect(),
            expressions: if field.extension { expressions(field) } else { Vec::new() },
            is_unsigned: matches!(
                field.kind,
                FieldType::Uint32 | FieldType::Uint64 | FieldType::Fixed32 | FieldType::Fixed64
            ),
        });
    }
}

fn expressions(extension: &Field) -> Vec<String> {
    let predefined = parts(&extension.options, PREDEFINED_OPTION).concat();
    let expression = |rule| {
        normalized(&String::from_utf8_lossy(parts(rule, EXPRESSION).pop().unwrap_or_default()))
    };
    parts(&predefined, PREDEFINED_CEL).into_iter().map(expression).collect()
}

/// The occurrences of a length-delimited field.
fn parts(message: &[u8], number: u32) -> Vec<&[u8]> {
    let fields = RawFields::new(message).filter(|field| field.number == number);
    fields
        .filter_map(
            |field| if let RawValue::Bytes(bytes) = field.value { Some(bytes) } else { None },
        )
        .collect()
}

fn unpacked(kind: FieldType, raw: RawValue<'_>) -> Vec<RawValue<'_>> {
    let (RawValue::Bytes(mut packed), true) = (raw, kind.packable()) else { return vec![raw] };
    match kind {
        FieldType::Float | FieldType::Fixed32 | FieldType::Sfixed32 => {
            packed.as_chunks().0.iter().copied().map(RawValue::Fixed32).collect()
        }
        FieldType::Double | FieldType::Fixed64 | FieldType::Sfixed64 => {
            packed.as_chunks().0.iter().copied().map(RawValue::Fixed64).collect()
        }
        _ => std::iter::from_fn(|| take_varint(&mut packed)).map(RawValue::Varint).collect(),
    }
}

fn value(schema: &LinkedFiles, kind: FieldType, raw: RawValue<'_>) -> Option<(Value, String)> {
    let number = |number: i128| (Value::Number(number), number.to_string());
    let bytes = |bytes: &[u8]| (Value::Bytes(bytes.to_vec()), quoted(bytes));
    Some(match (kind, raw) {
        (FieldType::Bool, RawValue::Varint(value)) => {
            (Value::Number((value != 0).into()), (value != 0).to_string())
        }
        (FieldType::Uint32 | FieldType::Uint64, RawValue::Varint(value)) => number(value.into()),
        (FieldType::Sint32 | FieldType::Sint64, RawValue::Varint(value)) => {
            number(i128::from(value >> 1) ^ -i128::from(value & 1))
        }
        (FieldType::Enum(of), RawValue::Varint(value)) => {
            let named = schema
                .enumeration(of)
                .values
                .iter()
                .find(|named| i64::from(named.number) == value.cast_signed());
            (
                Value::Number(value.cast_signed().into()),
                named.map_or_else(|| value.to_string(), |named| named.name.clone()),
            )
        }
        (_, RawValue::Varint(value)) => number(value.cast_signed().into()),
        (FieldType::Float, RawValue::Fixed32(value)) => {
            let value = f32::from_le_bytes(value);
            float(value.abs().to_bits().into(), value < 0.0, format!("{value:?}"))
        }
        (FieldType::Double, RawValue::Fixed64(value)) => {
            let value = f64::from_le_bytes(value);
            float(value.abs().to_bits(), value < 0.0, format!("{value:?}"))
        }
        (FieldType::Sfixed32, RawValue::Fixed32(value)) => number(i32::from_le_bytes(value).into()),
        (FieldType::Sfixed64, RawValue::Fixed64(value)) => number(i64::from_le_bytes(value).into()),
        (_, RawValue::Fixed32(value)) => number(u32::from_le_bytes(value).into()),
        (_, RawValue::Fixed64(value)) => number(u64::from_le_bytes(value).into()),
        (FieldType::Message(of), RawValue::Bytes(message)) => {
            match schema.message(of).full_name.as_str() {
                // Both have the same fields.
                "google.protobuf.Duration" | "google.protobuf.Timestamp" => {
                    let Duration { seconds, nanos } = Duration::decode(message).ok()?;
                    let shown = if nanos == 0 {
                        format!("{{ seconds: {seconds} }}")
                    } else {
                        format!("{{ seconds: {seconds}, nanos: {nanos} }}")
                    };
                    (Value::Number(i128::from(seconds) * 1_000_000_000 + i128::from(nanos)), shown)
                }
                // A rule's id and message do not affect what it accepts.
                "buf.validate.Rule" => bytes(parts(message, EXPRESSION).pop().unwrap_or_default()),
                "buf.validate.MessageOneofRule" => {
                    let mut fields: Vec<String> =
                        parts(message, 1).into_iter().map(quoted).collect();
                    fields.sort();
                    let required =
                        if crate::raw_fields::flag(message, 2) { ", required: true" } else { "" };
                    let shown = format!("{{ fields: [{}]{required} }}", fields.join(", "));
                    (Value::Bytes(shown.clone().into_bytes()), shown)
                }
                _ => bytes(message),
            }
        }
        (_, RawValue::Bytes(value) | RawValue::Group(value)) => bytes(value),
    })
}

/// Represents a float by the bits of its magnitude, which sort like the number itself.
fn float(magnitude: u64, is_negative: bool, shown: String) -> (Value, String) {
    (Value::Number(if is_negative { -i128::from(magnitude) } else { i128::from(magnitude) }), shown)
}
