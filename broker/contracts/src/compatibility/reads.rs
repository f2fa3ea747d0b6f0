//! The fields that a client reads, and the changes that affect them.
//!
//! A client declares field paths, and a path includes all fields below it. Changes are named by
//! their declaration, so the paths are resolved through the types of the client's contract version.

use std::collections::{BTreeMap, HashMap, HashSet};

use super::Version;
use super::change::Change;
use super::field;
use super::oneof;
use super::rule::Rule;
use crate::canonical::default_json_name;
use crate::cel::selection::required_fields;
use crate::descriptors::schema::{Field, FieldType, LinkedFiles, Message};

/// The part of one contract version that a client reads.
#[derive(Debug, Clone, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Reader {
    /// The version that the client was built for.
    pub version: u32,
    /// Whether the client reads replies instead of messages.
    pub replies: bool,
    /// Paths such as `total_cents`, `lines.article` and `[shop.weight]`, or `None` if the client
    /// reads everything.
    pub fields: Option<Vec<String>>,
    /// The filter of the client's group. Empty if the client receives all messages.
    pub filter: String,
    /// Whether the client may read JSON. A generated client names its contract, and never does.
    pub may_use_json: bool,
}

/// A tree of the field paths that a client reads.
#[derive(Debug)]
pub(super) enum Part {
    All,
    Some(BTreeMap<String, Part>),
}

impl Part {
    pub(super) fn of(fields: Option<&[String]>) -> Part {
        let Some(fields) = fields else { return Part::All };
        let mut part = Part::Some(BTreeMap::new());
        for path in fields {
            part.add(&steps(path));
        }
        part
    }

    fn add(&mut self, steps: &[&str]) {
        match (self, steps) {
            (Part::All, _) => {}
            (part, []) => *part = Part::All,
            (Part::Some(parts), [first, rest @ ..]) => {
                parts
                    .entry((*first).to_owned())
                    .or_insert_with(|| Part::Some(BTreeMap::new()))
                    .add(rest);
            }
        }
    }
}

/// Splits a path into names. Dots inside the brackets of an extension name do not split it.
fn steps(path: &str) -> Vec<&str> {
    let mut steps = Vec::new();
    let mut start = 0;
    let mut inside = false;
    for (at, c) in path.char_indices() {
        match c {
            '[' => inside = true,
            ']' => inside = false,
            '.' if !inside => {
                steps.push(&path[start..at]);
                start = at + 1;
            }
            _ => {}
        }
    }
    steps.push(&path[start..]);
    steps
}

/// The declarations that a client reads.
#[derive(Debug, Default)]
pub(super) struct Read {
    /// Maps each full name, as used by `Change`, to whether everything below it is read too.
    declared: HashMap<String, bool>,
    enums: HashSet<String>,
    /// The messages that are read completely.
    whole: HashSet<u32>,
}

impl Read {
    pub(super) fn new(version: &Version, reader: &Reader) -> Read {
        let mut read = Read::default();
        let root = if reader.replies { version.reply } else { Some(version.message) };
        if let Some(root) = root {
            read.message(&version.schema, root, &Part::of(reader.fields.as_deref()));
        }
        read
    }

    /// Returns the declarations that can be set in a message which `filter` selects. A filter that
    /// requires one member of a oneof rules out the others. Returns `None` if anything can be set.
    pub(super) fn selected_by(version: &Version, filter: &str) -> Option<Read> {
        let schema = &version.schema;
        let mut part = Part::Some(BTreeMap::new());
        for path in required_fields(filter)? {
            let mut message = schema.message(version.message);
            for (depth, name) in path.iter().enumerate() {
                let required = message.all_fields().find(|field| field.name == *name)?;
                for other in message.all_fields().filter(|it| it.number != required.number) {
                    if other.oneof.is_none() || other.oneof != required.oneof {
                        part.add(&[&path[..depth], &[other.name.as_str()]].concat());
                    }
                }

                if depth + 1 < path.len() {
                    let FieldType::Message(target) = required.kind else { return None };
                    message = Some(schema.message(target)).filter(|it| !it.map_entry)?;
                }
            }
            part.add(&path);
        }

        let mut read = Read::default();
        read.message(schema, version.message, &part);
        Some(read)
    }

    fn message(&mut self, schema: &LinkedFiles, root: u32, part: &Part) {
        // Types can be recursive, so messages that are read completely go on a work list.
        let mut whole = Vec::new();
        match part {
            Part::Some(parts)
                if parts.keys().all(|name| {
                    schema
                        .message(root)
                        .all_fields()
                        .any(|field| is_called(schema, root, field, name))
                }) =>
            {
                let message = schema.message(root);
                self.declare(message.full_name.clone(), false);
                for (name, below) in parts {
                    for field in
                        message.all_fields().filter(|field| is_called(schema, root, field, name))
                    {
                        self.declare(
                            field::path(schema, message, field),
                            matches!(below, Part::All),
                        );
                        match (value_of(schema, field.kind), below) {
                            (FieldType::Message(target) | FieldType::Group(target), Part::All) => {
                                whole.push(target)
                            }
                            (FieldType::Message(target) | FieldType::Group(target), below) => {
                                self.message(schema, target, below)
                            }
                            (FieldType::Enum(target), _) => {
                                self.enums.insert(schema.enumeration(target).full_name.clone());
                            }
                            _ => {}
                        }
                    }
                }
            }
            // A client that names an unknown field is assumed to read everything.
            _ => whole.push(root),
        }
        while let Some(index) = whole.pop() {
            if self.whole.insert(index) {
                self.whole_message(schema, schema.message(index), &mut whole);
            }
        }
    }

    fn whole_message(&mut self, schema: &LinkedFiles, message: &Message, below: &mut Vec<u32>) {
        self.declare(message.full_name.clone(), true);
        for field in message.all_fields() {
            self.declare(field::path(schema, message, field), true);
            match field.kind {
                FieldType::Message(target) | FieldType::Group(target) => below.push(target),
                FieldType::Enum(target) => {
                    self.enums.insert(schema.enumeration(target).full_name.clone());
                }
                _ => {}
            }
        }
    }

    fn declare(&mut self, name: String, whole: bool) {
        *self.declared.entry(name).or_default() |= whole;
    }

    /// Whether the client reads the field with this path.
    pub(super) fn includes(&self, path: &str) -> bool {
        self.declared.contains_key(path)
    }

    /// Whether the client reads what has changed.
    pub(super) fn notices(&self, change: &Change) -> bool {
        let symbol = change.old_symbol.as_str();
        if let Some(&whole) = self.declared.get(symbol) {
            // A renamed or replaced type is also reported by field. A change to a whole message
            // affects only clients that read all of it.
            let by_parts = matches!(change.rule, Rule::TypeRenamed | Rule::MessageTypeReplaced)
                || change.is_about_message();
            return whole || !by_parts;
        }
        let parent = symbol.rsplit_once('.').map_or("", |(parent, _)| parent);
        self.enums.contains(symbol) || self.enums.contains(parent)
    }
}

/// The value type of a map. Any other type is returned unchanged.
fn value_of(schema: &LinkedFiles, kind: FieldType) -> FieldType {
    match kind {
        FieldType::Message(target) if schema.message(target).map_entry => {
            schema.message(target).field(2).map_or(kind, |value| value.kind)
        }
        _ => kind,
    }
}

/// Whether `name` is the field's name, its JSON (and TypeScript) name, its extension name in
/// brackets, or the name of its oneof.
fn is_called(schema: &LinkedFiles, message: u32, field: &Field, name: &str) -> bool {
    let bare = name.strip_prefix('[').and_then(|name| name.strip_suffix(']')).unwrap_or(name);
    let is_json_name = || match &field.json_name {
        Some(json_name) => json_name == name,
        None => default_json_name(&field.name) == name,
    };
    field.name == bare
        || is_json_name()
        || oneof::containing(schema.message(message), field) == Some(name)
}

/// Whether a path leads to a field.
fn leads(schema: &LinkedFiles, message: u32, steps: &[&str]) -> bool {
    let [first, below @ ..] = steps else { return true };
    schema
        .message(message)
        .all_fields()
        .filter(|field| is_called(schema, message, field, first))
        .any(|field| match value_of(schema, field.kind) {
            FieldType::Message(target) | FieldType::Group(target) => leads(schema, target, below),
            _ => below.is_empty(),
        })
}

impl Version {
    /// The first path that resolves to no field of the message. A client that declares it is
    /// assumed to read everything.
    #[must_use]
    pub fn unknown_field<'a>(&self, paths: &'a [String]) -> Option<&'a str> {
        paths
            .iter()
            .map(String::as_str)
            .find(|path| !leads(&self.schema, self.message, &steps(path)))
    }
}

#[cfg(test)]
mod tests {
    use prost::Message as _;
    use protox::prost_reflect::prost_types::{FileDescriptorProto, FileDescriptorSet};

    use super::*;

    #[test]
    fn paths_accept_proto_json_and_oneof_names() {
        let text = "syntax = \"proto3\";\nmessage M {\n  int64 total_cents = 1;\n  map<string, M> \
            parts = 2;\n  oneof by { M own = 3; }\n}\n";
        let file: FileDescriptorProto =
            protox::file::File::from_source("m.proto", text).expect("it parses").into();
        let version =
            Version::compile(&FileDescriptorSet { file: vec![file] }.encode_to_vec(), "M", None)
                .expect("it compiles");
        for (path, is_known) in [
            ("total_cents", true),
            ("totalCents", true),
            ("parts.totalCents", true),
            ("by", true),
            ("total", false),
            ("total_cents.x", false),
            ("parts.total", false),
            ("", false),
        ] {
            assert_eq!(version.unknown_field(&[path.to_owned()]).is_none(), is_known, "{path:?}");
        }
    }
}
