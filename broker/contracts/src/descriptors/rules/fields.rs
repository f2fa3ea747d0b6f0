//! Checks a field's options against its type, and a message's options against its fields.

use std::collections::HashSet;

use super::{breach::Findings, part};
use crate::descriptor_proto::MessageDescriptor;
use crate::descriptors::schema::{Field, FieldType, Label, LinkedFiles, Message};
use crate::editions::Syntax;
use crate::raw_fields::{flag, varint};

// Options of fields.
const PACKED: u32 = 2;
const LAZY: u32 = 5;
const JSTYPE: u32 = 6;
pub(super) const UNVERIFIED_LAZY: u32 = 15;

// Options of messages.
const MESSAGE_SET: u32 = 1;
const MAP_ENTRY: u32 = 7;

/// Checks a field. `around` is the full name of its message, and `syntax` is that of the message's
/// file.
pub(super) fn field(
    found: &mut Findings,
    schema: &LinkedFiles,
    field: &Field,
    around: &str,
    syntax: Syntax,
) {
    let option = [part::OPTIONS];
    if flag(&field.options, PACKED) && !(field.label == Label::Repeated && field.kind.packable()) {
        found.add(
            &option,
            "only a repeated field of numbers, bools or enums can be packed; remove `packed`",
        );
    }

    if (flag(&field.options, LAZY) || flag(&field.options, UNVERIFIED_LAZY))
        && !matches!(field.kind, FieldType::Message(_))
    {
        found.add(&option, "only a field of a message type can be lazy; remove `lazy`");
    }

    let has_64_bits = matches!(
        field.kind,
        FieldType::Int64
            | FieldType::Uint64
            | FieldType::Sint64
            | FieldType::Fixed64
            | FieldType::Sfixed64
    );
    if !has_64_bits && varint(&field.options, JSTYPE).is_some_and(|value| value != 0) {
        found.add(&option, "only a field of 64-bit integers has a `jstype`; remove it");
    }

    let closed = |kind: FieldType| match kind {
        FieldType::Enum(index) if syntax == Syntax::Proto3 => {
            Some(schema.enumeration(index)).filter(|enumeration| enumeration.closed)
        }
        _ => None,
    };
    if let FieldType::Message(entry) = field.kind
        && schema.message(entry).map_entry
        && schema.message(entry).full_name != format!("{around}.{}", entry_name(&field.name))
    {
        found.add(
            &[part::FIELD_TYPE],
            "a map entry type cannot be referenced by name; write the field as `map<KEY, VALUE>`",
        );
    }

    let value = match field.kind {
        FieldType::Message(entry) if schema.message(entry).map_entry => {
            schema.message(entry).field(2).map(|value| value.kind)
        }
        _ => None,
    };
    if let Some(enumeration) = closed(field.kind).or_else(|| value.and_then(closed)) {
        let what = format!(
            "the proto3 message `{around}` cannot use the proto2 enum `{}`; write the enum in \
             proto3 too",
            enumeration.full_name
        );
        found.add(&[part::FIELD_TYPE], what);
    }

    if let Some(FieldType::Enum(index)) = value
        && schema.enumeration(index).values.first().is_some_and(|first| first.number != 0)
    {
        let what = format!(
            "the enum `{}` is used as a map value, so its first value must have the number 0",
            schema.enumeration(index).full_name
        );
        found.add(&[part::FIELD_TYPE], what);
    }
}

/// Returns the names of the entry types that the compiler generates for a message's maps.
pub(super) fn entries(message: &MessageDescriptor) -> HashSet<String> {
    let maps = message.field.iter().map(|field| (entry_name(&field.name), &field.type_name));
    maps.filter(|(entry, kind)| kind.rsplit('.').next() == Some(entry))
        .map(|(entry, _)| entry)
        .collect()
}

/// Checks that only generated entries have `map_entry`. `is_generated` is true if the compiler generated
/// the message.
pub(super) fn map_entry(found: &mut Findings, message: &Message, is_generated: bool) {
    if varint(&message.options, MAP_ENTRY).is_some_and(|value| value == 0 || !is_generated) {
        found.add(
            &[part::MESSAGE_OPTIONS],
            "only the compiler sets `map_entry`; write the field as `map<KEY, VALUE>`",
        );
    }
}

/// Returns the name of a map's entry type, such as `LineItemsEntry` for `line_items`.
fn entry_name(field: &str) -> String {
    let capital = |word: &str| {
        word.chars()
            .enumerate()
            .map(|(at, c)| if at == 0 { c.to_ascii_uppercase() } else { c })
            .collect::<String>()
    };
    field.split('_').map(capital).collect::<String>() + "Entry"
}

pub(super) fn message_set(
    found: &mut Findings,
    message: &MessageDescriptor,
    linked: &Message,
    syntax: Syntax,
) {
    if !flag(&linked.options, MESSAGE_SET) {
        return;
    }
    if syntax == Syntax::Proto3 {
        found.add(&[part::MESSAGE_OPTIONS], "proto3 has no `message_set_wire_format`; remove it");
    }
    if !message.field.is_empty() {
        found.add(
            &[part::FIELD, 0],
            "a message with `message_set_wire_format` can have only extensions, not fields",
        );
    }
}

/// Whether a message is a MessageSet, whose extensions must be messages.
pub(super) fn is_message_set(message: &Message) -> bool {
    flag(&message.options, MESSAGE_SET)
}
