//! Reads a project's tsconfig.json, together with the files that it extends.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

use serde_json::{Map, Value};

use super::paths;
use crate::input::text;

/// Maximum number of files to read for one configuration. It also ends a cycle of `extends`.
const FILES_MAX: usize = 32;

/// The first major version of TypeScript that is strict by default, targets the newest JavaScript,
/// and includes only the `@types` packages that `types` lists.
const MODERN_DEFAULTS: u32 = 6;

/// The effective settings of a TypeScript project.
#[derive(Debug, Default)]
pub(crate) struct Tsconfig {
    /// The file to edit, as an absolute path.
    pub(crate) path: PathBuf,
    /// The absolute path of `rootDir`.
    pub(crate) root_dir: Option<PathBuf>,
    /// The patterns of `include`, as absolute paths.
    pub(crate) include: Vec<PathBuf>,
    /// The files that could not be read or located, such as a package that is not installed yet.
    pub(crate) unread: BTreeSet<String>,
    options: Map<String, Value>,
    has_modern_defaults: bool,
    files_read: usize,
}

impl Tsconfig {
    /// Reads the nearest tsconfig.json in or above `dir`, which need not exist.
    pub(crate) fn nearest(dir: &Path) -> Option<Tsconfig> {
        paths::absolute(dir).ancestors().find_map(Tsconfig::in_folder)
    }

    /// Reads the tsconfig.json in the absolute path `folder`.
    pub(super) fn in_folder(folder: &Path) -> Option<Tsconfig> {
        let path = Some(folder.join("tsconfig.json")).filter(|path| path.is_file())?;
        let path = delegate(&path, folder).unwrap_or(path);

        let has_modern_defaults = compiler_major(folder).is_some_and(|it| it >= MODERN_DEFAULTS);
        let mut config =
            Tsconfig { path: path.clone(), has_modern_defaults, ..Tsconfig::default() };
        config.merge(&path);
        Some(config)
    }

    /// Applies the files that `path` extends, and then its own settings.
    fn merge(&mut self, path: &Path) {
        self.files_read += 1;
        let file = read_json(path).filter(|_| self.files_read <= FILES_MAX);
        let (Some(file), Some(folder)) = (file, path.parent()) else {
            self.unread.insert(paths::shown(path));
            return;
        };

        for base in strings(&file["extends"]) {
            match resolve(folder, base) {
                Some(base) => self.merge(&base),
                None => {
                    self.unread.insert(base.to_owned());
                }
            }
        }

        // `${configDir}` is the project's folder, also in a file that the project extends.
        let project = self.path.with_file_name("");
        let absolute = |path: &str| match path.strip_prefix("${configDir}") {
            Some(rest) => paths::absolute(&project.join(rest.trim_start_matches('/'))),
            None => paths::absolute(&folder.join(path)),
        };
        if let Some(root_dir) = file["compilerOptions"]["rootDir"].as_str() {
            self.root_dir = Some(absolute(root_dir));
        }
        if file["include"].is_array() {
            self.include = strings(&file["include"]).into_iter().map(absolute).collect();
        }
        self.options.extend(file["compilerOptions"].as_object().cloned().unwrap_or_default());
    }

    /// Returns whether some settings are unknown.
    pub(crate) fn is_partial(&self) -> bool {
        !self.unread.is_empty()
    }

    fn flag(&self, option: &str) -> Option<bool> {
        self.options.get(option)?.as_bool()
    }

    /// Returns whether a compiler option is set to `true`.
    pub(crate) fn enables(&self, option: &str) -> bool {
        self.flag(option) == Some(true)
    }

    /// Returns the values of a text or list option in lowercase, or `None` if it is not set.
    fn values(&self, option: &str) -> Option<Vec<String>> {
        let value = self.options.get(option).filter(|value| !value.is_null())?;
        Some(strings(value).into_iter().map(str::to_lowercase).collect())
    }

    /// Returns whether `strictNullChecks` is known to be off.
    pub(super) fn lacks_null_checks(&self) -> bool {
        match self.flag("strictNullChecks") {
            Some(is_on) => !is_on,
            None => !self.is_partial() && !self.flag("strict").unwrap_or(self.has_modern_defaults),
        }
    }

    /// Returns whether modules follow Node's rules, in which `type` in package.json selects the
    /// format, and an ES module's imports need a suffix.
    pub(crate) fn resolves_as_node(&self) -> bool {
        let names = ["module", "moduleResolution"].into_iter().filter_map(|it| self.values(it));
        names.flatten().any(|name| ["node16", "node18", "node20", "nodenext"].contains(&&*name))
    }

    /// Returns the year of the JavaScript edition that the compiler emits.
    pub(crate) fn target_year(&self) -> u32 {
        match self.values("target").as_deref() {
            Some([target]) => year(target),
            _ if self.has_modern_defaults || self.resolves_as_node() => year("es2022"),
            _ => year("es5"),
        }
    }

    /// Returns the year of the newest JavaScript edition whose library is declared in full.
    pub(crate) fn library_year(&self) -> u32 {
        let Some(libraries) = self.values("lib") else { return self.target_year() };
        libraries.iter().map(|name| year(name)).max().unwrap_or(0)
    }

    /// Returns whether the globals of the package `@types/NAME` are visible once it is installed.
    pub(crate) fn includes_types(&self, name: &str) -> bool {
        match self.values("types") {
            Some(types) => types.iter().any(|listed| listed == name || listed == "*"),
            None => !self.has_modern_defaults && !self.is_partial(),
        }
    }
}

/// Reads a JSON file that may have comments and trailing commas.
pub(crate) fn read_json(path: &Path) -> Option<Value> {
    let mut text = text::file(path).ok()?;
    json_strip_comments::strip(&mut text).ok()?;
    serde_json::from_str(&text).ok()
}

/// Returns the strings of a list, or a single string.
fn strings(value: &Value) -> Vec<&str> {
    let values = value.as_array().map_or(std::slice::from_ref(value), Vec::as_slice);
    values.iter().filter_map(Value::as_str).collect()
}

/// Returns the year of a JavaScript edition, or 0 for a name such as `dom` or `es2022.array`.
fn year(edition: &str) -> u32 {
    match edition {
        "es5" => 2009,
        "es6" => 2015,
        "es7" => 2016,
        "esnext" => u32::MAX,
        _ => edition.strip_prefix("es").and_then(|year| year.parse().ok()).unwrap_or(0),
    }
}

/// Returns the file that has the settings if `path` compiles nothing itself. Vite and Nx write such
/// files, which only refer to `tsconfig.app.json` and its siblings.
fn delegate(path: &Path, folder: &Path) -> Option<PathBuf> {
    let file = read_json(path)?;
    if !file["files"].as_array()?.is_empty() || !strings(&file["include"]).is_empty() {
        return None;
    }

    let references = file["references"].as_array()?.iter().filter_map(|it| it["path"].as_str());
    references
        .map(|reference| paths::absolute(&folder.join(reference)))
        .filter(|reference| reference.is_file() && reference.parent() == Some(folder))
        .min_by_key(|reference| !reference.ends_with("tsconfig.app.json"))
}

/// Finds the file that `extends` names, which is a path or part of an installed package.
fn resolve(folder: &Path, name: &str) -> Option<PathBuf> {
    let roots: Vec<PathBuf> = if name.starts_with(['.', '/']) {
        vec![folder.to_owned()]
    } else {
        folder.ancestors().map(|folder| folder.join("node_modules")).collect()
    };
    let names = [name.to_owned(), format!("{name}.json"), format!("{name}/tsconfig.json")];
    let mut candidates = roots.iter().flat_map(|root| names.iter().map(|name| root.join(name)));
    let found = candidates.find(|path| path.is_file())?;
    if name.starts_with('.') {
        return Some(found);
    }

    // pnpm and workspaces link packages, whose own `extends` start from their real location.
    redirection(name, &found).unwrap_or(found).canonicalize().ok()
}

/// Returns the file to which the package of `found` maps `name`, with `exports` or `tsconfig`.
/// Patterns and conditions are not evaluated.
fn redirection(name: &str, found: &Path) -> Option<PathBuf> {
    let parts: Vec<&str> = name.split('/').collect();
    let package_parts = if name.starts_with('@') { 2 } else { 1 };
    let (package, subpath) = parts.split_at_checked(package_parts)?;
    let package = format!("node_modules/{}", package.join("/"));
    let root = found.ancestors().find(|root| root.ends_with(&package))?;

    let manifest = read_json(&root.join("package.json")).unwrap_or_default();
    let exports = &manifest["exports"];
    let target = match subpath {
        [] => exports.as_str().or(exports["."].as_str()).or(manifest["tsconfig"].as_str()),
        _ => exports[format!("./{}", subpath.join("/"))].as_str(),
    };
    target.filter(|target| target.ends_with(".json")).map(|target| root.join(target))
}

/// Returns the major version of the installed compiler, or else of the declared one.
fn compiler_major(folder: &Path) -> Option<u32> {
    let version = folder.ancestors().find_map(|folder| {
        let sources = [
            ("node_modules/typescript/package.json", "/version"),
            ("package.json", "/devDependencies/typescript"),
            ("package.json", "/dependencies/typescript"),
        ];
        sources.iter().find_map(|(file, key)| read_json(&folder.join(file))?.pointer(key).cloned())
    })?;
    major(version.as_str()?)
}

/// Returns the first number of a version or range, such as 5 for `^5.9.3`.
pub(crate) fn major(version: &str) -> Option<u32> {
    let mut numbers = version.split(|character: char| !character.is_ascii_digit());
    numbers.find(|number| !number.is_empty())?.parse().ok()
}
