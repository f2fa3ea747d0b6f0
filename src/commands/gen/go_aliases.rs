//! Decides whether a Go output gets aliases for the packages that it imports.
//!
//! A program that was written for copies of those packages needs the aliases. But they do not
//! compile if an imported package is older than its .proto file, so a program that has worked
//! without them gets none.

use std::path::Path;

use qwerq_codegen::config::GoPackages;
use qwerq_codegen::contract::Language;
use qwerq_codegen::lock::Lock;
use qwerq_codegen::output::{MANIFEST, Output};

use super::go_module::workspace_folder;
use super::target::Target;
use super::{paths, project_sources};
use crate::input::text;

/// The decision for one output.
#[derive(Clone, Copy, Default, PartialEq, Eq)]
pub(super) enum Aliases {
    #[default]
    Omit,
    Keep,
    /// Nothing records an earlier choice, so the program's imports decide.
    KeepUnlessUnused,
}

impl Aliases {
    /// `name` is the output's name in the lock `before`.
    pub(super) fn decide(target: &Target, name: &str, before: &Lock) -> Aliases {
        if target.go_packages == GoPackages::Import {
            return Aliases::Omit;
        }

        let had_aliases = if before.go_imports.iter().any(|(output, _)| output == name) {
            before.go_aliases.contains(name)
        } else if let Ok(manifest) = text::file(&target.out.join(MANIFEST)) {
            manifest.lines().any(|file| alias_folder(Path::new(file)).is_some())
        } else {
            return Aliases::KeepUnlessUnused;
        };
        if had_aliases { Aliases::Keep } else { Aliases::Omit }
    }

    /// Removes unwanted aliases from `generated`, and returns whether the output keeps its aliases.
    pub(super) fn apply(self, target: &Target, generated: &mut Output) -> bool {
        if self == Aliases::KeepUnlessUnused && are_unused(target, generated) {
            generated.files.retain(|file| alias_folder(&file.path).is_none());
            return false;
        }
        self != Aliases::Omit
    }
}

/// Returns the folder of a generated file, if the file contains aliases.
fn alias_folder(file: &Path) -> Option<&str> {
    file.to_str()?.strip_suffix("/aliases.go")
}

/// Returns whether the program imports the output, but none of its alias packages.
fn are_unused(target: &Target, generated: &Output) -> bool {
    let Language::Go(options) = &target.language else { return false };
    // The other modules of a workspace are not searched.
    if workspace_folder(&paths::absolute(&target.out)).is_some() {
        return false;
    }

    let module = &options.module;
    let output = [format!("\"{module}\""), format!("\"{module}/")];
    let folders = generated.files.iter().filter_map(|file| alias_folder(&file.path));
    let aliases: Vec<String> = folders.map(|folder| format!("\"{module}/{folder}\"")).collect();

    let (mut imports_output, mut imports_alias) = (false, false);
    let is_complete = project_sources::read(target, |_, source| {
        if output.iter().any(|path| source.contains(path)) {
            imports_output = true;
            imports_alias |= aliases.iter().any(|path| source.contains(path));
        }
    });
    is_complete && imports_output && !imports_alias
}
