//! Compares the types of two outputs, to tell whether one can import them from the other.
//!
//! Generated code names a field, and the imported type supplies its number. So a type that only
//! shares the name of the contract's type compiles, and sends its values in the wrong fields.

use std::collections::{BTreeMap, BTreeSet};

use super::element::Element;
use super::locations::{FILE_ENUM, FILE_MESSAGE};
use super::merge::{self, Definition, Difference, Source};
use super::settings::Settings;
use super::{union, with_agreed_files};
use crate::contract::Request;
use crate::descriptor::qualified;
use crate::diagnostic::Diagnostics;
use crate::file_paths::FileKey;

/// The top-level messages and enums of an output's contracts.
pub struct TypeSet {
    sources: Vec<Source>,
    /// For each type that a contract uses, one source for each version of its file.
    users: BTreeMap<String, Vec<usize>>,
    files: Vec<TypeFile>,
}

/// A .proto file of a [`TypeSet`].
#[derive(Debug)]
#[non_exhaustive]
pub struct TypeFile {
    /// The import name, such as `shop/v1/order.proto`.
    pub name: String,
    /// The protobuf package.
    pub package: String,
    /// Where its code goes in the output, without a suffix.
    pub path: String,
    /// The full names of its top-level types.
    pub defined: BTreeSet<String>,
    /// Those of them that a contract uses.
    pub used: BTreeSet<String>,
}

/// How a type differs from the one that it would replace. A worse difference is greater.
#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Mismatch {
    /// It is a compatible version that lacks the described member.
    Older(String),
    /// It would be misread, for the described reason.
    Conflict(String),
}

impl TypeSet {
    /// Collects the types of a request that has compiled with these settings.
    #[must_use]
    pub fn of(request: &Request, settings: &Settings) -> TypeSet {
        let mut reported = Diagnostics::default();
        let request = with_agreed_files(request, settings, &mut reported);
        let (sources, roots) = merge::sources(&request, &mut reported);

        let mut users: BTreeMap<String, Vec<usize>> = BTreeMap::new();
        let mut defined: BTreeMap<FileKey, BTreeSet<String>> = BTreeMap::new();
        let mut used: BTreeMap<FileKey, BTreeSet<String>> = BTreeMap::new();
        for (at, (source, roots)) in sources.iter().zip(&roots).enumerate() {
            for ((file, _), names) in source.files.iter().zip(&source.by_file) {
                defined.entry(FileKey::of(file)).or_default().extend(names.iter().cloned());
            }
            for name in source.reached(roots) {
                let file = source.file_and_definition(&name).0;
                let has_file =
                    |user: &usize| std::ptr::eq(sources[*user].file_and_definition(&name).0, file);
                let known = users.entry(name.clone()).or_default();
                if !known.iter().any(has_file) {
                    known.push(at);
                }
                used.entry(FileKey::of(file)).or_default().insert(name);
            }
        }

        let paths = settings.file_paths.for_files(defined.keys().cloned().collect());
        let mut files = Vec::new();
        for (key, defined) in defined {
            let used = used.remove(&key).unwrap_or_default();
            let path = paths.path(&key);
            files.push(TypeFile { name: key.name, package: key.package, path, defined, used });
        }
        TypeSet { sources, users, files }
    }

    /// The files, sorted by name.
    #[must_use]
    pub fn files(&self) -> &[TypeFile] {
        &self.files
    }

    /// Returns the worst difference that arises if the used types `names` are replaced by those in
    /// the `offered` files of `provider`. The types of their fields are then replaced too.
    #[must_use]
    pub fn mismatch(
        &self,
        names: &BTreeSet<String>,
        provider: &TypeSet,
        offered: &[&TypeFile],
    ) -> Option<Mismatch> {
        let mut replaced = BTreeSet::new();
        for name in names {
            if !offered.iter().any(|other| other.defined.contains(name)) {
                return Some(Mismatch::Conflict(format!("it has no {name}")));
            }
            for user in self.users_of(name) {
                replaced.extend(user.reachable(BTreeSet::from([name.clone()])));
            }
        }

        let mut worst = None;
        for name in &replaced {
            // If the type is missing, the field that refers to it differs too.
            let Some(theirs) = provider.source_of(name) else { continue };
            for ours in self.users_of(name) {
                worst = worst.max(compare(name, ours, theirs));
            }
        }
        worst
    }

    fn users_of(&self, name: &str) -> impl Iterator<Item = &Source> {
        self.users.get(name).into_iter().flatten().map(|at| &self.sources[*at])
    }

    fn source_of(&self, name: &str) -> Option<&Source> {
        self.users_of(name).next().or_else(|| self.sources.iter().find(|it| it.defines(name)))
    }
}

fn compare(name: &str, ours: &Source, theirs: &Source) -> Option<Mismatch> {
    match merge::compare(theirs.file_and_definition(name), ours.file_and_definition(name), name) {
        Difference::None | Difference::FirstAdds => None,
        Difference::SecondAdds => Some(Mismatch::Older(format!("its {name} lacks a member"))),
        Difference::Conflict(what) if combined(name, ours, theirs).is_some() => {
            Some(Mismatch::Older(what))
        }
        Difference::Conflict(what) => Some(Mismatch::Conflict(what)),
    }
}

/// Returns a type with the members of both definitions, unless they conflict.
fn combined(name: &str, ours: &Source, theirs: &Source) -> Option<Element> {
    match (element(name, ours)?, element(name, theirs)?) {
        ((FILE_MESSAGE, ours), (FILE_MESSAGE, theirs)) => union::of_messages(&ours, &theirs),
        ((FILE_ENUM, ours), (FILE_ENUM, theirs)) => union::of_enums(&ours, &theirs),
        _ => None,
    }
}

fn element(name: &str, source: &Source) -> Option<(i32, Element)> {
    let (file, definition) = source.file_and_definition(name);
    let kind = match definition {
        Definition::Message(_) => FILE_MESSAGE,
        Definition::Enum(_) => FILE_ENUM,
    };
    let tree = Element::decode_file(&source.files[source.by_name[file.name()]].1)?;
    let found = tree.children(kind).iter().find(|it| qualified(file.package(), &it.name) == name);
    Some((kind, found?.clone()))
}
