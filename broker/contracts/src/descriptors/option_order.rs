//! Sorts the maps in the custom options of descriptors by key.
//!
//! `prost-reflect` encodes a map in random order, and a fingerprint covers that order. So the
//! compiler sorts its output, and the registry recognizes a stored version by its sorted form too
//! (docs/adr/contracts/0085).

use std::collections::HashMap;

use bytes::Bytes;

use super::link::link;
use super::schema::{FieldType, LinkedFiles};
use crate::raw_fields::{RawFields, RawValue, put};

const ANY: &str = "google.protobuf.Any";
const FILE: &str = "google.protobuf.FileDescriptorProto";
const SOURCE_CODE_INFO: &str = "google.protobuf.SourceCodeInfo";

/// The field number of a map entry's key.
const KEY: u32 = 1;

/// The field numbers of `google.protobuf.Any`.
const TYPE_URL: u32 = 1;
const PACKED_VALUE: u32 = 2;

/// Messages and the values of their options each nest at most 100 deep.
const DEPTH_MAX: u32 = 210;

/// Returns the files with the maps in their options sorted. `raw_files` must include all imports.
/// Files that do not link are returned unchanged.
#[must_use]
pub fn with_sorted_options(raw_files: Vec<Bytes>) -> Vec<Bytes> {
    let sorted = link(&raw_files).ok().and_then(|schema| sorted_files(&schema, &raw_files));
    sorted.unwrap_or(raw_files)
}

/// Links the sorted form of the files. Returns `None` if they are already sorted.
pub(crate) fn link_sorted(schema: &LinkedFiles, raw_files: &[Bytes]) -> Option<LinkedFiles> {
    link(&sorted_files(schema, raw_files)?).ok()
}

/// Returns `None` if the files are already sorted.
fn sorted_files(schema: &LinkedFiles, raw_files: &[Bytes]) -> Option<Vec<Bytes>> {
    // Custom options extend descriptor.proto, so a set without that file has none.
    let file = schema.find_message(FILE)?;
    let can_hold_map = |index: &u32| {
        let message = schema.message(*index);
        message.map_entry || message.full_name == ANY
    };
    if !schema.closure(&[file]).messages.iter().any(can_hold_map) {
        return None;
    }

    let sorter = Sorter::new(schema);
    let sort = |raw: &Bytes| sorter.sort(file, raw, DEPTH_MAX).map_or(raw.clone(), Bytes::from);
    let sorted: Vec<Bytes> = raw_files.iter().map(sort).collect();
    (sorted != raw_files).then_some(sorted)
}

struct Sorter<'a> {
    schema: &'a LinkedFiles,
    /// The type of each message field, by the index of its parent and its number.
    field_types: HashMap<(u32, u32), u32>,
}

/// One occurrence of a field in an encoded message.
struct Occurrence<'a> {
    number: u32,
    value: RawValue<'a>,
    is_map_entry: bool,
    /// The new content of a message that had an unsorted map.
    sorted: Option<Vec<u8>>,
}

impl<'a> Occurrence<'a> {
    fn key(&self) -> Option<RawValue<'a>> {
        let RawValue::Bytes(entry) = self.value else { return None };
        last_value(entry, KEY)
    }
}

impl<'a> Sorter<'a> {
    fn new(schema: &'a LinkedFiles) -> Sorter<'a> {
        let mut field_types = HashMap::new();
        for (parent, message) in (0..).zip(&schema.messages) {
            for field in message.all_fields() {
                // Source locations are most of a file's bytes, and contain no options.
                if let FieldType::Message(target) | FieldType::Group(target) = field.kind
                    && schema.message(target).full_name != SOURCE_CODE_INFO
                {
                    field_types.insert((parent, field.number), target);
                }
            }
        }
        Sorter { schema, field_types }
    }

    /// Re-encodes a message with its maps sorted. Returns `None` if they already are.
    fn sort(&self, message: u32, bytes: &[u8], depth: u32) -> Option<Vec<u8>> {
        let depth = depth.checked_sub(1)?;
        let packed_type = self.packed_type(message, bytes);

        let mut fields = RawFields::new(bytes);
        let mut occurrences = Vec::new();
        for field in fields.by_ref() {
            let declared = self.field_types.get(&(message, field.number)).copied();
            let target = declared.or(packed_type.filter(|_| field.number == PACKED_VALUE));
            let sorted = match (target, field.value) {
                (Some(target), RawValue::Bytes(content) | RawValue::Group(content)) => {
                    self.sort(target, content, depth)
                }
                _ => None,
            };
            occurrences.push(Occurrence {
                number: field.number,
                value: field.value,
                is_map_entry: target.is_some_and(|target| self.schema.message(target).map_entry),
                sorted,
            });
        }

        let mut has_changed = occurrences.iter().any(|field| field.sorted.is_some());
        for entries in occurrences.chunk_by_mut(|a, b| a.is_map_entry && a.number == b.number) {
            if entries.len() > 1 && !entries.is_sorted_by_key(Occurrence::key) {
                // The sort is stable, so the last entry of a repeated key still wins.
                entries.sort_by_cached_key(Occurrence::key);
                has_changed = true;
            }
        }
        has_changed.then(|| encode(&occurrences, fields.rest()))
    }

    /// If the message is a `google.protobuf.Any`, returns the type of its value.
    fn packed_type(&self, message: u32, bytes: &[u8]) -> Option<u32> {
        if self.schema.message(message).full_name != ANY {
            return None;
        }
        let RawValue::Bytes(url) = last_value(bytes, TYPE_URL)? else { return None };
        let name = std::str::from_utf8(url).ok()?.rsplit('/').next()?;
        self.schema.find_message(name)
    }
}

fn last_value(message: &[u8], number: u32) -> Option<RawValue<'_>> {
    RawFields::new(message).filter(|field| field.number == number).last().map(|field| field.value)
}

/// Encodes the fields, followed by the bytes that could not be parsed.
fn encode(occurrences: &[Occurrence<'_>], rest: &[u8]) -> Vec<u8> {
    let mut encoded = Vec::new();
    for field in occurrences {
        let value = match (&field.sorted, field.value) {
            (Some(content), RawValue::Group(_)) => RawValue::Group(content),
            (Some(content), _) => RawValue::Bytes(content),
            (None, value) => value,
        };
        put(&mut encoded, field.number, value);
    }
    encoded.extend_from_slice(rest);
    encoded
}
