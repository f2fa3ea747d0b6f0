//! The linked form of a descriptor set, with indexed messages and enums, and all type names and
//! features resolved.
//!
//! `link.rs` builds it, and the validator's tables and the fingerprint are computed from it. It
//! exists only while a contract is compiled or compared. Only the tables stay in memory.

use std::collections::HashMap;

use bytes::Bytes;

use crate::descriptor_proto::Range;
use crate::editions::{Features, Syntax};

/// All files of one descriptor set.
#[derive(Debug)]
pub(crate) struct LinkedFiles {
    pub(crate) files: Vec<LinkedFile>,
    pub(crate) messages: Vec<Message>,
    pub(crate) enums: Vec<Enum>,
    pub(crate) symbols: HashMap<String, Symbol>,
}

#[derive(Debug)]
pub(crate) struct LinkedFile {
    pub(crate) name: String,
    pub(crate) package: String,
    pub(crate) syntax: Syntax,
    pub(crate) options: Bytes,
}

/// The definition that a full name refers to, and its file.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Symbol {
    pub(crate) file: u32,
    pub(crate) kind: SymbolKind,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum SymbolKind {
    Package,
    Message(u32),
    Enum(u32),
    Service,
    Extension,
}

#[derive(Debug)]
pub(crate) struct Message {
    pub(crate) full_name: String,
    pub(crate) file: u32,
    /// The fields in declaration order.
    pub(crate) fields: Vec<Field>,
    /// Fields that any file of the set adds to this message.
    pub(crate) extensions: Vec<Field>,
    pub(crate) oneofs: Vec<Oneof>,
    pub(crate) extension_ranges: Vec<Range>,
    pub(crate) reserved_ranges: Vec<Range>,
    pub(crate) reserved_names: Vec<String>,
    pub(crate) map_entry: bool,
    pub(crate) options: Bytes,
}

#[derive(Debug)]
pub(crate) struct Oneof {
    pub(crate) name: String,
    /// Whether the compiler generated this oneof for a proto3 `optional` field.
    pub(crate) synthetic: bool,
    pub(crate) options: Bytes,
}

#[derive(Debug)]
pub(crate) struct Field {
    /// The field's name, or the full name of an extension.
    pub(crate) name: String,
    pub(crate) number: u32,
    pub(crate) kind: FieldType,
    pub(crate) label: Label,
    /// Index into the message's oneofs, synthetic ones included.
    pub(crate) oneof: Option<u32>,
    pub(crate) proto3_optional: bool,
    pub(crate) features: Features,
    pub(crate) default: Option<String>,
    pub(crate) json_name: Option<String>,
    pub(crate) options: Bytes,
    /// Whether the field is an extension.
    pub(crate) extension: bool,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Label {
    Optional,
    Required,
    Repeated,
}

/// A field's type. Messages, groups and enums are indices into the schema.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum FieldType {
    Double,
    Float,
    Int64,
    Uint64,
    Int32,
    Fixed64,
    Fixed32,
    Bool,
    String,
    Group(u32),
    Message(u32),
    Bytes,
    Uint32,
    Enum(u32),
    Sfixed32,
    Sfixed64,
    Sint32,
    Sint64,
}

#[derive(Debug)]
pub(crate) struct Enum {
    pub(crate) full_name: String,
    pub(crate) file: u32,
    pub(crate) closed: bool,
    /// The values in declaration order.
    pub(crate) values: Vec<EnumValue>,
    pub(crate) reserved_ranges: Vec<Range>,
    pub(crate) reserved_names: Vec<String>,
    pub(crate) options: Bytes,
}

#[derive(Debug)]
pub(crate) struct EnumValue {
    pub(crate) name: String,
    pub(crate) number: i32,
    pub(crate) options: Bytes,
}

/// The messages and enums that are reachable from a set of root messages, including the roots.
#[derive(Debug)]
pub(crate) struct Closure {
    /// The roots come first, in their own order.
    pub(crate) messages: Vec<u32>,
    pub(crate) enums: Vec<u32>,
}

impl LinkedFiles {
    pub(crate) fn message(&self, index: u32) -> &Message {
        &self.messages[index as usize]
    }

    pub(crate) fn enumeration(&self, index: u32) -> &Enum {
        &self.enums[index as usize]
    }

    pub(crate) fn file(&self, index: u32) -> &LinkedFile {
        &self.files[index as usize]
    }

    /// Returns the index of the message with this full name, unless it is a map entry.
    pub(crate) fn find_message(&self, name: &str) -> Option<u32> {
        match self.symbols.get(name)?.kind {
            SymbolKind::Message(index) if !self.message(index).map_entry => Some(index),
            _ => None,
        }
    }

    /// Returns the types that the roots reach, in breadth-first order.
    pub(crate) fn closure(&self, roots: &[u32]) -> Closure {
        let mut message_seen = vec![false; self.messages.len()];
        let mut enum_seen = vec![false; self.enums.len()];
        let mut closure = Closure { messages: Vec::new(), enums: Vec::new() };
        for &root in roots {
            reach(root, &mut message_seen, &mut closure.messages);
        }

        let mut next = 0;
        while let Some(&index) = closure.messages.get(next) {
            next += 1;
            for field in self.message(index).all_fields() {
                match field.kind {
                    FieldType::Message(target) | FieldType::Group(target) => {
                        reach(target, &mut message_seen, &mut closure.messages);
                    }
                    FieldType::Enum(target) => reach(target, &mut enum_seen, &mut closure.enums),
                    _ => {}
                }
            }
        }
        closure
    }
}

/// Adds an index to `reached` on its first visit.
fn reach(index: u32, seen: &mut [bool], reached: &mut Vec<u32>) {
    if !std::mem::replace(&mut seen[index as usize], true) {
        reached.push(index);
    }
}

impl Message {
    /// Declared fields, then extensions.
    pub(crate) fn all_fields(&self) -> impl Iterator<Item = &Field> {
        self.fields.iter().chain(&self.extensions)
    }

    /// A map entry's key or value field.
    pub(crate) fn field(&self, number: u32) -> Option<&Field> {
        self.fields.iter().find(|field| field.number == number)
    }
}

impl FieldType {
    /// Returns a scalar type's name in .proto syntax, or `message`, `group` or `enum`.
    pub(crate) fn name(self) -> &'static str {
        match self {
            FieldType::Double => "double",
            FieldType::Float => "float",
            FieldType::Int64 => "int64",
            FieldType::Uint64 => "uint64",
            FieldType::Int32 => "int32",
            FieldType::Fixed64 => "fixed64",
            FieldType::Fixed32 => "fixed32",
            FieldType::Bool => "bool",
            FieldType::String => "string",
            FieldType::Group(_) => "group",
            FieldType::Message(_) => "message",
            FieldType::Bytes => "bytes",
            FieldType::Uint32 => "uint32",
            FieldType::Enum(_) => "enum",
            FieldType::Sfixed32 => "sfixed32",
            FieldType::Sfixed64 => "sfixed64",
            FieldType::Sint32 => "sint32",
            FieldType::Sint64 => "sint64",
        }
    }

    /// Returns the scalar type with this name in .proto syntax.
    pub(crate) fn named(name: &str) -> Option<FieldType> {
        const SCALARS: [FieldType; 15] = [
            FieldType::Double,
            FieldType::Float,
            FieldType::Int64,
            FieldType::Uint64,
            FieldType::Int32,
            FieldType::Fixed64,
            FieldType::Fixed32,
            FieldType::Bool,
            FieldType::String,
            FieldType::Bytes,
            FieldType::Uint32,
            FieldType::Sfixed32,
            FieldType::Sfixed64,
            FieldType::Sint32,
            FieldType::Sint64,
        ];
        SCALARS.into_iter().find(|kind| kind.name() == name)
    }

    /// Whether a repeated field of this type may be packed.
    pub(crate) fn packable(self) -> bool {
        !matches!(
            self,
            FieldType::String | FieldType::Bytes | FieldType::Message(_) | FieldType::Group(_)
        )
    }
}
