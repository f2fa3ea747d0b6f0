//! A folder of .proto files, or of descriptor sets, as the source of contracts, before any broker
//! exists.
//!
//! The folder's `qwerq.toml` maps queues to messages. Without it, only message types are generated.
//! Contracts read here have no fingerprint; the CLI adds it using the registry.
//!
//! `files` finds the inputs, `compiled` compiles them, and `queues` and `types` resolve duplicate
//! definitions.

mod compiled;
mod files;

pub use files::is_left_out;
mod queues;
mod types;

use std::{
    collections::{BTreeMap, BTreeSet},
    path::{Path, PathBuf},
};

use crate::{
    compile::Breach,
    config::{CONFIG, Config},
    contract::{ContractSource, TypeSource},
    diagnostic::{Diagnostic, Diagnostics, Severity},
    groups::Groups,
};
use compiled::Files;

/// The hint for a file that does not compile.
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

/// Compiles every .proto file below `dir`, and reads every descriptor set (`.binpb`). Imports are
/// relative to `dir`, then to `includes`.
///
/// # Errors
/// Returns all errors found in the files and in `qwerq.toml`.
pub fn read(dir: &Path, includes: &[PathBuf]) -> Result<Folder, Diagnostics> {
    let config = Config::read(&dir.join(CONFIG))?.unwrap_or_default();
    read_with(dir, includes, &config)
}

/// Like [`read`], but takes the queues from `config`, which may be in another folder.
///
/// # Errors
/// As [`read`].
pub fn read_with(dir: &Path, includes: &[PathBuf], config: &Config) -> Result<Folder, Diagnostics> {
    let files = compile(dir, includes, config)?;
    let mut folder = contracts(&files, dir, config)?;
    let mut found = Diagnostics(files.broken.iter().cloned().map(with_exclude).collect());
    let chosen: BTreeSet<&str> = config
        .queues()
        .iter()
        .filter_map(|queue| queue.proto.as_ref())
        .map(|proto| normal(proto.get_ref()))
        .collect();
    folder.types = types::all(&files, &chosen, &mut found);
    if found.has_errors() {
        return Err(found);
    }
    found.0.extend(folder.warnings.0);
    Ok(Folder { warnings: found, ..folder })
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
    let files = compile(dir, includes, config)?;
    let mut folder = contracts(&files, dir, config)?;
    let broken = files.broken.iter().cloned().map(with_exclude);
    folder
        .warnings
        .0
        .extend(broken.map(|diagnostic| Diagnostic { severity: Severity::Warning, ..diagnostic }));
    Ok(folder)
}

/// Returns the sorted paths that [`read`] would compile, for example to watch them for changes.
///
/// # Errors
/// When the folder cannot be listed.
pub fn files(dir: &Path) -> Result<Vec<PathBuf>, Diagnostics> {
    files::find(dir).map_err(Diagnostics::from)
}

fn normal(name: &str) -> &str {
    name.trim_start_matches("./")
}

fn compile(dir: &Path, includes: &[PathBuf], config: &Config) -> Result<Files, Diagnostics> {
    let mut paths = files(dir)?;
    let is_empty = paths.is_empty();
    paths.retain(|path| !files::is_excluded(&files::name_of(dir, path), config.excluded()));
    if paths.is_empty() {
        let what = if is_empty {
            "no .proto file in this folder"
        } else {
            "`exclude` leaves out every .proto file of this folder"
        };
        return Err(Diagnostic::error(what).at(dir.display().to_string(), None).into());
    }
    let includes: Vec<PathBuf> =
        std::iter::once(dir.to_owned()).chain(includes.iter().cloned()).collect();
    Ok(Files::compile(dir, &paths, &includes))
}

/// The contracts of the queues; no types yet.
fn contracts(files: &Files, dir: &Path, config: &Config) -> Result<Folder, Diagnostics> {
    let (mut errors, mut warnings) = (Diagnostics::default(), Vec::new());
    let (mut contracts, mut tables, mut sources) = (Vec::new(), Vec::new(), BTreeMap::new());
    for (table, queue) in config.queues().iter().enumerate() {
        match queues::contracts(files, config, queue, &mut warnings) {
            Ok(found) => {
                for (contract, texts) in found {
                    sources.insert(contract.queue.clone(), texts);
                    contracts.push(contract);
                    tables.push(table);
                }
            }
            Err(error) => errors.push(error),
        }
    }
    if errors.has_errors() {
        // A missing type may be defined in a file that failed to compile.
        let broken = files.broken.iter().cloned().map(with_exclude);
        return Err(Diagnostics(broken.chain(errors.0).collect()));
    }
    if contracts.is_empty() {
        warnings.push(
            Diagnostic::warning("no queue is named, so message types are emitted without clients")
                .at(dir.join(CONFIG).display().to_string(), None)
                .help("add `[[queue]]` with `name = \"orders\"` and `message = \"shop.v1.Order\"`"),
        );
    }
    let groups = config.groups();
    Ok(Folder {
        contracts,
        tables,
        types: TypeSource::default(),
        sources,
        groups,
        warnings: Diagnostics(warnings),
        breaches: files.breaches.clone(),
    })
}

/// Appends the hint about `exclude` to the diagnostic's help.
#[must_use]
pub fn with_exclude(diagnostic: Diagnostic) -> Diagnostic {
    let help = match &diagnostic.help {
        Some(help) => format!("{help}; or {EXCLUDE_HELP}"),
        None => EXCLUDE_HELP.to_owned(),
    };
    diagnostic.help(help)
}
