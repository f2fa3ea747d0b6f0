//! Finds qwerq.toml in a parent directory, for commands that would otherwise fail without one.

use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

use clap::ArgMatches;
use clap::parser::ValueSource;
use qwerq_codegen::config::CONFIG;
use qwerq_codegen::lock::LOCK;

/// The arguments with which a command works without qwerq.toml.
const ALTERNATIVES: [&str; 3] = ["lang", "from", "emit_proto"];

/// Returns the file to pass as `--config`, if the command needs one and a parent directory has it.
pub(crate) fn in_parent(mut matches: &ArgMatches) -> Option<PathBuf> {
    while let Some((_, inner)) = matches.subcommand() {
        matches = inner;
    }
    let has = |name: &str| matches.ids().any(|id| id == name);
    let uses_default =
        has("config") && matches.value_source("config") == Some(ValueSource::DefaultValue);
    if !uses_default || ALTERNATIVES.into_iter().any(has) {
        return None;
    }
    above()
}

/// Returns the qwerq.toml of a parent directory, unless the current directory is a project itself.
pub(crate) fn above() -> Option<PathBuf> {
    if Path::new(CONFIG).exists() || Path::new(LOCK).exists() {
        return None;
    }

    let current = std::env::current_dir().ok()?;
    let is_root = |dir: &&Path| dir.join(CONFIG).is_file() || dir.join(".git").exists();
    let file = current.ancestors().find(is_root)?.join(CONFIG);
    // Another user's file in a shared directory, such as /tmp, is not this project's.
    (file.metadata().ok()?.uid() == current.metadata().ok()?.uid()).then_some(file)
}
