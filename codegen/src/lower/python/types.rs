//! Every message and enum by its full name: in which file it is, and what Python calls it there.

use std::collections::HashMap;

use prost_types::{DescriptorProto, EnumDescriptorProto, FileDescriptorProto};

use super::{
    files::{Files, Origin},
    names::is_keyword,
};
use crate::descriptor::qualified;

/// Built-in message attributes, which nested types must not shadow.
pub(super) const MESSAGE_MEMBERS: [&str; 22] = [
    "ByteSize",
    "Clear",
    "ClearExtension",
    "ClearField",
    "CopyFrom",
    "DESCRIPTOR",
    "DiscardUnknownFields",
    "Extensions",
    "FindInitializationErrors",
    "FromString",
    "HasExtension",
    "HasField",
    "IsInitialized",
    "ListFields",
    "MergeFrom",
    "MergeFromString",
    "ParseFromString",
    "SerializePartialToString",
    "SerializeToString",
    "SetInParent",
    "UnknownFields",
    "WhichOneof",
];

/// A message or an enum.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Type {
    /// Its file's place in [`Files::all`].
    pub(super) file: usize,
    /// The path within the module, such as `Order.Line`.
    pub(super) path: String,
    /// A lookup expression, if the name cannot be used in Python. Such types are declared at module
    /// level.
    pub(super) lookup: Option<String>,
}

/// All types of all files.
pub(super) struct Types(HashMap<String, Type>);

impl Types {
    pub(super) fn new(files: &Files) -> Types {
        let mut types = Types(HashMap::new());
        for (at, file) in files.all.iter().enumerate() {
            let package = file.proto.package();
            types.enter(at, package, None, &file.proto.message_type, &file.proto.enum_type);
        }
        types
    }

    /// Looks up a type by full name, ignoring a leading dot.
    pub(super) fn get(&self, full_name: &str) -> Option<&Type> {
        self.0.get(full_name.trim_start_matches('.'))
    }

    /// Returns whether a type comes from existing code, through `files`.
    pub(super) fn is_mapped(&self, files: &Files, full_name: &str) -> bool {
        self.get(full_name).is_some_and(|of| files.all[of.file].origin == Origin::Mapped)
    }

    /// Returns the descriptors of a message and of its file.
    pub(super) fn message<'f>(
        &self,
        files: &'f Files,
        full_name: &str,
    ) -> Option<(&'f FileDescriptorProto, &'f DescriptorProto)> {
        let file = &files.all[self.get(full_name)?.file].proto;
        let path = full_name.trim_start_matches('.').strip_prefix(file.package())?;
        let mut found: Option<&DescriptorProto> = None;
        for name in path.trim_start_matches('.').split('.') {
            let scope = found.map_or(&file.message_type, |outer| &outer.nested_type);
            found = Some(scope.iter().find(|message| message.name() == name)?);
        }
        Some((file, found?))
    }

    /// Returns a file's renamed types and their lookup expressions, outermost first.
    pub(super) fn renamed_types(&self, file: usize) -> impl Iterator<Item = (&str, &str)> {
        let mut found: Vec<(&str, &str)> = self
            .0
            .values()
            .filter(|of| of.file == file)
            .filter_map(|of| Some((of.path.as_str(), of.lookup.as_deref()?)))
            .collect();
        found.sort_by_key(|(path, _)| (path.len(), *path));
        found.into_iter()
    }

    fn enter(
        &mut self,
        file: usize,
        scope: &str,
        parent: Option<&Type>,
        messages: &[DescriptorProto],
        enums: &[EnumDescriptorProto],
    ) {
        for enumeration in enums {
            self.0.insert(
                qualified(scope, enumeration.name()),
                place(file, parent, enumeration.name()),
            );
        }
        for message in messages {
            let full_name = qualified(scope, message.name());
            let place = place(file, parent, message.name());
            self.enter(file, &full_name, Some(&place), &message.nested_type, &message.enum_type);
            self.0.insert(full_name, place);
        }
    }
}

fn place(file: usize, parent: Option<&Type>, name: &str) -> Type {
    let (path, lookup) = match parent {
        None if is_keyword(name) => (format!("{name}_"), Some(format!("_globals[\"{name}\"]"))),
        None => (name.to_owned(), None),
        Some(parent) if is_keyword(name) || MESSAGE_MEMBERS.contains(&name) => (
            format!("{}_{name}_", parent.path.replace('.', "_")),
            Some(format!("_getattr({}, \"{name}\")", parent.path)),
        ),
        Some(parent) => (format!("{}.{name}", parent.path), None),
    };
    Type { file, path, lookup }
}
