//! Whole files, for languages whose output embeds each file's descriptor: there a type cannot be
//! left out of its file.
//!
//! This selects the files that supply the merged schema's types, and the files that they reference.
//! Imports needed only for options are skipped, except for predefined rules, which protovalidate
//! looks up at run time. If a file has several versions, the one chosen by `merge` is used.
//!
//! [`super::linked`] differs in that it follows every import, allows one file name in several
//! packages, and leaves descriptors unchanged. Here, file names are unique per program, editions
//! are lowered, and source-retention options are stripped.

use std::collections::{BTreeMap, BTreeSet, HashMap, HashSet};

use prost::{Message, bytes::Bytes};
use prost_types::{DescriptorProto, FieldDescriptorProto, FileDescriptorProto};
use qwerq_proto::printable;

use super::{Model, comments, editions, linked, retention};
use crate::{
    compile::is_built_in,
    contract::Request,
    descriptor::{
        decode::{self, SOURCE_CODE_INFO},
        qualified,
        raw_files::{FileName, RawFiles},
    },
    diagnostic::{Diagnostic, Diagnostics},
    parallel,
};

/// A file with everything in it.
#[derive(Debug, Clone)]
pub(crate) struct WholeFile {
    /// The descriptor, with editions lowered to proto3.
    pub(crate) proto: FileDescriptorProto,
    /// The encoded descriptor in field number order, with custom options but without source
    /// locations or source-retention options.
    pub(crate) descriptor: Vec<u8>,
    /// Whether the file uses an edition.
    pub(crate) edition: bool,
    /// Whether this is a well-known file, provided by the language's protobuf library.
    pub(crate) built_in: bool,
    /// Whether the file is needed only for predefined rules.
    pub(crate) is_for_rules: bool,
}

/// Returns the files sorted by name, reporting conflicts to `diagnostics`.
pub(crate) fn files(
    request: &Request,
    schema: &Model,
    diagnostics: &mut Diagnostics,
) -> Vec<WholeFile> {
    let known = candidates(request);
    let mut files: BTreeMap<String, WholeFile> = BTreeMap::new();
    let chosen = Vec::from_iter(chosen(schema, diagnostics).into_values());
    for file in parallel::map(&chosen, |raws| try_read(&raws[0])) {
        match file {
            Ok(file) => {
                files.insert(file.proto.name().to_owned(), file);
            }
            Err(error) => diagnostics.push(error),
        }
    }

    remove_copies(&mut files);
    let mut defines: HashMap<String, &str> = HashMap::new();
    // If several files define a type, prefer the file chosen by `merge`.
    let (chosen, others): (Vec<_>, Vec<_>) =
        known.iter().partition(|(name, _)| files.contains_key(*name));
    for (name, (file, _)) in chosen.into_iter().chain(others) {
        for_each_type(file, |full_name| {
            defines.entry(full_name).or_insert(name);
        });
    }

    // A queue may carry a well-known type, whose file the schema does not have.
    let carried = schema.contracts.iter().flat_map(|contract| {
        std::iter::once(&contract.message_type)
            .chain(&contract.reply_type)
            .chain(&contract.result_type)
    });
    for name in carried
        .filter_map(|full_name| defines.get(full_name.as_str()))
        .map(|name| (*name).to_owned())
    {
        if !files.contains_key(&name)
            && let Some(file) = known.get(&name).and_then(|(_, raw)| read(raw, diagnostics))
        {
            files.insert(name, file);
        }
    }

    let rule_files = rule_files(&known);
    for is_for_rules in [false, true] {
        let mut open: Vec<String> = files.keys().cloned().collect();
        while let Some(name) = open.pop() {
            let file = &files[&name].proto;
            let rules: Vec<String> = file
                .dependency
                .iter()
                .filter(|import| is_for_rules && rule_files.contains(import))
                .cloned()
                .collect();
            for needed in needs(file, &defines).into_iter().chain(rules) {
                if !files.contains_key(&needed)
                    && let Some(file) =
                        known.get(&needed).and_then(|(_, raw)| read(raw, diagnostics))
                {
                    files.insert(needed.clone(), WholeFile { is_for_rules, ..file });
                    open.push(needed);
                }
            }
        }
    }
    files.into_values().collect()
}

/// Removes each file whose types another file also defines, such as an older copy at another path.
fn remove_copies(files: &mut BTreeMap<String, WholeFile>) {
    for name in Vec::from_iter(files.keys().cloned()) {
        let file = &files[&name].proto;
        let replaces = |other: &WholeFile| {
            other.proto.package() == file.package()
                && other.proto.name() != name
                && linked::holds(&other.proto, file)
        };
        if files.values().any(replaces) {
            files.remove(&name);
        }
    }
}

/// The files that declare predefined rules, or pass such a file on by a public import.
fn rule_files(known: &BTreeMap<String, (FileDescriptorProto, Bytes)>) -> BTreeSet<&String> {
    fn extends_rules(extensions: &[FieldDescriptorProto], messages: &[DescriptorProto]) -> bool {
        extensions.iter().any(|extension| extension.extendee().starts_with(".buf.validate."))
            || messages
                .iter()
                .any(|message| extends_rules(&message.extension, &message.nested_type))
    }
    let mut found: BTreeSet<_> = known
        .iter()
        .filter(|(_, (file, _))| extends_rules(&file.extension, &file.message_type))
        .map(|(name, _)| name)
        .collect();
    let mut open: Vec<&String> = found.iter().copied().collect();
    while let Some(rules) = open.pop() {
        let passers = known
            .iter()
            .filter(|(_, (file, _))| public_imports(file).any(|import| import == rules));
        open.extend(passers.map(|(name, _)| name).filter(|name| found.insert(*name)));
    }
    found
}

fn public_imports(file: &FileDescriptorProto) -> impl Iterator<Item = &String> {
    file.public_dependency
        .iter()
        .filter_map(|at| usize::try_from(*at).ok())
        .filter_map(|at| file.dependency.get(at))
}

/// Every file of every source, the first of a name; what does not decode was reported when the
/// schema was resolved.
fn candidates(request: &Request) -> BTreeMap<String, (FileDescriptorProto, Bytes)> {
    let mut contracts: Vec<_> = request.contracts.iter().collect();
    contracts.sort_by(|a, b| a.queue.cmp(&b.queue));
    let mut seen = HashSet::new();
    let sets = contracts
        .iter()
        .map(|contract| &contract.descriptor_set)
        .chain(request.types.as_ref().map(|types| &types.descriptor_set))
        .filter(|set| seen.insert((set.as_ptr(), set.len())));
    let mut known = BTreeMap::new();
    for raw in sets.filter_map(|set| RawFiles::decode(set.clone()).ok()).flat_map(|set| set.file) {
        // Most contracts hold files that others have brought already.
        let is_known =
            FileName::decode(raw.clone()).is_ok_and(|file| known.contains_key(&file.name));
        if !is_known && let Ok(file) = decode::definitions(&raw) {
            known.insert(file.name().to_owned(), (file, raw));
        }
    }
    known
}

/// For each file of the schema the text that its types were chosen from.
fn chosen(schema: &Model, diagnostics: &mut Diagnostics) -> BTreeMap<String, Vec<Bytes>> {
    let mut chosen: BTreeMap<String, Vec<Bytes>> = BTreeMap::new();
    for file in &schema.files {
        let raws = chosen.entry(file.proto.name().to_owned()).or_default();
        if !raws.iter().any(|raw| without_locations(raw) == without_locations(&file.raw)) {
            raws.push(file.raw.clone());
        }
    }

    for (name, raws) in &chosen {
        if raws.len() > 1 {
            diagnostics.push(
                Diagnostic::error("the contracts use types from different versions of this file")
                    .at(name.clone(), None)
                    .help("register the contracts again from a single version of the file"),
            );
        }
    }
    chosen
}

/// Decodes a previously validated file, reporting problems to `diagnostics`.
pub(crate) fn read(raw: &Bytes, diagnostics: &mut Diagnostics) -> Option<WholeFile> {
    try_read(raw).map_err(|error| diagnostics.push(error)).ok()
}

fn try_read(raw: &Bytes) -> Result<WholeFile, Diagnostic> {
    let mut proto = decode::with_comments(raw).map_err(|error| {
        let name = FileName::decode(raw.clone()).unwrap_or_default().name;
        Diagnostic::error(format!("the descriptor does not decode: {error}")).at(name, None)
    })?;
    if proto.name().contains(printable::is_control) {
        let what = format!("{:?} cannot be a path in the output folder", proto.name());
        return Err(Diagnostic::error(what)
            .help("register the contract again with file names that have no control characters"));
    }

    comments::clean(proto.source_code_info.as_mut());
    let built_in = is_built_in(proto.name());
    let edition = proto.syntax() == "editions";
    if !built_in && let Err(what) = editions::lower(&mut proto, raw) {
        return Err(Diagnostic::error(what).at(proto.name(), None));
    }

    Ok(WholeFile {
        descriptor: retention::strip(&without_locations(raw)),
        proto,
        edition,
        built_in,
        is_for_rules: false,
    })
}

/// The files of all types that `file` refers to, and its public imports.
fn needs(file: &FileDescriptorProto, defines: &HashMap<String, &str>) -> BTreeSet<String> {
    let mut needed = BTreeSet::new();
    for_each_reference_of(file, |name| {
        needed.extend(defines.get(name.trim_start_matches('.')).map(|file| (*file).to_owned()))
    });
    needed.extend(public_imports(file).cloned());
    needed
}

/// Whether a field, an extension or an rpc of `file` names a type of that package.
pub(super) fn refers_to_package(file: &FileDescriptorProto, package: &str) -> bool {
    let prefix = format!(".{package}.");
    let mut refers = false;
    for_each_reference_of(file, |name| refers |= name.starts_with(&prefix));
    refers
}

fn for_each_reference_of(file: &FileDescriptorProto, mut refer: impl FnMut(&str)) {
    for message in &file.message_type {
        for_each_reference(message, &mut refer);
    }
    for extension in &file.extension {
        refer_field(extension, &mut refer);
    }
    for method in file.service.iter().flat_map(|service| &service.method) {
        refer(method.input_type());
        refer(method.output_type());
    }
}

fn for_each_reference(message: &DescriptorProto, refer: &mut impl FnMut(&str)) {
    for field in message.field.iter().chain(&message.extension) {
        refer_field(field, refer);
    }
    for nested in &message.nested_type {
        for_each_reference(nested, refer);
    }
}

fn refer_field(field: &FieldDescriptorProto, refer: &mut impl FnMut(&str)) {
    for name in [&field.type_name, &field.extendee].into_iter().flatten() {
        refer(name);
    }
}

/// The full names of all messages and enums of a file, nested ones included.
pub(crate) fn for_each_type(file: &FileDescriptorProto, mut each: impl FnMut(String)) {
    fn nested(scope: &str, message: &DescriptorProto, each: &mut impl FnMut(String)) {
        let name = qualified(scope, message.name());
        for inner in &message.nested_type {
            nested(&name, inner, each);
        }
        for inner in &message.enum_type {
            each(qualified(&name, inner.name()));
        }
        each(name);
    }
    for message in &file.message_type {
        nested(file.package(), message, &mut each);
    }
    for enumeration in &file.enum_type {
        each(qualified(file.package(), enumeration.name()));
    }
}

/// The file without `source_code_info`, its fields in the order of their numbers, as every protobuf
/// library writes them.
fn without_locations(raw: &[u8]) -> Vec<u8> {
    let mut fields: Vec<(u32, &[u8])> = Vec::new();
    let mut rest = raw;
    while !rest.is_empty() {
        let before = rest;
        let (number, wire_type) =
            prost::encoding::decode_key(&mut rest).expect("the file was decoded before");
        let context = prost::encoding::DecodeContext::default();
        prost::encoding::skip_field(wire_type, number, &mut rest, context)
            .expect("the file was decoded before");
        fields.push((number, &before[..before.len() - rest.len()]));
    }
    fields.retain(|(number, _)| *number != SOURCE_CODE_INFO);
    fields.sort_by_key(|(number, _)| *number);
    fields.into_iter().flat_map(|(_, bytes)| bytes.iter().copied()).collect()
}
