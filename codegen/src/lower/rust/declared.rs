//! Lists the messages and enums that a file declares.

use prost_types::{DescriptorProto, EnumDescriptorProto, FileDescriptorProto};

use crate::descriptor::qualified;

/// The descriptor of a message or an enum.
pub(super) enum Declared<'f> {
    Message(&'f DescriptorProto),
    Enum(&'f EnumDescriptorProto),
}

/// Returns the file's types with their full names. Includes nested types, but not map entries.
pub(super) fn types(file: &FileDescriptorProto) -> Vec<(String, Declared<'_>)> {
    let mut types = Vec::new();
    let mut scopes = vec![(file.package().to_owned(), &file.message_type, &file.enum_type)];
    while let Some((scope, messages, enums)) = scopes.pop() {
        for message in messages.iter().filter(|message| !is_map_entry(message)) {
            let name = qualified(&scope, message.name());
            scopes.push((name.clone(), &message.nested_type, &message.enum_type));
            types.push((name, Declared::Message(message)));
        }
        types.extend(
            enums.iter().map(|item| (qualified(&scope, item.name()), Declared::Enum(item))),
        );
    }
    types
}

/// Returns whether `message` is the implicit entry type of a map field.
pub(super) fn is_map_entry(message: &DescriptorProto) -> bool {
    message.options.as_ref().is_some_and(|options| options.map_entry())
}
