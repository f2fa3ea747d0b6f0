//! One view of fields and extensions for the JSON mapping: their JSON name, type and cardinality.

use prost_reflect::{ExtensionDescriptor, FieldDescriptor, Kind, MessageDescriptor};

use super::scalar;
use super::well_known::WellKnown;

/// The properties of a field that the JSON mapping needs.
#[derive(Debug)]
pub(super) struct Field {
    pub(super) number: u32,
    /// The key that JSON output uses.
    pub(super) json_name: String,
    pub(super) kind: Kind,
    pub(super) shape: Shape,
    /// Whether the field has explicit presence.
    pub(super) presence: bool,
    pub(super) group: bool,
    /// The name of its oneof.
    pub(super) oneof: Option<String>,
}

/// How many values a field has.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Shape {
    Single,
    List { packed: bool },
    Map,
}

impl Field {
    /// Finds a field by its JSON name, its original name, or an extension's full name in brackets.
    pub(super) fn find(message: &MessageDescriptor, key: &str) -> Option<Field> {
        let field = message.get_field_by_json_name(key).or_else(|| message.get_field_by_name(key));
        field
            .as_ref()
            .map(Field::of)
            .or_else(|| message.get_extension_by_json_name(key).as_ref().map(Field::of_extension))
    }

    pub(super) fn of(field: &FieldDescriptor) -> Field {
        Field {
            number: field.number(),
            json_name: field.json_name().to_owned(),
            kind: field.kind(),
            shape: Shape::new(field.is_map(), field.is_list(), field.is_packed()),
            presence: field.supports_presence(),
            group: field.is_group(),
            oneof: field.containing_oneof().map(|oneof| oneof.name().to_owned()),
        }
    }

    pub(super) fn of_extension(extension: &ExtensionDescriptor) -> Field {
        Field {
            number: extension.number(),
            json_name: extension.json_name().to_owned(),
            kind: extension.kind(),
            shape: Shape::new(extension.is_map(), extension.is_list(), extension.is_packed()),
            presence: extension.supports_presence(),
            group: extension.is_group(),
            oneof: None,
        }
    }

    /// Whether `null` is a value of the field. Otherwise it leaves the field unset.
    pub(super) fn takes_null(&self) -> bool {
        self.shape == Shape::Single
            && (WellKnown::takes_null(&self.kind) || scalar::is_null_value(&self.kind))
    }
}

impl Shape {
    fn new(map: bool, list: bool, packed: bool) -> Shape {
        match (map, list) {
            (true, _) => Shape::Map,
            (false, true) => Shape::List { packed },
            (false, false) => Shape::Single,
        }
    }
}
