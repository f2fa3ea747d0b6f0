//! Checks the types that one output imports from another, through `files`, `extern_path` or
//! `go_package`. Code that this run does not generate cannot be checked.

use std::mem::discriminant;
use std::path::{Path, PathBuf};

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
        let offered = imported_files(importer, file, provider);
        if offered.is_empty() {
            continue;
        }

        let ours = importer.target.out.display();
        let theirs = provider.target.out.display();
        let import = format!("{ours} imports {} from {theirs}", file.name);
        match importer.types().mismatch(file, provider.types(), &offered) {
            None => {}
            Some(Mismatch::Older(what)) => found.push(
                Diagnostic::warning(format!("{import}, which has another version: {what}"))
                    .help("register the queues of both outputs from the same .proto source"),
            ),
            Some(Mismatch::Conflict(what)) => found.push(
                Diagnostic::error(format!("{import}, which has other types: {what}")).help(format!(
                    "values would be sent in the wrong fields; remove the setting that imports it \
                     from the [[output]] of {ours}"
                )),
            ),
        }
    }
}

/// Returns the files of `provider` whose code `importer` imports instead of generating `file`.
fn imported_files<'p>(
    importer: &Compiled<'_>,
    file: &TypeFile,
    provider: &'p Compiled<'_>,
) -> Vec<&'p TypeFile> {
    let settings = &importer.target.settings;
    let mapped = |files| file_map::lookup(files, &file.name).map(|(_, location)| location);
    let out = paths::absolute(&provider.target.out);
    let theirs = provider.types().files().iter();

    let is_provider = match &importer.target.language {
        Language::Go(_) => {
            let Some(path) = importer.generated.registered.imports.get(&file.name) else {
                return Vec::new();
            };
            let packages = &provider.generated.registered.files;
            let is_in_package = |other: &&TypeFile| {
                packages.get(&other.name).and_then(|it| it.split(';').next()) == Some(path)
            };
            return theirs.filter(is_in_package).collect();
        }
        Language::Rust => {
            let extern_paths = settings.extern_path.iter().filter(|(key, _)| has_type(file, key));
            let mut roots = extern_paths.map(|(_, root)| &**root).chain(mapped(&settings.files));
            let is_provider = roots.any(|root| is_in_module(root, &importer.target.out, &out));
            return theirs.filter(|_| is_provider).collect();
        }
        Language::Python(_) => mapped(&settings.files)
            .is_some_and(|package| !package.is_empty() && out.ends_with(package.replace('.', "/"))),
        Language::TypeScript(options) => mapped(&options.files).is_some_and(|folder| {
            folder.starts_with('.') && paths::absolute(&importer.target.out.join(folder)) == out
        }),
        Language::Java(_) | Language::Proto(_) => false,
    };
    let module = file.name.strip_suffix(".proto").unwrap_or(&file.name);
    theirs.filter(|other| is_provider && other.path == module).collect()
}

/// Returns whether a key of `extern_path`, such as `.shop.v1`, covers a used type of the file.
fn has_type(file: &TypeFile, key: &str) -> bool {
    let prefix = format!("{key}.");
    file.used.iter().any(|name| format!(".{name}.").starts_with(&prefix))
}

/// Returns whether a Rust path, as code in the folder `from` writes it, leads into the module in the
/// absolute folder `out`. A crate is assumed to have the name of its folder.
fn is_in_module(path: &str, from: &Path, out: &Path) -> bool {
    let Some(sources) = out.ancestors().find(|folder| folder.ends_with("src")) else {
        return false;
    };
    let mut segments = path.trim_start_matches("::").split("::");
    let is_in_crate = match segments.next() {
        Some("crate") => paths::absolute(from).starts_with(sources),
        name => {
            let folder = sources.parent().and_then(Path::file_name).unwrap_or_default();
            name == Some(&folder.to_string_lossy().replace('-', "_"))
        }
    };
    is_in_crate && sources.join(segments.collect::<PathBuf>()).starts_with(out)
}
