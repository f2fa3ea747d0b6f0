//! Resolves the types that an output takes from existing Rust code, through `files` and
//! `extern_path`.

use std::collections::BTreeMap;

use super::{declared, ident, messages};
use crate::{
    diagnostic::{Diagnostic, Diagnostics},
    file_map,
    ir::Model,
};

/// The Rust path of each type that is not generated, by full protobuf name.
pub(super) type ExternalTypes = BTreeMap<String, String>;

/// Returns the mapped and the well-known types. Invalid settings are reported to `diagnostics`.
pub(super) fn resolve(schema: &Model, diagnostics: &mut Diagnostics) -> ExternalTypes {
    let settings = &schema.settings;
    let longest_match = |name: &str| {
        settings.extern_path.iter().rev().find_map(|(key, root)| {
            relative_name(key, name).map(|rest| (key, rust_path(root, rest)))
        })
    };

    let mut types = ExternalTypes::new();
    for (name, default) in messages::well_known_types() {
        // As in prost-build, mapping `.google` leaves the well-known types alone.
        let mapped = longest_match(&name).filter(|(key, _)| *key != ".google");
        types.insert(name, mapped.map_or(default, |(_, path)| path));
    }

    for file in &schema.files {
        let root = file_map::lookup(&settings.files, file.proto.name());
        for (name, _) in declared::types(&file.proto) {
            let path = longest_match(&name)
                .map(|(_, path)| path)
                .or_else(|| root.map(|(_, root)| rust_path(root, &name)));
            types.extend(path.map(|path| (name, path)));
        }
    }

    check(schema, &types, diagnostics);
    types
}

fn check(schema: &Model, types: &ExternalTypes, diagnostics: &mut Diagnostics) {
    for (key, root) in &schema.settings.files {
        check_rust_path("files", root, diagnostics);
        if !schema.files.iter().any(|file| file_map::covers(key, file.proto.name())) {
            diagnostics.push(
                Diagnostic::error(format!("files: {key:?} matches no .proto file of this output"))
                    .help("use an import path, a pattern with `*`, or a prefix that ends in `/`"),
            );
        }
    }

    for (key, path) in &schema.settings.extern_path {
        // A single type may also map to something like `()` or `Vec<u8>`.
        let is_type = types.keys().any(|name| relative_name(key, name) == Some(""));
        let is_compound = path.contains(['(', '<']) && syn::parse_str::<syn::Type>(path).is_ok();
        if !(is_type && is_compound) {
            check_rust_path("extern_path", path, diagnostics);
        }

        if key.strip_prefix('.').is_none_or(|name| name.split('.').any(str::is_empty)) {
            diagnostics.push(
                Diagnostic::error(format!("extern_path: {key:?} is not a full protobuf path"))
                    .help("name a package or type with a leading dot, such as \".acme.money\""),
            );
        } else if !types.keys().any(|name| relative_name(key, name).is_some()) {
            diagnostics.push(Diagnostic::warning(format!(
                "extern_path: {key:?} matches no type of this output"
            )));
        }
    }
}

/// Requires a path that has the same meaning in every generated module.
fn check_rust_path(setting: &str, path: &str, diagnostics: &mut Diagnostics) {
    let is_absolute =
        syn::parse::Parser::parse_str(syn::Path::parse_mod_style, path).is_ok_and(|path| {
            path.segments.iter().all(|part| part.ident != "self" && part.ident != "super")
        });
    if !is_absolute || path.contains(['/', ' ', '\n']) {
        diagnostics.push(
            Diagnostic::error(format!("{setting}: {path:?} is not an absolute Rust path"))
                .help("write a path such as \"::acme_types\" or \"crate::pb\""),
        );
    }
}

/// Returns the part of `full_name` below the protobuf path `key`, which is empty for a full match.
fn relative_name<'n>(key: &str, full_name: &'n str) -> Option<&'n str> {
    let rest = full_name.strip_prefix(key.strip_prefix('.')?)?;
    if rest.is_empty() { Some(rest) } else { rest.strip_prefix('.') }
}

/// Returns the path that prost-build gives to the type `name` below the module or message `root`.
pub(super) fn rust_path(root: &str, name: &str) -> String {
    if name.is_empty() {
        return root.to_owned();
    }

    // The nested types of `Order` are in the module `order`.
    let root = match root.rsplit_once("::") {
        Some((module, last)) if last.starts_with(char::is_uppercase) => {
            format!("{module}::{}", ident::snake(last))
        }
        _ => root.to_owned(),
    };
    let (scope, last) = name.rsplit_once('.').unwrap_or(("", name));
    [vec![root], ident::package(scope), vec![ident::camel(last)]].concat().join("::")
}
