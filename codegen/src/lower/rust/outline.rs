//! Describes the fields of the generated types, so that the macros of another crate can compare
//! them with that crate's lock file. `qwerq::__private::Outline` defines the format.

use prost_types::{
    DescriptorProto, FieldDescriptorProto,
    field_descriptor_proto::{Label, Type},
};
use qwerq_sdk_templates::rust::TypeOutline;

use super::declared::{self, Declared};
use crate::descriptor::qualified;
use crate::ir::Model;

/// Returns the outline of every type, sorted by name.
pub(super) fn view(schema: &Model) -> Vec<TypeOutline> {
    let mut types = Vec::new();
    for (name, declared) in schema.files.iter().flat_map(|file| declared::types(&file.proto)) {
        let members = match declared {
            Declared::Message(message) => message
                .field
                .iter()
                .map(|field| {
                    member(field.number(), field.name(), &field_type(&name, message, field))
                })
                .collect(),
            Declared::Enum(item) => {
                item.value.iter().map(|value| member(value.number(), value.name(), "")).collect()
            }
        };
        types.push(TypeOutline { name, members });
    }
    types.sort_by(|a, b| a.name.cmp(&b.name));
    types
}

fn member(number: i32, name: &str, field_type: &str) -> String {
    format!("({number}, {name:?}, {field_type:?})")
}

fn field_type(scope: &str, message: &DescriptorProto, field: &FieldDescriptorProto) -> String {
    let element = element_type(field);
    if field.label() != Label::Repeated {
        return element;
    }

    let entry = message.nested_type.iter().find(|nested| {
        declared::is_map_entry(nested) && qualified(scope, nested.name()) == element
    });
    match entry.map(|entry| entry.field.as_slice()) {
        Some([key, value]) => format!("map<{}, {}>", element_type(key), element_type(value)),
        _ => format!("repeated {element}"),
    }
}

fn element_type(field: &FieldDescriptorProto) -> String {
    let name = field.type_name().trim_start_matches('.');
    match field.r#type() {
        Type::Message => name.to_owned(),
        Type::Group => format!("group {name}"),
        Type::Enum => format!("enum {name}"),
        scalar => scalar.as_str_name().trim_start_matches("TYPE_").to_lowercase(),
    }
}
