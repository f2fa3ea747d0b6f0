//! All files of a run as this language sees them: decoded, named, and with a module each, so that a
//! reference finds its target.

use std::collections::{BTreeMap, HashMap, HashSet};

use super::{
    descriptor::{EnumType, Field, File, LABEL_REPEATED, MessageType},
    imports::Symbol,
    names::FileNames,
    rename::{self, Renames},
};
use crate::descriptor::qualified;
use crate::{
    diagnostic::{Diagnostic, Diagnostics},
    file_map,
    ir::{
        comments,
        linked::{Linked, LinkedFile},
    },
};

/// The files that the package `@bufbuild/protobuf` has compiled already.
const WELL_KNOWN: [&str; 15] = [
    "google/protobuf/compiler/plugin.proto",
    "google/protobuf/any.proto",
    "google/protobuf/api.proto",
    "google/protobuf/cpp_features.proto",
    "google/protobuf/descriptor.proto",
    "google/protobuf/duration.proto",
    "google/protobuf/empty.proto",
    "google/protobuf/field_mask.proto",
    "google/protobuf/go_features.proto",
    "google/protobuf/java_features.proto",
    "google/protobuf/source_context.proto",
    "google/protobuf/struct.proto",
    "google/protobuf/timestamp.proto",
    "google/protobuf/type.proto",
    "google/protobuf/wrappers.proto",
];

const WELL_KNOWN_MODULE: &str = "@bufbuild/protobuf/wkt";

/// Every file, in the order of [`Linked::files`].
pub(super) struct Model {
    pub(super) files: Vec<ModelFile>,
    /// The files that define a type; several where texts of different packages share a name.
    types: HashMap<String, Vec<usize>>,
    /// Map entries, by full name.
    entries: HashMap<String, Vec<(usize, MessageType)>>,
}

pub(super) struct ModelFile {
    pub(super) descriptor: File,
    pub(super) names: FileNames,
    /// Where its names are imported from.
    pub(super) module: String,
    /// Whether it is part of the output: well-known files are the library's, and others may be
    /// there already.
    pub(super) is_emitted: bool,
    pub(super) imports: Vec<usize>,
    /// The renames to apply to the embedded descriptor.
    pub(super) renames: Renames,
}

impl Model {
    /// Decodes and names everything. `elsewhere` has the files that are there already, as
    /// [`TypeScriptOptions::files`].
    ///
    /// # Errors
    /// Returns `None` after reporting an error to `diagnostics`.
    pub(super) fn new(
        linked: &Linked,
        elsewhere: &BTreeMap<String, String>,
        diagnostics: &mut Diagnostics,
    ) -> Option<Model> {
        check_elsewhere(linked, elsewhere, diagnostics);
        let mut model = Model { files: Vec::new(), types: HashMap::new(), entries: HashMap::new() };
        for (at, file) in linked.files.iter().enumerate() {
            let mut descriptor = match <File as prost::Message>::decode(file.raw.clone()) {
                Ok(descriptor) => descriptor,
                Err(error) => {
                    diagnostics.push(
                        Diagnostic::error(format!("the descriptor does not decode: {error}"))
                            .at(&file.name, None),
                    );
                    return None;
                }
            };
            comments::clean(descriptor.source.as_mut());
            if !check_names(&descriptor, diagnostics) {
                return None;
            }

            let renames = rename::rename(&mut descriptor, diagnostics);
            for message in &descriptor.messages {
                model.enter(at, &descriptor.package, message);
            }
            for enumeration in &descriptor.enums {
                model
                    .types
                    .entry(qualified(&descriptor.package, &enumeration.name))
                    .or_default()
                    .push(at);
            }

            let there = module_elsewhere(file, elsewhere);
            let is_emitted = there.is_none();
            let module = there.unwrap_or_else(|| format!("./{}_pb.js", file.path));
            let names = FileNames::of(&descriptor);
            model.files.push(ModelFile {
                descriptor,
                names,
                module,
                is_emitted,
                imports: file.imports.clone(),
                renames,
            });
        }
        model.check_map_entries(diagnostics).then_some(model)
    }

    /// Rejects non-map fields with a map entry type. Compilers reject them, but a stored contract
    /// may have them.
    fn check_map_entries(&self, diagnostics: &mut Diagnostics) -> bool {
        let mut all_right = true;
        for (at, file) in self.files.iter().enumerate() {
            let mut open: Vec<&MessageType> = file.descriptor.messages.iter().collect();
            let mut fields: Vec<&Field> = file.descriptor.extensions.iter().collect();
            while let Some(message) = open.pop() {
                fields.extend(message.fields.iter().chain(&message.extensions));
                open.extend(&message.messages);
            }

            let is_entry =
                |field: &&Field| self.entries.contains_key(field.type_name.trim_start_matches('.'));
            let is_map = |field: &Field| {
                field.label == LABEL_REPEATED && self.map_entry(at, &field.type_name).is_some()
            };
            for field in fields.into_iter().filter(is_entry).filter(|field| !is_map(field)) {
                all_right = false;
                let what = format!(
                    "the field {} has the type {}, which is the entry of a map",
                    field.name,
                    field.type_name.trim_start_matches('.')
                );
                let help = "define your own message with a key and a value field; the wire format \
                    is the same";
                diagnostics
                    .push(Diagnostic::error(what).at(&file.descriptor.name, None).help(help));
            }
        }
        all_right
    }

    fn enter(&mut self, file: usize, scope: &str, message: &MessageType) {
        let full_name = qualified(scope, &message.name);
        if message.is_map_entry() {
            self.entries.entry(full_name).or_default().push((file, message.clone()));
            return;
        }
        for nested in &message.messages {
            self.enter(file, &full_name, nested);
        }
        for enumeration in &message.enums {
            self.types.entry(qualified(&full_name, &enumeration.name)).or_default().push(file);
        }
        self.types.entry(full_name).or_default().push(file);
    }

    /// The map entry that a field of `file` refers to, if it does.
    pub(super) fn map_entry(&self, file: usize, type_name: &str) -> Option<&MessageType> {
        let entries = self.entries.get(type_name.trim_start_matches('.'))?;
        entries.iter().find(|(of, _)| *of == file).map(|(_, entry)| entry)
    }

    /// The type of a message or an enum, as `file` refers to it.
    pub(super) fn shape(&self, file: usize, type_name: &str) -> Symbol {
        let (target, full_name) = self.target(file, type_name);
        Symbol::new(&target.names.shapes[full_name], &target.module)
    }

    /// The descriptor of a message, as `file` refers to it.
    pub(super) fn schema(&self, file: usize, type_name: &str) -> Symbol {
        let (target, full_name) = self.target(file, type_name);
        Symbol::new(&target.names.descriptors[full_name], &target.module)
    }

    fn target<'a>(&self, file: usize, type_name: &'a str) -> (&ModelFile, &'a str) {
        let full_name = type_name.trim_start_matches('.');
        (&self.files[self.defining_file(file, full_name)], full_name)
    }

    /// Returns the index of the file that defines a type, as `file` refers to it.
    pub(super) fn defining_file(&self, file: usize, full_name: &str) -> usize {
        let candidates = self.types.get(full_name).map(Vec::as_slice).unwrap_or_default();
        match candidates {
            [only] => *only,
            _ => self
                .reachable(file, candidates)
                .expect("descriptor sets were linked when they were compiled or registered"),
        }
    }

    fn reachable(&self, file: usize, candidates: &[usize]) -> Option<usize> {
        let mut seen = HashSet::new();
        let mut open = vec![file];
        while let Some(at) = open.pop() {
            if candidates.contains(&at) {
                return Some(at);
            }
            if seen.insert(at) {
                open.extend(&self.files[at].imports);
            }
        }
        None
    }
}

/// Returns the module of a file whose generated code already exists elsewhere.
fn module_elsewhere(file: &LinkedFile, elsewhere: &BTreeMap<String, String>) -> Option<String> {
    if WELL_KNOWN.contains(&file.name.as_str()) {
        return Some(WELL_KNOWN_MODULE.to_owned());
    }
    // Among names and patterns the first match wins, and among prefixes the longest.
    let place = elsewhere
        .iter()
        .find(|(key, _)| !file_map::is_prefix(key) && file_map::covers(key, &file.name))
        .map(|(_, place)| place.as_str())
        .or_else(|| Some(file_map::lookup(elsewhere, &file.name)?.1))?;
    let stem = file.name.strip_suffix(".proto").unwrap_or(&file.name);
    let below = if place.starts_with('.') {
        format!("./{}", place.trim_start_matches("./"))
    } else {
        place.to_owned()
    };
    Some(format!("{}/{stem}_pb.js", below.trim_end_matches('/')))
}

/// Validates `files`. Locations end up in code, and a pattern that matches nothing is probably a
/// typo.
fn check_elsewhere(
    linked: &Linked,
    elsewhere: &BTreeMap<String, String>,
    diagnostics: &mut Diagnostics,
) {
    for (pattern, place) in elsewhere {
        if !linked.files.iter().any(|file| file_map::covers(pattern, &file.name)) {
            diagnostics.push(
                Diagnostic::error(format!(
                    "`files` has {pattern}, but the output has no such file"
                ))
                .help(
                    "use the import path of a .proto file, with `*` as a wildcard, or remove the \
                     entry",
                ),
            );
        }
        let is_place = |c: char| c.is_alphanumeric() || "@/._-+~".contains(c);
        if place.is_empty() || place.starts_with('/') || !place.chars().all(is_place) {
            diagnostics.push(
                Diagnostic::error(format!("`files`: {pattern} has the invalid location {place:?}"))
                    .help(
                        "use a folder relative to qwerq.toml, such as ./gen, or a package, such as \
                     @acme/contracts",
                    ),
            );
        }
    }
}

/// Rejects invalid protobuf identifiers, since names from untrusted descriptors end up in code.
fn check_names(file: &File, diagnostics: &mut Diagnostics) -> bool {
    let mut names: Vec<&str> = file.package.split('.').filter(|part| !part.is_empty()).collect();
    let mut open: Vec<&MessageType> = file.messages.iter().collect();
    let mut enums: Vec<&EnumType> = file.enums.iter().collect();
    let mut fields: Vec<&Field> = file.extensions.iter().collect();
    while let Some(message) = open.pop() {
        names.push(&message.name);
        names.extend(message.oneofs.iter().map(|oneof| oneof.name.as_str()));
        fields.extend(message.fields.iter().chain(&message.extensions));
        enums.extend(&message.enums);
        open.extend(&message.messages);
    }

    for enumeration in enums {
        names.push(&enumeration.name);
        names.extend(enumeration.values.iter().map(|value| value.name.as_str()));
    }
    for field in fields {
        names.push(&field.name);
        names.extend(
            [&field.type_name, &field.extendee]
                .into_iter()
                .flat_map(|name| name.split('.'))
                .filter(|part| !part.is_empty()),
        );
    }

    for service in &file.services {
        names.push(&service.name);
        names.extend(service.methods.iter().map(|method| method.name.as_str()));
    }
    let is_name = |name: &&str| {
        !name.is_empty()
            && !name.starts_with(|c: char| c.is_ascii_digit())
            && name.chars().all(|c| c.is_ascii_alphanumeric() || c == '_')
    };
    let bad = names.into_iter().find(|name| !is_name(name));
    if let Some(bad) = bad {
        let message = format!("{bad:?} is not a valid name in protobuf");
        diagnostics.push(
            Diagnostic::error(message)
                .at(&file.name, None)
                .help("make the descriptor set with protoc or buf"),
        );
    }
    bad.is_none()
}
