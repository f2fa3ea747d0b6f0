//! [`UsedTypes`]: the part of a contract's files that its service needs.
//!
//! One file may have the types of a thousand queues. Copying it whole for each service would take
//! quadratic time.

use std::collections::BTreeMap;

use prost_reflect::{EnumDescriptor, FileDescriptor, Kind, MessageDescriptor};
use prost_types::FileDescriptorProto;

/// Top-level messages and enums by their full names. They refer only to each other, to the types
/// nested in them, and to well-known types.
#[derive(Default)]
pub(super) struct UsedTypes {
    messages: BTreeMap<String, MessageDescriptor>,
    enums: BTreeMap<String, EnumDescriptor>,
}

impl UsedTypes {
    /// Finds the types that `roots` reach. It does not enter the files that are well known.
    pub(super) fn of(
        roots: impl Iterator<Item = MessageDescriptor>,
        is_well_known: impl Fn(&FileDescriptor) -> bool,
    ) -> UsedTypes {
        let mut used = UsedTypes::default();
        let mut open: Vec<Kind> = roots.map(Kind::Message).collect();
        while let Some(kind) = open.pop() {
            match kind {
                Kind::Message(message) if let Some(parent) = message.parent_message() => {
                    open.push(Kind::Message(parent));
                }
                Kind::Enum(enumeration) if let Some(parent) = enumeration.parent_message() => {
                    open.push(Kind::Message(parent));
                }
                Kind::Message(message) if !is_well_known(&message.parent_file()) => {
                    let name = message.full_name().to_owned();
                    if used.messages.insert(name, message.clone()).is_none() {
                        add_references(&message, &mut open);
                    }
                }
                Kind::Enum(enumeration) => {
                    used.enums.insert(enumeration.full_name().to_owned(), enumeration);
                }
                _ => {}
            }
        }
        used
    }

    /// Returns a file with only the used types and their extensions. It has no services or source
    /// locations.
    pub(super) fn in_file(&self, file: &FileDescriptor) -> FileDescriptorProto {
        let whole = file.file_descriptor_proto();
        let messages = self.messages.values().filter(|it| it.parent_file() == *file);
        let enums = self.enums.values().filter(|it| it.parent_file() == *file);
        let extensions = file.extensions().filter(|it| self.has(&it.containing_message()));
        FileDescriptorProto {
            name: whole.name.clone(),
            package: whole.package.clone(),
            dependency: whole.dependency.clone(),
            public_dependency: whole.public_dependency.clone(),
            weak_dependency: whole.weak_dependency.clone(),
            message_type: messages.map(|it| it.descriptor_proto().clone()).collect(),
            enum_type: enums.map(|it| it.enum_descriptor_proto().clone()).collect(),
            service: Vec::new(),
            extension: extensions.map(|it| it.field_descriptor_proto().clone()).collect(),
            options: whole.options.clone(),
            source_code_info: None,
            syntax: whole.syntax.clone(),
        }
    }

    fn has(&self, message: &MessageDescriptor) -> bool {
        match message.parent_message() {
            Some(parent) => self.has(&parent),
            None => self.messages.contains_key(message.full_name()),
        }
    }
}

/// Adds the types that a message, its extensions and its nested declarations refer to.
fn add_references(message: &MessageDescriptor, open: &mut Vec<Kind>) {
    open.extend(message.fields().map(|field| field.kind()));
    for extension in message.extensions().chain(message.child_extensions()) {
        open.push(extension.kind());
        open.push(Kind::Message(extension.containing_message()));
        open.extend(extension.parent_message().map(Kind::Message));
    }
    for nested in message.child_messages() {
        add_references(&nested, open);
    }
}
