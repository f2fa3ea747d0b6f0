//! Builds doc comments from an element's schema comments, origin and deprecation status.
//!
//! The wording matches protoc-gen-es.

use std::collections::HashMap;

use prost::bytes::Bytes;
use prost_types::source_code_info::Location;
use qwerq_contracts::editions::{Syntax, settings};
use qwerq_proto::printable;

use super::descriptor::{EnumValue, Field, File};

/// Source locations by path.
pub(super) struct Comments<'a>(HashMap<&'a [i32], &'a Location>);

/// Field numbers of FileDescriptorProto.package and syntax: where a file's own comments stand.
const PACKAGE: [i32; 1] = [2];
const SYNTAX: [i32; 1] = [12];

impl<'a> Comments<'a> {
    pub(super) fn of(file: &'a File) -> Comments<'a> {
        let locations = file.source.iter().flat_map(|source| &source.location).rev();
        Comments(locations.map(|location| (location.path.as_slice(), location)).collect())
    }

    /// Returns an element's leading and trailing comments, with one leading space removed per line.
    fn text(&self, path: &[i32]) -> String {
        let Some(location) = self.0.get(path) else { return String::new() };
        let mut text = String::new();
        for comment in
            [&location.leading_comments, &location.trailing_comments].into_iter().flatten()
        {
            if !text.is_empty() {
                text.push_str("\n\n");
            }
            text.push_str(comment.strip_suffix('\n').unwrap_or(comment));
        }

        if !text.is_empty() {
            text.push_str("\n\n");
        }
        text.split('\n')
            .map(|line| line.strip_prefix(' ').unwrap_or(line))
            .collect::<Vec<_>>()
            .join("\n")
    }

    /// The comment block of an element. `origin` is what follows `@generated from `.
    pub(super) fn block(
        &self,
        path: &[i32],
        origin: &str,
        deprecated: bool,
        indent: &str,
    ) -> String {
        let mark = if deprecated { "\n@deprecated" } else { "" };
        block(&format!("{}@generated from {origin}{mark}", self.text(path)), indent)
    }

    /// The comments on the file itself: those on its syntax, and those on its package.
    pub(super) fn of_file(&self) -> [Vec<String>; 2] {
        [SYNTAX, PACKAGE].map(|path| {
            let Some(location) = self.0.get(path.as_slice()) else { return Vec::new() };
            let mut lines = Vec::new();
            for comment in
                location.leading_detached_comments.iter().chain(&location.leading_comments)
            {
                let comment = comment.strip_suffix('\n').unwrap_or(comment);
                lines.extend(comment.split('\n').map(line_comment));
                lines.push(String::new());
            }
            lines
        })
    }
}

/// A `//` comment. At the head of a file `/// <reference ...>` would be a directive.
fn line_comment(line: &str) -> String {
    let is_directive =
        line.strip_prefix('/').is_some_and(|rest| rest.trim_start().starts_with('<'));
    format!("//{}{line}", if is_directive { " " } else { "" })
}

/// A JSDoc block of the text's lines. Beside comments it has default values and JSON names, which
/// may hold any character.
pub(super) fn block(text: &str, indent: &str) -> String {
    let mut out = format!("{indent}/**\n");
    for line in text.split('\n') {
        let blank = if line.is_empty() { "" } else { " " };
        out.push_str(&format!(
            "{indent} *{blank}{}\n",
            printable::lines(line).replace("*/", "*\\/")
        ));
    }
    out + indent + " */"
}

/// The block of a constant that describes something.
pub(super) fn description(what: &str, schema: Option<&str>, deprecated: bool) -> String {
    let mut text = format!("Describes the {what}.");
    if let Some(schema) = schema {
        text.push_str(&format!("\nUse `create({schema})` to create a new message."));
    }
    if deprecated {
        text.push_str("\n@deprecated");
    }
    block(&text, "")
}

/// `(package shop.v1, syntax proto3)`.
pub(super) fn syntax(file: &File) -> String {
    let syntax = match Syntax::of(&file.syntax, file.edition) {
        Some(edition) if edition.is_edition() => edition.name().to_owned(),
        Some(syntax) => format!("syntax {}", syntax.name()),
        None if file.edition == 9999 => "edition unstable".to_owned(),
        None => "unknown edition".to_owned(),
    };
    if file.package.is_empty() {
        format!("({syntax})")
    } else {
        format!("(package {}, {syntax})", file.package)
    }
}

/// Formats explicitly set features, such as `features.field_presence = IMPLICIT`.
pub(super) fn features(feature_sets: &[Bytes]) -> Vec<String> {
    settings(&feature_sets.concat())
        .into_iter()
        .map(|(name, value)| format!("features.{name} = {value}"))
        .collect()
}

/// Formats an element's explicit features for its `@generated from` comment.
pub(super) fn with_features(feature_sets: &[Bytes]) -> String {
    let options = features(feature_sets);
    let word = if options.len() > 1 { "options" } else { "option" };
    if options.is_empty() {
        String::new()
    } else {
        format!("\n@generated with {word} {}", options.join(", "))
    }
}

/// The field as the .proto declares it. `type_name` is the scalar's, message's, enum's or map's.
pub(super) fn declaration(
    file: &File,
    field: &Field,
    type_name: &str,
    is_map: bool,
    is_extension: bool,
) -> String {
    use super::descriptor::{
        LABEL_OPTIONAL, LABEL_REPEATED, LABEL_REQUIRED, TYPE_BYTES, TYPE_STRING,
    };
    let optional = if file.is_proto2() {
        // An extension is in no oneof, whatever its descriptor says.
        (is_extension || field.real_oneof().is_none()) && field.label == LABEL_OPTIONAL
    } else {
        file.is_proto3() && field.proto3_optional
    };
    let keyword = match field.label {
        LABEL_REPEATED if is_map => "",
        LABEL_REPEATED => "repeated ",
        LABEL_REQUIRED if file.is_proto2() => "required ",
        _ if optional => "optional ",
        _ => "",
    };
    let mut options = Vec::new();
    let of = field.options.as_ref();
    if let Some(packed) = of.and_then(|options| options.packed) {
        options.push(format!("packed = {packed}"));
    }

    if let Some(default) = &field.default {
        let quoted = matches!(field.kind, TYPE_BYTES | TYPE_STRING);
        options.push(if quoted {
            format!("default = \"{}\"", default.replacen('"', "\\\"", 1))
        } else {
            format!("default = {default}")
        });
    }

    if let Some(json_name) = &field.json_name
        && !is_extension
        && *json_name != super::names::camel(&field.name)
    {
        options.push(format!("json_name = \"{json_name}\""));
    }

    if let Some(jstype) = of.and_then(|options| options.jstype) {
        options.push(format!(
            "jstype = {}",
            ["JS_NORMAL", "JS_STRING", "JS_NUMBER"]
                [usize::try_from(jstype).unwrap_or_default().min(2)]
        ));
    }

    if of.is_some_and(|options| options.deprecated.is_some()) {
        options.push("deprecated = true".to_owned());
    }
    options.extend(of.map(|options| features(&options.features)).unwrap_or_default());
    let options =
        if options.is_empty() { String::new() } else { format!(" [{}]", options.join(", ")) };
    format!("{keyword}{type_name} {} = {}{options}", field.name, field.number)
}

/// The enum value as the .proto declares it.
pub(super) fn value_declaration(value: &EnumValue) -> String {
    let deprecated = value.options.as_ref().is_some_and(|options| options.deprecated);
    format!(
        "{} = {}{}",
        value.name,
        value.number,
        if deprecated { " [deprecated = true]" } else { "" }
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_comment_never_becomes_code() {
        assert_eq!(block("a */ b\nc", ""), "/**\n * a *\\/ b\n * c\n */");
    }
}
