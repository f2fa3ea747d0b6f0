//! The rules that protoc enforces but the linker does not need. A file that breaks one is still
//! usable.
//!
//! New contracts must satisfy them. Stored contracts are not checked when they load, so a rule that
//! is added later does not affect them. This file walks the files of a set. `ranges`, `names`,
//! `enums`, `fields`, `extensions` and `options` have the rules, and `breach` locates a violation.
//! `editions` has its own walk, which runs only for .proto text.

mod breach;
pub(crate) mod editions;
mod enums;
mod extensions;
mod fields;
mod names;
mod options;
mod ranges;

use std::collections::{HashMap, HashSet};

use bytes::Bytes;
use prost::Message as _;

pub(crate) use self::breach::OptionLines;
pub use self::breach::{Breach, place};
use self::{breach::Findings, options::Targets};
use super::{
    error::SchemaError,
    link::{join, link},
    not_a_set,
    schema::{Enum, Field, LinkedFiles, Message, SymbolKind},
};
use crate::descriptor_proto::{
    EnumDescriptor, FieldDescriptor, FileDescriptor, MessageDescriptor, ServiceWithMethods,
};
use crate::editions::{Options, Syntax};
use crate::raw_fields::{flag, joined, varint};

/// Field numbers of descriptor.proto, as they appear in the path of a source location.
mod part {
    pub(super) const NAME: i32 = 1;
    pub(super) const DEPENDENCY: i32 = 3;
    pub(super) const MESSAGE: i32 = 4;
    pub(super) const ENUM: i32 = 5;
    pub(super) const SERVICE: i32 = 6;
    pub(super) const EXTENSION: i32 = 7;
    pub(super) const OPTIONS: i32 = 8;

    pub(super) const FIELD: i32 = 2;
    pub(super) const NESTED: i32 = 3;
    pub(super) const NESTED_ENUM: i32 = 4;
    pub(super) const EXTENSION_RANGE: i32 = 5;
    pub(super) const NESTED_EXTENSION: i32 = 6;
    pub(super) const MESSAGE_OPTIONS: i32 = 7;
    pub(super) const ONEOF: i32 = 8;
    pub(super) const RESERVED_RANGE: i32 = 9;
    pub(super) const RESERVED_NAME: i32 = 10;

    pub(super) const FIELD_NUMBER: i32 = 3;
    pub(super) const FIELD_TYPE: i32 = 6;
    pub(super) const EXTENDEE: i32 = 2;
    pub(super) const JSON_NAME: i32 = 10;

    pub(super) const VALUE: i32 = 2;
    pub(super) const ENUM_OPTIONS: i32 = 3;
    pub(super) const ENUM_RESERVED_RANGE: i32 = 4;
    pub(super) const ENUM_RESERVED_NAME: i32 = 5;

    pub(super) const METHOD: i32 = 2;
}

/// The number of the file option `optimize_for`, and its value `LITE_RUNTIME`.
const OPTIMIZE_FOR: u32 = 9;
const LITE_RUNTIME: u64 = 3;

/// The services of a file, which the linker leaves out.
#[derive(Clone, PartialEq, prost::Message)]
struct Services {
    #[prost(message, repeated, tag = "6")]
    service: Vec<ServiceWithMethods>,
}

/// Returns the violations in the raw files of a descriptor set, in file order.
///
/// # Errors
/// Fails if an import is missing, or if a file does not decode.
pub fn breaches(raw_files: &[Bytes]) -> Result<Vec<Breach>, SchemaError> {
    match link(raw_files) {
        Ok(schema) => linked_breaches(raw_files, &schema),
        Err(error) => breach::of_error(raw_files, &error).map(|breach| vec![breach]).ok_or(error),
    }
}

/// Like [`breaches`], for files that are already linked.
pub(crate) fn linked_breaches(
    raw_files: &[Bytes],
    schema: &LinkedFiles,
) -> Result<Vec<Breach>, SchemaError> {
    let all = All {
        targets: Targets::new(schema),
        extensions: schema
            .messages
            .iter()
            .flat_map(|of| {
                of.extensions.iter().map(move |extension| (&*extension.name, (of, extension)))
            })
            .collect(),
        lite_files: schema
            .files
            .iter()
            .filter(|file| is_lite(&file.options))
            .map(|file| &*file.name)
            .collect(),
        schema,
    };
    let mut breaches = Vec::new();
    for (raw, linked) in raw_files.iter().zip(&schema.files) {
        let file = FileDescriptor::decode(raw.clone()).map_err(not_a_set)?;
        let services = Services::decode(raw.clone()).map_err(not_a_set)?.service;
        let mut check = Checker {
            all: &all,
            syntax: linked.syntax,
            is_lite: is_lite(&linked.options),
            found: Findings::default(),
        };
        check.file(&file, &services);
        breaches.extend(check.found.into_breaches(&file.name, raw));
    }
    Ok(breaches)
}

fn is_lite(file_options: &[u8]) -> bool {
    varint(file_options, OPTIMIZE_FOR) == Some(LITE_RUNTIME)
}

/// Lookup tables over all files.
struct All<'a> {
    schema: &'a LinkedFiles,
    targets: Targets,
    /// By full name, with the message that is extended.
    extensions: HashMap<&'a str, (&'a Message, &'a Field)>,
    lite_files: HashSet<&'a str>,
}

/// The walk over one file.
struct Checker<'a> {
    all: &'a All<'a>,
    syntax: Syntax,
    is_lite: bool,
    found: Findings,
}

impl<'a> Checker<'a> {
    fn file(&mut self, file: &FileDescriptor, services: &[ServiceWithMethods]) {
        self.options(&[part::OPTIONS], Options::File, &joined(&file.options));
        self.imports(file);
        self.each(part::MESSAGE, &file.message_type, |check, message| {
            check.message(&file.package, message, &HashSet::new())
        });
        self.each(part::ENUM, &file.enum_type, |check, enumeration| {
            check.enumeration(&file.package, enumeration)
        });
        self.each(part::SERVICE, services, |check, service| {
            check.options(&[3], Options::Service, &joined(&service.options));
            check.each(part::METHOD, &service.method, |check, method| {
                check.options(&[4], Options::Method, &joined(&method.options))
            });
        });
        self.each(part::EXTENSION, &file.extension, |check, extension| {
            check.extension(&file.package, extension)
        });
    }

    fn imports(&mut self, file: &FileDescriptor) {
        if self.is_lite {
            return;
        }
        for (at, import) in (0..).zip(&file.dependency) {
            if self.all.lite_files.contains(import.as_str()) {
                let what = format!(
                    "`{import}` has `optimize_for = LITE_RUNTIME`, so only a file that has it too \
                     can import it"
                );
                self.found.add(&[part::DEPENDENCY, at], what);
            }
        }
    }

    fn message(&mut self, scope: &str, message: &MessageDescriptor, entries: &HashSet<String>) {
        let full_name = join(scope, &message.name);
        let Some(linked) = self.linked(&full_name) else { return };
        self.options(&[part::MESSAGE_OPTIONS], Options::Message, &linked.options);
        fields::map_entry(&mut self.found, linked, entries.contains(&message.name));
        if linked.map_entry {
            // The compiler generated it for a map field, and that field is checked instead.
            return;
        }

        ranges::check_message(&mut self.found, message, self.syntax);
        names::reserved(&mut self.found, message);
        names::in_json(&mut self.found, message, linked, self.all.schema);
        fields::message_set(&mut self.found, message, linked, self.syntax);
        extensions::declarations(&mut self.found, message);
        self.each(part::FIELD, &linked.fields, |check, field| {
            check.options(&[part::OPTIONS], Options::Field, &field.options);
            fields::field(&mut check.found, check.all.schema, field, &full_name, check.syntax);
        });
        self.each(part::ONEOF, &message.oneof_decl, |check, oneof| {
            check.options(&[2], Options::Oneof, &joined(&oneof.options))
        });
        self.each(part::EXTENSION_RANGE, &message.extension_range, |check, range| {
            check.options(&[3], Options::ExtensionRange, &joined(&range.options));
        });
        let entries = fields::entries(message);
        self.each(part::NESTED, &message.nested_type, |check, nested| {
            check.message(&full_name, nested, &entries)
        });
        self.each(part::NESTED_ENUM, &message.enum_type, |check, enumeration| {
            check.enumeration(&full_name, enumeration)
        });
        self.each(part::NESTED_EXTENSION, &message.extension, |check, extension| {
            check.extension(&full_name, extension)
        });
    }

    fn enumeration(&mut self, scope: &str, enumeration: &EnumDescriptor) {
        let Some(linked) = self.linked_enum(&join(scope, &enumeration.name)) else { return };
        self.options(&[part::ENUM_OPTIONS], Options::Enum, &linked.options);
        ranges::check_enum(&mut self.found, enumeration);
        enums::reserved(&mut self.found, enumeration);
        enums::aliases(&mut self.found, enumeration, &linked.options);
        enums::first(&mut self.found, enumeration, linked);
        enums::names(
            &mut self.found,
            enumeration,
            flag(&linked.options, enums::LEGACY_CONFLICTS) && self.syntax == Syntax::Proto2,
        );
        self.each(part::VALUE, &enumeration.value, |check, value| {
            check.options(&[3], Options::EnumValue, &joined(&value.options))
        });
    }

    fn extension(&mut self, scope: &str, extension: &FieldDescriptor) {
        self.options(&[part::OPTIONS], Options::Field, &joined(&extension.options));
        if let Some((extendee, linked)) =
            self.all.extensions.get(join(scope, &extension.name).as_str())
        {
            fields::field(
                &mut self.found,
                self.all.schema,
                linked,
                &extendee.full_name,
                Syntax::Proto2,
            );
            extensions::extension(
                &mut self.found,
                self.all.schema,
                extendee,
                extension,
                linked,
                self.syntax,
            );
            if self.is_lite && !is_lite(&self.all.schema.file(extendee.file).options) {
                self.found.add(
                    &[part::EXTENDEE],
                    "a file with `optimize_for = LITE_RUNTIME` can \
                    extend only messages of such files",
                );
            }
        }
    }

    fn options(&mut self, place: &[i32], of: Options, options: &[u8]) {
        options::check(&mut self.found, place, of, options, &self.all.targets, self.syntax);
    }

    /// Visits the elements of one repeated descriptor field, and tracks their path.
    fn each<T>(&mut self, kind: i32, parts: &[T], mut visit: impl FnMut(&mut Checker<'a>, &T)) {
        for (at, part) in (0..).zip(parts) {
            self.found.enter(&[kind, at]);
            visit(self, part);
            self.found.leave(2);
        }
    }

    fn linked(&self, full_name: &str) -> Option<&'a Message> {
        match self.all.schema.symbols.get(full_name)?.kind {
            SymbolKind::Message(index) => Some(self.all.schema.message(index)),
            _ => None,
        }
    }

    fn linked_enum(&self, full_name: &str) -> Option<&'a Enum> {
        match self.all.schema.symbols.get(full_name)?.kind {
            SymbolKind::Enum(index) => Some(self.all.schema.enumeration(index)),
            _ => None,
        }
    }
}
