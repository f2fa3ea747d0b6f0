//! A folder of .proto files, or of descriptor sets, as the source of contracts, before any broker
//! exists.
//!
//! The folder's `qwerq.toml` maps queues to messages. Without it, only message types are generated.
//! Contracts read here have no fingerprint; the CLI adds it using the registry.
//!
//! `files` finds the inputs, `layout` and `buf` assign their import paths, `compiled` compiles
//! them, and `queues` and `types` resolve duplicate definitions. `skipped` keeps the files that
//! buf excludes in an existing output, and `broken` selects the errors to report.

mod broken;
mod buf;
pub mod buf_gen;
mod build_script;
mod compiled;
mod files;
mod layout;
mod missing_imports;
mod queues;
mod routers;
mod skipped;
mod types;

use std::{
    collections::{BTreeMap, BTreeSet},
    path::{Path, PathBuf},
    sync::Arc,
};

use crate::{
    compile::Breach,
    config::{CONFIG, Carried, Config, QueueConfig},
    contract::{ContractSource, TypeSource},
    diagnostic::{Diagnostic, Diagnostics, Severity},
    groups::Groups,
};
use compiled::Files;
pub use files::{is_left_out, real_path};
use layout::Layout;
pub use skipped::go_source;

/// The hint for an invalid file that no queue needs.
const EXCLUDE_HELP: &str = "to skip unrelated files, set `exclude = [\"old/*\"]` in qwerq.toml";

/// The contracts and types read from a folder, for use in a [`crate::contract::Request`].
#[derive(Debug, Clone)]
pub struct Folder {
    /// One contract per `[[queue]]`, or per RPC for a service.
    pub contracts: Vec<ContractSource>,
    /// For each contract, the index of its `[[queue]]` table.
    pub tables: Vec<usize>,
    /// Every message of every .proto file in the folder.
    pub types: TypeSource,
    /// The path and source text of each contract's .proto files, by queue.
    pub sources: BTreeMap<String, Vec<(String, String)>>,
    /// The consumer groups declared by `[[queue.group]]` tables.
    pub groups: Groups,
    /// Warnings found while reading the folder.
    pub warnings: Diagnostics,
    /// Protobuf rule violations that are errors only for new contracts.
    pub breaches: Vec<Breach>,
}

/// The source text of a contract's .proto files, by import path.
pub type Texts = BTreeMap<String, Arc<str>>;

/// A [`Folder`] whose contracts share their source texts. [`Folder::sources`] has a copy for each
/// queue, which for large services takes more memory than everything else.
#[derive(Debug, Clone)]
#[non_exhaustive]
pub struct SharedFolder {
    /// The folder, with empty [`Folder::sources`].
    pub folder: Folder,
    /// The source texts, by queue.
    pub sources: BTreeMap<String, Texts>,
}

impl SharedFolder {
    /// Like [`read_with`].
    ///
    /// # Errors
    /// As [`read`].
    pub fn read_with(
        dir: &Path,
        includes: &[PathBuf],
        config: &Config,
    ) -> Result<SharedFolder, Diagnostics> {
        let (files, warnings) = compile(dir, includes, config, true)?;
        with_types(&files, dir, config, warnings)
    }

    /// Like [`read_queues`].
    ///
    /// # Errors
    /// As [`read_queues`].
    pub fn read_queues(
        dir: &Path,
        includes: &[PathBuf],
        config: &Config,
    ) -> Result<SharedFolder, Diagnostics> {
        let (files, warnings) = compile(dir, includes, config, false)?;
        let mut shared = contracts(&files, dir, config, warnings)?;
        for error in unneeded_errors(&files) {
            let warning = Diagnostic { severity: Severity::Warning, ..error };
            shared.folder.warnings.0.push(warning);
        }
        Ok(shared)
    }

    fn into_folder(self) -> Folder {
        let mut folder = self.folder;
        for (queue, texts) in self.sources {
            let copies = texts.into_iter().map(|(path, text)| (path, text.to_string()));
            folder.sources.insert(queue, copies.collect());
        }
        folder
    }
}

/// Compiles every .proto file below `dir`, and reads every descriptor set (`.binpb`). Imports are
/// relative to `dir` or its buf modules, then to `includes`. `dir` may also be an image file.
///
/// In a Cargo build script, it warns about job routers and a missing lock file, which need
/// `qwer-q gen`.
///
/// # Errors
/// Returns all errors found in the files and in `qwerq.toml`.
pub fn read(dir: &Path, includes: &[PathBuf]) -> Result<Folder, Diagnostics> {
    let config = Config::read(&dir.join(CONFIG))?.unwrap_or_default();
    let folder = read_with(dir, includes, &config)?;
    build_script::warn(&config, &folder);
    Ok(folder)
}

/// Like [`read`], but takes the queues from `config`, which may be in another folder.
///
/// # Errors
/// As [`read`].
pub fn read_with(dir: &Path, includes: &[PathBuf], config: &Config) -> Result<Folder, Diagnostics> {
    SharedFolder::read_with(dir, includes, config).map(SharedFolder::into_folder)
}

/// Returns the contracts of the queues, and every type of `files`.
fn with_types(
    files: &Files,
    dir: &Path,
    config: &Config,
    warnings: Vec<Diagnostic>,
) -> Result<SharedFolder, Diagnostics> {
    let SharedFolder { mut folder, sources } = contracts(files, dir, config, warnings)?;
    let mut found = Diagnostics(unneeded_errors(files));
    let chosen: BTreeSet<&str> = config
        .queues()
        .iter()
        .filter_map(|queue| queue.proto.as_ref())
        .map(|proto| normal(proto.get_ref()))
        .collect();
    folder.types = types::all(files, &chosen, &mut found);
    if found.has_errors() {
        return Err(found);
    }
    found.0.extend(folder.warnings.0);
    Ok(SharedFolder { folder: Folder { warnings: found, ..folder }, sources })
}

/// Reads only the queue contracts. Errors in files that no queue needs become warnings.
///
/// # Errors
/// Returns the errors found in the contracts and in `qwerq.toml`.
pub fn read_queues(
    dir: &Path,
    includes: &[PathBuf],
    config: &Config,
) -> Result<Folder, Diagnostics> {
    SharedFolder::read_queues(dir, includes, config).map(SharedFolder::into_folder)
}

/// Returns the sorted paths that [`read`] would compile, for example to watch them for changes.
///
/// # Errors
/// When the folder cannot be listed.
pub fn files(dir: &Path) -> Result<Vec<PathBuf>, Diagnostics> {
    let layout = Layout::of(dir, &[], &Config::default())?;
    Ok(layout.inputs.into_iter().map(|input| input.path).collect())
}

/// Returns the import path and location of each file that [`read_with`] would compile.
pub(crate) fn inputs(dir: &Path, includes: &[PathBuf], config: &Config) -> Vec<(String, PathBuf)> {
    let layout = Layout::of(dir, includes, config).unwrap_or_default();
    layout.inputs.into_iter().map(|input| (input.name, input.path)).collect()
}

/// Returns the folders that [`read_with`] resolves import paths against, in order.
#[must_use]
pub fn import_dirs(dir: &Path, includes: &[PathBuf], config: &Config) -> Vec<PathBuf> {
    Layout::of(dir, includes, config).map(|layout| layout.import_dirs).unwrap_or_default()
}

/// The paths that can affect [`read_with`].
#[derive(Debug, Default)]
pub struct Watched {
    /// The input files, including imports and buf's configuration.
    pub files: BTreeSet<PathBuf>,
    /// The folders in which a new input file could appear.
    pub folders: BTreeSet<PathBuf>,
}

/// Returns the paths to watch for changes.
#[must_use]
pub fn watched(dir: &Path, includes: &[PathBuf], config: &Config) -> Watched {
    // Reading reports the error. The list changes once it is fixed.
    let layout = Layout::of(dir, includes, config).unwrap_or_default();
    let mut watched = Watched::default();
    for found in layout.import_dirs.iter().filter_map(|dir| files::find(dir).ok()) {
        watched.files.extend(found.files);
        watched.folders.extend(found.folders);
    }

    watched.files.extend(layout.inputs.into_iter().map(|input| input.path));
    watched.files.extend(layout.buf_files);
    // An import folder may not exist yet.
    watched.folders.extend(layout.import_dirs);
    watched
}

fn normal(name: &str) -> &str {
    name.trim_start_matches("./")
}

/// Returns the compiled files, and warnings about their layout. `needs_all` is set if the caller
/// fails on any broken file.
fn compile(
    dir: &Path,
    includes: &[PathBuf],
    config: &Config,
    needs_all: bool,
) -> Result<(Files, Vec<Diagnostic>), Diagnostics> {
    if dir.is_file() {
        let mut files = Files::of_image(dir)?;
        files.all.retain(|file| !files::is_excluded(&file.name, config.excluded()));
        return Ok((files, Vec::new()));
    }

    let mut layout = Layout::of(dir, includes, config)?;
    // Without an output, nothing records the file names that a broker and its consumers know. So a
    // project that compiles without buf.yaml keeps the names that it has without it.
    if layout.has_new_names && !config.has_outputs() && config.source_list().is_none() {
        let plain = Layout::without_buf(dir, includes, config)?;
        let mut files = Files::compile(&plain);
        // Files that need the bundled google/api are registered under buf's names.
        let dependents = needing_bundled_api(&files, &plain, dir);
        files.all.retain(|file| !dependents.contains(&file.name));

        let is_complete = !needs_all || (files.broken.is_empty() && dependents.is_empty());
        if is_complete && contracts(&files, dir, config, Vec::new()).is_ok() {
            return Ok((files, plain.warnings));
        }
    }

    layout.check_names()?;
    let mut files = Files::compile(&layout);
    let mut missing: Vec<&str> = config.queues().iter().flat_map(named_types).collect();
    missing.retain(|name| !files.define(name));
    // A skipped copy must not stand in for a file that merely fails to compile.
    if !missing.is_empty() && files.broken.is_empty() && layout.add_definitions(&missing, config) {
        files = Files::compile(&layout);
    }

    if layout.inputs.is_empty() {
        let what = if layout.has_excluded {
            "`exclude` leaves out every .proto file of this folder"
        } else {
            "no .proto file in this folder"
        };
        return Err(Diagnostic::error(what).at(dir.display().to_string(), None).into());
    }

    if needs_all && files.broken.is_empty() {
        let is_valid = |files: &Files| with_types(files, dir, config, Vec::new()).is_ok();
        files = skipped::keep_generated(&mut layout, files, config, is_valid);
    }

    broken::suggest_imports(&mut files);
    missing_imports::explain(&mut files.broken, &layout, config);
    Ok((files, layout.warnings))
}

/// Returns the names of the files that import a google/api file which `layout` does not supply.
fn needing_bundled_api(files: &Files, layout: &Layout, dir: &Path) -> BTreeSet<String> {
    let mut dependents = BTreeSet::new();
    for file in files.all.iter().filter(|file| !file.is_set) {
        let path = dir.join(&file.name);
        let is_bundled = |import: &str| {
            import.starts_with("google/api/")
                && !path.with_file_name(import).is_file()
                && !layout.import_dirs.iter().any(|folder| folder.join(import).is_file())
        };

        let closure = files.closure(file);
        if closure.files.iter().any(|import| is_bundled(import.proto.name())) {
            dependents.insert(file.name.clone());
        }
    }
    dependents
}

/// Returns the messages or the service that a queue names, except for well-known types.
fn named_types(queue: &QueueConfig) -> Vec<&str> {
    let names = match &queue.carried {
        None => Vec::new(),
        Some(Carried::Message { message, reply, result }) => {
            [message].into_iter().chain(reply).chain(result).collect()
        }
        Some(Carried::Service(service)) => vec![service],
    };
    let names = names.into_iter().map(|name| name.get_ref().as_str());
    names.filter(|name| !name.starts_with("google.protobuf.")).collect()
}

/// The contracts of the queues; no types yet.
fn contracts(
    files: &Files,
    dir: &Path,
    config: &Config,
    mut warnings: Vec<Diagnostic>,
) -> Result<SharedFolder, Diagnostics> {
    let mut errors = Diagnostics::default();
    let mut needs_broken_file = false;
    let mut contracts = Vec::new();
    let mut tables = Vec::new();
    let mut sources = BTreeMap::new();
    for (table, queue) in config.queues().iter().enumerate() {
        let is_router = config.router_name(table).is_some();
        match queues::contracts(files, config, queue, is_router, &mut warnings) {
            Ok(found) => {
                for (contract, texts) in found {
                    sources.insert(contract.queue.clone(), texts);
                    contracts.push(contract);
                    tables.push(table);
                }
            }
            Err(_) if broken::blocks(files, queue) => needs_broken_file = true,
            Err(error) => errors.push(error),
        }
    }

    if needs_broken_file || errors.has_errors() {
        let mut found =
            if needs_broken_file { files.broken.clone() } else { unneeded_errors(files) };
        found.extend(errors.0);
        return Err(Diagnostics(found));
    }

    warnings.extend(files.warnings());
    if contracts.is_empty() {
        warnings.push(
            Diagnostic::warning("no queue is named, so message types are emitted without clients")
                .at(dir.join(CONFIG).display().to_string(), None)
                .help("add `[[queue]]` with `name = \"orders\"` and `message = \"shop.v1.Order\"`"),
        );
    }

    let groups = config.groups();
    let mut folder = Folder {
        contracts,
        tables,
        types: TypeSource::default(),
        sources: BTreeMap::new(),
        groups,
        warnings: Diagnostics(warnings),
        breaches: files.breaches.clone(),
    };
    routers::add_groups(&mut folder, config);
    let jobs = config.routers(&folder);
    folder.warnings.0.extend(routers::stray_overrides(&jobs, config));
    Ok(SharedFolder { folder, sources })
}

/// Returns the errors of files that no queue needs. They suggest `exclude`, unless that would leave
/// no file.
fn unneeded_errors(files: &Files) -> Vec<Diagnostic> {
    if files.all.is_empty() {
        return files.broken.clone();
    }
    files.broken.iter().cloned().map(with_exclude).collect()
}

/// Appends the hint about `exclude` to the diagnostic's help.
#[must_use]
pub fn with_exclude(diagnostic: Diagnostic) -> Diagnostic {
    let help = match &diagnostic.help {
        Some(help) if help.ends_with('?') => format!("{help} Or {EXCLUDE_HELP}"),
        Some(help) => format!("{help}; or {EXCLUDE_HELP}"),
        None => EXCLUDE_HELP.to_owned(),
    };
    diagnostic.help(help)
}
