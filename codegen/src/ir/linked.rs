//! Links complete files with their transitive imports, for languages that resolve descriptor
//! imports at run time. Only the bundled `validate.proto` is omitted, when nothing but options
//! needs it.
//!
//! If `reconcile` has left several versions of a file, the superset is used, and it is an error if
//! there is none. Files with the same name in different packages get different paths. Conflicts
//! between individual types are reported by `merge`.

use std::collections::{BTreeMap, BTreeSet, HashMap};

use prost::bytes::Bytes;
use prost_types::FileDescriptorProto;
use qwerq_contracts::bundled;

use super::{
    Model,
    merge::{self, Source},
    whole,
};
use crate::{
    compile::{is_built_in, is_output_path},
    contract::Request,
    descriptor::raw_files::is_same,
    diagnostic::{Diagnostic, Diagnostics},
    file_paths::FileKey,
};

/// All files that a run needs, well-known ones included.
#[derive(Debug, Default)]
pub(crate) struct Linked {
    /// Sorted by path.
    pub(crate) files: Vec<LinkedFile>,
    /// For each contract, by queue: the files that define its message, and its reply or result.
    pub(crate) contracts: BTreeMap<String, ContractFiles>,
}

/// Indices into [`Linked::files`].
#[derive(Debug, Clone, Copy)]
pub(crate) struct ContractFiles {
    pub(crate) message: usize,
    pub(crate) reply: Option<usize>,
    pub(crate) result: Option<usize>,
}

/// One .proto file.
#[derive(Debug)]
pub(crate) struct LinkedFile {
    /// The file's import name.
    pub(crate) name: String,
    /// Where its output goes: the name without `.proto`, changed where another package has a file
    /// of that name.
    pub(crate) path: String,
    /// The FileDescriptorProto as it was compiled.
    pub(crate) raw: Bytes,
    /// The imported files in source order, as indices into [`Linked::files`].
    pub(crate) imports: Vec<usize>,
}

/// The source whose version of a file is used.
#[derive(Clone, Copy)]
struct Chosen {
    source: usize,
    file: usize,
}

impl Linked {
    /// Finds every file that the request's contracts and types need.
    ///
    /// # Errors
    /// Returns `None` after reporting an error to `diagnostics`.
    pub(crate) fn resolve(
        request: &Request,
        schema: &Model,
        diagnostics: &mut Diagnostics,
    ) -> Option<Linked> {
        let (sources, roots) = merge::sources(request, diagnostics);
        let mut chosen: BTreeMap<FileKey, Chosen> = BTreeMap::new();
        for (source_at, (source, roots)) in sources.iter().zip(&roots).enumerate() {
            for file in closure(source, roots) {
                check_path(source, file, diagnostics);
                choose(&sources, &mut chosen, Chosen { source: source_at, file }, diagnostics);
            }
        }

        if diagnostics.has_errors() {
            return None;
        }
        let positions: HashMap<&FileKey, usize> =
            chosen.keys().enumerate().map(|(at, key)| (key, at)).collect();
        let at = |source: &Source, file: usize| positions[&FileKey::of(&source.files[file].0)];
        let paths = schema.settings.file_paths.for_files(chosen.keys().cloned().collect());
        let files = chosen.iter().map(|(key, chosen)| {
            let source = &sources[chosen.source];
            let (proto, raw) = &source.files[chosen.file];
            let imports = imports(source, chosen.file).map(|file| at(source, file));
            LinkedFile {
                name: proto.name().to_owned(),
                path: paths.path(key),
                raw: raw.clone(),
                imports: imports.collect(),
            }
        });
        let files = files.collect();
        let contracts = request.contracts.iter().map(|contract| {
            let source = sources
                .iter()
                .find(|source| source.queue.as_deref() == Some(&contract.queue))
                .expect("every contract is a source");
            let of = |name: &String| {
                at(
                    source,
                    source.file_of_message(name).expect("looked up when the schema was resolved"),
                )
            };
            let reply = contract.reply_type.as_ref().map(of);
            let result = contract.result_type.as_ref().map(of);
            (
                contract.queue.clone(),
                ContractFiles { message: of(&contract.message_type), reply, result },
            )
        });
        Some(Linked { files, contracts: contracts.collect() })
    }
}

/// Returns a file's imports. The bundled `validate.proto` is omitted unless the file uses its
/// types, because protovalidate decodes the rules with its own copy.
fn imports(source: &Source, file: usize) -> impl Iterator<Item = usize> {
    let importer = &source.files[file].0;
    let is_needed = move |import: &usize| {
        let import = &source.files[*import].0;
        let is_validate = import.name() == bundled::VALIDATE && bundled::is_bundled(import);
        !is_validate
            || !importer.public_dependency.is_empty()
            || whole::refers_to_package(importer, import.package())
    };
    importer
        .dependency
        .iter()
        .filter_map(|name| source.by_name.get(name).copied())
        .filter(is_needed)
}

/// The roots and all that they import, in no order that matters.
fn closure(source: &Source, roots: &BTreeSet<usize>) -> BTreeSet<usize> {
    let mut reached = BTreeSet::new();
    let mut open: Vec<usize> = roots.iter().copied().collect();
    while let Some(file) = open.pop() {
        if reached.insert(file) {
            open.extend(imports(source, file));
        }
    }
    reached
}

/// Validates an untrusted file name, which will be used as an output path.
fn check_path(source: &Source, file: usize, diagnostics: &mut Diagnostics) {
    let name = source.files[file].0.name();
    if !is_output_path(name) {
        diagnostics.push(
            Diagnostic::error(format!(
                "{}: {name:?} cannot be a path in the output folder",
                source.label
            ))
            .help("register the contract again with file names relative to an include folder"),
        );
    }
}

fn choose(
    sources: &[Source],
    chosen: &mut BTreeMap<FileKey, Chosen>,
    candidate: Chosen,
    diagnostics: &mut Diagnostics,
) {
    let get = |of: Chosen| &sources[of.source].files[of.file];
    let (proto, raw) = get(candidate);
    let Some(current) = chosen.get_mut(&FileKey::of(proto)) else {
        chosen.insert(FileKey::of(proto), candidate);
        return;
    };

    let (old, old_raw) = get(*current);
    if is_same(raw, old_raw) || holds(old, proto) {
        return;
    }
    if holds(proto, old) {
        *current = candidate;
        return;
    }

    // The language's protobuf library brings its own, and two versions of descriptor.proto each
    // have what the other lacks.
    if is_built_in(proto.name()) {
        return;
    }

    let first = &sources[current.source].label;
    let second = &sources[candidate.source].label;
    diagnostics.push(
        Diagnostic::error(format!(
            "{} is not the same in {first} and in {second}, and neither is a superset of the other",
            proto.name()
        ))
        .help(merge::CONFLICT_HELP),
    );
}

/// Returns whether the types in `file` are a superset of those in `other`.
pub(crate) fn holds(file: &FileDescriptorProto, other: &FileDescriptorProto) -> bool {
    let my_messages: HashMap<&str, _> =
        file.message_type.iter().map(|mine| (mine.name(), mine)).collect();
    let my_enums: HashMap<&str, _> =
        file.enum_type.iter().map(|mine| (mine.name(), mine)).collect();
    let messages = other.message_type.iter().all(|message| {
        let mine = my_messages.get(message.name());
        mine.is_some_and(|mine| merge::first_missing(mine, message, "").is_none())
    });
    let enums = other.enum_type.iter().all(|enumeration| {
        let mine = my_enums.get(enumeration.name());
        mine.is_some_and(|mine| merge::first_missing_value(mine, enumeration, "").is_none())
    });
    messages
        && enums
        && other
            .service
            .iter()
            .all(|service| file.service.iter().any(|mine| mine.name() == service.name()))
}
