//! Lowers files in editions to equivalent proto2 or proto3 files, for libraries that do not support
//! editions.
//!
//! Only the wire format and the JSON mapping must be preserved: explicit presence becomes
//! `optional`, LEGACY_REQUIRED `required`, DELIMITED a group, and packing explicit. It rewrites raw
//! bytes, so everything else is kept, custom options included. Files in proto2 and proto3 are
//! unchanged, unless their field names conflict in `prost-reflect` (`name_conflicts`).

use std::collections::{HashMap, HashSet};

use bytes::Bytes;
use prost::Message as _;

use super::{
    descriptor_set,
    error::SchemaError,
    link::{self, join},
    name_conflicts::has_name_conflict,
    schema::{Enum, Field, FieldType, Label, LinkedFiles, SymbolKind},
    split,
};
use crate::descriptor_proto::{FieldDescriptor, FileDescriptor, MessageDescriptor};
use crate::editions::{Presence, Syntax};
use crate::raw_fields::{RawFields, RawValue, joined, put};

/// Lowers the editions in a FileDescriptorSet. Files that need no lowering are returned unchanged.
///
/// # Errors
/// Fails if the set does not link.
pub fn lowered(set: &[u8]) -> Result<Vec<u8>, SchemaError> {
    let raw_files = split(Bytes::copy_from_slice(set))?;
    let schema = link::link(&raw_files)?;
    let extensions = schema
        .messages
        .iter()
        .flat_map(|message| &message.extensions)
        .map(|field| (field.name.as_str(), field))
        .collect();
    let files: Vec<Bytes> = raw_files
        .iter()
        .enumerate()
        .map(|(index, raw)| {
            let syntax = schema.files[index].syntax;
            let has_name_conflict = syntax != Syntax::Proto2
                && FileDescriptor::decode(raw.clone()).is_ok_and(|file| has_name_conflict(&file));
            match syntax.is_edition() || has_name_conflict {
                true => Lower::new(&schema, &extensions, index, has_name_conflict).file(raw).into(),
                false => raw.clone(),
            }
        })
        .collect();
    Ok(descriptor_set(&files))
}

struct Lower<'a> {
    schema: &'a LinkedFiles,
    /// The extensions of all files, by full name.
    extensions: &'a HashMap<&'a str, &'a Field>,
    package: &'a str,
    /// The target syntax. Only proto3 has fields without presence, and only proto2 has enums that
    /// do not begin at 0.
    proto3: bool,
}

impl<'a> Lower<'a> {
    fn new(
        schema: &'a LinkedFiles,
        extensions: &'a HashMap<&'a str, &'a Field>,
        index: usize,
        has_name_conflict: bool,
    ) -> Lower<'a> {
        let of_file = |enumeration: &&Enum| enumeration.file as usize == index;
        let begins_at_zero =
            |enumeration: &Enum| enumeration.values.first().is_some_and(|value| value.number == 0);
        let proto3 = !has_name_conflict && schema.enums.iter().filter(of_file).all(begins_at_zero);
        Lower { schema, extensions, package: &schema.files[index].package, proto3 }
    }

    fn file(&self, raw: &[u8]) -> Vec<u8> {
        let mut out = Vec::with_capacity(raw.len());
        for field in RawFields::new(raw) {
            match (field.number, field.value) {
                (4, RawValue::Bytes(message)) => self.message(&mut out, 4, self.package, message),
                (7, RawValue::Bytes(extension)) => {
                    self.extension(&mut out, 7, self.package, extension)
                }
                // Syntax and edition.
                (12 | 14, _) => {}
                (number, value) => put(&mut out, number, value),
            }
        }
        put(&mut out, 12, RawValue::Bytes(if self.proto3 { b"proto3" } else { b"proto2" }));
        debug_assert!(FileDescriptor::decode(out.as_slice()).is_ok());
        out
    }

    fn message(&self, out: &mut Vec<u8>, number: u32, scope: &str, raw: &[u8]) {
        let Ok(descriptor) = MessageDescriptor::decode(raw) else {
            return put(out, number, RawValue::Bytes(raw));
        };
        let full_name = join(scope, &descriptor.name);
        let linked = match self.schema.symbols.get(&full_name).map(|symbol| symbol.kind) {
            Some(SymbolKind::Message(index)) => self.schema.message(index),
            _ => return put(out, number, RawValue::Bytes(raw)),
        };
        let mut lowered = Vec::with_capacity(raw.len());
        let fields: HashMap<u32, &Field> =
            linked.fields.iter().map(|field| (field.number, field)).collect();
        let mut names: HashSet<String> =
            linked.oneofs.iter().map(|oneof| oneof.name.clone()).collect();
        let mut oneofs: Vec<String> = Vec::new();
        for field in RawFields::new(raw) {
            match (field.number, field.value) {
                (2, RawValue::Bytes(field)) => {
                    let declared = FieldDescriptor::decode(field).ok();
                    let linked_field = declared
                        .as_ref()
                        .and_then(|declared| fields.get(&declared.number.unsigned_abs()).copied());
                    match (declared, linked_field) {
                        (Some(declared), Some(linked_field)) => {
                            let oneof =
                                self.needs_oneof(linked_field, linked.map_entry).then(|| {
                                    oneofs.push(synthetic_name(&linked_field.name, &mut names));
                                    descriptor.oneof_decl.len() + oneofs.len() - 1
                                });
                            put(
                                &mut lowered,
                                2,
                                RawValue::Bytes(&field_lowered(
                                    field,
                                    &declared,
                                    linked_field,
                                    oneof,
                                )),
                            );
                        }
                        _ => put(&mut lowered, 2, RawValue::Bytes(field)),
                    }
                }
                (3, RawValue::Bytes(nested)) => self.message(&mut lowered, 3, &full_name, nested),
                (6, RawValue::Bytes(extension)) => {
                    self.extension(&mut lowered, 6, &full_name, extension)
                }
                (number, value) => put(&mut lowered, number, value),
            }
        }

        for name in oneofs {
            let mut oneof = Vec::new();
            put(&mut oneof, 1, RawValue::Bytes(name.as_bytes()));
            put(&mut lowered, 8, RawValue::Bytes(&oneof));
        }
        put(out, number, RawValue::Bytes(&lowered));
    }

    fn extension(&self, out: &mut Vec<u8>, number: u32, scope: &str, raw: &[u8]) {
        let declared = FieldDescriptor::decode(raw).ok();
        let linked = declared.as_ref().and_then(|declared| {
            self.extensions.get(join(scope, &declared.name).as_str()).copied()
        });
        match (declared, linked) {
            (Some(declared), Some(linked)) => {
                put(out, number, RawValue::Bytes(&field_lowered(raw, &declared, linked, None)))
            }
            _ => put(out, number, RawValue::Bytes(raw)),
        }
    }

    /// Whether the field needs a proto3 `optional` to keep its presence.
    fn needs_oneof(&self, field: &Field, in_map_entry: bool) -> bool {
        self.proto3
            && !in_map_entry
            && field.features.presence == Presence::Explicit
            && field.label == Label::Optional
            && field.oneof.is_none()
            && !matches!(field.kind, FieldType::Message(_) | FieldType::Group(_))
    }
}

/// Rewrites a field with the label, type, packing and presence that its features specify. `oneof`
/// is the index of its synthetic oneof.
fn field_lowered(
    raw: &[u8],
    declared: &FieldDescriptor,
    linked: &Field,
    oneof: Option<usize>,
) -> Vec<u8> {
    let mut out = Vec::with_capacity(raw.len() + 16);
    for field in RawFields::new(raw) {
        match (field.number, field.value) {
            (4 | 5 | 8, _) => {}
            (number, value) => put(&mut out, number, value),
        }
    }

    let label = match linked.label {
        Label::Optional => 1,
        Label::Required => 2,
        Label::Repeated => 3,
    };
    let kind = if matches!(linked.kind, FieldType::Group(_)) { 10 } else { declared.r#type };
    put(&mut out, 4, RawValue::Varint(label));
    put(&mut out, 5, RawValue::Varint(u64::from(kind.unsigned_abs())));
    let mut options = joined(&declared.options).to_vec();
    if linked.label == Label::Repeated && linked.kind.packable() {
        put(&mut options, 2, RawValue::Varint(u64::from(linked.features.packed)));
    }

    if !options.is_empty() {
        put(&mut out, 8, RawValue::Bytes(&options));
    }
    if let Some(oneof) = oneof {
        put(&mut out, 9, RawValue::Varint(oneof as u64));
        put(&mut out, 17, RawValue::Varint(1));
    }
    out
}

/// Returns the name that protoc chooses for the oneof of a proto3 `optional`. `taken` holds the
/// message's existing oneof names.
fn synthetic_name(field: &str, taken: &mut HashSet<String>) -> String {
    let mut name = format!("_{field}");
    while !taken.insert(name.clone()) {
        name.insert(0, 'X');
    }
    name
}
