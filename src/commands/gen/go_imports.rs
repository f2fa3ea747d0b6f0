//! Decides which Go packages an output imports instead of generating.
//!
//! A Go program panics at startup if it links two copies of a .proto file. So a package that
//! `go_package` names is imported if the module can resolve it. A package that the output already
//! has a copy of stays there, because programs import it by that path.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::process::Command;

use bytes::Bytes;
use prost::Message;
use qwerq_codegen::config::GoPackages;
use qwerq_codegen::contract::{Language, Request};
use qwerq_codegen::diagnostic::{Diagnostic, Diagnostics};
use qwerq_codegen::file_map;
use qwerq_codegen::folder::go_source;
use qwerq_codegen::lock::Lock;
use qwerq_codegen::output::{MANIFEST, Output};
use qwerq_contracts::bundled;

use super::go_aliases::Aliases;
use super::go_module::{GoModule, below};
use super::paths;
use super::target::Target;
use crate::input::text;

/// The maximum number of files that a warning lists.
const LISTED_MAX: usize = 8;

/// The fields of a FileDescriptorSet that matter here.
#[derive(Message)]
struct FileSet {
    #[prost(message, repeated, tag = "1")]
    files: Vec<File>,
}

#[derive(Message)]
struct File {
    #[prost(string, tag = "1")]
    name: String,
    #[prost(string, repeated, tag = "3")]
    imports: Vec<String>,
    #[prost(message, optional, tag = "8")]
    options: Option<FileOptions>,
}

#[derive(Message)]
struct FileOptions {
    #[prost(string, tag = "11")]
    go_package: String,
}

impl File {
    /// Returns the import path in `go_package`, or an empty string.
    fn package(&self) -> &str {
        let option = self.options.as_ref().map_or("", |options| &options.go_package);
        option.split_once(';').map_or(option, |(path, _)| path)
    }
}

/// The decision for one output. It is empty for other languages.
#[derive(Default)]
pub(super) struct GoImports {
    /// The import paths of the imported packages.
    pub(super) packages: BTreeSet<String>,
    /// Whether the imported packages get aliases in the output.
    pub(super) aliases: Aliases,
    /// The files whose copy in the output may clash with another package.
    at_risk: BTreeSet<String>,
}

impl GoImports {
    /// `name` is the output's name in the lock `before`. With `is_locked`, that lock decides alone.
    pub(super) fn decide(
        target: &Target,
        request: &Request,
        name: &str,
        before: &Lock,
        is_locked: bool,
    ) -> GoImports {
        let Language::Go(options) = &target.language else { return GoImports::default() };
        let sets = request.contracts.iter().map(|contract| &contract.descriptor_set);
        let mut files = decode(sets.chain(request.types.iter().map(|types| &types.descriptor_set)));
        files.retain(|file| {
            !file.name.starts_with("google/protobuf/")
                && file.name != bundled::VALIDATE
                && file_map::lookup(&options.files, &file.name).is_none()
        });
        let external = packages(&files, |file| is_external(file.package(), &options.module));

        let imported: BTreeSet<&str> = match target.go_packages {
            GoPackages::Copy => return GoImports::default(),
            GoPackages::Import => external.clone(),
            _ => {
                let mut imported = external.clone();
                imported.retain(|path| before.go_imports.contains(&(name.into(), (*path).into())));
                if !is_locked && imported != external {
                    let copied = &earlier_copies(&files, target, before) - &imported;
                    imported.extend(resolvable(&files, &(&external - &copied), &target.out));
                }
                imported
            }
        };

        let copied = &external - &imported;
        let at_risk = files.iter().filter(|file| copied.contains(file.package()));
        GoImports {
            aliases: if imported.is_empty() {
                Aliases::Omit
            } else {
                Aliases::decide(target, name, before)
            },
            packages: imported.into_iter().map(str::to_owned).collect(),
            at_risk: at_risk.map(|file| file.name.clone()).collect(),
        }
    }

    /// Warns about generated files that belong to another package.
    pub(super) fn warnings(&self, out: &Path, generated: &Output) -> Diagnostics {
        let mut copies: Vec<&str> = self.at_risk.iter().map(String::as_str).collect();
        copies.retain(|name| generated.registered.files.contains_key(*name));
        if copies.is_empty() {
            return Diagnostics::default();
        }

        let more = match copies.len().saturating_sub(LISTED_MAX) {
            0 => String::new(),
            count => format!(" and {count} more"),
        };
        copies.truncate(LISTED_MAX);

        let warning = Diagnostic::warning(format!(
            "{} has its own copy of {}{more}; a program that also links the package that \
             `go_package` names panics at startup",
            out.display(),
            copies.join(", ")
        ));
        let help = "set `go_packages = \"import\"` in its [[output]] (or --go-packages import), \
            update your imports and run `go mod tidy`; `files` maps single packages, and \
            `go_packages = \"copy\"` keeps the copy without this warning";
        warning.help(help).into()
    }
}

/// Decodes the files of the sets. The compiler reports a set that is invalid.
fn decode<'s>(sets: impl Iterator<Item = &'s Bytes>) -> Vec<File> {
    // The rpcs of a service share their bytes, which need not be compared.
    let mut sets: Vec<&[u8]> = sets.map(|set| &set[..]).collect();
    sets.dedup_by(|a, b| std::ptr::eq(*a, *b));
    let sets = BTreeSet::from_iter(sets);
    sets.into_iter().flat_map(|set| FileSet::decode(set).unwrap_or_default().files).collect()
}

fn packages(files: &[File], select: impl Fn(&File) -> bool) -> BTreeSet<&str> {
    files.iter().filter(|file| select(file)).map(File::package).collect()
}

/// Returns whether `package` is an import path outside the output. Placeholders such as `./pb` are
/// not.
fn is_external(package: &str, output: &str) -> bool {
    let is_element = |part: &str| {
        !part.is_empty()
            && !part.starts_with('.')
            && part.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"-._~".contains(&byte))
    };
    package.contains('/') && package.split('/').all(is_element) && below(output, package).is_none()
}

/// Returns the `candidates` that the module of `out` can resolve, with their dependencies. An
/// imported package links its own dependencies, so all of those must be candidates too.
fn resolvable<'f>(
    files: &'f [File],
    candidates: &BTreeSet<&'f str>,
    out: &Path,
) -> BTreeSet<&'f str> {
    let mut by_name: BTreeMap<&str, &str> =
        files.iter().map(|file| (file.name.as_str(), file.package())).collect();
    let mut dependencies: BTreeMap<&str, BTreeSet<&str>> = BTreeMap::new();
    for file in files {
        // Two contracts may each have a file of this name. Its importers follow it in its own set.
        by_name.insert(&file.name, file.package());
        let imported = file.imports.iter().filter_map(|name| by_name.get(name.as_str()));
        dependencies.entry(file.package()).or_default().extend(imported);
    }

    let module = GoModule::containing(out);
    let is_provided = |package: &&str| module.as_ref().is_some_and(|it| it.provides(package));
    let mut found = BTreeSet::new();
    for package in candidates.iter().copied().filter(is_provided) {
        let mut linked = BTreeSet::new();
        let mut pending = vec![package];
        while let Some(next) = pending.pop() {
            if linked.insert(next) {
                pending.extend(&dependencies[next]);
            }
        }
        if linked.is_subset(candidates) {
            found.extend(linked);
        }
    }
    found
}

/// Returns the packages of `files` that the output was generated from before.
fn earlier_copies<'f>(files: &'f [File], target: &Target, before: &Lock) -> BTreeSet<&'f str> {
    // Each file's name, and a text that contains its `go_package`.
    let mut earlier: Vec<(String, String)> = Vec::new();
    let manifest = target.out.join(MANIFEST);
    if let Ok(manifest) = text::file(&manifest) {
        let generated = manifest.lines().filter(|line| line.ends_with(".pb.go"));
        earlier.extend(generated.filter_map(|path| source_of(&target.out.join(path))));
    } else if !before.contracts().is_empty() && is_known_to_git(&manifest) {
        let contracts = before.contracts().iter().filter(|contract| target.wants(&contract.queue));
        let locked = decode(contracts.map(|contract| &contract.descriptor_set));
        earlier.extend(locked.iter().map(|file| (file.name.clone(), file.package().to_owned())));
    }

    let mut by_name: BTreeMap<&str, BTreeSet<&str>> = BTreeMap::new();
    for file in files {
        by_name.entry(&file.name).or_default().insert(file.package());
    }
    let names: BTreeSet<&str> = earlier.iter().map(|(name, _)| name.as_str()).collect();
    packages(files, |file| match by_name[file.name.as_str()].len() {
        1 => names.contains(file.name.as_str()),
        _ => earlier.iter().any(|(_, text)| text.contains(file.package())),
    })
}

/// Reads the name of the .proto file and the embedded descriptor from a .pb.go file.
fn source_of(path: &Path) -> Option<(String, String)> {
    let text = text::file(path).ok()?;
    let name = go_source(&text)?;
    let descriptor = text.split_once("_rawDesc = ").map_or("", |(_, rest)| rest);
    Some((name.to_owned(), descriptor.to_owned()))
}

/// Returns whether Git ignores or tracks a missing file. Then its output is absent rather than new.
fn is_known_to_git(file: &Path) -> bool {
    let file = paths::absolute(file);
    let Some(folder) = file.ancestors().find(|folder| folder.is_dir()) else { return false };
    [["check-ignore", "--quiet"], ["ls-files", "--error-unmatch"]].iter().any(|args| {
        let ran = Command::new("git").args(args).arg(&file).current_dir(folder).output();
        ran.is_ok_and(|ran| ran.status.success())
    })
}
