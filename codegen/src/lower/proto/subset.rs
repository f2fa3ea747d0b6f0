//! Declares the type that Take returns for a `subset`: a message with only the fields that are read.
//!
//! The fields keep their numbers, so the broker sends the payload unchanged. A field of which only
//! parts are read gets such a type too.

use std::collections::BTreeSet;

use heck::ToUpperCamelCase;
use prost_types::field_descriptor_proto::{Label, Type};
use prost_types::{DescriptorProto, FieldDescriptorProto};
use qwerq_contracts::proto_text::{brackets, type_name};

use super::tree::Tree;
use crate::lower::subset::paths_below;

/// The declaration of a subset.
pub(super) struct Subset {
    pub(super) name: String,
    pub(super) text: String,
    /// The full names of the contract's types that its fields have.
    pub(super) types: BTreeSet<String>,
    /// Whether a field comes from proto2 or an edition. proto3 has no defaults, groups or closed
    /// enums.
    pub(super) needs_edition: bool,
}

impl Subset {
    pub(super) fn new(service: &str, message: &str, reads: &[String], tree: &Tree) -> Subset {
        let name = format!("{service}Subset");
        let paths: Vec<&str> = reads.iter().map(String::as_str).collect();
        let write = |is_edition| {
            let mut writer = Writer::new(tree, &name, is_edition);
            let fields = writer.fields("", message, &paths);
            (fields, writer)
        };
        let (mut fields, mut writer) = write(false);
        if writer.needs_edition {
            (fields, writer) = write(true);
        }

        let Writer { mut nested, types, needs_edition, .. } = writer;
        nested.append(&mut fields);
        let text = block(&format!("message {name}"), nested).join("\n");
        Subset { name, text, types, needs_edition }
    }
}

struct Writer<'a> {
    tree: &'a Tree,
    is_edition: bool,
    needs_edition: bool,
    /// The lines of the types for parts of fields. They all stand directly in the subset, because
    /// Java forbids a class to have the name of one around it.
    nested: Vec<String>,
    names: BTreeSet<String>,
    types: BTreeSet<String>,
}

impl<'a> Writer<'a> {
    fn new(tree: &'a Tree, name: &str, is_edition: bool) -> Writer<'a> {
        Writer {
            tree,
            is_edition,
            needs_edition: false,
            nested: Vec::new(),
            names: [name.to_owned()].into(),
            types: BTreeSet::new(),
        }
    }

    /// Returns the lines that declare the selected fields. `scope` is the path to the message, in
    /// camel case.
    fn fields(&mut self, scope: &str, full_name: &str, paths: &[&str]) -> Vec<String> {
        let Some((file, message)) = self.tree.message(full_name) else { return Vec::new() };
        self.needs_edition |= file.edition || file.proto.syntax() != "proto3";

        let mut lines = Vec::new();
        let mut oneofs = vec![Vec::new(); message.oneof_decl.len()];
        for field in &message.field {
            let below = paths_below(paths, message, field);
            if below.is_empty() {
                continue;
            }
            let line = self.field(scope, field, &below);
            let oneof = field.oneof_index.filter(|_| !field.proto3_optional());
            match oneof.and_then(|at| oneofs.get_mut(usize::try_from(at).ok()?)) {
                Some(members) => members.push(line),
                None => lines.push(line),
            }
        }

        for (oneof, members) in message.oneof_decl.iter().zip(oneofs) {
            if !members.is_empty() {
                lines.extend(block(&format!("oneof {}", oneof.name()), members));
            }
        }
        lines
    }

    fn field(&mut self, scope: &str, field: &FieldDescriptorProto, below: &[&str]) -> String {
        let scope = format!("{scope}{}", field.name().to_upper_camel_case());
        let entry = self.tree.message(field.type_name()).map(|(_, entry)| entry);
        let kind = if let Some([key, value]) = entry.and_then(map_parts) {
            format!("map<{}, {}>", type_name(key), self.element(&scope, value, below))
        } else if field.label() == Label::Repeated {
            format!("repeated {}", self.element(&scope, field, below))
        } else if field.proto3_optional() && !self.is_edition {
            format!("optional {}", self.element(&scope, field, below))
        } else {
            self.element(&scope, field, below)
        };

        let mut options = Vec::new();
        if field.r#type() == Type::Group {
            options.push(("features.message_encoding".to_owned(), "DELIMITED".to_owned()));
        }
        format!("{kind} {} = {}{};", field.name(), field.number(), brackets(field, options))
    }

    /// Returns the type of one value, and declares it if only parts of the value are read.
    fn element(&mut self, scope: &str, field: &FieldDescriptorProto, below: &[&str]) -> String {
        if below.contains(&"") || !matches!(field.r#type(), Type::Message | Type::Group) {
            self.types.extend(field.type_name.clone());
            return type_name(field);
        }

        let mut name = format!("{scope}Subset");
        while name.starts_with(char::is_numeric) || !self.names.insert(name.clone()) {
            name.insert_str(0, "Inner");
        }
        let fields = self.fields(scope, field.type_name(), below);
        self.nested.extend(block(&format!("message {name}"), fields));
        name
    }
}

/// Returns the key and the value, if the message is the entry of a map.
fn map_parts(message: &DescriptorProto) -> Option<&[FieldDescriptorProto; 2]> {
    let is_entry = message.options.as_ref().is_some_and(|options| options.map_entry());
    message.field.first_chunk().filter(|_| is_entry)
}

fn block(head: &str, body: Vec<String>) -> Vec<String> {
    let mut lines = vec![format!("{head} {{")];
    lines.extend(body.into_iter().map(|line| format!("  {line}")));
    lines.push("}".to_owned());
    lines
}
