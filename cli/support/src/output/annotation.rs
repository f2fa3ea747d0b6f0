//! GitHub Actions workflow commands that annotate lines in a pull request.
//!
//! <https://docs.github.com/actions/reference/workflow-commands-for-github-actions>

use std::path::{Path, PathBuf};

use clap::ValueEnum;

/// The CI system to format annotations for.
#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub enum Where {
    Github,
}

/// A place in a file. Lines and columns count from 1.
pub struct Spot {
    pub file: PathBuf,
    pub line: Option<usize>,
    pub column: Option<usize>,
}

/// Writes annotations for the files of one repository.
pub struct Annotator {
    /// Paths in annotations are relative to it.
    root: PathBuf,
}

impl Annotator {
    /// Creates an annotator for the repository that contains `folder`. A workflow may have checked it
    /// out into a folder of its workspace. Without git, the workspace itself is the repository.
    pub fn new(folder: &Path) -> Annotator {
        let workspace = std::env::var_os("GITHUB_WORKSPACE");
        let workspace = workspace.and_then(|path| Path::new(&path).canonicalize().ok());
        let folder = Path::new(".").join(folder).canonicalize().unwrap_or_default();
        let is_top = |it: &&Path| Some(*it) == workspace.as_deref() || it.join(".git").exists();
        let top = folder.ancestors().find(is_top).map(Path::to_owned);
        Annotator { root: top.or(workspace).unwrap_or_default() }
    }

    /// Formats one annotation. `kind` is `error`, `warning` or `notice`.
    pub fn line(&self, kind: &str, spot: Option<Spot>, title: &str, text: &str) -> String {
        let mut place = String::new();
        if let Some(Spot { file, line, column }) = spot {
            place = format!("file={},", property(&self.relative(&file)));
            place.extend(
                [("line", line), ("col", column)]
                    .into_iter()
                    .filter_map(|(name, value)| Some(format!("{name}={},", value?))),
            );
        }
        format!("::{kind} {place}title={}::{}", property(title), data(text))
    }

    fn relative(&self, path: &Path) -> String {
        let real = path.canonicalize().unwrap_or_else(|_| path.to_owned());
        let inside = real.strip_prefix(&self.root).ok().filter(|inside| inside.is_relative());
        let parts = inside.unwrap_or(&real).components();
        parts.map(|part| part.as_os_str().to_string_lossy()).collect::<Vec<_>>().join("/")
    }
}

impl Spot {
    /// Parses a finding's location, `FILE:LINE:COLUMN` or `FILE`. `find` resolves an import path to
    /// a file.
    pub fn of_finding(place: &str, find: impl FnOnce(&str) -> Option<PathBuf>) -> Option<Spot> {
        let mut parts = place.rsplitn(3, ':');
        let (column, line, file) = match (parts.next(), parts.next(), parts.next()) {
            (Some(column), Some(line), Some(file)) => {
                (column.parse().ok(), line.parse().ok(), file)
            }
            _ => (None, None, place),
        };
        Some(Spot { file: find(file)?, line, column })
    }
}

fn data(text: &str) -> String {
    text.replace('%', "%25").replace('\r', "%0D").replace('\n', "%0A")
}

fn property(text: &str) -> String {
    data(text).replace(':', "%3A").replace(',', "%2C")
}
