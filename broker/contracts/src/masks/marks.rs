//! The fields that one contract version marks with `debug_redact`. The mark is on the field, or on
//! an enum value that one of the field's custom options has.

use std::collections::HashMap;
use std::sync::Arc;

use crate::descriptors::schema::{Closure, Field, FieldType, LinkedFiles};
use crate::raw_fields::{RawField, RawFields, RawValue, flag, take_varint};
use crate::validator::tables::Tables;
use crate::values::declarations::WellKnown;

/// The number of `debug_redact` in `google.protobuf.FieldOptions`.
const DEBUG_REDACT: u32 = 16;

/// Its number in `google.protobuf.EnumValueOptions`.
const VALUE_DEBUG_REDACT: u32 = 3;

/// The maximum nesting of messages in an option.
const OPTION_DEPTH_MAX: u32 = 100;

/// The marks of a contract that has some.
#[derive(Debug)]
pub(crate) struct Marks {
    /// The contract's tables. If it has an `Any`, they include all other types of its files.
    pub(super) tables: Arc<Tables>,
    /// For each field, whether it is marked.
    pub(super) is_marked: Box<[bool]>,
    /// For each message, whether it can contain a marked field at any depth.
    pub(super) has_secrets: Box<[bool]>,
    pub(super) by_name: HashMap<Box<str>, u32>,
}

impl Marks {
    /// Reads the marks of the types that `roots` reach, whose tables are `tables`. Returns `None`
    /// if there are none.
    pub(crate) fn of(schema: &LinkedFiles, roots: &[u32], tables: &Arc<Tables>) -> Option<Marks> {
        let has_any = (0..).take(tables.messages.len()).any(|message| is_any(tables, message));
        let mut roots = roots.to_vec();
        if has_any {
            roots.extend((0..).take(schema.messages.len()));
        }

        let is_marked = |field: &Field| is_marked(schema, field);
        let closure = schema.closure(&roots);
        let messages = || closure.messages.iter().map(|index| schema.message(*index));
        if !has_marks(schema, &closure) {
            return None;
        }

        let mut marked = Vec::new();
        let mut by_name = HashMap::new();
        for (index, message) in (0..).zip(messages()) {
            let mut fields: Vec<&Field> = message.all_fields().collect();
            fields.sort_unstable_by_key(|field| field.number);
            marked.extend(fields.into_iter().map(is_marked));
            by_name.insert(message.full_name.as_str().into(), index);
        }

        let tables =
            if has_any { Arc::new(Tables::compile(schema, &roots)) } else { Arc::clone(tables) };
        let has_secrets = containers(&tables, &marked);
        Some(Marks { tables, is_marked: marked.into(), has_secrets, by_name })
    }

    /// Returns the message name and the number of each marked field.
    pub(super) fn fields(&self) -> impl Iterator<Item = (&str, u32)> {
        let marked = (0..).zip(&self.is_marked).filter(|(_, is_marked)| **is_marked);
        marked.map(|(field, _)| {
            let message = self.tables.message_of(field);
            (self.tables.message_name(message), self.tables.field(field).number)
        })
    }
}

/// Returns whether one of these messages has a marked field.
pub(crate) fn has_marks(schema: &LinkedFiles, types: &Closure) -> bool {
    let mut fields = types.messages.iter().flat_map(|index| schema.message(*index).all_fields());
    fields.any(|field| is_marked(schema, field))
}

fn is_marked(schema: &LinkedFiles, field: &Field) -> bool {
    if field.options.is_empty() {
        return false;
    }
    flag(&field.options, DEBUG_REDACT)
        || schema
            .find_message("google.protobuf.FieldOptions")
            .is_some_and(|options| has_marked_value(schema, options, &field.options, 0))
}

/// Returns whether an encoded message of the type `message` has a marked enum value at any depth.
fn has_marked_value(schema: &LinkedFiles, message: u32, encoded: &[u8], depth: u32) -> bool {
    let message = schema.message(message);
    RawFields::new(encoded).any(|RawField { number, value }| {
        let Some(field) = message.all_fields().find(|field| field.number == number) else {
            return false;
        };
        match (field.kind, value) {
            (FieldType::Enum(index), RawValue::Varint(value)) => {
                is_marked_value(schema, index, value)
            }
            (FieldType::Enum(index), RawValue::Bytes(mut packed)) => {
                std::iter::from_fn(|| take_varint(&mut packed))
                    .any(|value| is_marked_value(schema, index, value))
            }
            (
                FieldType::Message(inner) | FieldType::Group(inner),
                RawValue::Bytes(encoded) | RawValue::Group(encoded),
            ) => depth < OPTION_DEPTH_MAX && has_marked_value(schema, inner, encoded, depth + 1),
            _ => false,
        }
    })
}

fn is_marked_value(schema: &LinkedFiles, enumeration: u32, number: u64) -> bool {
    schema.enumeration(enumeration).values.iter().any(|value| {
        i64::from(value.number) == number.cast_signed() && flag(&value.options, VALUE_DEBUG_REDACT)
    })
}

pub(super) fn is_any(tables: &Tables, message: u32) -> bool {
    tables.declarations.well_known(message) == WellKnown::Any
}

/// Returns for each message whether it can contain a marked field. An `Any` always can.
fn containers(tables: &Tables, is_marked: &[bool]) -> Box<[bool]> {
    let count = tables.messages.len();
    let mut parents = vec![Vec::new(); count];
    let mut open = Vec::new();
    for message in (0..).take(count) {
        for index in tables.field_range(message) {
            let field = tables.field(index);
            if field.is_message() {
                parents[field.target as usize].push(message);
            }
            if is_marked[index as usize] || is_any(tables, message) {
                open.push(message);
            }
        }
    }

    let mut has_secrets = vec![false; count];
    while let Some(message) = open.pop() {
        if !std::mem::replace(&mut has_secrets[message as usize], true) {
            open.append(&mut parents[message as usize]);
        }
    }
    has_secrets.into()
}
