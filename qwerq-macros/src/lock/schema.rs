//! The resolved messages, fields and enums of a contract. Edition features are expressed in proto2
//! and proto3 terms, which error messages also use.

use std::collections::BTreeSet;
use std::fmt;

/// The types of one .proto file, nested ones as well.
#[derive(Debug, Default)]
pub(crate) struct File {
    /// Its messages without map entries.
    pub(crate) messages: Vec<Message>,
    /// Its enums.
    pub(crate) enums: Vec<Enum>,
    /// The full names of its fields that have proto3's label `optional`. They are not marked in
    /// [`Field`], because a message field is the same with and without the label.
    pub(crate) optional_fields: BTreeSet<String>,
}

/// A message.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Message {
    /// The fully qualified name, without a leading dot.
    pub(crate) name: String,
    /// The fields in declaration order.
    pub(crate) fields: Vec<Field>,
    /// The names of its oneofs; those that proto3's `optional` implies are left out.
    pub(crate) oneofs: Vec<String>,
}

impl Message {
    /// The fields of one of its oneofs.
    pub(crate) fn members<'m>(&'m self, oneof: &'m str) -> impl Iterator<Item = &'m Field> {
        self.fields.iter().filter(move |field| field.oneof.as_deref() == Some(oneof))
    }
}

/// A field.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Field {
    /// Its name in the .proto.
    pub(crate) name: String,
    pub(crate) number: u32,
    pub(crate) cardinality: Cardinality,
    pub(crate) kind: FieldType,
    /// The oneof that it is a member of.
    pub(crate) oneof: Option<String>,
    /// Whether this is a repeated field with packed encoding.
    pub(crate) packed: bool,
    /// The explicit default value, as written in the descriptor.
    pub(crate) default: Option<String>,
}

/// Whether a field is repeated, and whether it tracks presence.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Cardinality {
    /// Singular without presence tracking (proto3 without a label).
    Implicit,
    /// Singular with presence tracking: `optional` fields, messages and oneof members.
    Optional,
    /// Exactly once (proto2).
    Required,
    /// A repeated field or a map.
    Repeated,
}

/// The type of a field.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum FieldType {
    Scalar(Scalar),
    /// A message in a length-prefixed field, by its full name.
    Message(String),
    /// A message between group tags.
    Group(String),
    /// An enum, by its full name.
    Enum(String),
    /// A map: key and value.
    Map(Scalar, Box<FieldType>),
}

impl FieldType {
    /// The full name of the message or enum that the field's values have.
    pub(crate) fn type_name(&self) -> Option<&str> {
        match self {
            FieldType::Scalar(_) => None,
            FieldType::Message(name) | FieldType::Group(name) | FieldType::Enum(name) => Some(name),
            FieldType::Map(_, value) => value.type_name(),
        }
    }

    /// Whether the field's values are messages.
    pub(crate) fn holds_messages(&self) -> bool {
        match self {
            FieldType::Scalar(_) | FieldType::Enum(_) => false,
            FieldType::Message(_) | FieldType::Group(_) => true,
            FieldType::Map(_, value) => value.holds_messages(),
        }
    }
}

/// A scalar type.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Scalar {
    Double,
    Float,
    Int32,
    Int64,
    Uint32,
    Uint64,
    Sint32,
    Sint64,
    Fixed32,
    Fixed64,
    Sfixed32,
    Sfixed64,
    Bool,
    String,
    Bytes,
}

impl Scalar {
    /// Every scalar type.
    pub(crate) const ALL: [Scalar; 15] = [
        Scalar::Double,
        Scalar::Float,
        Scalar::Int32,
        Scalar::Int64,
        Scalar::Uint32,
        Scalar::Uint64,
        Scalar::Sint32,
        Scalar::Sint64,
        Scalar::Fixed32,
        Scalar::Fixed64,
        Scalar::Sfixed32,
        Scalar::Sfixed64,
        Scalar::Bool,
        Scalar::String,
        Scalar::Bytes,
    ];

    /// Its name, the same in .proto text and in prost's attributes.
    pub(crate) fn name(self) -> &'static str {
        match self {
            Scalar::Double => "double",
            Scalar::Float => "float",
            Scalar::Int32 => "int32",
            Scalar::Int64 => "int64",
            Scalar::Uint32 => "uint32",
            Scalar::Uint64 => "uint64",
            Scalar::Sint32 => "sint32",
            Scalar::Sint64 => "sint64",
            Scalar::Fixed32 => "fixed32",
            Scalar::Fixed64 => "fixed64",
            Scalar::Sfixed32 => "sfixed32",
            Scalar::Sfixed64 => "sfixed64",
            Scalar::Bool => "bool",
            Scalar::String => "string",
            Scalar::Bytes => "bytes",
        }
    }

    /// The scalar type of that name.
    pub(crate) fn named(name: &str) -> Option<Scalar> {
        Scalar::ALL.into_iter().find(|scalar| scalar.name() == name)
    }

    pub(crate) fn is_integer(self) -> bool {
        self.is_numeric() && !matches!(self, Scalar::Double | Scalar::Float | Scalar::Bool)
    }

    /// Whether it can be packed.
    pub(crate) fn is_numeric(self) -> bool {
        !matches!(self, Scalar::String | Scalar::Bytes)
    }
}

impl fmt::Display for Scalar {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }
}

/// Formats the type in .proto syntax.
impl fmt::Display for FieldType {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            FieldType::Scalar(scalar) => scalar.fmt(f),
            FieldType::Message(name) => f.write_str(name),
            FieldType::Group(name) => write!(f, "group {name}"),
            FieldType::Enum(name) => write!(f, "enum {name}"),
            FieldType::Map(key, value) => write!(f, "map<{key}, {value}>"),
        }
    }
}

/// The label and the kind.
impl fmt::Display for Field {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let label = match (&self.kind, self.cardinality) {
            (FieldType::Map(..), _) | (_, Cardinality::Implicit) => "",
            (FieldType::Message(_), Cardinality::Optional) => "",
            (_, Cardinality::Optional) if self.oneof.is_some() => "",
            (_, Cardinality::Optional) => "optional ",
            (_, Cardinality::Required) => "required ",
            (_, Cardinality::Repeated) => "repeated ",
        };
        write!(f, "{label}{}", self.kind)
    }
}

/// An enum.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Enum {
    /// The fully qualified name, without a leading dot.
    pub(crate) name: String,
    /// Names and numbers in declaration order.
    pub(crate) values: Vec<(String, i32)>,
}
