//! Lowers edition features to proto3 labels, `optional` and packing.
//!
//! EXPLICIT presence is proto3's `optional`, LEGACY_REQUIRED is `required`, DELIMITED is a group,
//! and the packing of every repeated field is written out. Whether an enum is open decides nothing
//! here: generated code holds numbers. prost-build, which reads the result, takes these words as
//! they come; `qwerq_contracts::lowered` is for a library that holds a file to all rules of its
//! syntax.

use std::collections::HashSet;

use prost::bytes::Bytes;
use prost_types::{
    DescriptorProto, FieldDescriptorProto, FileDescriptorProto,
    field_descriptor_proto::{Label, Type},
};
use qwerq_contracts::editions::{EDITION_MAX, Features, FileFeatures, MessageFeatures, Presence};

/// Rewrites `file`, which was decoded from `raw`. A file without an edition stays as it is.
///
/// # Errors
/// Describes an invalid or unsupported edition. The caller adds the file name.
pub(super) fn lower(file: &mut FileDescriptorProto, raw: &Bytes) -> Result<(), String> {
    if file.syntax() != "editions" {
        return Ok(());
    }
    let features = FileFeatures::read(raw.clone())
        .map_err(|error| format!("its features do not decode: {error}"))?;
    if features.edition > EDITION_MAX {
        return Err(format!("its edition (number {}) is newer than this qwer-q", features.edition));
    }
    for (message, features) in file.message_type.iter_mut().zip(&features.messages) {
        lower_message(message, features);
    }
    lower_extensions(&mut file.extension, &features.extensions);
    file.syntax = Some("proto3".to_owned());
    Ok(())
}

fn lower_message(message: &mut DescriptorProto, features: &MessageFeatures) {
    let is_entry = |message: &DescriptorProto| {
        message.options.as_ref().is_some_and(|options| options.map_entry())
    };
    let in_map_entry = is_entry(message);
    let entries: HashSet<String> = message
        .nested_type
        .iter()
        .filter(|nested| is_entry(nested))
        .map(|nested| nested.name().to_owned())
        .collect();
    for (field, features) in message.field.iter_mut().zip(&features.fields) {
        let type_name = field.type_name().rsplit('.').next().unwrap_or_default();
        // Maps keep their own encoding, whatever the file says.
        let of_map = in_map_entry || entries.contains(type_name);
        lower_field(field, *features, of_map, in_map_entry);
    }

    for (nested, features) in message.nested_type.iter_mut().zip(&features.nested) {
        lower_message(nested, features);
    }
    lower_extensions(&mut message.extension, &features.extensions);
}

fn lower_extensions(extensions: &mut [FieldDescriptorProto], features: &[Features]) {
    for (extension, features) in extensions.iter_mut().zip(features) {
        lower_field(extension, *features, false, false);
    }
}

fn lower_field(
    field: &mut FieldDescriptorProto,
    features: Features,
    of_map: bool,
    in_map_entry: bool,
) {
    if field.r#type() == Type::Message && features.delimited && !of_map {
        field.set_type(Type::Group);
    }
    if field.label() == Label::Repeated {
        if !matches!(field.r#type(), Type::String | Type::Bytes | Type::Message | Type::Group) {
            field.options.get_or_insert_default().packed = Some(features.packed);
        }
        return;
    }

    if in_map_entry || field.oneof_index.is_some() || field.extendee.is_some() {
        return;
    }
    match features.presence {
        Presence::Required => field.set_label(Label::Required),
        // Messages always have presence, but groups must be marked explicitly.
        _ if field.r#type() == Type::Message => {}
        Presence::Implicit if field.r#type() != Type::Group => {}
        _ => field.proto3_optional = Some(true),
    }
}
