//! Checks that the features set on a field apply to that kind of field.

use super::super::{breach::Findings, part};
use crate::descriptors::schema::{Field, FieldType, Label, LinkedFiles, Message};
use crate::editions::{Options, Presence, Syntax, own_feature};
use crate::raw_fields::varint;

// Options of fields that features have replaced.
const CTYPE: u32 = 1;
const PACKED: u32 = 2;

/// Returns the entry type of a map field.
pub(super) fn entry<'a>(schema: &'a LinkedFiles, field: &Field) -> Option<&'a Message> {
    match field.kind {
        FieldType::Message(at) => Some(schema.message(at)).filter(|message| message.map_entry),
        _ => None,
    }
}

/// The full name of a field's message or enum.
pub(super) fn type_name<'a>(schema: &'a LinkedFiles, field: &Field) -> Option<&'a str> {
    match field.kind {
        FieldType::Message(at) | FieldType::Group(at) => Some(&schema.message(at).full_name),
        FieldType::Enum(at) => Some(&schema.enumeration(at).full_name),
        _ => None,
    }
}

pub(super) fn check(found: &mut Findings, schema: &LinkedFiles, field: &Field, syntax: Syntax) {
    let own = |feature: &str| own_feature(&field.options, Options::Field, feature);
    let entry = entry(schema, field);
    let is_repeated = field.label == Label::Repeated;
    let is_message = matches!(field.kind, FieldType::Message(_) | FieldType::Group(_));
    let is_string = |field: &Field| field.kind == FieldType::String;
    let has_strings =
        is_string(field) || entry.is_some_and(|entry| entry.fields.iter().any(is_string));
    let presence = own("field_presence");
    let encoding = own("repeated_field_encoding");
    let rules = [
        (
            varint(&field.options, PACKED).is_some(),
            "editions have no option `packed`; use `features.repeated_field_encoding`",
        ),
        (
            syntax == Syntax::Edition2024 && varint(&field.options, CTYPE).is_some(),
            "edition 2024 has no option `ctype`; use `features.(pb.cpp).string_type`",
        ),
        (
            is_implicit(field) && field.default.is_some(),
            "a field with implicit presence has no `default`; remove it, or set \
             `features.field_presence = EXPLICIT`",
        ),
        (
            is_implicit_and_closed(schema, field)
                || entry
                    .and_then(|entry| entry.field(2))
                    .is_some_and(|value| is_implicit_and_closed(schema, value)),
            "a field with implicit presence cannot have a closed enum; make the enum `OPEN`, or \
             the presence `EXPLICIT`",
        ),
        (
            presence.is_some() && field.oneof.is_some(),
            "a member of a oneof always has presence; remove `features.field_presence`",
        ),
        (
            presence.is_some() && is_repeated,
            "a repeated field or a map has no presence; remove `features.field_presence`",
        ),
        (
            presence.is_some() && field.extension,
            "an extension is always optional; remove `features.field_presence`",
        ),
        (
            presence == Some("IMPLICIT") && is_message,
            "a field of a message type always has presence; remove `features.field_presence`",
        ),
        (
            encoding.is_some() && !is_repeated,
            "only a repeated field has `features.repeated_field_encoding`; remove it",
        ),
        (
            encoding == Some("PACKED") && !field.kind.packable(),
            "only numbers, bools and enums can be `PACKED`; remove \
             `features.repeated_field_encoding`",
        ),
        (
            own("utf8_validation").is_some() && !has_strings,
            "only a field with strings has `features.utf8_validation`; remove it",
        ),
        (
            own("message_encoding").is_some() && (!is_message || entry.is_some()),
            "only a field of a message type has `features.message_encoding`; remove it",
        ),
    ];
    for (_, what) in rules.into_iter().filter(|(is_broken, _)| *is_broken) {
        found.add(&[part::OPTIONS], what);
    }
}

/// Returns whether a field has implicit presence.
fn is_implicit(field: &Field) -> bool {
    field.features.presence == Presence::Implicit
        && field.label == Label::Optional
        && field.oneof.is_none()
        && !field.extension
}

/// Returns whether a field has implicit presence and a closed enum as its type.
fn is_implicit_and_closed(schema: &LinkedFiles, field: &Field) -> bool {
    is_implicit(field) && matches!(field.kind, FieldType::Enum(at) if schema.enumeration(at).closed)
}
