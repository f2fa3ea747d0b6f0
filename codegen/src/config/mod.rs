//! `qwerq.toml`: what to generate, from where, and the queues with their contracts, options, groups
//! and schedules.
//!
//! This module parses the file and locates errors. `queue` parses `[[queue]]` tables, and
//! [`crate::folder`] resolves their contracts.

mod approval;
pub mod file_map;
mod infer;
mod json_schema;
mod keys;
mod output;
mod queue;
mod router;
mod table;

use std::{
    collections::BTreeSet,
    io::ErrorKind,
    path::{Path, PathBuf},
};

use serde::{Deserialize, de::IgnoredAny};
use toml::{Spanned, de::DeTable};

use crate::{
    diagnostic::{Diagnostic, Diagnostics, Place},
    groups::Groups,
    output::{MANIFEST, lock_files::LOCK},
    saved_text,
};

pub use approval::{ApprovalScope, Approvals, ContractBreaks};
pub use infer::InferTable;
pub use json_schema::json_schema;
pub use output::{Addition, GoPackages, LanguageName, OutputConfig, OutputTable};
pub use queue::{Carried, GroupConfig, Options, QueueConfig, ScheduleConfig};

/// The maximum number of errors reported per run.
const ERRORS_MAX: usize = 50;

/// The name of the configuration file.
pub const CONFIG: &str = "qwerq.toml";

/// A `qwerq.toml`. Paths in it are relative to its folder.
#[derive(Debug, Clone, Default)]
pub struct Config {
    path: PathBuf,
    text: String,
    /// The byte at which each line begins.
    lines: Vec<usize>,
    keys: Keys,
    outputs: Vec<OutputConfig>,
    queues: Vec<QueueConfig>,
    routers: Vec<router::RouterTable>,
    /// Lock files and manifests besides those that the file itself implies.
    earlier_runs: Vec<PathBuf>,
    /// Whether the configuration that this one is inside of has an `[[output]]`.
    outer_has_outputs: bool,
}

#[derive(Debug, Clone, Default, Deserialize)]
#[serde(deny_unknown_fields)]
struct Keys {
    owner: Option<Spanned<String>>,
    from: Option<Texts>,
    #[serde(default)]
    include: Vec<PathBuf>,
    #[serde(default)]
    exclude: Vec<String>,
    #[serde(default)]
    infer: Vec<InferTable>,
    #[serde(default)]
    output: Vec<OutputTable>,
    /// Parsed separately. Declared here so that errors list it among the expected keys.
    #[serde(rename = "queue")]
    _queue: Option<IgnoredAny>,
}

/// A value that is a string or a list of strings.
#[derive(Debug, Clone, Deserialize)]
#[serde(untagged, expecting = "expected a string or a list of strings")]
enum Texts {
    One(String),
    Several(Vec<String>),
}

impl Texts {
    fn as_slice(&self) -> &[String] {
        match self {
            Texts::One(text) => std::slice::from_ref(text),
            Texts::Several(texts) => texts,
        }
    }
}

impl Config {
    /// Reads the configuration at `path`. Returns `None` if the file does not exist.
    ///
    /// # Errors
    /// Fails if the file is unreadable or invalid. Parse errors include the line and column.
    pub fn read(path: &Path) -> Result<Option<Config>, Diagnostics> {
        Config::of(path, saved_text::read(path))
    }

    /// Like [`Config::read`], but takes the result of reading the file.
    ///
    /// # Errors
    /// Fails if the file is unreadable or invalid. Parse errors include the line and column.
    pub fn of(path: &Path, text: std::io::Result<String>) -> Result<Option<Config>, Diagnostics> {
        let shown = || path.display().to_string();
        let text = match text {
            // Normalize CRLF so that multiline strings have the same value in a Windows checkout.
            Ok(text) => text.replace("\r\n", "\n"),
            Err(error)
                if matches!(error.kind(), ErrorKind::NotFound | ErrorKind::NotADirectory) =>
            {
                return Ok(None);
            }
            Err(error) => {
                return Err(Diagnostic::error(format!("cannot read it: {error}"))
                    .at(shown(), None)
                    .into());
            }
        };
        let lines: Vec<usize> =
            std::iter::once(0).chain(text.match_indices('\n').map(|(at, _)| at + 1)).collect();
        let wrong = |error: toml::de::Error| {
            let line_column = error.span().map(|span| line_column(&text, &lines, span.start));
            Diagnostic { help: advice(error.message()), ..Diagnostic::error(error.message()) }
                .at(shown(), line_column)
        };
        let mut top = DeTable::parse(&text).map_err(wrong)?;
        let mut mistakes = Vec::new();
        let (queues, routers) = queue::queues(top.get_mut().remove("queue"), &mut mistakes);
        let keys = Keys::deserialize(toml::de::Deserializer::from(top)).map_err(wrong)?;
        mistakes.extend(keys.owner.as_ref().and_then(|owner| queue::invalid_name("team", owner)));
        mistakes.extend(infer::mistakes(&keys.infer));
        if mistakes.is_empty() {
            let outputs = keys.output.iter().map(|table| table.output.clone()).collect();
            return Ok(Some(Config {
                path: path.to_owned(),
                text,
                lines,
                keys,
                outputs,
                queues,
                routers,
                earlier_runs: Vec::new(),
                outer_has_outputs: false,
            }));
        }

        mistakes.sort_by_key(|mistake| mistake.at);
        let mut diagnostics = Vec::new();
        for mistake in mistakes.into_iter().take(ERRORS_MAX) {
            let position = line_column(&text, &lines, mistake.at);
            diagnostics.push(
                Diagnostic::error(mistake.what).at(shown(), Some(position)).help(mistake.help),
            );
        }
        Err(Diagnostics(diagnostics))
    }

    pub(crate) fn path(&self) -> &Path {
        &self.path
    }

    /// The folder that paths are relative to.
    #[must_use]
    pub fn folder(&self) -> &Path {
        match self.path.parent() {
            Some(folder) if folder != Path::new("") => folder,
            _ => Path::new("."),
        }
    }

    /// Converts a path in the configuration to one relative to the working directory.
    #[must_use]
    pub fn relative(&self, path: &Path) -> PathBuf {
        self.path.parent().unwrap_or(Path::new("")).join(path)
    }

    /// Returns the .proto folder or image relative to the working directory, or `None` if contracts
    /// come from a broker. It is the configuration's folder if `from` is a list, or if `from` is
    /// absent and a `[[queue]]` declares a contract.
    #[must_use]
    pub fn from(&self) -> Option<PathBuf> {
        match &self.keys.from {
            Some(Texts::One(from)) => Some(self.relative(Path::new(from))),
            Some(Texts::Several(_)) => Some(self.folder().to_owned()),
            None => self.names_queues().then(|| self.folder().to_owned()),
        }
    }

    /// Returns the entries of `from`, if it is a list.
    pub(crate) fn source_list(&self) -> Option<&[String]> {
        match &self.keys.from {
            Some(Texts::Several(entries)) => Some(entries),
            _ => None,
        }
    }

    /// Returns the lock files and manifests that show how earlier runs named the .proto files.
    pub(crate) fn earlier_runs(&self) -> Vec<PathBuf> {
        let lock = self.path.parent().map(|folder| folder.join(LOCK));
        let manifests = self.outputs.iter().map(|output| self.relative(&output.out).join(MANIFEST));
        manifests.chain(lock).chain(self.earlier_runs.iter().cloned()).collect()
    }

    /// Returns the manifest paths of all outputs, including those that do not exist yet.
    pub(crate) fn manifests(&self) -> Vec<PathBuf> {
        self.earlier_runs().into_iter().filter(|path| path.ends_with(MANIFEST)).collect()
    }

    /// Returns whether the project has an `[[output]]`, and so a lock that records its file names.
    pub(crate) fn has_outputs(&self) -> bool {
        self.outer_has_outputs || !self.outputs.is_empty()
    }

    /// Adds an output folder that the file does not list, so that its import paths are preserved.
    #[must_use]
    pub fn writing_to(mut self, out: &Path) -> Config {
        self.earlier_runs.push(out.join(MANIFEST));
        self
    }

    /// Applies the file selection of `outer`, whose `from` folder contains this configuration.
    #[must_use]
    pub fn inside(mut self, outer: &Config) -> Config {
        self.outer_has_outputs = outer.has_outputs();
        self.earlier_runs.extend(outer.earlier_runs());
        if outer.source_list().is_some() {
            self.keys.from.clone_from(&outer.keys.from);
        }
        self.excluding(outer.excluded())
    }

    /// The folders in which imports are looked for, relative to the working directory.
    #[must_use]
    pub fn includes(&self) -> Vec<PathBuf> {
        self.keys.include.iter().map(|include| self.relative(include)).collect()
    }

    /// Returns the patterns of files and folders to skip, with `*` as a wildcard.
    #[must_use]
    pub fn excluded(&self) -> &[String] {
        &self.keys.exclude
    }

    /// Adds exclusion patterns.
    #[must_use]
    pub fn excluding(mut self, more: &[String]) -> Config {
        self.keys.exclude.extend_from_slice(more);
        self
    }

    /// Returns the team that owns the queues and groups that the file declares.
    #[must_use]
    pub fn owner(&self) -> Option<&str> {
        self.keys.owner.as_ref().map(|owner| owner.get_ref().as_str())
    }

    /// Returns the `[[infer]]` tables.
    #[must_use]
    pub fn infer_tables(&self) -> &[InferTable] {
        &self.keys.infer
    }

    /// Returns the files and folders that a table infers from, relative to the working directory.
    #[must_use]
    pub fn models(&self, table: &InferTable) -> Vec<PathBuf> {
        let paths = table.rust().iter().map(Path::new).chain(table.json_schema.as_deref());
        paths.map(|path| self.relative(path)).collect()
    }

    /// Returns the `[[output]]` tables.
    #[must_use]
    pub fn outputs(&self) -> &[OutputConfig] {
        &self.outputs
    }

    /// Like [`Config::outputs`], with the compiler settings of each table.
    #[must_use]
    pub fn output_tables(&self) -> &[OutputTable] {
        &self.keys.output
    }

    /// Returns the queues that are declared with a message type, but without `keep_finished`.
    #[must_use]
    pub fn without_records(&self) -> BTreeSet<String> {
        self.queues
            .iter()
            .filter(|queue| matches!(queue.carried, Some(Carried::Message { .. })))
            .filter(|queue| queue.keeps_records() != Some(true))
            .filter_map(|queue| Some(queue.name.as_ref()?.get_ref().clone()))
            .collect()
    }

    /// Returns whether any `[[queue]]` declares a contract.
    #[must_use]
    pub fn names_queues(&self) -> bool {
        self.queues.iter().any(|queue| queue.carried.is_some())
    }

    /// Each `[[queue]]`, in the order of the file.
    #[must_use]
    pub fn queues(&self) -> &[QueueConfig] {
        &self.queues
    }

    /// The names of the declared groups, for each queue that has some. The queue may have no
    /// contract here. The groups of routers are only in [`Folder::groups`](crate::folder::Folder).
    #[must_use]
    pub fn groups(&self) -> Groups {
        let names = |queue: &QueueConfig| {
            queue.groups.iter().map(|group| group.name.get_ref().clone()).collect()
        };
        let with_groups = self.queues.iter().filter(|queue| !queue.groups.is_empty());
        with_groups
            .filter(|queue| !matches!(queue.carried, Some(Carried::Service(_))))
            .filter_map(|queue| Some((queue.name.as_ref()?.get_ref().clone(), names(queue))))
            .collect()
    }

    /// Returns the location of a value in the file.
    #[must_use]
    pub fn place<T>(&self, value: &Spanned<T>) -> Place {
        Place {
            file: self.path.display().to_string(),
            line_column: Some(line_column(&self.text, &self.lines, value.span().start)),
        }
    }
}

/// Returns a hint for a TOML parser error, if one applies.
fn advice(error: &str) -> Option<String> {
    let is_unknown = |key: &str| {
        error.starts_with(&format!("unknown field `{key}`"))
            || error.starts_with(&format!("unknown field `{key}s`"))
    };
    match ["group", "schedule"].into_iter().find(|key| is_unknown(key)) {
        Some(key) => Some(format!("write `[[queue.{key}]]`, below its [[queue]]")),
        None if error.starts_with("unknown field `") => {
            table::queue_key_advice(error.split('`').nth(1)?)
        }
        None if error.starts_with("duplicate key") => {
            Some("remove one of the two, or begin a new table between them".to_owned())
        }
        None if error.contains("quote") || error.contains("number") => {
            Some("put text in double quotes, such as \"30s\"".to_owned())
        }
        None => None,
    }
}

/// Returns whether `name` matches `pattern`, in which `*` matches any text.
#[must_use]
pub fn matches(pattern: &str, name: &str) -> bool {
    match pattern.split_once('*') {
        None => pattern == name,
        Some((head, rest)) => name.strip_prefix(head).is_some_and(|tail| {
            tail.char_indices().any(|(at, _)| matches(rest, &tail[at..])) || matches(rest, "")
        }),
    }
}

/// 1-based line and column of a byte offset.
fn line_column(text: &str, lines: &[usize], offset: usize) -> (usize, usize) {
    let line = lines.partition_point(|start| *start <= offset);
    (line, text[lines[line - 1]..text.floor_char_boundary(offset)].chars().count() + 1)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_star_matches_any_text() {
        let cases = [
            ("orders", "orders", true),
            ("orders", "orders.created", false),
            ("orders.*", "orders.created", true),
            ("orders.*", "orders", false),
            ("*", "orders", true),
            ("*.created", "orders.created", true),
            ("*.created", "orders.created.eu", false),
            ("o*s*d", "orders.created", true),
            ("orders*", "orders", true),
        ];
        for (pattern, name, expected) in cases {
            assert_eq!(matches(pattern, name), expected, "{pattern} {name}");
        }
    }
}
