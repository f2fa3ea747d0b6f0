//! `qwerq.toml`: what to generate, from where, and the queues with their contracts, options, groups
//! and schedules.
//!
//! This file reads it and says where in it something is wrong. `queue` reads `[[queue]]`, and
//! [`crate::folder`] finds its contract.

mod json_schema;
mod keys;
mod queue;
mod table;

use std::{
    collections::BTreeMap,
    fs,
    path::{Path, PathBuf},
};

use serde::{Deserialize, de::IgnoredAny};
use toml::{Spanned, de::DeTable};

use crate::{
    contract::{ImportSuffix, Runtime},
    diagnostic::{Diagnostic, Diagnostics, Place},
    groups::Groups,
};

pub use json_schema::json_schema;
pub use queue::{Carried, GroupConfig, Options, QueueConfig, ScheduleConfig};

/// The most mistakes that one run names.
const MISTAKES_MAX: usize = 50;

/// The file's name.
pub const CONFIG: &str = "qwerq.toml";

/// A `qwerq.toml`. Paths in it are relative to its folder.
#[derive(Debug, Clone, Default)]
pub struct Config {
    path: PathBuf,
    text: String,
    /// The byte at which each line begins.
    lines: Vec<usize>,
    keys: Keys,
    queues: Vec<QueueConfig>,
}

#[derive(Debug, Clone, Default, Deserialize)]
#[serde(deny_unknown_fields)]
struct Keys {
    from: Option<PathBuf>,
    #[serde(default)]
    include: Vec<PathBuf>,
    #[serde(default)]
    exclude: Vec<String>,
    #[serde(default)]
    output: Vec<OutputConfig>,
    /// It is taken out before; the field names it among the expected keys.
    #[serde(rename = "queue")]
    _queue: Option<IgnoredAny>,
}

/// One `[[output]]`: a folder of code in one language.
#[derive(Debug, Clone, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct OutputConfig {
    /// The language.
    pub lang: LanguageName,
    /// The folder that is written to.
    pub out: PathBuf,
    /// TypeScript: how files are imported.
    pub import_suffix: Option<ImportSuffix>,
    /// TypeScript: enums are constant objects, so that Node runs the files as they are.
    pub erasable_syntax: Option<bool>,
    /// Go: import path of `out`, when no go.mod says it.
    pub module: Option<String>,
    /// Go and TypeScript: where the code of .proto files goes, or is already; see
    /// [`crate::contract::GoOptions::files`] and [`crate::contract::TypeScriptOptions::files`].
    #[serde(default)]
    pub files: BTreeMap<String, String>,
    /// The queues that get a client, `*` for any text; empty: all.
    #[serde(default)]
    pub queues: Vec<String>,
    /// Go, Python and TypeScript: by queue the fields that its consumers read, such as
    /// `lines.article`. Of other queues they read everything.
    #[serde(default)]
    pub subset: BTreeMap<String, Vec<String>>,
    /// Go, Python and TypeScript: where the client's runtime is.
    pub runtime: Option<Runtime>,
    /// What the output has beside the clients.
    #[serde(default)]
    pub with: Vec<Addition>,
}

/// What an output may have beside the runtime, which needs packages that not every program has.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Addition {
    /// Go: hooks for OpenTelemetry.
    Otel,
    /// Checks of value rules before a message leaves the program.
    Validate,
}

/// A language as `lang` names it.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum LanguageName {
    /// `go`
    Go,
    /// `python`
    Python,
    /// `rust`
    Rust,
    /// `typescript`
    #[serde(alias = "ts")]
    TypeScript,
}

impl Config {
    /// Reads a file; one that is not there is `None`.
    ///
    /// # Errors
    /// What is wrong, with its line and column.
    pub fn read(path: &Path) -> Result<Option<Config>, Diagnostics> {
        Config::of(path, fs::read_to_string(path))
    }

    /// The same for whoever reads the file in another way.
    ///
    /// # Errors
    /// What is wrong, with its line and column.
    pub fn of(path: &Path, text: std::io::Result<String>) -> Result<Option<Config>, Diagnostics> {
        let shown = || path.display().to_string();
        let text = match text {
            // A text of several lines is the same in a checkout with the line ends of Windows.
            Ok(text) => text.replace("\r\n", "\n"),
            Err(error) if error.kind() == std::io::ErrorKind::NotFound => return Ok(None),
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
        let queues = queue::queues(top.get_mut().remove("queue"), &mut mistakes);
        let keys = Keys::deserialize(toml::de::Deserializer::from(top)).map_err(wrong)?;
        if mistakes.is_empty() {
            return Ok(Some(Config { path: path.to_owned(), text, lines, keys, queues }));
        }
        mistakes.sort_by_key(|mistake| mistake.at);
        let placed = |it: table::Mistake| {
            Diagnostic::error(it.what)
                .at(shown(), Some(line_column(&text, &lines, it.at)))
                .help(it.help)
        };
        Err(Diagnostics(mistakes.into_iter().take(MISTAKES_MAX).map(placed).collect()))
    }

    /// The folder that paths are relative to.
    #[must_use]
    pub fn folder(&self) -> &Path {
        match self.path.parent() {
            Some(folder) if folder != Path::new("") => folder,
            _ => Path::new("."),
        }
    }

    /// A path of the file, relative to the working directory.
    #[must_use]
    pub fn relative(&self, path: &Path) -> PathBuf {
        self.path.parent().unwrap_or(Path::new("")).join(path)
    }

    /// The folder of .proto files, relative to the working directory; `None`: the contracts are a
    /// broker's. A `[[queue]]` with a contract means the file's own folder.
    #[must_use]
    pub fn from(&self) -> Option<PathBuf> {
        match &self.keys.from {
            Some(from) => Some(self.relative(from)),
            None => self.names_queues().then(|| self.folder().to_owned()),
        }
    }

    /// The folders in which imports are looked for, relative to the working directory.
    #[must_use]
    pub fn includes(&self) -> Vec<PathBuf> {
        self.keys.include.iter().map(|include| self.relative(include)).collect()
    }

    /// The files and folders of the folder that are left out, `*` being any text.
    #[must_use]
    pub fn excluded(&self) -> &[String] {
        &self.keys.exclude
    }

    /// The same file with more left out.
    #[must_use]
    pub fn excluding(mut self, more: &[String]) -> Config {
        self.keys.exclude.extend_from_slice(more);
        self
    }

    /// What to generate.
    #[must_use]
    pub fn outputs(&self) -> &[OutputConfig] {
        &self.keys.output
    }

    /// Whether it says which queue carries what.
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
    /// contract here.
    #[must_use]
    pub fn groups(&self) -> Groups {
        let names = |queue: &QueueConfig| {
            queue.groups.iter().map(|group| group.name.get_ref().clone()).collect()
        };
        let with_groups = self.queues.iter().filter(|queue| !queue.groups.is_empty());
        with_groups
            .filter_map(|queue| Some((queue.name.as_ref()?.get_ref().clone(), names(queue))))
            .collect()
    }

    /// Where a value stands in the file.
    #[must_use]
    pub fn place<T>(&self, value: &Spanned<T>) -> Place {
        Place {
            file: self.path.display().to_string(),
            line_column: Some(line_column(&self.text, &self.lines, value.span().start)),
        }
    }
}

/// What to do about an error of the TOML parser that does not say it.
fn advice(error: &str) -> Option<String> {
    let is_unknown = |key: &str| {
        error.starts_with(&format!("unknown field `{key}`"))
            || error.starts_with(&format!("unknown field `{key}s`"))
    };
    match ["group", "schedule"].into_iter().find(|key| is_unknown(key)) {
        Some(key) => Some(format!("write `[[queue.{key}]]`, below its [[queue]]")),
        None if error.starts_with("duplicate key") => {
            Some("remove one of the two, or begin a new table between them".to_owned())
        }
        None if error.contains("quote") || error.contains("number") => {
            Some("put text in double quotes, such as \"30s\"".to_owned())
        }
        None => None,
    }
}

/// Whether a name is what the pattern says, where `*` is any text.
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
    fn a_star_is_any_text() {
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
