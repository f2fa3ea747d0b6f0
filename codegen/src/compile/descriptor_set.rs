//! Decodes descriptor sets built by protoc or buf, checks their imports, and adds missing
//! well-known files.
//!
//! A descriptor file can contain anything, so it passes the linker that a broker uses for a new
//! contract. Editions are accepted here and interpreted by later stages. They must not reach
//! `prost_reflect`, which panics on them.

use std::collections::BTreeSet;

use prost::Message;
use prost::bytes::Bytes;
use prost_reflect::DescriptorPool;
use prost_types::field_descriptor_proto::Type;
use prost_types::{FileDescriptorProto, FileDescriptorSet};
use qwerq_contracts::{SchemaError, StoredFiles, breaches, check_size, is_identifier};
use qwerq_proto::printable;

use super::{Breach, CompileError};
use crate::{descriptor::raw_files::RawFiles, diagnostic::Diagnostic};

/// The well-known files that ship with every protobuf compiler.
pub(crate) const BUILT_IN: [&str; 12] = [
    "google/protobuf/any.proto",
    "google/protobuf/api.proto",
    "google/protobuf/compiler/plugin.proto",
    "google/protobuf/descriptor.proto",
    "google/protobuf/duration.proto",
    "google/protobuf/empty.proto",
    "google/protobuf/field_mask.proto",
    "google/protobuf/source_context.proto",
    "google/protobuf/struct.proto",
    "google/protobuf/timestamp.proto",
    "google/protobuf/type.proto",
    "google/protobuf/wrappers.proto",
];

/// The tag that precedes each file in a set: field 1, length-delimited.
pub(super) const FILE_KEY: u8 = 0x0a;

/// A set in which every import is present.
#[derive(Debug)]
pub(super) struct CompleteSet {
    pub(super) raw: Vec<u8>,
    pub(super) files: Vec<FileDescriptorProto>,
    /// Protobuf rule violations that are errors only for new contracts.
    pub(super) breaches: Vec<Breach>,
}

/// Returns whether the bytes decode as a set in which every file has a name. The first byte is not
/// enough to tell, because [`FILE_KEY`] is also a newline.
pub(super) fn is_decodable_set(bytes: &[u8]) -> bool {
    let is_name = |name: &str| !name.is_empty() && !name.contains(char::is_control);
    bytes.first() == Some(&FILE_KEY)
        && FileDescriptorSet::decode(bytes).is_ok_and(|set| {
            !set.file.is_empty() && set.file.iter().all(|file| is_name(file.name()))
        })
}

/// Decodes `bytes` and puts missing well-known files in front. `shown` is the file's path, for
/// errors.
pub(super) fn complete(bytes: &[u8], shown: &str) -> Result<CompleteSet, CompileError> {
    let refuse = |message: String, help: &str| {
        CompileError(Diagnostic::error(message).at(shown, None).help(help))
    };
    let set = FileDescriptorSet::decode(bytes).map_err(|error| {
        refuse(
            format!("this is not a FileDescriptorSet: {error}"),
            "make one with `protoc --include_imports --descriptor_set_out=FILE` or `buf build -o \
             FILE`",
        )
    })?;
    if set.file.is_empty() {
        return Err(refuse(
            "the descriptor set contains no files".to_owned(),
            "check that you passed the right file",
        ));
    }

    let mut missing = missing_imports(&set.file);
    let mut raw = Vec::new();
    let mut files = Vec::new();
    let pool = DescriptorPool::global();
    for name in BUILT_IN {
        if missing.remove(name) {
            let file =
                pool.get_file_by_name(name).expect("prost-reflect carries the well-known files");
            let one = FileDescriptorSet { file: vec![file.file_descriptor_proto().clone()] };
            // A concatenation of two sets is one set: `file` is a repeated field.
            raw.extend(one.encode_to_vec());
            files.extend(one.file);
        }
    }

    if let Some(name) = missing.first() {
        return Err(refuse(
            format!("the import '{name}' is not in the descriptor set"),
            "rebuild the set with its imports: `protoc --include_imports ...`; `buf build` \
             includes them by default",
        ));
    }

    raw.extend_from_slice(bytes);
    files.extend(set.file);
    // Check the raw bytes, which still contain the custom options.
    let raw_files = RawFiles::decode(raw.as_slice()).expect("it has just been decoded").file;
    check_size(&raw_files).map_err(|error| {
        refuse(error.to_string(), "split the files, or leave out what the contract does not need")
    })?;
    let malformed = |what: String| refuse(what, "rebuild the descriptor set with protoc or buf");
    let breaches = breaches(&raw_files).map_err(|error| malformed(error.to_string()))?;
    link(&files).map_err(|error| malformed(error.to_string()))?;
    files.iter().try_for_each(check_names).map_err(malformed)?;

    let breaches = breaches.into_iter().map(|breach| {
        let diagnostic = Diagnostic::error(breach.message).at(breach.file.clone(), breach.place);
        Breach { file: breach.file, diagnostic }
    });
    Ok(CompleteSet { raw, files, breaches: breaches.collect() })
}

/// Links the definitions, without their custom options. Editions are read as proto2, which has the
/// same structure, because `prost-reflect` would otherwise not check them.
fn link(files: &[FileDescriptorProto]) -> Result<(), SchemaError> {
    let definitions = |file: &FileDescriptorProto| {
        let syntax = file.syntax.clone().filter(|syntax| syntax != "editions");
        let file = FileDescriptorProto { syntax, source_code_info: None, ..file.clone() };
        Bytes::from(file.encode_to_vec())
    };
    StoredFiles::link(&files.iter().map(definitions).collect::<Vec<_>>())?.check_pool()
}

/// Checks what the generators need beyond linking: names that can become paths and code, and
/// references that are fully qualified.
fn check_names(file: &FileDescriptorProto) -> Result<(), String> {
    let name = file.name();
    if !is_output_path(name) {
        return Err(format!("{name:?} is not a file name relative to a folder"));
    }

    let unqualified = |what: &str| format!("{name}: the type of `{what}` is not fully qualified");
    for method in file.service.iter().flat_map(|service| &service.method) {
        if !is_identifier(method.name()) {
            return Err(format!("{name}: {:?} is not a valid identifier", method.name()));
        }
        if !method.input_type().starts_with('.') || !method.output_type().starts_with('.') {
            return Err(unqualified(method.name()));
        }
    }

    let mut fields: Vec<_> = file.extension.iter().collect();
    let mut messages: Vec<_> = file.message_type.iter().collect();
    while let Some(message) = messages.pop() {
        fields.extend(message.field.iter().chain(&message.extension));
        messages.extend(&message.nested_type);
    }
    for field in fields {
        let is_named = matches!(field.r#type(), Type::Enum | Type::Group | Type::Message);
        let mut references = field.type_name.iter().chain(&field.extendee);
        if is_named != field.type_name.is_some() || references.any(|it| !it.starts_with('.')) {
            return Err(unqualified(field.name()));
        }
    }
    Ok(())
}

/// Whether an untrusted file name is a portable path that stays inside the output folder.
pub(crate) fn is_output_path(name: &str) -> bool {
    let is_bad = |part: &str| {
        matches!(part, "" | "." | "..")
            || part.contains(|c: char| printable::is_control(c) || "\\:*?\"<>|".contains(c))
    };
    !name.split('/').any(is_bad)
}

fn missing_imports(files: &[FileDescriptorProto]) -> BTreeSet<String> {
    let present: BTreeSet<&str> = files.iter().map(FileDescriptorProto::name).collect();
    let mut missing: BTreeSet<String> = files
        .iter()
        .flat_map(|file| &file.dependency)
        .filter(|name| !present.contains(name.as_str()))
        .cloned()
        .collect();

    // The built-in files that import another one.
    if missing.contains("google/protobuf/api.proto")
        || missing.contains("google/protobuf/type.proto")
    {
        let needed =
            ["any", "source_context", "type"].map(|name| format!("google/protobuf/{name}.proto"));
        missing.extend(needed.into_iter().filter(|name| !present.contains(name.as_str())));
    }

    if missing.contains("google/protobuf/compiler/plugin.proto")
        && !present.contains("google/protobuf/descriptor.proto")
    {
        missing.insert("google/protobuf/descriptor.proto".to_owned());
    }
    missing
}
