//! Links parsed files into a descriptor set.
//!
//! `prost-reflect` resolves names and options. Source locations and public imports take it
//! quadratic or exponential time, so they are removed first and restored afterwards. It does not
//! support editions, so those files are passed as proto2.

use std::{collections::HashSet, sync::LazyLock};

use prost::Message;
use prost::bytes::Bytes;
use prost_reflect::{DescriptorError, DescriptorPool};
use prost_types::{DescriptorProto, FileDescriptorProto, SourceCodeInfo};
use qwerq_contracts::bundled::{DESCRIPTOR, needs_newer_descriptor, newer_descriptor};
use qwerq_contracts::{
    Breach, EditionFiles, SchemaError, breaches, check_size, needed_imports, place,
    with_distinct_names, with_names_of, with_sorted_options,
};

use super::edition::Edition;
use super::mistake::SourceError;
use super::option_places::OptionPlaces;
use super::parse::ParsedFile;
use crate::descriptor::raw_files::FileName;

/// A file whose definitions stay bytes, custom options included.
#[derive(Clone, PartialEq, Message)]
struct RawFile {
    #[prost(string, optional, tag = "1")]
    name: Option<String>,
    #[prost(string, optional, tag = "2")]
    package: Option<String>,
    #[prost(string, repeated, tag = "3")]
    dependency: Vec<String>,
    #[prost(bytes = "bytes", repeated, tag = "4")]
    message_type: Vec<Bytes>,
    #[prost(bytes = "bytes", repeated, tag = "5")]
    enum_type: Vec<Bytes>,
    #[prost(bytes = "bytes", repeated, tag = "6")]
    service: Vec<Bytes>,
    #[prost(bytes = "bytes", repeated, tag = "7")]
    extension: Vec<Bytes>,
    #[prost(bytes = "bytes", optional, tag = "8")]
    options: Option<Bytes>,
    #[prost(message, optional, tag = "9")]
    source_code_info: Option<SourceCodeInfo>,
    #[prost(int32, repeated, packed = "false", tag = "10")]
    public_dependency: Vec<i32>,
    #[prost(int32, repeated, packed = "false", tag = "11")]
    weak_dependency: Vec<i32>,
    #[prost(string, optional, tag = "12")]
    syntax: Option<String>,
    #[prost(int32, optional, tag = "14")]
    edition: Option<i32>,
    #[prost(string, repeated, tag = "15")]
    option_dependency: Vec<String>,
}

/// The result of linking.
pub(super) struct Linked {
    /// The encoded FileDescriptorProtos, imports first.
    pub(super) files: Vec<Bytes>,
    /// Protobuf rule violations that are errors only for new contracts.
    pub(super) breaches: Vec<Breach>,
}

/// Links the files. Each must come after its imports.
pub(super) fn link(parsed: Vec<ParsedFile>) -> Result<Linked, SourceError> {
    let (mut files, editions): (Vec<_>, Vec<_>) =
        parsed.into_iter().map(|file| (file.proto, file.edition)).unzip();
    let has_features = files.iter().any(needs_newer_descriptor);
    let is_replaced = |file: &FileDescriptorProto| has_features && file.name() == DESCRIPTOR;
    for (file, edition) in files.iter_mut().zip(&editions) {
        if is_replaced(file) {
            *file = FileDescriptorProto::decode(newer_descriptor()).expect("protoc made it");
        } else if edition.is_some() {
            // The library gets it as proto2.
            file.syntax = None;
        }
    }

    let places: Vec<Option<SourceCodeInfo>> =
        files.iter_mut().map(|file| file.source_code_info.take()).collect();
    let raw: Vec<Bytes> = files.iter().map(|file| file.encode_to_vec().into()).collect();
    check_size(&raw).map_err(too_much)?;
    let needed = needed_imports(&raw).map_err(too_much)?;
    let apart: Vec<Option<Bytes>> = raw.iter().map(with_distinct_names).collect();
    let mut pool = if has_features { pool_with_features() } else { DescriptorPool::new() };
    for (at, file) in files.iter().enumerate().filter(|(_, file)| !is_replaced(file)) {
        let mut file = match &apart[at] {
            Some(apart) => FileDescriptorProto::decode(apart.clone()).expect("it is a file still"),
            None => file.clone(),
        };
        if let Some(needed) = &needed {
            file.public_dependency.clear();
            file.dependency.extend_from_slice(&needed[at]);
        }
        pool.add_file_descriptor_proto(file)
            .map_err(|error| refused(&error, &files[at], places[at].as_ref()))?;
    }

    let linked = files.into_iter().zip(places).enumerate().map(|(at, (file, places))| {
        if is_replaced(&file) {
            return newer_descriptor();
        }
        let linked =
            Bytes::from(pool.get_file_by_name(file.name()).expect("it was added").encode_to_vec());
        let linked = if apart[at].is_some() { with_names_of(&linked, &raw[at]) } else { linked };
        let linked = RawFile::decode(linked).expect("the library's own output decodes");
        let places = places.map(|places| OptionPlaces::new(&pool, &file).resolved(places));
        let FileDescriptorProto { dependency, public_dependency, .. } = file;
        let mut linked =
            RawFile { dependency, public_dependency, source_code_info: places, ..linked };
        if let Some(edition) = &editions[at] {
            (linked.syntax, linked.edition) =
                (Some("editions".to_owned()), Some(edition.syntax.edition()));
            linked.option_dependency = edition
                .take_option_imports(&mut linked.dependency, linked.source_code_info.as_mut());
            edition.add_visibility(&mut linked.message_type, &mut linked.enum_type);
        }
        Bytes::from(linked.encode_to_vec())
    });
    let mut linked: Vec<Bytes> = linked.collect();
    let breaches = breaches(&linked).map_err(too_much)?;
    if editions.iter().any(Option::is_some) {
        linked = with_editions(&linked, &editions, &breaches)?;
    }

    // Only a set with descriptor.proto can have custom options.
    if pool.get_file_by_name(DESCRIPTOR).is_some() {
        linked = with_sorted_options(linked);
    }
    Ok(Linked { files: linked, breaches })
}

/// A pool that knows all features. Without a `descriptor.proto` the library would read options by
/// its own, older one.
fn pool_with_features() -> DescriptorPool {
    static POOL: LazyLock<DescriptorPool> = LazyLock::new(|| {
        let mut pool = DescriptorPool::new();
        pool.decode_file_descriptor_proto(newer_descriptor()).expect("protoc made it");
        pool
    });
    POOL.clone()
}

/// Checks the edition rules and encodes options as protoc does. In an edition file, each of
/// `breaches` is an error, because no release ever accepted one.
fn with_editions(
    linked: &[Bytes],
    editions: &[Option<Edition>],
    breaches: &[Breach],
) -> Result<Vec<Bytes>, SourceError> {
    let name = |raw: &Bytes| {
        FileName::decode(raw.clone()).expect("the compiler's own output decodes").name
    };
    let in_editions: HashSet<String> = linked
        .iter()
        .zip(editions)
        .filter(|(_, edition)| edition.is_some())
        .map(|(raw, _)| name(raw))
        .collect();
    if let Some(breach) = breaches.iter().find(|breach| in_editions.contains(&breach.file)) {
        return Err(SourceError::of_breach(breach));
    }

    let files = EditionFiles::link(linked).map_err(|error| {
        breaches.first().map_or_else(|| too_much(error), SourceError::of_breach)
    })?;
    if let Some(breach) = files.breaches().map_err(too_much)?.first() {
        return Err(SourceError::of_breach(breach));
    }

    // proto2 and proto3 files keep source-retention options, which are part of their fingerprints.
    let strips = editions
        .iter()
        .map(|edition| edition.as_ref().is_some_and(|edition| !edition.retains_options));
    Ok(strips.enumerate().map(|(at, strip)| files.encoded(at, strip)).collect())
}

fn refused(
    error: &DescriptorError,
    file: &FileDescriptorProto,
    places: Option<&SourceCodeInfo>,
) -> SourceError {
    let place = error.path().and_then(|path| place(places?, &written_path(file, path)));
    SourceError::in_file(file.name(), place, error.to_string())
}

/// Maps a descriptor path to one that exists in the source. A synthetic map entry maps to its
/// field.
fn written_path(file: &FileDescriptorProto, path: &[i32]) -> Vec<i32> {
    let item = |at: i32| usize::try_from(at).unwrap_or(usize::MAX);
    let mut messages = &file.message_type;
    let mut around: Option<&DescriptorProto> = None;
    for (depth, step) in path.chunks(2).enumerate() {
        let (([4, at], 0) | ([3, at], 1..)) = (step, depth) else { break };
        let Some(message) = messages.get(item(*at)) else { break };
        if let Some(around) =
            around.filter(|_| message.options.as_ref().is_some_and(|options| options.map_entry()))
            && let Some((field, _)) =
                (0..).zip(&around.field).find(|(_, field)| field.type_name == message.name)
        {
            return [&path[..2 * depth], &[2, field]].concat();
        }
        (around, messages) = (Some(message), &message.nested_type);
    }
    path.to_vec()
}

fn too_much(error: SchemaError) -> SourceError {
    match error {
        SchemaError::LimitExceeded { file, what, max } => {
            SourceError::in_file(&file, None, format!("{what}; the limit is {max}"))
        }
        other => SourceError::Diagnostic(crate::diagnostic::Diagnostic::error(other.to_string())),
    }
}
