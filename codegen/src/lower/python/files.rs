//! Prepares files for the descriptor pool, which requires unique file names and one definition per
//! type.
//!
//! Contracts from different folders can break both rules. If two files define a type, the superset
//! is kept. Different files with the same name are renamed.

use std::collections::{BTreeMap, BTreeSet, HashMap};

use prost_types::{DescriptorProto, FileDescriptorProto};

use super::{descriptor, names, names::Module};
use crate::descriptor::qualified;
use crate::{
    compile::BUILT_IN,
    diagnostic::{Diagnostic, Diagnostics},
    file_map,
    ir::{
        linked::{self, Linked},
        whole,
    },
};

/// Where a file's Python module comes from.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Origin {
    /// This output.
    Generated,
    /// The protobuf library.
    BuiltIn,
    /// Existing code that the output's `files` table names.
    Mapped,
}

/// A .proto file.
pub(super) struct File {
    /// The descriptor with source locations, and with editions lowered to proto3.
    pub(super) proto: FileDescriptorProto,
    /// The file's name in the descriptor pool.
    pub(super) registered: String,
    /// The encoded descriptor to register. Empty unless the file is generated.
    pub(super) descriptor: Vec<u8>,
    pub(super) origin: Origin,
    pub(super) module: Module,
    /// The imported files, as indices into [`Files::all`].
    pub(super) imports: Vec<usize>,
    /// The public imports.
    pub(super) public: Vec<usize>,
}

/// All files of a run.
pub(super) struct Files {
    /// In the order of their names.
    pub(super) all: Vec<File>,
}

impl Files {
    /// Collects and deduplicates the linked files. `mapping` is the output's `files` table.
    ///
    /// # Errors
    /// Returns `None` after reporting an error to `diagnostics`.
    pub(super) fn new(
        linked: &Linked,
        mapping: &BTreeMap<String, String>,
        diagnostics: &mut Diagnostics,
    ) -> Option<Files> {
        let mut wholes = Vec::with_capacity(linked.files.len());
        for file in &linked.files {
            let whole = whole::read(&file.raw, diagnostics)?;
            if !check_names(&whole.proto, diagnostics) {
                return None;
            }
            wholes.push(whole);
        }

        let stands_for =
            definitions(&wholes.iter().map(|whole| &whole.proto).collect::<Vec<_>>(), diagnostics)?;
        let kept: Vec<usize> = (0..wholes.len()).filter(|at| stands_for[*at] == *at).collect();
        let mapping = usable_mapping(mapping, linked, diagnostics);
        let registered: Vec<String> = linked
            .files
            .iter()
            .map(|file| match file_map::lookup(&mapping, &file.name) {
                Some(_) => file.name.clone(),
                None => registered_name(&file.name, &file.path),
            })
            .collect();
        let mut all = Vec::with_capacity(kept.len());
        let mut taken = BTreeSet::new();
        for at in &kept {
            let file = &linked.files[*at];
            let proto = wholes[*at].proto.clone();
            let mut imports: Vec<usize> = Vec::new();
            for import in
                file.imports.iter().map(|import| stands_for[*import]).filter(|import| import != at)
            {
                if !imports.contains(&import) {
                    imports.push(import);
                }
            }

            let public = proto
                .public_dependency
                .iter()
                .filter_map(|place| proto.dependency.get(usize::try_from(*place).ok()?));
            let public: Vec<usize> = public
                .filter_map(|name| {
                    file.imports.iter().find(|import| linked.files[**import].name == *name)
                })
                .map(|import| stands_for[*import])
                .filter(|import| imports.contains(import))
                .collect();
            let names = descriptor::Names {
                own: &registered[*at],
                imports: imports.iter().map(|import| registered[*import].as_str()).collect(),
                public: public
                    .iter()
                    .filter_map(|public| imports.iter().position(|import| import == public))
                    .collect(),
            };
            let (origin, module) = if BUILT_IN.contains(&file.name.as_str()) {
                (Origin::BuiltIn, Module::of(&file.path, true))
            } else if let Some((_, root)) = file_map::lookup(&mapping, &file.name) {
                (Origin::Mapped, Module::mapped(root, &file.name))
            } else {
                (Origin::Generated, free_module(&file.path, &mut taken))
            };
            let bytes = match origin {
                Origin::Generated => descriptor::registered(&wholes[*at].descriptor, &names),
                Origin::BuiltIn | Origin::Mapped => Vec::new(),
            };
            let place = |of: Vec<usize>| {
                of.into_iter().filter_map(|at| kept.binary_search(&at).ok()).collect()
            };
            all.push(File {
                proto,
                registered: registered[*at].clone(),
                descriptor: bytes,
                origin,
                module,
                imports: place(imports),
                public: place(public),
            });
        }
        Some(Files { all })
    }

    /// Returns file indices in dependency order.
    pub(super) fn imports_first(&self) -> Vec<usize> {
        let mut seen = BTreeSet::new();
        let mut order = Vec::with_capacity(self.all.len());
        for root in 0..self.all.len() {
            let mut open = vec![(root, 0)];
            while let Some((at, done)) = open.pop() {
                if done == 0 && !seen.insert(at) {
                    continue;
                }
                match self.all[at].imports.get(done) {
                    Some(import) => open.extend([(at, done + 1), (*import, 0)]),
                    None => order.push(at),
                }
            }
        }
        order
    }
}

/// Returns the entries of `files` that can be applied, and warns about the others.
fn usable_mapping(
    mapping: &BTreeMap<String, String>,
    linked: &Linked,
    diagnostics: &mut Diagnostics,
) -> BTreeMap<String, String> {
    let mut usable = BTreeMap::new();
    for (key, root) in mapping {
        if !names::is_package(root) {
            let message = format!("`files` maps {key:?} to {root:?}, which is no Python package");
            let help = "name the root package of the existing `_pb2` modules, such as \
                \"acme.protos\", or \"\" for the top level";
            diagnostics.push(Diagnostic::warning(message).help(help));
        } else if linked.files.iter().any(|file| file_map::covers(key, &file.name)) {
            usable.insert(key.clone(), root.clone());
        } else {
            let message = format!("`files` has the key {key:?}, which matches no .proto file");
            let help = "use an import path, a pattern with `*`, or a prefix that ends in `/`";
            diagnostics.push(Diagnostic::warning(message).help(help));
        }
    }
    usable
}

/// The file's own name, unless another package has a file of that name.
fn registered_name(name: &str, path: &str) -> String {
    if name.strip_suffix(".proto").unwrap_or(name) == path {
        name.to_owned()
    } else {
        format!("{path}.proto")
    }
}

/// A module that no other file has, also where a file system ignores case.
fn free_module(path: &str, taken: &mut BTreeSet<String>) -> Module {
    let module = Module::of(path, false);
    let mut wishes =
        std::iter::once(module.clone()).chain((2..).map(|number| module.numbered(number)));
    wishes.find(|wish| taken.insert(wish.path().to_lowercase())).expect("the counter is endless")
}

/// Maps each file to itself, or to a replacement that contains all of its types.
fn definitions(
    files: &[&FileDescriptorProto],
    diagnostics: &mut Diagnostics,
) -> Option<Vec<usize>> {
    let mut stands_for: Vec<usize> = (0..files.len()).collect();
    let mut defined: HashMap<String, usize> = HashMap::new();
    let mut is_right = true;
    // Built-in files take precedence over copies.
    let (own, others): (Vec<usize>, Vec<usize>) =
        (0..files.len()).partition(|at| BUILT_IN.contains(&files[*at].name()));
    for at in own.into_iter().chain(others) {
        let file = files[at];
        let names = top_level_names(files[at]);
        let rivals: BTreeMap<usize, &String> =
            names.iter().filter_map(|name| Some((*defined.get(name)?, name))).collect();
        if let Some(rival) = rivals.keys().find(|rival| linked::holds(files[**rival], file)) {
            stands_for[at] = *rival;
            continue;
        }

        for (rival, name) in rivals {
            if linked::holds(file, files[rival]) && !BUILT_IN.contains(&files[rival].name()) {
                stands_for.iter_mut().filter(|of| **of == rival).for_each(|of| *of = at);
                continue;
            }
            is_right = false;
            let first = files[rival].name();
            let second = file.name();
            let message = format!(
                "{name} is defined in {first} and in {second}, but Python's protobuf library \
                 allows only one definition"
            );
            let help = "move it to a separate file that both import, or use `queues` to generate \
                separate outputs";
            diagnostics.push(Diagnostic::error(message).help(help));
        }
        defined.extend(names.into_iter().map(|name| (name, at)));
    }
    is_right.then_some(stands_for)
}

/// Returns the names that a file declares at package level.
pub(super) fn top_level_names(file: &FileDescriptorProto) -> Vec<String> {
    let messages = file.message_type.iter().map(|message| message.name());
    let enums = file.enum_type.iter().map(|enumeration| enumeration.name());
    let values = file
        .enum_type
        .iter()
        .flat_map(|enumeration| enumeration.value.iter().map(|value| value.name()));
    let services = file.service.iter().map(|service| service.name());
    let extensions = file.extension.iter().map(|extension| extension.name());
    messages
        .chain(enums)
        .chain(values)
        .chain(services)
        .chain(extensions)
        .map(|name| qualified(file.package(), name))
        .collect()
}

/// Rejects invalid protobuf identifiers, since names from untrusted descriptors end up in code.
fn check_names(file: &FileDescriptorProto, diagnostics: &mut Diagnostics) -> bool {
    let mut names: Vec<&str> = file.package().split('.').filter(|part| !part.is_empty()).collect();
    let mut open: Vec<&DescriptorProto> = file.message_type.iter().collect();
    let mut enums: Vec<_> = file.enum_type.iter().collect();
    let mut fields: Vec<_> = file.extension.iter().collect();
    while let Some(message) = open.pop() {
        names.push(message.name());
        names.extend(message.oneof_decl.iter().map(|oneof| oneof.name()));
        fields.extend(message.field.iter().chain(&message.extension));
        enums.extend(&message.enum_type);
        open.extend(&message.nested_type);
    }

    for enumeration in enums {
        names.push(enumeration.name());
        names.extend(enumeration.value.iter().map(|value| value.name()));
    }
    names.extend(fields.iter().map(|field| field.name()));
    let bad = names.into_iter().find(|name| !names::is_protobuf_name(name));
    if let Some(bad) = bad {
        let message = format!("{bad:?} is not a valid name in protobuf");
        diagnostics.push(
            Diagnostic::error(message)
                .at(file.name(), None)
                .help("make the descriptor set with protoc or buf"),
        );
    }
    bad.is_none()
}
