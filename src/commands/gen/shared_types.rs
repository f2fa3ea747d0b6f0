//! Checks the types that one output imports from another, through `files`, `extern_path` or
//! `go_package`. Code that this run does not generate cannot be checked.
//!
//! Only a Go import path or a relative folder says which output it means. Where a crate or a package
//! leads depends on the user's build, so such an import must fit every output that has its types.

use std::collections::BTreeSet;
use std::mem::discriminant;

use qwerq_codegen::contract::Language;
use qwerq_codegen::diagnostic::{Diagnostic, Diagnostics};
use qwerq_codegen::file_map;
use qwerq_codegen::type_set::{Mismatch, TypeFile};

use super::compiled::Compiled;
use super::paths;

/// Returns an error for each imported file whose types conflict with the importer's contracts, and a
/// warning for each whose types are older.
pub(super) fn check(outputs: &[Compiled<'_>]) -> Diagnostics {
    let mut found = Diagnostics::default();
    for importer in outputs.iter().filter(|output| has_imports(output)) {
        for provider in outputs {
            let [ours, theirs] = [importer, provider].map(|it| discriminant(&it.target.language));
            if ours == theirs && !std::ptr::eq(importer, provider) {
                check_pair(importer, provider, &mut found);
            }
        }
    }
    found
}

fn has_imports(output: &Compiled<'_>) -> bool {
    let settings = &output.target.settings;
    !settings.files.is_empty()
        || !settings.extern_path.is_empty()
        || !output.generated.registered.imports.is_empty()
}

fn check_pair(importer: &Compiled<'_>, provider: &Compiled<'_>, found: &mut Diagnostics) {
    for file in importer.types().files() {
        let Some(Import { types, offered, is_certain }) = import(importer, file, provider) else {
            continue;
        };
        let ours = importer.target.out.display();
        let theirs = provider.target.out.display();
        let verb = if is_certain { "imports" } else { "may import" };
        let import = format!("{ours} {verb} {} from {theirs}", file.name);
        match importer.types().mismatch(&types, provider.types(), &offered) {
            None => {}
            Some(Mismatch::Older(what)) => found.push(
                Diagnostic::warning(format!("{import}, which has another version: {what}"))
                    .help("register the queues of both outputs from the same .proto source"),
            ),
            Some(Mismatch::Conflict(what)) => {
                let mut help = format!(
                    "values would be sent in the wrong fields; remove the setting that imports it \
                     from the [[output]] of {ours}"
                );
                if !is_certain {
                    help += ". If it leads to other code, move that [[output]] to a qwerq.toml of its own";
                }
                let error = Diagnostic::error(format!("{import}, which has other types: {what}"));
                found.push(error.help(help));
            }
        }
    }
}

/// The types of one file that an output takes from another, instead of generating them.
struct Import<'p> {
    types: BTreeSet<String>,
    /// The provider's files in which the importer looks for them.
    offered: Vec<&'p TypeFile>,
    /// Whether the import is known to lead to the provider.
    is_certain: bool,
}

/// Returns what `importer` may take from `provider` instead of generating `file`.
fn import<'p>(
    importer: &Compiled<'_>,
    file: &TypeFile,
    provider: &'p Compiled<'_>,
) -> Option<Import<'p>> {
    let settings = &importer.target.settings;
    let mapped = |files| file_map::lookup(files, &file.name).map(|(_, location)| location);
    let theirs = provider.types().files();
    let certain = |is_offered: &dyn Fn(&TypeFile) -> bool| {
        let offered: Vec<_> = theirs.iter().filter(|other| is_offered(other)).collect();
        let types = file.used.clone();
        (!offered.is_empty()).then_some(Import { types, offered, is_certain: true })
    };
    let possible = |is_imported: &dyn Fn(&str) -> bool| {
        let is_defined = |name: &String| theirs.iter().any(|other| other.defined.contains(name));
        let mut types = file.used.clone();
        types.retain(|name| is_imported(name) && is_defined(name));
        Some(Import { types, offered: theirs.iter().collect(), is_certain: false })
    };

    match &importer.target.language {
        Language::Go(_) => {
            let path = importer.generated.registered.imports.get(&file.name)?;
            let packages = &provider.generated.registered.files;
            certain(&|other| {
                packages.get(&other.name).and_then(|it| it.split(';').next()) == Some(path)
            })
        }
        Language::TypeScript(options) => {
            let folder = mapped(&options.files)?;
            if !folder.starts_with('.') {
                return possible(&|_| true);
            }
            let module = paths::absolute(&importer.target.out.join(folder))
                .join(file.name.strip_suffix(".proto").unwrap_or(&file.name));
            let out = paths::absolute(&provider.target.out);
            certain(&|other| out.join(&other.path) == module)
        }
        Language::Python(_) | Language::Rust if mapped(&settings.files).is_some() => {
            possible(&|_| true)
        }
        Language::Rust => {
            possible(&|name| settings.extern_path.iter().any(|(key, _)| covers(key, name)))
        }
        Language::Python(_) | Language::Java(_) | Language::Proto(_) => None,
    }
}

/// Returns whether a key of `extern_path`, such as `.shop.v1`, covers the type with this full name.
fn covers(key: &str, name: &str) -> bool {
    format!(".{name}.").starts_with(&format!("{key}."))
}
