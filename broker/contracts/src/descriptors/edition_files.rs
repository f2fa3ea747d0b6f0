//! Links file sets that use editions against a `descriptor.proto` that declares all features.
//!
//! The .proto compiler uses it to check the rules of editions (`rules/editions`), and to encode
//! options as protoc does. `proto_text` uses it to find the options that protoc has stripped from a
//! file.

use std::collections::HashMap;

use bytes::Bytes;

use super::{
    error::SchemaError,
    link::link,
    rules::{Breach, editions},
    schema::{Field, FieldType, Label, LinkedFiles, Message},
};
use crate::bundled::{DESCRIPTOR, newer_descriptor};
use crate::editions::{Options, Presence};
use crate::raw_fields::{RawFields, RawValue, put, varint};

/// Number of `name` and of `source_code_info` in a file.
const NAME: u32 = 1;
const SOURCE_CODE_INFO: u32 = 9;

// Options of a field, and of a value of an enum.
const RETENTION: u32 = 17;
const RETENTION_SOURCE: u64 = 2;
const TARGETS: u32 = 19;
const FIELD_SUPPORT: u32 = 22;
const VALUE_SUPPORT: u32 = 4;

/// Messages and the values of their options each nest at most 100 deep.
pub(super) const DEPTH_MAX: u32 = 210;

/// The files of one contract, imports included.
#[derive(Debug)]
pub struct EditionFiles {
    /// The files in their original order. The newer `descriptor.proto` replaces theirs, or is
    /// appended.
    pub(crate) raw_files: Vec<Bytes>,
    pub(crate) schema: LinkedFiles,
    /// Keyed by message index and field or extension number.
    declared: HashMap<(u32, u32), Declared>,
    /// Keyed by enum index and value number.
    values: HashMap<(u32, i32), Support>,
}

/// The properties of a field's declaration that govern its use in options.
#[derive(Debug)]
pub(super) struct Declared {
    pub(super) name: String,
    pub(super) kind: FieldType,
    /// One bit for each `OptionTargetType` that it can be set on. 0 allows all targets.
    pub(super) targets: u64,
    pub(super) support: Support,
    has_source_retention: bool,
    /// The field has implicit presence through an edition's feature, so a zero is not encoded.
    is_implicit: bool,
}

/// The editions in which an option, or a value of it, can be used.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(super) struct Support {
    pub(super) introduced: Option<u64>,
    pub(super) removed: Option<u64>,
}

impl Support {
    /// Reads `feature_support`, which is field `number` of these options.
    fn read(options: &[u8], number: u32) -> Support {
        let support = RawFields::new(options).find_map(|field| match field.value {
            RawValue::Bytes(support) if field.number == number => Some(support),
            _ => None,
        });
        support.map_or_else(Support::default, |support| Support {
            introduced: varint(support, 1),
            removed: varint(support, 4),
        })
    }
}

impl Declared {
    fn new(schema: &LinkedFiles, message: &Message, field: &Field) -> Declared {
        let targets = RawFields::new(&field.options).filter_map(|option| match option.value {
            RawValue::Varint(target @ ..64) if option.number == TARGETS => Some(1 << target),
            _ => None,
        });
        let is_plain = field.label == Label::Optional
            && field.oneof.is_none()
            && !field.extension
            && !message.map_entry;
        Declared {
            name: field.name.clone(),
            kind: field.kind,
            targets: targets.fold(0, |all, target: u64| all | target),
            support: Support::read(&field.options, FIELD_SUPPORT),
            has_source_retention: varint(&field.options, RETENTION) == Some(RETENTION_SOURCE),
            is_implicit: is_plain
                && field.features.presence == Presence::Implicit
                && schema.file(message.file).syntax.is_edition(),
        }
    }
}

impl EditionFiles {
    /// Links raw files.
    ///
    /// # Errors
    /// Fails if the files do not link.
    pub fn link(raw_files: &[Bytes]) -> Result<EditionFiles, SchemaError> {
        let is_descriptor = |raw: &Bytes| {
            RawFields::new(raw).any(|field| {
                field.number == NAME && field.value == RawValue::Bytes(DESCRIPTOR.as_bytes())
            })
        };
        let mut raw_files = raw_files.to_vec();
        match raw_files.iter().position(is_descriptor) {
            Some(at) => raw_files[at] = newer_descriptor(),
            None => raw_files.push(newer_descriptor()),
        }

        let schema = link(&raw_files)?;
        let mut declared = HashMap::new();
        let mut values = HashMap::new();
        for (at, message) in (0..).zip(&schema.messages) {
            declared.extend(
                message
                    .all_fields()
                    .map(|field| ((at, field.number), Declared::new(&schema, message, field))),
            );
        }

        for (at, enumeration) in (0..).zip(&schema.enums) {
            let with_options = enumeration.values.iter().filter(|value| !value.options.is_empty());
            values.extend(
                with_options.map(|value| {
                    ((at, value.number), Support::read(&value.options, VALUE_SUPPORT))
                }),
            );
        }
        Ok(EditionFiles { raw_files, schema, declared, values })
    }

    /// Returns the violations of the rules of editions. The files must still have their
    /// `RETENTION_SOURCE` options.
    ///
    /// # Errors
    /// Fails if a file does not decode.
    pub fn breaches(&self) -> Result<Vec<Breach>, SchemaError> {
        editions::check(self).map(|report| report.breaches)
    }

    /// The file at index `at`, with its options encoded as their features require. `strip` omits
    /// `RETENTION_SOURCE` options, as protoc does when it writes a descriptor set.
    #[must_use]
    pub fn encoded(&self, at: usize, strip: bool) -> Bytes {
        let file = self
            .schema
            .find_message("google.protobuf.FileDescriptorProto")
            .expect("descriptor.proto is among the files");
        self.message(file, &self.raw_files[at], strip, DEPTH_MAX).into()
    }

    /// Whether the file at index `at` has options of `RETENTION_SOURCE`.
    pub(crate) fn has_source_options(&self, at: usize) -> bool {
        self.encoded(at, true) != self.encoded(at, false)
    }

    pub(super) fn declared(&self, message: u32, number: u32) -> Option<&Declared> {
        self.declared.get(&(message, number))
    }

    pub(super) fn support_of_value(&self, enumeration: u32, number: u64) -> Support {
        i32::try_from(number)
            .ok()
            .and_then(|number| self.values.get(&(enumeration, number)))
            .copied()
            .unwrap_or_default()
    }

    fn message(&self, message: u32, bytes: &[u8], strip: bool, depth: u32) -> Vec<u8> {
        let mut out = Vec::with_capacity(bytes.len());
        for field in RawFields::new(bytes) {
            // Source locations are most of a file's bytes, and contain no options.
            let is_places = depth == DEPTH_MAX && field.number == SOURCE_CODE_INFO;
            let Some(declared) =
                self.declared(message, field.number).filter(|_| depth > 0 && !is_places)
            else {
                put(&mut out, field.number, field.value);
                continue;
            };
            match (declared.kind, field.value) {
                _ if strip && declared.has_source_retention => {}
                (FieldType::Group(inner), RawValue::Bytes(content) | RawValue::Group(content)) => {
                    put(
                        &mut out,
                        field.number,
                        RawValue::Group(&self.message(inner, content, strip, depth - 1)),
                    );
                }
                (FieldType::Message(inner), RawValue::Bytes(content)) => {
                    let encoded = self.message(inner, content, strip, depth - 1);
                    let is_emptied = encoded.is_empty() && !content.is_empty();
                    if !is_emptied
                        || Options::named(&self.schema.message(inner).full_name).is_none()
                    {
                        put(&mut out, field.number, RawValue::Bytes(&encoded));
                    }
                }
                (
                    _,
                    RawValue::Varint(0)
                    | RawValue::Fixed32([0, 0, 0, 0])
                    | RawValue::Fixed64([0, 0, 0, 0, 0, 0, 0, 0])
                    | RawValue::Bytes([]),
                ) if declared.is_implicit => {}
                (_, value) => put(&mut out, field.number, value),
            }
        }
        out
    }
}
