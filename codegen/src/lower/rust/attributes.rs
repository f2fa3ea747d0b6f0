//! Validates an output's `type_attribute` and `field_attribute`, and passes them to prost-build.

use prost_types::FileDescriptorProto;
use syn::parse::Parser;

use super::declared::{self, Declared};
use crate::{
    diagnostic::{Diagnostic, Diagnostics},
    settings::Settings,
};

/// Adds the valid attributes to `config`, and reports the others.
pub(super) fn configure(
    config: &mut prost_build::Config,
    settings: &Settings,
    files: &[FileDescriptorProto],
    diagnostics: &mut Diagnostics,
) {
    if settings.type_attributes.is_empty() && settings.field_attributes.is_empty() {
        return;
    }
    let (types, fields) = targets(files);

    // A helper attribute such as `#[serde(..)]` must follow the derive that introduces it.
    let mut type_attributes: Vec<_> = settings.type_attributes.iter().collect();
    type_attributes.sort_by_key(|(_, attribute)| !attribute.contains("derive("));
    for (path, attribute) in type_attributes {
        if check("type", path, attribute, &types, diagnostics) {
            config.type_attribute(path, attribute);
        }
    }

    for (path, attribute) in &settings.field_attributes {
        if check("field", path, attribute, &fields, diagnostics) {
            config.field_attribute(path, attribute);
        }
    }
}

/// Returns the protobuf paths that take type attributes, and those that take field attributes.
fn targets(files: &[FileDescriptorProto]) -> (Vec<String>, Vec<String>) {
    let mut types = Vec::new();
    let mut fields = Vec::new();
    for (name, declared) in files.iter().flat_map(declared::types) {
        let path = |member: &str| format!(".{name}.{member}");
        types.push(format!(".{name}"));
        match declared {
            Declared::Enum(item) => {
                fields.extend(item.value.iter().map(|value| path(value.name())))
            }
            Declared::Message(message) => {
                for field in &message.field {
                    let oneof = field
                        .oneof_index
                        .filter(|_| !field.proto3_optional())
                        .and_then(|index| message.oneof_decl.get(usize::try_from(index).ok()?));
                    match oneof.map(|oneof| path(oneof.name())) {
                        Some(oneof) => {
                            fields.extend([format!("{oneof}.{}", field.name()), oneof.clone()]);
                            types.push(oneof);
                        }
                        None => fields.push(path(field.name())),
                    }
                }
            }
        }
    }
    (types, fields)
}

/// Returns whether `attribute` is valid Rust. Also warns if `path` matches none of `targets`.
fn check(
    kind: &str,
    path: &str,
    attribute: &str,
    targets: &[String],
    diagnostics: &mut Diagnostics,
) -> bool {
    let prefix = format!("{path}.");
    let suffix = format!(".{path}");
    let matches = |target: &String| {
        target == path || target.starts_with(&prefix) || target.ends_with(&suffix)
    };
    if path != "." && !targets.iter().any(matches) {
        diagnostics.push(
            Diagnostic::warning(format!(
                "{kind}_attribute: {path:?} matches no {kind} of this output"
            ))
            .help("use \".\" for all, or a full path with a leading dot, such as \".shop.v1\""),
        );
    }

    let is_valid = syn::Attribute::parse_outer.parse_str(attribute).is_ok();
    if !is_valid {
        diagnostics.push(
            Diagnostic::error(format!("{kind}_attribute: {attribute:?} is not a Rust attribute"))
                .help("write it as in source code, such as \"#[derive(serde::Serialize)]\""),
        );
    }
    is_valid
}
