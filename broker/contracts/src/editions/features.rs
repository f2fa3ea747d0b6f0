//! Editions features: their names, their values, and their inheritance from file, message and oneof
//! to a field.
//!
//! Unknown or malformed bytes are skipped, as everywhere in options.

use std::collections::BTreeMap;

use bytes::Bytes;
use prost::{DecodeError, Message as _};

use super::{Options, Syntax};
use crate::descriptor_proto::{FieldDescriptor, FileDescriptor, MessageDescriptor};
use crate::raw_fields::{RawFields, RawValue, joined};

/// A field of `google.protobuf.FeatureSet`.
#[derive(Debug, PartialEq, Eq)]
pub struct Feature {
    /// Its name.
    pub name: &'static str,
    /// It has `RETENTION_SOURCE`, so runtime descriptors omit it.
    pub source_retention: bool,
    /// The value names by number. 0 is never written, and an empty name marks a number that was
    /// never released.
    values: &'static [&'static str],
}

/// The features in order of their numbers, starting at 1.
const FEATURES: [Feature; 8] = [
    runtime_retention(
        "field_presence",
        &["FIELD_PRESENCE_UNKNOWN", "EXPLICIT", "IMPLICIT", "LEGACY_REQUIRED"],
    ),
    runtime_retention("enum_type", &["ENUM_TYPE_UNKNOWN", "OPEN", "CLOSED"]),
    runtime_retention(
        "repeated_field_encoding",
        &["REPEATED_FIELD_ENCODING_UNKNOWN", "PACKED", "EXPANDED"],
    ),
    runtime_retention("utf8_validation", &["UTF8_VALIDATION_UNKNOWN", "", "VERIFY", "NONE"]),
    runtime_retention(
        "message_encoding",
        &["MESSAGE_ENCODING_UNKNOWN", "LENGTH_PREFIXED", "DELIMITED"],
    ),
    runtime_retention("json_format", &["JSON_FORMAT_UNKNOWN", "ALLOW", "LEGACY_BEST_EFFORT"]),
    source_retention(
        "enforce_naming_style",
        &["ENFORCE_NAMING_STYLE_UNKNOWN", "STYLE2024", "STYLE_LEGACY", "STYLE2026"],
    ),
    source_retention(
        "default_symbol_visibility",
        &[
            "DEFAULT_SYMBOL_VISIBILITY_UNKNOWN",
            "EXPORT_ALL",
            "EXPORT_TOP_LEVEL",
            "LOCAL_ALL",
            "STRICT",
        ],
    ),
];

const fn runtime_retention(name: &'static str, values: &'static [&'static str]) -> Feature {
    Feature { name, source_retention: false, values }
}

const fn source_retention(name: &'static str, values: &'static [&'static str]) -> Feature {
    Feature { name, source_retention: true, values }
}

impl Feature {
    /// The feature of that number.
    #[must_use]
    pub fn of(number: u32) -> Option<&'static Feature> {
        FEATURES.get(usize::try_from(number).ok()?.checked_sub(1)?)
    }

    /// The name of a value.
    #[must_use]
    pub fn value(&self, number: u64) -> Option<&'static str> {
        self.values.get(usize::try_from(number).ok()?).copied().filter(|name| !name.is_empty())
    }
}

/// Number, name and value of each known feature that a FeatureSet sets, in wire order.
fn set_in(feature_set: &[u8]) -> impl Iterator<Item = (u32, &'static str, &'static str)> {
    RawFields::new(feature_set).filter_map(|field| match field.value {
        RawValue::Varint(value) => {
            Feature::of(field.number).and_then(|of| Some((field.number, of.name, of.value(value)?)))
        }
        _ => None,
    })
}

/// Returns the name and value of each known feature that a FeatureSet sets, ordered by number. The
/// last value of a feature wins.
#[must_use]
pub fn settings(feature_set: &[u8]) -> Vec<(&'static str, &'static str)> {
    let by_number: BTreeMap<_, _> =
        set_in(feature_set).map(|(number, name, value)| (number, (name, value))).collect();
    by_number.into_values().collect()
}

/// Returns the value that an options message sets for a feature, if any.
pub(crate) fn own_feature(options: &[u8], of: Options, feature: &str) -> Option<&'static str> {
    let sets = RawFields::new(options).filter_map(|field| match field.value {
        RawValue::Bytes(set) if field.number == of.features() => Some(set),
        _ => None,
    });
    sets.flat_map(set_in).filter(|(_, name, _)| *name == feature).map(|(_, _, value)| value).last()
}

/// The features that affect the wire format, resolved for one scope.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Features {
    /// Field presence: whether an unset field differs from one that is set to its default.
    pub presence: Presence,
    /// Whether numbers that an enum does not define are treated as unknown fields.
    pub closed_enums: bool,
    /// Repeated scalars use the packed encoding.
    pub packed: bool,
    /// Messages are written as groups.
    pub delimited: bool,
}

/// Field presence: whether an unset field differs from one that is set to its default.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Presence {
    /// `EXPLICIT`: presence is tracked.
    Explicit,
    /// `IMPLICIT`: the default value means unset.
    Implicit,
    /// `LEGACY_REQUIRED`: presence is tracked, and the field must be set.
    Required,
}

impl Features {
    /// Applies an element's own options to the features that it inherits.
    #[must_use]
    pub fn overridden(mut self, options: &[u8], of: Options) -> Features {
        for field in RawFields::new(options).filter(|field| field.number == of.features()) {
            let RawValue::Bytes(set) = field.value else { continue };
            for (_, name, value) in set_in(set) {
                match (name, value) {
                    ("field_presence", "EXPLICIT") => self.presence = Presence::Explicit,
                    ("field_presence", "IMPLICIT") => self.presence = Presence::Implicit,
                    ("field_presence", "LEGACY_REQUIRED") => self.presence = Presence::Required,
                    ("enum_type", "OPEN") => self.closed_enums = false,
                    ("enum_type", "CLOSED") => self.closed_enums = true,
                    ("repeated_field_encoding", "PACKED") => self.packed = true,
                    ("repeated_field_encoding", "EXPANDED") => self.packed = false,
                    ("message_encoding", "LENGTH_PREFIXED") => self.delimited = false,
                    ("message_encoding", "DELIMITED") => self.delimited = true,
                    _ => {}
                }
            }
        }
        self
    }
}

/// The resolved features of a file's fields. Messages are in declaration order.
#[derive(Debug, PartialEq, Eq)]
pub struct FileFeatures {
    /// The file's `google.protobuf.Edition`, or 0 for proto2 and proto3.
    pub edition: i32,
    /// One for each message.
    pub messages: Vec<MessageFeatures>,
    /// One for each extension at the top level.
    pub extensions: Vec<Features>,
}

/// The resolved features of a message's fields.
#[derive(Debug, PartialEq, Eq)]
pub struct MessageFeatures {
    /// One for each field.
    pub fields: Vec<Features>,
    /// One for each nested message.
    pub nested: Vec<MessageFeatures>,
    /// One for each extension that is declared in the message.
    pub extensions: Vec<Features>,
}

impl FileFeatures {
    /// Reads a raw FileDescriptorProto. An unknown syntax or edition counts as the newest edition.
    ///
    /// # Errors
    /// Fails if the bytes do not decode.
    pub fn read(raw_file: Bytes) -> Result<FileFeatures, DecodeError> {
        let file = FileDescriptor::decode(raw_file)?;
        let syntax = Syntax::of(&file.syntax, file.edition).unwrap_or(Syntax::Edition2024);
        let features = syntax.features().overridden(&joined(&file.options), Options::File);
        Ok(FileFeatures {
            edition: file.edition,
            extensions: extension_features(features, &file.extension),
            messages: file
                .message_type
                .iter()
                .map(|message| message_features(features, message))
                .collect(),
        })
    }
}

fn message_features(around: Features, message: &MessageDescriptor) -> MessageFeatures {
    let features = around.overridden(&joined(&message.options), Options::Message);
    let fields = message.field.iter().map(|field| {
        let oneof =
            field.oneof_index.and_then(|at| message.oneof_decl.get(usize::try_from(at).ok()?));
        let around = oneof
            .map_or(features, |oneof| features.overridden(&joined(&oneof.options), Options::Oneof));
        around.overridden(&joined(&field.options), Options::Field)
    });
    MessageFeatures {
        fields: fields.collect(),
        extensions: extension_features(features, &message.extension),
        nested: message
            .nested_type
            .iter()
            .map(|nested| message_features(features, nested))
            .collect(),
    }
}

fn extension_features(around: Features, extensions: &[FieldDescriptor]) -> Vec<Features> {
    extensions
        .iter()
        .map(|extension| around.overridden(&joined(&extension.options), Options::Field))
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn features_override_field_by_field() {
        // features (21) { field_presence: LEGACY_REQUIRED, message_encoding: DELIMITED }
        let options = [0xaa, 0x01, 4, 0x08, 3, 0x28, 2];
        let features = Syntax::Edition2023.features().overridden(&options, Options::Field);
        assert_eq!(features.presence, Presence::Required);
        assert!(features.delimited && features.packed && !features.closed_enums);
        assert_eq!(
            Syntax::Edition2023.features().overridden(&options, Options::File),
            Syntax::Edition2023.features()
        );
    }

    #[test]
    fn last_value_of_a_feature_wins() {
        // json_format: LEGACY_BEST_EFFORT, enum_type: OPEN, enum_type: CLOSED, utf8_validation: 1,
        // and a feature of the number 9.
        assert_eq!(
            settings(&[0x30, 2, 0x10, 1, 0x10, 2, 0x20, 1, 0x48, 1]),
            [("enum_type", "CLOSED"), ("json_format", "LEGACY_BEST_EFFORT")]
        );
    }
}
