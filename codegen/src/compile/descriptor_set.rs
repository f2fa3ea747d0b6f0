//! Decodes descriptor sets built by protoc or buf, checks their imports, and adds missing
//! well-known files.
//!
//! Editions are accepted here and interpreted by later stages. They must not reach `prost_reflect`,
//! which panics on them.

use std::collections::BTreeSet;

use prost::Message;
use prost::bytes::Bytes;
use prost_reflect::DescriptorPool;
use prost_types::{FileDescriptorProto, FileDescriptorSet};
use qwerq_contracts::{breaches, check_size};

use super::{Breach, CompileError, soundness};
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

    for file in &set.file {
        if !matches!(file.syntax.as_deref(), None | Some("" | "proto2" | "proto3" | "editions")) {
            return Err(refuse(
                format!("{}: unknown syntax {:?}", file.name(), file.syntax()),
                "proto2, proto3 and editions are supported; a newer qwer-q may support more",
            ));
        }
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
    let raw_files: Vec<Bytes> = files.iter().map(|file| file.encode_to_vec().into()).collect();
    check_size(&raw_files).map_err(|error| {
        refuse(error.to_string(), "split the files, or leave out what the contract does not need")
    })?;
    soundness::check(&files).map_err(|what| {
        refuse(what, "the descriptors are malformed; rebuild the set with protoc or buf")
    })?;

    // Check the raw bytes, which still contain the custom options.
    let own = RawFiles::decode(raw.as_slice()).expect("it has just been decoded").file;
    // There are no rules to check for an unknown edition.
    let breaches = breaches(&own).unwrap_or_default();
    let breaches = breaches.into_iter().map(|breach| {
        let diagnostic = Diagnostic::error(breach.message).at(breach.file.clone(), breach.place);
        Breach { file: breach.file, diagnostic }
    });
    Ok(CompleteSet { raw, files, breaches: breaches.collect() })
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
