//! A folder of .proto files, or of descriptor sets, as the source of contracts, before any broker
//! exists.
//!
//! Which queue carries which message is written in the folder's `qwerq.toml`; without one, all
//! messages are emitted and no client is. The fingerprint is the registry's to compute, so
//! contracts from here carry none; the command line, which knows the registry, adds it. Which files
//! count is in `files`, what they compile to in `compiled`, and what they define more than once in
//! `queues` and `types`.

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

/// What may be done about a file that does not compile.
const EXCLUDE_HELP: &str =
    "leave out what does not belong here: `exclude = [\"old/*\"]` in qwerq.toml";

/// What a folder gives: the two sources of a [`crate::contract::Request`].
#[derive(Debug, Clone)]
pub struct Folder {
    /// One for each `[[queue]]`, and of a service one for each rpc.
    pub contracts: Vec<ContractSource>,
    /// For each of these, the position of its `[[queue]]` in the file.
    pub tables: Vec<usize>,
    /// Every message of every .proto file in the folder.
    pub types: TypeSource,
    /// By queue: the .proto files of its contract as people wrote them, path and text.
    pub sources: BTreeMap<String, Vec<(String, String)>>,
    /// Each `[[queue.group]]`.
    pub groups: Groups,
    /// What the reader should know.
    pub warnings: Diagnostics,
    /// Rules of protobuf that the files break, and that only new contracts must keep.
    pub breaches: Vec<Breach>,
}

/// Compiles every .proto file below `dir`, and reads every descriptor set (`.binpb`). Imports are
/// relative to `dir`, then to `includes`.
///
/// # Errors
/// Everything that is wrong in any of the files or in `qwerq.toml`, all at once.
pub fn read(dir: &Path, includes: &[PathBuf]) -> Result<Folder, Diagnostics> {
    let config = Config::read(&dir.join(CONFIG))?.unwrap_or_default();
    read_with(dir, includes, &config)
}

/// The same, with the queues that `config` names, wherever it lies.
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

/// Only the contracts, for outputs that hold nothing else: what no queue needs may be broken, which
/// is a warning.
///
/// # Errors
/// What is wrong with the contracts or in `qwerq.toml`.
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

/// The files that [`read`] would compile, sorted; what to look at for changes.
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
        // What a queue misses may be in a file that does not compile.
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

/// Names the way to leave a file out, behind what else may be done.
#[must_use]
pub fn with_exclude(diagnostic: Diagnostic) -> Diagnostic {
    let help = match &diagnostic.help {
        Some(help) => format!("{help}; or {EXCLUDE_HELP}"),
        None => EXCLUDE_HELP.to_owned(),
    };
    diagnostic.help(help)
}
