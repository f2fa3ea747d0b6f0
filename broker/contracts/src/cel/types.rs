//! CEL types, and the mapping from protobuf fields to them.

use std::rc::Rc;

use crate::validator::tables::{FieldKind, Tables};
use crate::values::{convert::number, declarations::WellKnown, reader::entry_fields, value::Value};

#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Type {
    /// Known only when the expression runs.
    Dyn,
    Null,
    Bool,
    Int,
    Uint,
    Double,
    String,
    Bytes,
    Timestamp,
    Duration,
    /// The type of a type.
    Meta,
    /// An int whose values have names.
    Enum(u32),
    Message(u32),
    List(Rc<Type>),
    Map(Rc<Type>, Rc<Type>),
}

impl Type {
    /// The type of a whole field.
    pub(crate) fn of_field(tables: &Tables, index: u32) -> Type {
        let field = tables.field(index);
        if field.map {
            let (key, value) = entry_fields(tables, index);
            Type::Map(Type::of_element(tables, key).into(), Type::of_element(tables, value).into())
        } else if field.is_repeated() {
            Type::List(Type::of_element(tables, index).into())
        } else {
            Type::of_element(tables, index)
        }
    }

    /// The type of one value of a field.
    pub(crate) fn of_element(tables: &Tables, index: u32) -> Type {
        let field = tables.field(index);
        match field.kind {
            FieldKind::String => Type::String,
            FieldKind::Bytes => Type::Bytes,
            FieldKind::Enum => Type::Enum(field.target),
            FieldKind::Message | FieldKind::Group => Type::of_message(tables, field.target),
            kind => match number(kind, 0) {
                Value::Bool(_) => Type::Bool,
                Value::Uint(_) => Type::Uint,
                Value::Double(_) => Type::Double,
                _ => Type::Int,
            },
        }
    }

    pub(crate) fn of_message(tables: &Tables, message: u32) -> Type {
        match tables.declarations.well_known(message) {
            WellKnown::No | WellKnown::Any | WellKnown::FieldMask => Type::Message(message),
            WellKnown::Timestamp => Type::Timestamp,
            WellKnown::Duration => Type::Duration,
            WellKnown::Wrapper => Type::of_element(tables, tables.field_range(message).start),
            WellKnown::Struct => Type::Map(Type::String.into(), Type::Dyn.into()),
            WellKnown::ListValue => Type::List(Type::Dyn.into()),
            WellKnown::Value => Type::Dyn,
        }
    }

    /// The type as operators see it: an enum is an int.
    pub(super) fn plain(&self) -> &Type {
        if matches!(self, Type::Enum(_)) { &Type::Int } else { self }
    }

    pub(super) fn is_number(&self) -> bool {
        matches!(self.plain(), Type::Int | Type::Uint | Type::Double)
    }

    /// Whether this type is assignable to `wanted`.
    pub(crate) fn fits(&self, wanted: &Type) -> bool {
        *self == Type::Dyn || self.plain() == wanted
    }

    /// Whether values of the two types can be equal.
    pub(super) fn is_comparable(&self, other: &Type) -> bool {
        match (self, other) {
            (Type::Dyn, _) | (_, Type::Dyn) => true,
            (Type::List(a), Type::List(b)) => a.is_comparable(b),
            (Type::Map(a_key, a), Type::Map(b_key, b)) => {
                a_key.is_comparable(b_key) && a.is_comparable(b)
            }
            (a, b) => a == b || a.is_number() && b.is_number(),
        }
    }

    /// The least common supertype.
    pub(super) fn joined(&self, other: &Type) -> Type {
        match (self, other) {
            (a, b) if a == b => a.clone(),
            (Type::List(a), Type::List(b)) => Type::List(a.joined(b).into()),
            (a, b) if a.plain() == b.plain() => a.plain().clone(),
            _ => Type::Dyn,
        }
    }

    /// The nesting depth of lists and maps.
    pub(super) fn depth(&self) -> u32 {
        match self {
            Type::List(inner) | Type::Map(_, inner) => 1 + inner.depth(),
            _ => 0,
        }
    }

    pub(crate) fn name(&self, tables: &Tables) -> String {
        match self {
            Type::Dyn => "dyn",
            Type::Null => "null",
            Type::Bool => "bool",
            Type::Int => "int",
            Type::Uint => "uint",
            Type::Double => "double",
            Type::String => "string",
            Type::Bytes => "bytes",
            Type::Timestamp => "timestamp",
            Type::Duration => "duration",
            Type::Meta => "type",
            Type::Enum(index) => &tables.declarations.enums[*index as usize].full_name,
            Type::Message(index) => tables.message_name(*index),
            Type::List(element) => return format!("list({})", element.name(tables)),
            Type::Map(key, value) => {
                return format!("map({}, {})", key.name(tables), value.name(tables));
            }
        }
        .to_owned()
    }
}
