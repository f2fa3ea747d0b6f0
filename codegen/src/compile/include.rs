//! Resolves imports and reports failures. Searches the `-I` folders in order, then the root file's
//! folder.

use std::{
    collections::{BTreeSet, HashMap},
    fs, io,
    path::{Component, Path, PathBuf},
};

use super::load::Files;
use super::mistake::SourceError;
use super::parse::{ParsedFile, line_ends, parse};
use super::{Breach, CompileError, hints, is_built_in};
use crate::{diagnostic::Diagnostic, parallel, saved_text};

/// The file name assigned to source read from a pipe.
const PIPE: &str = "contract.proto";

/// The name of the synthetic root that imports every file in a folder. No real file has this name.
const ALL: &str = "*/all";

/// The folders that imports are relative to.
#[derive(Debug)]
pub(super) struct IncludeDirs {
    dirs: Vec<PathBuf>,
    root_name: String,
    /// Its path and its bytes, until it is opened: a pipe can be read only once.
    root: Option<(PathBuf, Vec<u8>)>,
    /// The files of a folder that are compiled together; empty for one root file.
    together: Vec<String>,
    /// Files that were parsed ahead of time, by name. Each is removed when the compiler opens it.
    parsed: HashMap<String, (ParsedFile, Sources)>,
    pub(super) sources: Sources,
}

impl IncludeDirs {
    /// Determines the import name of `file`: its path relative to the first of `includes` that
    /// contains it, or else its file name. A pipe's imports are relative to the working directory.
    pub(super) fn new(
        file: &Path,
        bytes: Vec<u8>,
        includes: &[PathBuf],
    ) -> Result<IncludeDirs, CompileError> {
        let is_pipe = !file.is_file();
        let own = match file.parent() {
            Some(parent) if !parent.as_os_str().is_empty() && !is_pipe => parent.to_owned(),
            _ => PathBuf::from("."),
        };
        if is_pipe {
            let dirs = includes.iter().cloned().chain([own]).collect();
            return Ok(IncludeDirs::of_root(dirs, PIPE.to_owned(), file, bytes));
        }

        let bare = file.file_name().map(|name| name.to_string_lossy().into_owned());
        let root_name =
            includes.iter().find_map(|dir| name_in(dir, file)).or(bare).ok_or_else(|| {
                CompileError(
                    Diagnostic::error("this is not the path of a file")
                        .at(file.display().to_string(), None),
                )
            })?;
        let mut dirs = includes.to_vec();
        dirs.push(own);
        Ok(IncludeDirs::of_root(dirs, root_name, file, bytes))
    }

    fn of_root(dirs: Vec<PathBuf>, root_name: String, file: &Path, bytes: Vec<u8>) -> IncludeDirs {
        IncludeDirs {
            dirs,
            root_name,
            root: Some((file.to_owned(), bytes)),
            together: Vec::new(),
            parsed: HashMap::new(),
            sources: Sources::default(),
        }
    }

    /// Creates a resolver for a synthetic root that imports all of `names`.
    pub(super) fn of_all(names: &[&str], includes: &[PathBuf]) -> IncludeDirs {
        let imports = names.iter().map(|name| format!("import \"{name}\";\n"));
        let text: String =
            std::iter::once("syntax = \"proto3\";\n".to_owned()).chain(imports).collect();
        let together = names.iter().map(|name| (*name).to_owned()).collect();
        IncludeDirs {
            together,
            parsed: parse_all(names, includes),
            ..IncludeDirs::of_root(
                includes.to_vec(),
                ALL.to_owned(),
                Path::new(ALL),
                text.into_bytes(),
            )
        }
    }

    pub(super) fn root_name(&self) -> &str {
        &self.root_name
    }
}

impl Files for IncludeDirs {
    fn open(&mut self, name: &str) -> Result<Option<ParsedFile>, SourceError> {
        if name == self.root_name
            && let Some((path, bytes)) = self.root.take()
        {
            return self.sources.bytes(name, &path, &bytes).map(Some);
        }
        if let Some((file, sources)) = self.parsed.remove(name) {
            self.sources.files.extend(sources.files);
            self.sources.breaches.extend(sources.breaches);
            return Ok(Some(file));
        }
        self.sources.search(name, &self.dirs)
    }

    fn sources(&mut self) -> &mut Sources {
        &mut self.sources
    }

    fn has(&self, name: &str) -> bool {
        self.dirs.iter().any(|dir| dir.join(name).is_file())
    }

    /// A copy beside one of the files comes first for that file, which must then be compiled alone.
    fn takes_bundled(&self, name: &str) -> bool {
        let folders: BTreeSet<&Path> =
            self.together.iter().filter_map(|file| Path::new(file).parent()).collect();
        !folders
            .iter()
            .any(|folder| self.dirs.iter().any(|dir| dir.join(folder).join(name).is_file()))
    }
}

/// Parses the files in parallel. It omits those with errors, which `open` then reports in import
/// order.
fn parse_all(names: &[&str], dirs: &[PathBuf]) -> HashMap<String, (ParsedFile, Sources)> {
    let parsed = parallel::map(names, |&name| {
        if is_built_in(name) {
            return None;
        }
        let mut sources = Sources::default();
        let file = sources.search(name, dirs).ok()??;
        Some((name.to_owned(), (file, sources)))
    });
    parsed.into_iter().flatten().collect()
}

/// The files that were read.
#[derive(Debug, Default)]
pub(super) struct Sources {
    files: Vec<SourceText>,
    /// Protobuf rule violations that are errors only for new contracts.
    breaches: Vec<qwerq_contracts::Breach>,
}

#[derive(Debug)]
struct SourceText {
    name: String,
    path: PathBuf,
    text: String,
}

impl Sources {
    /// Parses the file `name` from the first of `dirs` that has it.
    fn search(&mut self, name: &str, dirs: &[PathBuf]) -> Result<Option<ParsedFile>, SourceError> {
        for dir in dirs {
            let path = dir.join(name);
            return match fs::read(&path) {
                Ok(bytes) => self.bytes(name, &path, &bytes).map(Some),
                Err(error) if error.kind() == io::ErrorKind::NotFound => continue,
                Err(error) => Err(SourceError::Diagnostic(
                    Diagnostic::error(format!("cannot read it: {error}")).at(shown(&path), None),
                )),
            };
        }
        Ok(None)
    }

    /// Decodes a file's contents and parses them.
    fn bytes(&mut self, name: &str, path: &Path, bytes: &[u8]) -> Result<ParsedFile, SourceError> {
        let text = saved_text::text(bytes).map_err(|wrong| {
            SourceError::Diagnostic(
                Diagnostic::error(format!("the file is not UTF-8 ({})", wrong.cause()))
                    .at(shown(path), Some(line_column(&wrong.before)))
                    .help("save it as UTF-8"),
            )
        })?;
        self.file(name, path, &text)
    }

    /// Parses source text. `name` is its import name, and `path` is shown in diagnostics.
    pub(super) fn file(
        &mut self,
        name: &str,
        path: &Path,
        text: &str,
    ) -> Result<ParsedFile, SourceError> {
        // Editors on Windows leave a byte order mark, which protoc ignores and protox refuses.
        let text = text.strip_prefix('\u{feff}').unwrap_or(text);
        let revealed =
            line_ends::with_hidden_lines(text).filter(|_| line_ends::has_cr_line_ends(text));
        let text = revealed.as_deref().unwrap_or(text);
        self.files.push(SourceText {
            name: name.to_owned(),
            path: path.to_owned(),
            text: text.to_owned(),
        });
        let parsed = parse(name, text)?;
        self.breaches.extend(parsed.breaches);
        Ok(parsed.file)
    }

    /// Names and texts, sorted by name.
    pub(super) fn into_texts(self) -> Vec<(String, String)> {
        let mut texts: Vec<_> = self.files.into_iter().map(|file| (file.name, file.text)).collect();
        texts.sort();
        texts
    }

    /// Returns all rule violations, including `linked`, located by file system path.
    pub(super) fn breaches(&self, linked: Vec<qwerq_contracts::Breach>) -> Vec<Breach> {
        let locate = |breach: &qwerq_contracts::Breach| {
            let path = self
                .files
                .iter()
                .find(|file| file.name == breach.file)
                .map(|file| shown(&file.path));
            let diagnostic = Diagnostic::error(&breach.message)
                .at(path.unwrap_or_else(|| breach.file.clone()), breach.place);
            Breach { file: breach.file.clone(), diagnostic }
        };
        self.breaches.iter().chain(&linked).map(locate).collect()
    }

    /// Converts an error to a diagnostic with a file system path and a hint. `import_help` supplies
    /// the hint for a missing import.
    pub(super) fn explain(
        &self,
        mistake: SourceError,
        root: &Path,
        import_help: impl Fn(&str) -> String,
    ) -> Diagnostic {
        let (file, place, message, missing, suggestions) = match mistake {
            SourceError::Diagnostic(diagnostic) => return diagnostic,
            SourceError::In { file, place, message, missing, suggestions } => {
                (file, place, message, missing, suggestions)
            }
        };
        let source = file.as_ref().and_then(|name| self.files.iter().find(|f| f.name == *name));
        let path = source.map(|source| shown(&source.path));
        let text = source.map_or("", |source| &source.text);
        let help = match (&missing, &suggestions[..]) {
            (Some(missing), _) => Some(import_help(missing)),
            (None, [suggestions, ..]) => Some(format!("write `import \"{suggestions}\";`")),
            (None, []) => hints::for_error(&message, text, place),
        };
        let diagnostic = match path.or(file) {
            Some(path) => Diagnostic::error(message).at(path, place),
            None => Diagnostic::error(message).at(shown(root), None),
        };
        match help {
            Some(help) => diagnostic.help(help),
            None => diagnostic,
        }
    }
}

/// Names the folder that would make the import work, if an ancestor of the root file is one.
pub(super) fn import_help(missing: &str, includes: &[PathBuf], root: &Path) -> String {
    let absolute = fs::canonicalize(root).unwrap_or_else(|_| root.to_owned());
    if let Some(dir) =
        absolute.ancestors().skip(1).find(|dir| !missing.is_empty() && dir.join(missing).is_file())
    {
        let relative = std::env::current_dir()
            .ok()
            .and_then(|cwd| dir.strip_prefix(cwd).ok().map(Path::to_owned));
        let dir = match relative {
            Some(relative) if relative.as_os_str().is_empty() => PathBuf::from("."),
            Some(relative) => relative,
            None => dir.to_owned(),
        };
        return format!("the file is in {}: add `-I {}`", dir.display(), dir.display());
    }

    if let Some(help) = hints::misspelled_import(missing) {
        return help;
    }

    let searched: Vec<String> = includes.iter().map(|dir| dir.display().to_string()).collect();
    let searched =
        if searched.is_empty() { String::new() } else { format!("{}, ", searched.join(", ")) };
    format!(
        "searched in {searched}the file's own folder; pass the folder that imports are relative \
         to with `-I DIR`"
    )
}

/// The name of `file` relative to `dir`, as imports write it, compared as written first and then
/// with links resolved.
fn name_in(dir: &Path, file: &Path) -> Option<String> {
    let lexical =
        |path: &Path| path.components().filter(|c| *c != Component::CurDir).collect::<PathBuf>();
    let relative = match lexical(file).strip_prefix(lexical(dir)) {
        Ok(relative)
            if !relative.components().any(|c| c == Component::ParentDir)
                && relative.is_relative() =>
        {
            relative.to_owned()
        }
        _ => {
            fs::canonicalize(file).ok()?.strip_prefix(fs::canonicalize(dir).ok()?).ok()?.to_owned()
        }
    };
    let parts: Option<Vec<&str>> = relative.components().map(|c| c.as_os_str().to_str()).collect();
    parts.map(|parts| parts.join("/")).filter(|name| !name.is_empty())
}

/// 1-based line and column of the end of `before`.
fn line_column(before: &[u8]) -> (usize, usize) {
    let line = before.iter().filter(|b| **b == b'\n').count() + 1;
    let start = before.iter().rposition(|b| *b == b'\n').map_or(0, |at| at + 1);
    (line, String::from_utf8_lossy(&before[start..]).chars().count() + 1)
}

fn shown(path: &Path) -> String {
    path.strip_prefix(".").unwrap_or(path).display().to_string()
}
