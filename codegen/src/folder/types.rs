//! All types of a folder, for outputs that hold every one, whether a queue carries it or not.
//!
//! Identical definitions of a type are merged. If one is a superset of the other, it is used with a
//! warning. Conflicts are errors that name both files. A file selected by a queue's `proto` key
//! takes precedence.

use std::collections::{BTreeMap, BTreeSet, HashMap, HashSet};

use prost_types::FileDescriptorProto;

use super::compiled::{Descriptor, Files, FolderFile, descriptor_set};
use crate::descriptor::qualified;
use crate::{
    compile::is_built_in,
    contract::TypeSource,
    diagnostic::{Diagnostic, Diagnostics},
    ir::{
        linked,
        merge::{Definition, Difference, compare},
    },
};

/// The hint for conflicting definitions.
const CONFLICT_HELP: &str =
    "make both the same, or leave out one of the files with `exclude` in qwerq.toml";

/// A file that is part of the output, or imported by one.
struct Entry {
    descriptor: Descriptor,
    /// The path shown in diagnostics.
    shown: String,
    is_chosen: bool,
}

#[derive(Default)]
struct Types {
    /// One for each name that imports use.
    entries: Vec<Entry>,
    by_name: HashMap<String, usize>,
    /// The entry that defines a top-level type.
    types: HashMap<String, usize>,
    /// The chosen file for each type that does not use its first definition.
    definitions: BTreeMap<String, String>,
}

/// Every type of the files. `chosen` are the paths that qwerq.toml names by `proto`.
pub(super) fn all(
    files: &Files,
    chosen: &BTreeSet<&str>,
    diagnostics: &mut Diagnostics,
) -> TypeSource {
    let mut types = Types::default();
    let first = files.all.iter().filter(|file| chosen.contains(file.name.as_str()));
    let mut add = |file: &FolderFile, descriptor: Descriptor, is_chosen: bool| {
        let shown =
            if file.is_set { file.name.clone() } else { descriptor.proto.name().to_owned() };
        types.add(Entry { shown, is_chosen, descriptor }, diagnostics);
    };
    for file in first {
        files
            .closure(file)
            .files
            .iter()
            .cloned()
            .for_each(|descriptor| add(file, descriptor, true));
    }

    for (file, descriptor) in files.everything() {
        add(file, descriptor.clone(), false);
    }
    let mut seen = HashSet::new();
    let names = files.all.iter().flat_map(|file| files.roots(file)).map(|root| root.proto.name());
    let roots = names.filter(|name| seen.insert(*name)).map(str::to_owned).collect();
    let descriptor_set =
        descriptor_set(types.entries.into_iter().map(|entry| entry.descriptor.raw));
    TypeSource { roots, descriptor_set, definitions: types.definitions }
}

impl Types {
    fn add(&mut self, new: Entry, diagnostics: &mut Diagnostics) {
        let name = new.descriptor.proto.name().to_owned();
        let same_name = self.by_name.get(&name).copied();
        if same_name.is_some_and(|at| self.entries[at].descriptor.raw == new.descriptor.raw)
            || same_name.is_some() && is_built_in(&name)
        {
            return;
        }

        let place = same_name.unwrap_or(self.entries.len());
        let mut winners = Vec::new();
        let mut has_newer = false;
        for (type_name, definition) in definitions(&new.descriptor.proto) {
            let Some(known) = self.types.get(&type_name).map(|at| &self.entries[*at]) else {
                winners.push(type_name);
                continue;
            };
            if known.is_chosen {
                continue;
            }

            let old = definitions(&known.descriptor.proto)
                .find(|(name, _)| *name == type_name)
                .expect("it is defined there")
                .1;
            match compare(
                (&known.descriptor.proto, old),
                (&new.descriptor.proto, definition),
                &type_name,
            ) {
                Difference::None => {}
                Difference::FirstAdds => {
                    diagnostics.push(older(&type_name, &new.shown, &known.shown))
                }
                Difference::SecondAdds => {
                    diagnostics.push(older(&type_name, &known.shown, &new.shown));
                    winners.push(type_name);
                    has_newer = true;
                }
                Difference::Conflict(what) => diagnostics.push(
                    Diagnostic::error(format!(
                        "{type_name} is not the same in {} and in {}: {what}",
                        known.shown, new.shown
                    ))
                    .help(CONFLICT_HELP),
                ),
            }
        }

        if let Some(at) = same_name {
            let old = &self.entries[at];
            if old.is_chosen || winners.is_empty() {
                return;
            }
            // Of two versions of a file, keep the superset.
            if !linked::holds(&new.descriptor.proto, &old.descriptor.proto) {
                if has_newer {
                    let what = format!(
                        "{name} is not the same in {} and in {}, and neither is a superset of the \
                         other",
                        old.shown, new.shown
                    );
                    diagnostics.push(Diagnostic::error(what).help(CONFLICT_HELP));
                }
                return;
            }
            self.entries[at] = new;
        } else {
            self.by_name.insert(name.clone(), place);
            self.entries.push(new);
        }

        for type_name in winners {
            if self.types.insert(type_name.clone(), place).is_some_and(|before| before != place) {
                self.definitions.insert(type_name, name.clone());
            }
        }
    }
}

fn older(name: &str, older: &str, newer: &str) -> Diagnostic {
    Diagnostic::warning(format!(
        "{older} has an older version of {name} than {newer}; using the \
        newer one"
    ))
    .help(CONFLICT_HELP)
}

/// The top-level types of a file, by full name.
fn definitions(file: &FileDescriptorProto) -> impl Iterator<Item = (String, Definition<'_>)> {
    let messages =
        file.message_type.iter().map(|message| (message.name(), Definition::Message(message)));
    let enums = file
        .enum_type
        .iter()
        .map(|enumeration| (enumeration.name(), Definition::Enum(enumeration)));
    messages.chain(enums).map(|(name, definition)| (qualified(file.package(), name), definition))
}
