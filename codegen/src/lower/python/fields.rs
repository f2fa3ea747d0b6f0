//! Facts about fields that message stubs and subset protocols share.

use prost_types::{
    DescriptorProto, FieldDescriptorProto, FileDescriptorProto,
    field_descriptor_proto::{Label, Type as Kind},
};

use crate::ir::locations;

/// The maximum number of oneofs that get their own overload. Type checkers give up on more.
const OVERLOADS_MAX: usize = 16;

/// Declares the methods that take field names, such as `HasField`, for the `visible` fields.
pub(super) fn field_methods(
    file: &FileDescriptorProto,
    message: &DescriptorProto,
    visible: &[FieldDescriptorProto],
    boolean: &str,
) -> Vec<String> {
    let oneofs = message
        .oneof_decl
        .iter()
        .enumerate()
        .map(|(at, oneof)| (oneof.name(), oneof_fields(message, at)));
    let oneofs: Vec<(&str, Vec<&str>)> = oneofs
        .filter(|(_, fields)| visible.iter().any(|one| fields.contains(&one.name())))
        .collect();
    let groups = || oneofs.iter().map(|(name, _)| *name);
    let present: Vec<&str> = visible
        .iter()
        .filter(|field| has_presence(file, field))
        .map(|field| field.name())
        .chain(groups())
        .collect();
    let all: Vec<&str> = visible.iter().map(|field| field.name()).chain(groups()).collect();
    let mut methods = Vec::new();
    if !present.is_empty() {
        methods.push(format!(
            "    def HasField(self, field_name: {}) -> {boolean}: ...",
            literal(&present)
        ));
    }

    if !all.is_empty() {
        methods
            .push(format!("    def ClearField(self, field_name: {}) -> None: ...", literal(&all)));
    }
    if oneofs.len() > OVERLOADS_MAX {
        let (names, fields): (Vec<&str>, Vec<&[&str]>) =
            oneofs.iter().map(|(name, fields)| (*name, fields.as_slice())).unzip();
        let names = literal(&names);
        let fields = literal(&fields.concat());
        methods.push(format!(
            "    def WhichOneof(self, oneof_group: {names}) -> {fields} | None: ..."
        ));
        return methods;
    }

    for (name, fields) in &oneofs {
        if oneofs.len() > 1 {
            methods.push("    @_typing.overload".to_owned());
        }
        methods.push(format!(
            "    def WhichOneof(self, oneof_group: {}) -> {} | None: ...",
            literal(&[name]),
            literal(fields)
        ));
    }
    methods
}

fn literal(names: &[&str]) -> String {
    let names: Vec<String> = names.iter().map(|name| format!("\"{name}\"")).collect();
    format!("_typing.Literal[{}]", names.join(", "))
}

/// Returns the names of the fields in the oneof with the index `at`.
fn oneof_fields(message: &DescriptorProto, at: usize) -> Vec<&str> {
    // Skip the synthetic oneofs of optional fields.
    let is_in = |field: &&FieldDescriptorProto| {
        !field.proto3_optional() && field.oneof_index == Some(locations::index(at))
    };
    message.field.iter().filter(is_in).map(|field| field.name()).collect()
}

fn has_presence(file: &FileDescriptorProto, field: &FieldDescriptorProto) -> bool {
    let is_proto3 = file.syntax() == "proto3";
    field.label() != Label::Repeated
        && (is_message(field)
            || field.oneof_index.is_some()
            || field.proto3_optional()
            || !is_proto3)
}

/// Returns whether a strict output requires the field in its constructor.
pub(super) fn is_required(file: &FileDescriptorProto, field: &FieldDescriptorProto) -> bool {
    match field.label() {
        Label::Required => true,
        Label::Repeated => false,
        Label::Optional => {
            file.syntax() == "proto3" && field.oneof_index.is_none() && !field.proto3_optional()
        }
    }
}

/// Returns the builtin type of a field that is not a message.
pub(super) fn scalar(field: &FieldDescriptorProto) -> &'static str {
    match field.r#type() {
        Kind::Double | Kind::Float => "float",
        Kind::Bool => "bool",
        Kind::String => "str",
        Kind::Bytes => "bytes",
        _ => "int",
    }
}

pub(super) fn is_message(field: &FieldDescriptorProto) -> bool {
    matches!(field.r#type(), Kind::Message | Kind::Group)
}

pub(super) fn is_map_entry(message: &DescriptorProto) -> bool {
    message.options.as_ref().is_some_and(|options| options.map_entry())
}

/// The key and the value of an entry, if the field is a map.
pub(super) fn map_entry<'m>(
    message: &'m DescriptorProto,
    field: &FieldDescriptorProto,
) -> Option<(&'m FieldDescriptorProto, &'m FieldDescriptorProto)> {
    let name = field.type_name().rsplit('.').next().unwrap_or_default();
    let is_repeated_message = field.label() == Label::Repeated && field.r#type() == Kind::Message;
    let entry = message
        .nested_type
        .iter()
        .find(|nested| is_repeated_message && is_map_entry(nested) && nested.name() == name)?;
    let part = |number: i32| entry.field.iter().find(|field| field.number() == number);
    part(1).zip(part(2))
}
