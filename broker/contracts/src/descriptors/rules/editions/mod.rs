//! The rules that protoc enforces for files in editions.
//!
//! They apply only to .proto text. Some depend on features that protoc strips from a descriptor
//! set, such as the naming style. This file has the walk and the naming rules; `fields`, `options`
//! and `references` have the others.

mod fields;
mod options;
mod references;

use std::collections::{HashMap, HashSet};

use bytes::Bytes;
use prost::Message as _;

use self::references::References;
use super::{Breach, breach::Findings, part};
use crate::descriptor_proto::{EnumDescriptor, FieldDescriptor, FileDescriptor, MessageDescriptor};
use crate::descriptors::{
    edition_files::EditionFiles,
    error::SchemaError,
    link::join,
    not_a_set,
    schema::{Field, Message, SymbolKind},
};
use crate::editions::{Options, Syntax, own_feature, style::Style};
use crate::raw_fields::{flag, joined};

/// Number of `package` in a file.
const PACKAGE: i32 = 2;

/// Number of the option `java_string_check_utf8` of a file.
const JAVA_STRING_CHECK_UTF8: u32 = 27;

#[derive(Clone, PartialEq, prost::Message)]
struct Services {
    #[prost(message, repeated, tag = "6")]
    service: Vec<Service>,
}

#[derive(Clone, PartialEq, prost::Message)]
struct Service {
    #[prost(string, tag = "1")]
    name: String,
    #[prost(message, repeated, tag = "2")]
    method: Vec<Method>,
    #[prost(bytes = "bytes", repeated, tag = "3")]
    options: Vec<Bytes>,
}

#[derive(Clone, PartialEq, prost::Message)]
struct Method {
    #[prost(string, tag = "1")]
    name: String,
    #[prost(string, tag = "2")]
    input_type: String,
    #[prost(string, tag = "3")]
    output_type: String,
    #[prost(bytes = "bytes", repeated, tag = "4")]
    options: Vec<Bytes>,
}

/// The result of the check. Files are identified by their index.
#[derive(Default)]
pub(crate) struct Report {
    pub(crate) breaches: Vec<Breach>,
    /// Files with a name that is not in the style of edition 2024.
    pub(crate) unstyled: HashSet<usize>,
    /// Files with a local type that another file uses.
    pub(crate) hiding: HashSet<usize>,
}

pub(crate) fn check(files: &EditionFiles) -> Result<Report, SchemaError> {
    let references = References::new(files)?;
    let extensions = files
        .schema
        .messages
        .iter()
        .flat_map(|message| &message.extensions)
        .map(|field| (&*field.name, field))
        .collect();
    let mut report = Report::default();
    for (at, (raw, linked)) in files.raw_files.iter().zip(&files.schema.files).enumerate() {
        let file = FileDescriptor::decode(raw.clone()).map_err(not_a_set)?;
        let services = Services::decode(raw.clone()).map_err(not_a_set)?.service;
        let syntax = linked.syntax;
        let found = Findings::default();
        let mut walk = EditionWalk {
            files,
            references: &references,
            extensions: &extensions,
            report: &mut report,
            at,
            syntax,
            found,
        };
        walk.file(&file, &services);
        let breaches = walk.found.into_breaches(&file.name, raw);
        report.breaches.extend(breaches);
    }
    Ok(report)
}

/// The walk over one file. `styled` is inherited: whether names must follow the style of
/// edition 2024.
struct EditionWalk<'a> {
    files: &'a EditionFiles,
    references: &'a References<'a>,
    /// By full name.
    extensions: &'a HashMap<&'a str, &'a Field>,
    report: &'a mut Report,
    at: usize,
    syntax: Syntax,
    found: Findings,
}

impl EditionWalk<'_> {
    fn file(&mut self, file: &FileDescriptor, services: &[Service]) {
        let styled = self.options(
            part::OPTIONS,
            Options::File,
            &file.options,
            self.syntax == Syntax::Edition2024,
        );
        let options = joined(&file.options);
        if self.syntax.is_edition()
            && own_feature(&options, Options::File, "field_presence") == Some("LEGACY_REQUIRED")
        {
            self.found.add(
                &[part::OPTIONS, 50, 1],
                "a file cannot make all fields required; set `LEGACY_REQUIRED` on each field",
            );
        }

        if self.syntax.is_edition() && flag(&options, JAVA_STRING_CHECK_UTF8) {
            self.found.add(
                &[part::OPTIONS, 27],
                "editions have no `java_string_check_utf8`; use \
                `features.(pb.java).utf8_validation`",
            );
        }

        if !file.package.is_empty() {
            self.name(PACKAGE, &file.package, Style::Lower, styled);
        }
        self.each(part::MESSAGE, &file.message_type, |walk, message| {
            walk.message(&file.package, message, styled)
        });
        self.each(part::ENUM, &file.enum_type, |walk, enumeration| {
            walk.enumeration(enumeration, styled)
        });
        self.each(part::EXTENSION, &file.extension, |walk, extension| {
            walk.extension(&file.package, extension, styled)
        });
        self.each(part::SERVICE, services, |walk, service| {
            let styled = walk.options(3, Options::Service, &service.options, styled);
            walk.name(part::NAME, &service.name, Style::Title, styled);
            walk.each(part::METHOD, &service.method, |walk, method| {
                let styled = walk.options(4, Options::Method, &method.options, styled);
                walk.name(part::NAME, &method.name, Style::Title, styled);
                walk.reference(2, &method.input_type);
                walk.reference(3, &method.output_type);
            });
        });
    }

    fn message(&mut self, scope: &str, message: &MessageDescriptor, styled: bool) {
        let full_name = join(scope, &message.name);
        let schema = &self.files.schema;
        // A map entry is checked with its field.
        let Some(linked) = schema.find_message(&full_name).map(|at| schema.message(at)) else {
            return;
        };

        let styled =
            self.options(part::MESSAGE_OPTIONS, Options::Message, &message.options, styled);
        self.name(part::NAME, &message.name, Style::Title, styled);
        self.each(part::ONEOF, &message.oneof_decl, |walk, oneof| {
            let styled = walk.options(2, Options::Oneof, &oneof.options, styled);
            walk.name(part::NAME, &oneof.name, Style::Lower, styled);
        });
        let oneofs: Vec<bool> = message
            .oneof_decl
            .iter()
            .map(|oneof| is_styled(&joined(&oneof.options), Options::Oneof, styled))
            .collect();
        self.each(
            part::FIELD,
            message.field.iter().zip(&linked.fields),
            |walk, (written, field)| {
                walk.field(
                    written,
                    field,
                    field.oneof.map_or(styled, |oneof| oneofs[oneof as usize]),
                );
            },
        );
        self.each(part::EXTENSION_RANGE, &message.extension_range, |walk, range| {
            walk.options(3, Options::ExtensionRange, &range.options, styled);
        });
        self.each(part::NESTED, &message.nested_type, |walk, nested| {
            walk.nested_export(&full_name, &nested.name, None);
            walk.message(&full_name, nested, styled);
        });
        self.each(part::NESTED_ENUM, &message.enum_type, |walk, enumeration| {
            walk.nested_export(&full_name, &enumeration.name, Some(linked));
            walk.enumeration(enumeration, styled);
        });
        self.each(part::NESTED_EXTENSION, &message.extension, |walk, extension| {
            walk.extension(&full_name, extension, styled)
        });
    }

    fn enumeration(&mut self, enumeration: &EnumDescriptor, styled: bool) {
        let styled = self.options(part::ENUM_OPTIONS, Options::Enum, &enumeration.options, styled);
        self.name(part::NAME, &enumeration.name, Style::Title, styled);
        self.each(part::VALUE, &enumeration.value, |walk, value| {
            let styled = walk.options(3, Options::EnumValue, &value.options, styled);
            walk.name(part::NAME, &value.name, Style::Upper, styled);
        });
    }

    fn extension(&mut self, scope: &str, written: &FieldDescriptor, styled: bool) {
        self.reference(part::EXTENDEE, &written.extendee);
        if let Some(field) = self.extensions.get(join(scope, &written.name).as_str()) {
            self.field(written, field, styled);
        }
    }

    fn field(&mut self, written: &FieldDescriptor, field: &Field, styled: bool) {
        let styled = self.options(part::OPTIONS, Options::Field, &written.options, styled);
        self.name(part::NAME, &written.name, Style::Lower, styled);
        let schema = &self.files.schema;
        let value = fields::entry(schema, field).and_then(|entry| entry.field(2));
        if let Some(name) = fields::type_name(schema, value.unwrap_or(field)) {
            self.reference(part::FIELD_TYPE, name);
        }
        if self.syntax.is_edition() {
            fields::check(&mut self.found, schema, field, self.syntax);
        }
    }

    /// Checks options, and returns whether the names in their scope must follow the naming style.
    fn options(&mut self, place: i32, of: Options, parts: &[Bytes], styled: bool) -> bool {
        if !self.syntax.is_edition() {
            return false;
        }
        let options = joined(parts);
        self.found.enter(&[place]);
        options::check(&mut self.found, self.files, of, &options, self.syntax);
        self.found.leave(1);
        is_styled(&options, of, styled)
    }

    fn name(&mut self, place: i32, name: &str, style: Style, styled: bool) {
        if styled && !style.fits(name) {
            self.report.unstyled.insert(self.at);
            let what = format!(
                "in edition 2024 the name `{name}` must be in {}; rename it, or set \
                 `features.enforce_naming_style = STYLE_LEGACY`",
                style.described()
            );
            self.found.add(&[place], what);
        }
    }

    /// Checks a reference to the message or enum with this full name.
    fn reference(&mut self, place: i32, name: &str) {
        let name = name.trim_start_matches('.');
        let Some(symbol) = self.files.schema.symbols.get(name) else { return };
        let definer = symbol.file as usize;
        if definer == self.at
            || !matches!(symbol.kind, SymbolKind::Message(_) | SymbolKind::Enum(_))
        {
            return;
        }

        let file = &self.files.schema.files[definer].name;
        if !self.references.imports_types(self.at, file) {
            self.found.add(
                &[place],
                format!(
                    "`{name}` is defined in `{file}`, and `import \
                option` brings only options; use `import`"
                ),
            );
        } else if self.references.is_local(definer, name) {
            self.report.hiding.insert(definer);
            self.found.add(
                &[place],
                format!("`{name}` is local to `{file}`; write `export` before it there"),
            );
        }
    }

    /// Checks that a nested type may be exported. For an enum, `namespace` is the enclosing
    /// message.
    fn nested_export(&mut self, scope: &str, name: &str, namespace: Option<&Message>) {
        if !self.references.may_be_nested(self.at, &join(scope, name), namespace) {
            let what = format!(
                "with `default_symbol_visibility = STRICT` a nested type cannot have `export`; \
                 move `{name}` to the top level"
            );
            self.found.add(&[part::NAME], what);
        }
    }

    /// Visits the elements of one repeated descriptor field, and tracks their path.
    fn each<T>(
        &mut self,
        kind: i32,
        parts: impl IntoIterator<Item = T>,
        mut visit: impl FnMut(&mut Self, T),
    ) {
        for (at, part) in (0..).zip(parts) {
            self.found.enter(&[kind, at]);
            visit(self, part);
            self.found.leave(2);
        }
    }
}

fn is_styled(options: &[u8], of: Options, around: bool) -> bool {
    own_feature(options, of, "enforce_naming_style").map_or(around, |style| style != "STYLE_LEGACY")
}
