//! Decides which files are compiled, and under which import paths.
//!
//! In a buf workspace, a file's import path is relative to its module. Otherwise it is relative to
//! the folder that `from` names.

use std::{
    collections::{BTreeMap, BTreeSet},
    fs,
    path::{Path, PathBuf},
};

use super::buf::Workspace;
use super::files::{self, name_of};
use crate::{config::Config, diagnostic::Diagnostic, saved_text};

const USE_BUF_HELP: &str = "to use buf's import paths, list its module folders as `from` in \
    qwerq.toml, and update your imports";

/// A .proto file or descriptor set.
#[derive(Debug, Clone)]
pub(super) struct Input {
    pub(super) path: PathBuf,
    /// The import path.
    pub(super) name: String,
    /// The import path that the file has without a buf workspace.
    pub(super) plain_name: String,
}

impl Input {
    fn new(path: PathBuf, name: String) -> Input {
        Input { path, plain_name: name.clone(), name }
    }
}

/// The inputs of a project.
#[derive(Debug, Default)]
pub(super) struct Layout {
    pub(super) inputs: Vec<Input>,
    /// The folders that are searched for imports, in order.
    pub(super) import_dirs: Vec<PathBuf>,
    /// Whether `exclude` has removed a file.
    pub(super) has_excluded: bool,
    /// The remote dependencies in `buf.yaml`.
    pub(super) buf_deps: Vec<String>,
    pub(super) buf_files: Vec<PathBuf>,
    pub(super) warnings: Vec<Diagnostic>,
    /// Whether buf gives some files other names, none of which an earlier run has recorded.
    pub(super) has_new_names: bool,
    ignores_buf: bool,
    /// Workspace modules outside `from`, which are searched last.
    sibling_modules: Vec<PathBuf>,
    /// Files that buf does not build.
    pub(super) skipped: Vec<Input>,
    /// Folders of installed packages.
    installed: Vec<Input>,
}

impl Layout {
    pub(super) fn of(
        dir: &Path,
        includes: &[PathBuf],
        config: &Config,
    ) -> Result<Layout, Diagnostic> {
        Layout::fill(Layout::default(), dir, includes, config)
    }

    /// Like [`Layout::of`], but all import paths are relative to `dir`.
    pub(super) fn without_buf(
        dir: &Path,
        includes: &[PathBuf],
        config: &Config,
    ) -> Result<Layout, Diagnostic> {
        let warning = Diagnostic::warning(
            "buf.yaml is ignored, because other projects may rely on the current import paths",
        );
        let warnings = vec![warning.help(USE_BUF_HELP)];
        Layout::fill(
            Layout { ignores_buf: true, warnings, ..Layout::default() },
            dir,
            includes,
            config,
        )
    }

    fn fill(
        mut layout: Layout,
        dir: &Path,
        includes: &[PathBuf],
        config: &Config,
    ) -> Result<Layout, Diagnostic> {
        match config.source_list() {
            Some(list) => {
                for entry in list {
                    layout.add(&dir.join(entry), config)?;
                }
            }
            None => layout.add(dir, config)?,
        }
        layout.import_dirs.extend_from_slice(includes);
        layout.import_dirs.append(&mut layout.sibling_modules);
        let mut seen = BTreeSet::new();
        layout.import_dirs.retain(|dir| seen.insert(dir.clone()));

        let is_wanted = |input: &Input| {
            !files::is_excluded(&input.name, config.excluded())
                && !files::is_excluded(&name_of(dir, &input.path), config.excluded())
        };
        layout.has_excluded = !layout.inputs.iter().all(is_wanted);
        layout.inputs.retain(is_wanted);
        layout.skipped.retain(is_wanted);
        Ok(layout)
    }

    /// Adds one entry of `from`.
    fn add(&mut self, dir: &Path, config: &Config) -> Result<(), Diagnostic> {
        if dir.is_file() {
            let name = name_of(dir.parent().unwrap_or(dir), dir);
            self.inputs.push(Input::new(dir.to_owned(), name));
            return Ok(());
        }

        let found = files::find(dir)?;
        let named = |path: PathBuf| Input::new(path.clone(), name_of(dir, &path));
        self.installed.extend(found.installed.into_iter().map(named));
        let inputs: Vec<Input> = found.files.into_iter().map(named).collect();

        let absolute = dir.canonicalize().unwrap_or_else(|_| dir.to_owned());
        match Workspace::find(&absolute)?.filter(|_| !self.ignores_buf) {
            Some(workspace) => self.add_workspace(dir, &absolute, workspace, inputs, config),
            None => self.inputs.extend(inputs),
        }
        self.import_dirs.push(dir.to_owned());
        Ok(())
    }

    /// Adds `inputs`, whose names are relative to `dir`, under the names that buf gives them.
    fn add_workspace(
        &mut self,
        dir: &Path,
        absolute: &Path,
        workspace: Workspace,
        inputs: Vec<Input>,
        config: &Config,
    ) {
        let Workspace { mut modules, deps, files } = workspace;
        self.buf_deps.extend(deps);
        self.buf_files.extend(files);
        for module in modules.iter().filter(|module| !module.root.is_dir()) {
            let what = format!("the buf module {} does not exist", module.root.display());
            let warning = Diagnostic::warning(what).help("correct its path in buf's configuration");
            if !self.warnings.contains(&warning) {
                self.warnings.push(warning);
            }
        }

        // A module may be nested in another that excludes it.
        modules.sort_by_key(|module| std::cmp::Reverse(module.root.components().count()));

        let buf_name = |input: &Input| {
            let path = absolute.join(&input.name);
            let module = modules.iter().find(|module| path.starts_with(&module.root));
            module.map_or_else(|| input.name.clone(), |module| name_of(&module.root, &path))
        };
        let buf_names: BTreeSet<String> = inputs.iter().map(buf_name).collect();
        let used = names_in_use(config);
        let would_move =
            |input: &&Input| !buf_names.contains(&input.name) && used.contains(&key(&input.name));
        if let Some(input) = inputs.iter().find(would_move) {
            let warning = Diagnostic::warning(format!(
                "buf.yaml is ignored, because this project already uses {}, which buf calls {}",
                input.name,
                buf_name(input)
            ));
            self.warnings.push(warning.help(USE_BUF_HELP));
            self.inputs.extend(inputs);
            return;
        }

        self.has_new_names = inputs.iter().any(|input| buf_name(input) != input.name)
            && !buf_names.iter().any(|name| used.contains(&key(name)));
        for input in inputs {
            let path = absolute.join(&input.name);
            let is_built = modules.iter().any(|module| module.contains(&path));
            let list = if is_built { &mut self.inputs } else { &mut self.skipped };
            list.push(Input { name: buf_name(&input), ..input });
        }

        for module in modules {
            match module.root.strip_prefix(absolute) {
                Ok(below) => self.import_dirs.push(dir.join(below).components().collect()),
                Err(_) if module.overlaps(absolute) => self.import_dirs.push(module.root),
                Err(_) => self.sibling_modules.push(module.root),
            }
        }
    }

    /// Rejects two files with one import path, because one would hide the other.
    pub(super) fn check_names(&self) -> Result<(), Diagnostic> {
        let mut paths = BTreeMap::new();
        for Input { path, name, .. } in &self.inputs {
            if let Some(other) = paths.insert(name, path).filter(|other| *other != path) {
                let error = Diagnostic::error(format!(
                    "{} and {} have the same import path, {name}",
                    other.display(),
                    path.display()
                ));
                return Err(error.help("rename one, or skip it with `exclude` in qwerq.toml"));
            }
        }
        Ok(())
    }

    /// Adds the skipped files that appear to define one of `types`, since a queue may carry a type
    /// from a vendored package. Returns whether there were any.
    pub(super) fn add_definitions(&mut self, types: &[&str], config: &Config) -> bool {
        let mut candidates = self.skipped.clone();
        for folder in &self.installed {
            for path in files::find(&folder.path).into_iter().flat_map(|found| found.files) {
                let name = format!("{}/{}", folder.name, name_of(&folder.path, &path));
                candidates.push(Input::new(path, name));
            }
        }

        let count = self.inputs.len();
        for input in candidates {
            let bytes = fs::read(&input.path).unwrap_or_default();
            let text = saved_text::plain(&bytes);
            if types.iter().any(|name| may_define(&input.path, &text, name))
                && !files::is_excluded(&input.name, config.excluded())
                && self.inputs.iter().all(|other| other.name != input.name)
            {
                self.inputs.push(input);
            }
        }
        self.inputs.len() > count
    }
}

/// Guesses, without compiling it, whether a file defines the message or service `full_name`.
fn may_define(path: &Path, text: &str, full_name: &str) -> bool {
    let name = full_name.rsplit('.').next().unwrap_or(full_name);
    let words = text.split(|c: char| c.is_whitespace() || "{};".contains(c));
    let words: Vec<&str> = words.filter(|word| !word.is_empty()).collect();
    let is_declared =
        words.windows(2).any(|pair| matches!(pair[0], "message" | "service") && pair[1] == name);
    full_name.split('.').all(|part| text.contains(part)) && (is_declared || files::is_set(path))
}

/// Returns the [`key`] of each file that qwerq.toml, the lock or an output's manifest names.
fn names_in_use(config: &Config) -> BTreeSet<String> {
    let chosen = config.queues().iter().filter_map(|queue| queue.proto.as_ref());
    let mut names: BTreeSet<String> =
        chosen.map(|name| key(super::normal(name.get_ref()))).collect();
    for path in config.earlier_runs() {
        let text = saved_text::read(&path).unwrap_or_default();
        names.extend(text.lines().map(|line| key(line.trim_matches([' ', '"', ',']))));
    }
    names
}

/// Maps a .proto file and the modules generated from it to the same string.
pub(super) fn key(path: &str) -> String {
    let stem = [".proto", "_pb.ts", "_pb2.py"].iter().find_map(|suffix| path.strip_suffix(suffix));
    stem.unwrap_or(path).replace('-', "_")
}
