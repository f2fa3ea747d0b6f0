//! Gives all contracts of a request the same version of each file.
//!
//! A contract stores whole files, but its fingerprint covers only the types that it reaches. Its
//! other types may be out of date. So each type is taken from the contracts that reach it, and the
//! rest of the file from the version that agrees best with those types. Files with real conflicts
//! are left alone, and [`super::merge`] reports them.

use std::borrow::Cow;
use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet, HashMap, HashSet};

use prost::{Message, bytes::Bytes};
use prost_types::FileDescriptorProto;
use qwerq_contracts::{StoredFiles, bundled};

use super::element::{DEPENDENCY, Element};
use super::locations::{FILE_ENUM, FILE_MESSAGE};
use super::merge::{self, Difference, Source};
use super::union;
use crate::compile::is_built_in;
use crate::contract::Request;
use crate::descriptor::qualified;
use crate::descriptor::raw_files::{RawFiles, is_same};
use crate::diagnostic::{Diagnostic, Diagnostics};
use crate::file_paths::{self, FileKey};

/// Fields of FileDescriptorProto.
const FILE_SERVICE: i32 = 6;
const FILE_EXTENSION: i32 = 7;
const FILE_OPTIONS: u32 = 8;
const FILE_SYNTAX: u32 = 12;
const FILE_EDITION: u32 = 14;

/// One version of a file.
struct Version<'a> {
    proto: &'a FileDescriptorProto,
    raw: &'a Bytes,
    tree: Element,
    /// The sources that have this version, each with the top-level types that it reaches.
    holders: Vec<(&'a Source, &'a BTreeSet<String>)>,
}

/// The definition chosen for a type that some contract reaches.
struct Choice<'a> {
    kind: i32,
    full_name: String,
    element: Element,
    /// The versions that it was taken from.
    origins: Vec<&'a Version<'a>>,
}

/// The file that replaces all of its versions.
struct Reconciled<'a> {
    raw: Bytes,
    /// Each import, with a source that has the imported file.
    imports: Vec<(&'a String, &'a Source)>,
}

/// Returns the request with one version of each file, as far as the versions are compatible.
pub(crate) fn reconcile<'r>(request: &'r Request, warnings: &mut Diagnostics) -> Cow<'r, Request> {
    let disputed = disputed_files(request);
    if disputed.is_empty() {
        return Cow::Borrowed(request);
    }
    // `merge` reports unreadable sources.
    let (sources, roots) = merge::sources(request, &mut Diagnostics::default());
    let reached: Vec<_> =
        sources.iter().zip(&roots).map(|(source, roots)| source.reached(roots)).collect();
    let versions: Vec<_> =
        disputed.iter().filter_map(|key| Some((key, versions(key, &sources, &reached)?))).collect();

    // Declarations that only an outdated version has are dropped, unless something refers to them.
    for keeps_outdated in [false, true] {
        let mut files = BTreeMap::new();
        let mut found = Vec::new();
        for (key, versions) in &versions {
            let mut of_file = Vec::new();
            if let Some(choices) = choose_types(versions, &mut of_file)
                && let Some(file) = combine(versions, &choices, keeps_outdated)
            {
                files.insert(*key, file);
                found.append(&mut of_file);
            }
        }
        if let Some(request) = replace_files(request, &sources, &files) {
            for warning in found {
                warnings.push(warning);
            }
            return Cow::Owned(request);
        }
    }
    Cow::Borrowed(request)
}

/// Returns the files that have several versions, except those that protobuf libraries provide.
fn disputed_files(request: &Request) -> BTreeSet<FileKey> {
    let mut first = HashMap::new();
    let mut disputed = BTreeSet::new();
    for (key, raw) in file_paths::files(request) {
        let is_provided = is_built_in(&key.name) || key.name == bundled::VALIDATE;
        if !is_provided && !is_same(first.entry(key.clone()).or_insert_with(|| raw.clone()), &raw) {
            disputed.insert(key);
        }
    }
    disputed
}

fn versions<'a>(
    key: &FileKey,
    sources: &'a [Source],
    reached: &'a [BTreeSet<String>],
) -> Option<Vec<Version<'a>>> {
    let mut versions: Vec<Version<'a>> = Vec::new();
    for holder @ (source, _) in sources.iter().zip(reached) {
        let file = source.by_name.get(&key.name).map(|at| &source.files[*at]);
        let Some((proto, raw)) = file.filter(|(proto, _)| proto.package() == key.package) else {
            continue;
        };
        match versions.iter_mut().find(|known| is_same(known.raw, raw)) {
            Some(known) => known.holders.push(holder),
            None => {
                let tree = Element::decode_file(raw)?;
                versions.push(Version { proto, raw, tree, holders: vec![holder] });
            }
        }
    }
    Some(versions)
}

impl<'a> Version<'a> {
    /// Returns a source that has this version and reaches the type.
    fn user_of(&self, full_name: &str) -> Option<&'a Source> {
        let found = self.holders.iter().find(|(_, reached)| reached.contains(full_name));
        found.map(|(source, _)| *source)
    }

    /// Whether it defines the type as chosen, apart from comments. `None` if it lacks the type.
    fn agrees_with(&self, choice: &Choice<'_>) -> Option<bool> {
        let own = self.tree.child(choice.kind, &choice.element.name)?;
        Some(own.encode() == choice.element.encode())
    }

    /// Whether it has an old copy of a type that only other contracts reach.
    fn is_outdated(&self, choices: &[Choice<'_>]) -> bool {
        choices.iter().any(|choice| {
            self.user_of(&choice.full_name).is_none() && self.agrees_with(choice) == Some(false)
        })
    }

    /// The file-level settings that determine what a declaration means.
    fn dialect(&self) -> [Option<&Vec<u8>>; 3] {
        let value = |number| self.tree.values.get(&number);
        let edition = value(FILE_EDITION);
        let syntax = value(FILE_SYNTAX).filter(|_| self.proto.syntax() != "proto2");
        [syntax, edition, edition.and(value(FILE_OPTIONS))]
    }
}

/// Chooses a definition for each type that a contract reaches. Returns `None` on a conflict.
fn choose_types<'a>(
    versions: &'a [Version<'a>],
    warnings: &mut Vec<Diagnostic>,
) -> Option<Vec<Choice<'a>>> {
    let mut choices: Vec<Choice<'a>> = Vec::new();
    for version in versions {
        for kind in [FILE_MESSAGE, FILE_ENUM] {
            for element in version.tree.children(kind) {
                let full_name = qualified(version.proto.package(), &element.name);
                if version.user_of(&full_name).is_none() {
                    continue;
                }
                let new =
                    Choice { kind, full_name, element: element.clone(), origins: vec![version] };
                match choices.iter_mut().find(|known| known.full_name == new.full_name) {
                    Some(known) => known.extend(new, warnings)?,
                    None => choices.push(new),
                }
            }
        }
    }
    Some(choices)
}

impl<'a> Choice<'a> {
    /// Makes the definition cover that of another contract. Returns `None` on a conflict.
    fn extend(&mut self, other: Choice<'a>, warnings: &mut Vec<Diagnostic>) -> Option<()> {
        let name = &other.full_name;
        let old = self.origins[0].user_of(name)?;
        let new = other.origins[0].user_of(name)?;
        match merge::compare(old.file_and_definition(name), new.file_and_definition(name), name) {
            Difference::None => {}
            Difference::FirstAdds => warnings.push(merge::older_text(name, new, old)),
            Difference::SecondAdds if self.origins.len() == 1 => {
                warnings.push(merge::older_text(name, old, new));
                *self = other;
            }
            Difference::SecondAdds | Difference::Conflict(_) => {
                self.element = match (self.kind, other.kind) {
                    (FILE_ENUM, FILE_ENUM) => union::of_enums(&self.element, &other.element)?,
                    (FILE_MESSAGE, FILE_MESSAGE) => {
                        union::of_messages(&self.element, &other.element)?
                    }
                    _ => return None,
                };
                let what = format!(
                    "{} and {} have different versions of {name}; the generated type has the \
                     members of both",
                    old.label, new.label
                );
                let help = "register both queues from the same .proto source";
                warnings.push(Diagnostic::warning(what).help(help));
                self.origins.extend(other.origins);
            }
        }
        Some(())
    }
}

/// Builds one file from the chosen types and the remaining declarations. Returns `None` if that
/// would mix syntaxes.
fn combine<'a>(
    versions: &'a [Version<'a>],
    choices: &[Choice<'a>],
    keeps_outdated: bool,
) -> Option<Reconciled<'a>> {
    let base = versions.iter().min_by_key(|version| {
        let agreed = choices.iter().filter(|choice| version.agrees_with(choice) == Some(true));
        Reverse((agreed.count(), version.tree.size()))
    })?;
    let mut tree = base.tree.clone();
    let mut origins = vec![base];
    for choice in choices {
        if base.agrees_with(choice) != Some(true) || base.user_of(&choice.full_name).is_none() {
            tree.put(choice.kind, choice.element.clone());
            origins.extend(&choice.origins);
        }
    }

    for version in versions.iter().filter(|it| keeps_outdated || !it.is_outdated(choices)) {
        for kind in [FILE_MESSAGE, FILE_ENUM, FILE_SERVICE, FILE_EXTENSION] {
            for element in version.tree.children(kind) {
                if tree.child(kind, &element.name).is_none() {
                    tree.put(kind, element.clone());
                    origins.push(version);
                }
            }
        }
    }

    if origins.iter().any(|origin| origin.dialect() != base.dialect()) {
        return None;
    }

    let mut imports: Vec<(&String, &Source)> = Vec::new();
    for origin in origins {
        for name in &origin.proto.dependency {
            if imports.iter().all(|(known, _)| *known != name) {
                imports.push((name, origin.holders[0].0));
            }
        }
    }

    for kind in [FILE_MESSAGE, FILE_ENUM] {
        tree.children_mut(kind).retain(|element| {
            !has_moved(&qualified(base.proto.package(), &element.name), versions, &imports)
        });
    }

    let names: Vec<String> = imports.iter().map(|(name, _)| (*name).clone()).collect();
    tree.set_strings(DEPENDENCY, &names);
    Some(Reconciled { raw: tree.encode_file(), imports })
}

/// Whether an imported file now defines the type, with all the members that contracts need.
fn has_moved(name: &str, versions: &[Version<'_>], imports: &[(&String, &Source)]) -> bool {
    imports.iter().filter(|(_, source)| source.defines(name)).any(|(import, source)| {
        let moved = source.file_and_definition(name);
        let covers = |user: &Source| {
            let difference = merge::compare(moved, user.file_and_definition(name), name);
            matches!(difference, Difference::None | Difference::FirstAdds)
        };
        moved.0.name() == *import
            && versions.iter().filter_map(|version| version.user_of(name)).all(covers)
    })
}

/// Puts the reconciled files into every descriptor set. Returns `None` if a contract no longer
/// links.
fn replace_files(
    request: &Request,
    sources: &[Source],
    files: &BTreeMap<&FileKey, Reconciled<'_>>,
) -> Option<Request> {
    let mut request = request.clone();
    let mut linked = HashSet::new();
    for source in sources {
        if !source.files.iter().any(|(file, _)| files.contains_key(&FileKey::of(file))) {
            continue;
        }
        let set = descriptor_set(source, files);
        let Some(queue) = &source.queue else {
            request.types.as_mut()?.descriptor_set = set;
            continue;
        };
        if linked.insert(set.to_vec()) {
            StoredFiles::of_set(set.clone()).ok()?;
        }
        request.contracts.iter_mut().find(|it| it.queue == *queue)?.descriptor_set = set;
    }
    Some(request)
}

/// Encodes a source's files with their replacements, each after its imports.
fn descriptor_set<'a>(source: &'a Source, files: &BTreeMap<&FileKey, Reconciled<'a>>) -> Bytes {
    enum Task<'a> {
        Visit(&'a str, &'a Source),
        Emit(Bytes),
    }
    let mut set = RawFiles::default();
    let mut seen = HashSet::new();
    let mut tasks: Vec<_> =
        source.files.iter().rev().map(|(file, _)| Task::Visit(file.name(), source)).collect();
    while let Some(task) = tasks.pop() {
        match task {
            Task::Emit(raw) => set.file.push(raw),
            Task::Visit(name, holder) => {
                let Some(at) = holder.by_name.get(name).filter(|_| seen.insert(name)) else {
                    continue;
                };
                let (file, raw) = &holder.files[*at];
                if let Some(Reconciled { raw, imports }) = files.get(&FileKey::of(file)) {
                    tasks.push(Task::Emit(raw.clone()));
                    tasks.extend(imports.iter().map(|(name, holder)| Task::Visit(name, holder)));
                } else {
                    tasks.push(Task::Emit(raw.clone()));
                    tasks.extend(file.dependency.iter().map(|name| Task::Visit(name, holder)));
                }
            }
        }
    }
    set.encode_to_vec().into()
}
