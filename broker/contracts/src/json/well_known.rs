//! The well-known types that have a special JSON representation.

use prost_reflect::{Kind, MessageDescriptor};

/// A type with a special JSON form. `Empty` is an ordinary object.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum WellKnown {
    Any,
    Timestamp,
    Duration,
    FieldMask,
    Struct,
    Value,
    ListValue,
    /// The wrapper of a scalar, which is its only field.
    Wrapper,
}

impl WellKnown {
    /// Recognizes a type by its full name and its fields. A user may have defined a different type
    /// with the same name.
    pub(super) fn of(message: &MessageDescriptor) -> Option<WellKnown> {
        let name = message.full_name().strip_prefix("google.protobuf.")?;
        let known = match name {
            "Any" => WellKnown::Any,
            "Timestamp" => WellKnown::Timestamp,
            "Duration" => WellKnown::Duration,
            "FieldMask" => WellKnown::FieldMask,
            "Struct" => WellKnown::Struct,
            "Value" => WellKnown::Value,
            "ListValue" => WellKnown::ListValue,
            "DoubleValue" | "FloatValue" | "Int64Value" | "UInt64Value" | "Int32Value"
            | "UInt32Value" | "BoolValue" | "StringValue" | "BytesValue" => WellKnown::Wrapper,
            _ => return None,
        };
        known.has_its_fields(message).then_some(known)
    }

    fn has_its_fields(self, message: &MessageDescriptor) -> bool {
        let kind = |number| message.get_field(number).map(|field| field.kind());
        let is = |number, scalar: Kind| kind(number) == Some(scalar);
        match self {
            WellKnown::Any => is(1, Kind::String) && is(2, Kind::Bytes),
            WellKnown::Timestamp | WellKnown::Duration => is(1, Kind::Int64) && is(2, Kind::Int32),
            WellKnown::FieldMask => is(1, Kind::String) && has_list_field(message, 1),
            WellKnown::Struct => {
                message.get_field(1).is_some_and(|field| field.is_map())
                    && has_message_field(message, 1, "google.protobuf.Struct.FieldsEntry")
            }
            WellKnown::Value => {
                let number = kind(1).is_some_and(|kind| kind.as_enum().is_some());
                let scalars = is(2, Kind::Double) && is(3, Kind::String) && is(4, Kind::Bool);
                number
                    && scalars
                    && has_message_field(message, 5, "google.protobuf.Struct")
                    && has_message_field(message, 6, "google.protobuf.ListValue")
            }
            WellKnown::ListValue => {
                has_message_field(message, 1, "google.protobuf.Value") && has_list_field(message, 1)
            }
            WellKnown::Wrapper => {
                kind(1).is_some_and(|kind| !matches!(kind, Kind::Message(_) | Kind::Enum(_)))
                    && !has_list_field(message, 1)
            }
        }
    }

    /// Whether `null` is a value of this type, instead of meaning unset.
    pub(super) fn takes_null(kind: &Kind) -> bool {
        kind.as_message().is_some_and(|message| WellKnown::of(message) == Some(WellKnown::Value))
    }
}

fn has_message_field(message: &MessageDescriptor, number: u32, type_name: &str) -> bool {
    let Some(field) = message.get_field(number) else { return false };
    matches!(field.kind(), Kind::Message(inner) if inner.full_name() == type_name)
}

fn has_list_field(message: &MessageDescriptor, number: u32) -> bool {
    message.get_field(number).is_some_and(|field| field.is_list())
}
