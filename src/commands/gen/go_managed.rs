//! Warns if a Go output copies files that buf's managed mode also generates.
//!
//! A program that links both copies panics at startup. Importing buf's packages unasked would move
//! the types of an existing output, so the warning gives the `files` setting that does it.

use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;

use qwerq_codegen::buf_gen::ManagedGo;
use qwerq_codegen::config::GoPackages;
use qwerq_codegen::contract::Language;
use qwerq_codegen::diagnostic::{Diagnostic, Diagnostics};
use qwerq_codegen::file_map;
use qwerq_codegen::output::Output;

use super::go_module::GoModule;
use super::paths;
use super::plan::Plan;
use super::target::Target;

pub(super) fn warnings(plan: &Plan, target: &Target, generated: &Output) -> Diagnostics {
    let Language::Go(options) = &target.language else { return Diagnostics::default() };
    if target.go_packages == GoPackages::Copy {
        return Diagnostics::default();
    }
    let import_dirs = plan.import_dirs();
    let folders = template_folders(plan, target, &import_dirs);
    let Some(managed) = folders.iter().find_map(|folder| ManagedGo::find(folder)) else {
        return Diagnostics::default();
    };

    // buf generates only the project's own files, not downloaded or bundled ones.
    let is_input = |file: &str| import_dirs.iter().any(|dir| managed.generates(&dir.join(file)));
    let files = generated.registered.files.keys();
    let mut copied = files.filter(|file| file_map::lookup(&options.files, file).is_none());
    let template = paths::relative(&plan.folder, &managed.path);
    if let Some(module) = folders.iter().find_map(|folder| managed.module_with_rules(folder)) {
        return match copied.find(|file| is_input(file)) {
            Some(file) => unknown_package(target, file, &template, module).into(),
            None => Diagnostics::default(),
        };
    }

    let module = GoModule::containing(&target.out);
    let mut copies = BTreeSet::new();
    let mut mappings = BTreeMap::new();
    for file in copied {
        let Some((key, package)) = managed.mapping(file) else { continue };
        if is_input(file) || module.as_ref().is_some_and(|module| module.has_file(&package, file)) {
            copies.insert(file.as_str());
            mappings.insert(key, package);
        }
    }
    let Some(first) = copies.first() else { return Diagnostics::default() };

    let more = if copies.len() > 1 { " and other files" } else { "" };
    let warning = Diagnostic::warning(format!(
        "{} has its own copy of {first}{more}, which buf also generates because of {template}; a \
         program that links both panics at startup",
        target.out.display(),
    ));
    let entries: Vec<String> =
        mappings.iter().map(|(key, package)| format!("{key:?} = {package:?}")).collect();
    let help = format!(
        "to import buf's packages, set `files = {{ {} }}` in its [[output]]; `go_packages = \
         \"copy\"` keeps the copy without this warning",
        entries.join(", ")
    );
    warning.help(help).into()
}

/// Returns the warning for a copied file whose package may depend on the rules for `module`.
fn unknown_package(target: &Target, file: &str, template: &str, module: &str) -> Diagnostic {
    let warning = Diagnostic::warning(format!(
        "{} has its own copy of {file}, which buf may also generate; a program that links both \
         panics at startup",
        target.out.display(),
    ));
    warning.help(format!(
        "`gen` does not evaluate the rules for the module {module} in {template}, so name buf's \
         packages with `files` in its [[output]]; `go_packages = \"copy\"` keeps the copy without \
         this warning"
    ))
}

/// Returns the folders that may have buf's template: those above the output, qwerq.toml and the
/// .proto files, up to the repository's root.
fn template_folders(plan: &Plan, target: &Target, import_dirs: &[PathBuf]) -> Vec<PathBuf> {
    let mut folders = Vec::new();
    for start in [&target.out, &plan.folder].into_iter().chain(import_dirs) {
        for folder in paths::absolute(start).ancestors() {
            if !folders.iter().any(|known| known == folder) {
                folders.push(folder.to_owned());
            }
            if folder.join(".git").exists() {
                break;
            }
        }
    }
    folders
}
