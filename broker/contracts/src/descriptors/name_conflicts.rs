//! Field names that conflict in `prost-reflect` but are legal in protobuf: `user_id` and `userId`
//! in proto2, `fooBar` and `FOO_BAR` in proto3.
//!
//! The library gets such a file with distinct JSON names and as proto2, where it does not compare
//! field names. Stored and exported files keep the original names.

use std::collections::HashSet;

use bytes::Bytes;
use prost::Message as _;

use crate::canonical::default_json_name;
use crate::descriptor_proto::{FieldDescriptor, FileDescriptor, MessageDescriptor};
use crate::raw_fields::{RawFields, RawValue, put};

// Fields of a file.
const MESSAGE: u32 = 4;
const SYNTAX: u32 = 12;

// Fields of a message, and of a field.
const FIELD: u32 = 2;
const NESTED: u32 = 3;
const JSON_NAME: u32 = 10;

/// Whether any message in the file has conflicting field names.
pub(crate) fn has_name_conflict(file: &FileDescriptor) -> bool {
    let mut stack: Vec<&MessageDescriptor> = file.message_type.iter().collect();
    while let Some(message) = stack.pop() {
        let mut names = HashSet::new();
        let mut json_names = HashSet::new();
        let letters = |field: &FieldDescriptor| field.name.replace('_', "").to_ascii_lowercase();
        if message
            .field
            .iter()
            .any(|field| !names.insert(letters(field)) || !json_names.insert(json_name(field)))
        {
            return true;
        }
        stack.extend(&message.nested_type);
    }
    false
}

/// Rewrites a raw file so that `prost-reflect` accepts its names. Returns `None` if it needs no
/// rewriting.
#[must_use]
pub fn with_distinct_names(raw_file: &Bytes) -> Option<Bytes> {
    // Bytes that do not decode are reported by the linker.
    let file = FileDescriptor::decode(raw_file.clone()).ok().filter(has_name_conflict)?;
    let out = rewritten(raw_file, &file, &|message| unique_json_names(message));
    let out = out.into_iter().filter(|(number, _)| *number != SYNTAX);
    Some(joined(out))
}

/// Undoes [`with_distinct_names`] on a linked raw file: restores the syntax and the JSON names of
/// `original`.
#[must_use]
pub fn with_names_of(raw_file: &Bytes, original: &Bytes) -> Bytes {
    let Ok(file) = FileDescriptor::decode(original.clone()) else { return raw_file.clone() };
    let mut out =
        rewritten(raw_file, &file, &|message| message.field.iter().map(json_name).collect());
    if !file.syntax.is_empty() {
        let mut syntax = Vec::new();
        put(&mut syntax, SYNTAX, RawValue::Bytes(file.syntax.as_bytes()));
        out.push((SYNTAX, syntax));
    }
    joined(out.into_iter())
}

fn joined(fields: impl Iterator<Item = (u32, Vec<u8>)>) -> Bytes {
    fields.flat_map(|(_, bytes)| bytes).collect::<Vec<u8>>().into()
}

fn json_name(field: &FieldDescriptor) -> String {
    field.json_name.clone().unwrap_or_else(|| default_json_name(&field.name))
}

/// Unique JSON names for a message's fields. Fields whose JSON names conflict use their .proto
/// names.
fn unique_json_names(message: &MessageDescriptor) -> Vec<String> {
    let names: Vec<String> = message.field.iter().map(json_name).collect();
    let mut seen = HashSet::new();
    let twice: HashSet<&String> = names.iter().filter(|name| !seen.insert(*name)).collect();
    let own = |(field, name): (&FieldDescriptor, &String)| {
        if twice.contains(name) { field.name.clone() } else { name.clone() }
    };
    let apart: Vec<String> = message.field.iter().zip(&names).map(own).collect();
    let mut seen = HashSet::new();
    if apart.iter().all(|name| seen.insert(name)) {
        apart
    } else {
        message.field.iter().map(|field| field.name.clone()).collect()
    }
}

/// Re-encodes each top-level field of a raw file. `names` returns the JSON names to use for a
/// message's fields.
fn rewritten(
    raw: &[u8],
    file: &FileDescriptor,
    names: &dyn Fn(&MessageDescriptor) -> Vec<String>,
) -> Vec<(u32, Vec<u8>)> {
    let mut messages = file.message_type.iter();
    let rewrite = |field: crate::raw_fields::RawField<'_>| {
        let mut out = Vec::new();
        match (field.number, field.value) {
            (MESSAGE, RawValue::Bytes(raw)) if let Some(message) = messages.next() => {
                put(&mut out, MESSAGE, RawValue::Bytes(&renamed(raw, message, names)));
            }
            (number, value) => put(&mut out, number, value),
        }
        (field.number, out)
    };
    RawFields::new(raw).map(rewrite).collect()
}

fn renamed(
    raw: &[u8],
    message: &MessageDescriptor,
    names: &dyn Fn(&MessageDescriptor) -> Vec<String>,
) -> Vec<u8> {
    let mut out = Vec::with_capacity(raw.len());
    let mut names_of_fields = names(message).into_iter();
    let mut nested = message.nested_type.iter();
    for field in RawFields::new(raw) {
        match (field.number, field.value) {
            (FIELD, RawValue::Bytes(raw)) if let Some(name) = names_of_fields.next() => {
                let mut field = Vec::with_capacity(raw.len());
                RawFields::new(raw)
                    .filter(|part| part.number != JSON_NAME)
                    .for_each(|part| put(&mut field, part.number, part.value));
                put(&mut field, JSON_NAME, RawValue::Bytes(name.as_bytes()));
                put(&mut out, FIELD, RawValue::Bytes(&field));
            }
            (NESTED, RawValue::Bytes(raw)) if let Some(message) = nested.next() => {
                put(&mut out, NESTED, RawValue::Bytes(&renamed(raw, message, names)));
            }
            (number, value) => put(&mut out, number, value),
        }
    }
    out
}
