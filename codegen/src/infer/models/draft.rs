//! The messages, enums and services that a model needs, before their members have numbers.

use std::collections::BTreeMap;

use crate::diagnostic::Diagnostic;

/// The result of reading a model.
#[derive(Debug, Default)]
pub(super) struct Draft {
    /// Whether the model is Rust source, which changes the remedies.
    pub(super) is_rust: bool,
    pub(super) types: Vec<DraftType>,
    pub(super) queues: Vec<DraftQueue>,
    pub(super) services: Vec<DraftService>,
    /// The name of each skipped queue, and the reason.
    pub(super) skipped: Vec<(String, &'static str)>,
    /// The names of the annotated Rust types that were skipped.
    pub(super) skipped_types: Vec<String>,
    /// Imports that are needed although no field refers to them.
    pub(super) imports: Vec<String>,
    pub(super) findings: Vec<Diagnostic>,
    /// Warnings about the parts of the model that the contract lacks.
    pub(super) omissions: Vec<Diagnostic>,
    /// The warning about objects that the schema leaves open.
    pub(super) open_objects: Option<Diagnostic>,
    /// Warnings about the fields whose type cannot hold the model's values.
    pub(super) mismatches: Vec<Diagnostic>,
    /// The fields and oneofs without which the model refuses a message, such as `Order.note`, each
    /// with the warning for adding it.
    pub(super) required: BTreeMap<String, &'static str>,
}

/// A queue with the full names of its types.
#[derive(Debug)]
pub(super) struct DraftQueue {
    pub(super) name: String,
    /// The keys `message`, `reply` and `result` of its `[[queue]]` table.
    pub(super) types: Vec<(&'static str, String)>,
}

/// A service or router.
#[derive(Debug)]
pub(super) struct DraftService {
    /// The name without the package.
    pub(super) name: String,
    pub(super) full_name: String,
    pub(super) doc: String,
    /// The start of its queues' names.
    pub(super) prefix: String,
    pub(super) is_router: bool,
    pub(super) rpcs: Vec<DraftRpc>,
}

#[derive(Debug)]
pub(super) struct DraftRpc {
    pub(super) name: String,
    pub(super) doc: String,
    /// The request and the reply, or `None` if only the .proto file knows them.
    pub(super) types: Option<[Element; 2]>,
}

/// A message or enum.
#[derive(Debug, Default)]
pub(super) struct DraftType {
    /// The name without the package, such as `Order.Line`.
    pub(super) path: String,
    pub(super) is_enum: bool,
    pub(super) doc: String,
    pub(super) members: Vec<Member>,
}

/// A field or enum value.
#[derive(Debug, Default, Clone)]
pub(super) struct Member {
    pub(super) name: String,
    pub(super) doc: String,
    /// `None` for an enum value, and for a field whose type only the .proto file knows.
    pub(super) ty: Option<FieldType>,
    /// The number that the model requires, such as a prost tag.
    pub(super) number: Option<i64>,
    pub(super) oneof: Option<String>,
    /// The JSON key, unless it is the field's default JSON name.
    pub(super) json_name: Option<String>,
    /// Whether the model marks the value as a secret, so that the broker should mask it.
    pub(super) is_secret: bool,
    /// Remarks that are reported when the field is added.
    pub(super) findings: Vec<&'static str>,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct FieldType {
    pub(super) label: Label,
    pub(super) element: Element,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum Label {
    Plain,
    Optional,
    Repeated,
    /// A map with this key type.
    Map(String),
}

/// The type of a field's values.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum Element {
    /// A scalar, or the full name of an imported type.
    Named(String),
    /// The path of a type in the same file.
    Local(String),
}

impl FieldType {
    pub(super) fn named(name: &str) -> FieldType {
        FieldType { label: Label::Plain, element: Element::Named(name.to_owned()) }
    }

    pub(super) fn local(path: &str) -> FieldType {
        FieldType { label: Label::Plain, element: Element::Local(path.to_owned()) }
    }

    pub(super) fn with_label(self, label: Label) -> FieldType {
        FieldType { label, ..self }
    }

    pub(super) fn is_collection(&self) -> bool {
        matches!(self.label, Label::Repeated | Label::Map(_))
    }

    /// Formats the type as .proto source, with `element` as the name of its element type.
    pub(super) fn source(&self, element: &str) -> String {
        match &self.label {
            Label::Plain => element.to_owned(),
            Label::Optional => format!("optional {element}"),
            Label::Repeated => format!("repeated {element}"),
            Label::Map(key) => format!("map<{key}, {element}>"),
        }
    }
}

impl Element {
    pub(super) fn name(&self) -> &str {
        let (Element::Named(name) | Element::Local(name)) = self;
        name
    }
}

/// Returns the scalar that holds the same values in the default encoding, such as `int32` for
/// `sint32`, or `None` if `name` is no scalar.
pub(super) fn plain_scalar(name: &str) -> Option<&str> {
    match name {
        "int32" | "sint32" | "sfixed32" => Some("int32"),
        "int64" | "sint64" | "sfixed64" => Some("int64"),
        "uint32" | "fixed32" => Some("uint32"),
        "uint64" | "fixed64" => Some("uint64"),
        "bool" | "bytes" | "double" | "float" | "string" => Some(name),
        _ => None,
    }
}

/// Splits a dotted name into its scope, which may be empty, and its last component.
pub(super) fn split_name(name: &str) -> (&str, &str) {
    name.rsplit_once('.').unwrap_or(("", name))
}
