//! Classifies changes of a field's type by wire and JSON compatibility.
//!
//! It implements the table in docs/reference/compatibility.md. A change from one message or enum
//! type to another is handled in `walk`.

use super::change::{Breaks, Layer};
use super::rule::Rule;
use crate::descriptors::schema::FieldType;

/// Types in the same group are wire-compatible.
#[derive(PartialEq, Eq)]
enum WireGroup {
    /// A plain varint.
    Varint,
    /// A zigzag varint.
    Zigzag,
    Fixed32,
    Fixed64,
    Float,
    Double,
    Text,
    Message,
    Group,
}

/// Types with the same form have the same JSON encoding.
#[derive(PartialEq, Eq)]
enum JsonForm {
    Number32,
    Text64,
    Float,
    Bool,
    Name,
    Text,
    Base64,
    Object,
}

fn wire_group(kind: FieldType) -> WireGroup {
    match kind {
        FieldType::Int32
        | FieldType::Uint32
        | FieldType::Int64
        | FieldType::Uint64
        | FieldType::Bool
        | FieldType::Enum(_) => WireGroup::Varint,
        FieldType::Sint32 | FieldType::Sint64 => WireGroup::Zigzag,
        FieldType::Fixed32 | FieldType::Sfixed32 => WireGroup::Fixed32,
        FieldType::Fixed64 | FieldType::Sfixed64 => WireGroup::Fixed64,
        FieldType::Float => WireGroup::Float,
        FieldType::Double => WireGroup::Double,
        FieldType::String | FieldType::Bytes => WireGroup::Text,
        FieldType::Message(_) => WireGroup::Message,
        FieldType::Group(_) => WireGroup::Group,
    }
}

fn json_form(kind: FieldType) -> JsonForm {
    match kind {
        FieldType::Int32
        | FieldType::Uint32
        | FieldType::Sint32
        | FieldType::Fixed32
        | FieldType::Sfixed32 => JsonForm::Number32,
        FieldType::Int64
        | FieldType::Uint64
        | FieldType::Sint64
        | FieldType::Fixed64
        | FieldType::Sfixed64 => JsonForm::Text64,
        FieldType::Float | FieldType::Double => JsonForm::Float,
        FieldType::Bool => JsonForm::Bool,
        FieldType::Enum(_) => JsonForm::Name,
        FieldType::String => JsonForm::Text,
        FieldType::Bytes => JsonForm::Base64,
        FieldType::Message(_) | FieldType::Group(_) => JsonForm::Object,
    }
}

fn same_kind(old: FieldType, new: FieldType) -> bool {
    std::mem::discriminant(&old) == std::mem::discriminant(&new)
}

/// Returns the rule for a type change and the readers that it breaks, or `None` if both types are
/// of the same kind.
pub(super) fn type_change(old: FieldType, new: FieldType) -> Option<(Rule, Breaks)> {
    if same_kind(old, new) {
        return None;
    }
    if wire_group(old) != wire_group(new) {
        return Some((Rule::FieldTypeIncompatible, Breaks::both(Layer::Wire)));
    }
    Some(match (old, new) {
        // Old bytes need not be valid UTF-8, but a new string is always valid as bytes.
        (FieldType::Bytes, FieldType::String) => (
            Rule::FieldTypeIncompatible,
            Breaks { backward: Some(Layer::Wire), forward: Some(Layer::Json) },
        ),
        _ if json_form(old) != json_form(new) => {
            (Rule::FieldJsonIncompatible, Breaks::both(Layer::Json))
        }
        _ => (Rule::FieldTypeChanged, Breaks::both(Layer::Source)),
    })
}

/// The warning for a type change that is wire-compatible but can lose or reject values.
pub(super) fn type_warning(old: FieldType, new: FieldType) -> Option<Rule> {
    if wire_group(old) != wire_group(new) {
        return None;
    }
    if matches!((old, new), (FieldType::String, FieldType::Bytes)) {
        return Some(Rule::StringBecameBytes);
    }
    (bits(old) != bits(new)).then_some(Rule::IntegerNarrowed)
}

fn bits(kind: FieldType) -> u8 {
    match kind {
        FieldType::Bool => 1,
        FieldType::Int64 | FieldType::Uint64 | FieldType::Sint64 => 64,
        FieldType::Int32 | FieldType::Uint32 | FieldType::Sint32 | FieldType::Enum(_) => 32,
        _ => 0,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(old: FieldType, new: FieldType) -> (Option<Layer>, Option<Layer>) {
        type_change(old, new).map_or((None, None), |(_, breaks)| (breaks.backward, breaks.forward))
    }

    #[test]
    fn type_changes_break_the_wire_only_across_wire_groups() {
        let wire = Some(Layer::Wire);
        let json = Some(Layer::Json);
        let source = Some(Layer::Source);
        for (old, new, expected) in [
            (FieldType::Int32, FieldType::Int32, (None, None)),
            (FieldType::Int32, FieldType::Uint32, (source, source)),
            (FieldType::Int64, FieldType::Uint64, (source, source)),
            (FieldType::Int32, FieldType::Int64, (json, json)),
            (FieldType::Int32, FieldType::Bool, (json, json)),
            (FieldType::Int32, FieldType::Enum(0), (json, json)),
            (FieldType::Sint32, FieldType::Sint64, (json, json)),
            (FieldType::Fixed32, FieldType::Sfixed32, (source, source)),
            (FieldType::Fixed64, FieldType::Sfixed64, (source, source)),
            (FieldType::String, FieldType::Bytes, (json, json)),
            (FieldType::Bytes, FieldType::String, (wire, json)),
            (FieldType::Bytes, FieldType::Message(0), (wire, wire)),
            (FieldType::Int32, FieldType::Sint32, (wire, wire)),
            (FieldType::Int32, FieldType::Fixed32, (wire, wire)),
            (FieldType::Fixed32, FieldType::Float, (wire, wire)),
            (FieldType::Float, FieldType::Double, (wire, wire)),
            (FieldType::Int32, FieldType::String, (wire, wire)),
            (FieldType::Message(0), FieldType::Group(0), (wire, wire)),
        ] {
            assert_eq!(at(old, new), expected, "{} to {}", old.name(), new.name());
        }
    }

    #[test]
    fn lossy_type_changes_produce_warnings() {
        assert_eq!(
            type_warning(FieldType::String, FieldType::Bytes),
            Some(Rule::StringBecameBytes)
        );
        assert_eq!(type_warning(FieldType::Int32, FieldType::Int64), Some(Rule::IntegerNarrowed));
        assert_eq!(type_warning(FieldType::Int32, FieldType::Uint32), None);
        assert_eq!(type_warning(FieldType::Fixed32, FieldType::Fixed64), None);
    }
}
