//! Checks the types that one output imports from another, through `files`, `extern_path` or
//! `go_package`. Code that this run does not generate cannot be checked.
//!
//! Where a crate or a package leads depends on the user's build. So an import whose path names no
//! output must fit every output that generates its types.

use std::collections::{BTreeMap, BTreeSet};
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
        let is_peer = |other: &&Compiled<'_>| {
            discriminant(&other.target.language) == discriminant(&importer.target.language)
                && !std::ptr::eq(importer, *other)
        };
        for wanted in wanted_types(importer) {
            let peers = outputs.iter().filter(is_peer);
            let mut imports: Vec<_> =
                peers.filter_map(|it| import(importer, &wanted, it)).collect();
            if imports.iter().any(|import| import.is_named) {
                imports.retain(|import| import.is_named);
            }
            for import in &imports {
                check_import(importer, wanted.file, import, &mut found);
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

fn check_import(
    importer: &Compiled<'_>,
    file: &TypeFile,
    import: &Import<'_>,
    found: &mut Diagnostics,
) {
    let Import { provider, types, offered, is_named } = import;
    let ours = importer.target.out.display();
    let theirs = provider.target.out.display();
    let verb = if *is_named { "imports" } else { "may import" };
    let import = format!("{ours} {verb} {} from {theirs}", file.name);
    match importer.types().mismatch(types, provider.types(), offered) {
        None => {}
        Some(Mismatch::Older(what)) => found.push(
            Diagnostic::warning(format!("{import}, which has another version: {what}"))
                .help("register the queues of both outputs from the same .proto source"),
        ),
        Some(Mismatch::Conflict(what)) => {
            let mut help = format!(
                "values would be sent in the wrong fields; remove the setting that imports it from \
                 the [[output]] of {ours}"
            );
            if !is_named {
                help += ". If it leads to other code, move that table to a qwerq.toml of its own";
            }
            let error = Diagnostic::error(format!("{import}, which has other types: {what}"));
            found.push(error.help(help));
        }
    }
}

/// Types whose code an output imports, and another output, the provider, that may be their source.
struct Import<'p> {
    provider: &'p Compiled<'p>,
    types: BTreeSet<String>,
    /// The provider's files in which the importer looks for them.
    offered: Vec<&'p TypeFile>,
    /// Whether the path of the import names the provider.
    is_named: bool,
}

/// The types of one file that an output imports from one location.
struct Wanted<'a> {
    file: &'a TypeFile,
    location: &'a str,
    types: BTreeSet<String>,
}

fn wanted_types<'a>(importer: &'a Compiled<'_>) -> Vec<Wanted<'a>> {
    let mut wanted = Vec::new();
    for file in importer.types().files() {
        let mut by_location: BTreeMap<&str, BTreeSet<String>> = BTreeMap::new();
        for name in &file.used {
            if let Some(location) = location(importer, file, name) {
                by_location.entry(location).or_default().insert(name.clone());
            }
        }
        wanted.extend(by_location.into_iter().map(|(location, types)| Wanted {
            file,
            location,
            types,
        }));
    }
    wanted
}

/// Returns the types to compare with those of `provider`, or `None` if `importer` cannot get any
/// of the `wanted` types from that output's generated code.
fn import<'p>(
    importer: &Compiled<'_>,
    wanted: &Wanted<'_>,
    provider: &'p Compiled<'p>,
) -> Option<Import<'p>> {
    let Wanted { file, location, types } = wanted;
    let theirs = provider.types().files();
    let from_files = |is_offered: &dyn Fn(&TypeFile) -> bool| {
        let offered: Vec<_> = theirs.iter().filter(|other| is_offered(other)).collect();
        (!offered.is_empty()).then(|| Import {
            provider,
            types: types.clone(),
            offered,
            is_named: true,
        })
    };
    let from_output = |is_named| {
        let mut types = types.clone();
        types.retain(|name| generates(provider, name));
        (!types.is_empty()).then(|| Import {
            provider,
            types,
            offered: theirs.iter().collect(),
            is_named,
        })
    };

    let out = paths::absolute(&provider.target.out);
    match importer.target.language {
        Language::Go(_) => {
            let packages = &provider.generated.registered.files;
            from_files(&|other| {
                packages.get(&other.name).and_then(|it| it.split(';').next()) == Some(location)
            })
        }
        Language::TypeScript(_) if location.starts_with('.') => {
            let module = file.name.strip_suffix(".proto").unwrap_or(&file.name);
            let module = paths::absolute(&importer.target.out.join(location)).join(module);
            from_files(&|other| out.join(&other.path) == module)
        }
        Language::Python(_) => {
            from_output(!location.is_empty() && out.ends_with(location.replace('.', "/")))
        }
        Language::Rust => from_output(is_in_module(location, &importer.target.out, &out)),
        Language::TypeScript(_) | Language::Java(_) | Language::Proto(_) => from_output(false),
    }
}

/// Returns whether an output generates the type with this full name.
fn generates(output: &Compiled<'_>, name: &str) -> bool {
    let mut files = output.types().files().iter();
    files.any(|file| file.defined.contains(name) && location(output, file, name).is_none())
}

/// Returns the folder, package or module from which an output imports a type of `file`.
fn location<'a>(output: &'a Compiled<'_>, file: &TypeFile, name: &str) -> Option<&'a str> {
    let settings = &output.target.settings;
    let mapped = |files| file_map::lookup(files, &file.name).map(|(_, location)| location);
    match &output.target.language {
        Language::TypeScript(options) => mapped(&options.files),
        Language::Python(_) => mapped(&settings.files),
        Language::Rust => {
            // A key is the full name of the type, or of a package or message around it. The
            // longest one applies, and it sorts last.
            let covers = |key: &str| format!(".{name}.").starts_with(&format!("{key}."));
            let extern_path = settings.extern_path.iter().rfind(|(key, _)| covers(key));
            extern_path.map(|(_, path)| &**path).or_else(|| mapped(&settings.files))
        }
        Language::Go(_) => output.generated.registered.imports.get(&file.name).map(String::as_str),
        Language::Java(_) | Language::Proto(_) => None,
    }
}

/// Returns whether a Rust path, as code in the folder `from` writes it, leads into the module in the
/// absolute folder `out`, if crates and modules are named after their folders.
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
