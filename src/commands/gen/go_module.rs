//! Reads go.mod and go.work: the import path of a folder, and the packages that it can import.

use std::fs;
use std::path::{Path, PathBuf};

use super::paths;
use crate::input::text;

/// A Go module on disk.
#[derive(Debug)]
pub(crate) struct GoModule {
    /// The absolute path of the folder with go.mod.
    pub(crate) folder: PathBuf,
    /// The minor version in the `go` directive, such as 24.
    pub(crate) go_minor: Option<u32>,
    path: String,
    /// The paths of the modules that it requires or replaces.
    dependencies: Vec<String>,
}

impl GoModule {
    /// Finds the module that contains `dir`, which need not exist.
    pub(crate) fn containing(dir: &Path) -> Option<GoModule> {
        let dir = paths::absolute(dir);
        GoModule::read(dir.ancestors().find(|folder| folder.join("go.mod").is_file())?)
    }

    fn read(folder: &Path) -> Option<GoModule> {
        let text = text::file(&folder.join("go.mod")).ok()?;
        Some(GoModule {
            folder: folder.to_owned(),
            go_minor: arguments(&text, "go")
                .first()
                .and_then(|it| it.split(['.', 'r']).nth(1)?.parse().ok()),
            path: arguments(&text, "module").into_iter().next()?,
            dependencies: [arguments(&text, "require"), arguments(&text, "replace")].concat(),
        })
    }

    /// Returns the import path of a folder in the module.
    pub(crate) fn import_path(&self, dir: &Path) -> String {
        let below = paths::relative(&self.folder, dir);
        format!("{}{}", self.path, below.trim_start_matches('.'))
    }

    /// Returns whether a dependency, this module or its workspace has the protobuf package.
    pub(super) fn provides(&self, package: &str) -> bool {
        // Go resolves a package in the module with the longest matching path.
        let own = below(&self.path, package).map_or(0, |_| self.path.len());
        self.dependencies.iter().any(|path| path.len() > own && below(path, package).is_some())
            || self.has_generated(package)
            || self.workspace().iter().any(|module| module.has_generated(package))
    }

    /// Returns whether the module has the package's .pb.go files, or generates them with buf.
    fn has_generated(&self, package: &str) -> bool {
        let Some(below) = below(&self.path, package) else { return false };
        let mut entries = fs::read_dir(self.folder.join(below)).into_iter().flatten().flatten();
        entries.any(|entry| entry.file_name().to_string_lossy().ends_with(".pb.go"))
            || self.folder.join("buf.gen.yaml").is_file()
    }

    /// Returns whether the module has code for the .proto file `file` in the tree of `package`.
    pub(super) fn has_file(&self, package: &str, file: &str) -> bool {
        let Some(root) = below(&self.path, package) else { return false };
        self.folder.join(root).join(file).with_extension("pb.go").is_file()
    }

    fn workspace(&self) -> Vec<GoModule> {
        let Some(folder) = workspace_folder(&self.folder) else { return Vec::new() };
        let text = text::file(&folder.join("go.work")).unwrap_or_default();
        arguments(&text, "use").iter().filter_map(|dir| GoModule::read(&folder.join(dir))).collect()
    }
}

/// Returns the folder with the go.work that applies to the absolute path `dir`.
pub(crate) fn workspace_folder(dir: &Path) -> Option<&Path> {
    dir.ancestors().find(|folder| folder.join("go.work").is_file())
}

/// Returns the rest of the import path `package`, if it is `root` or below it.
pub(super) fn below<'p>(root: &str, package: &'p str) -> Option<&'p str> {
    let rest = package.strip_prefix(root)?;
    if rest.is_empty() { Some(rest) } else { rest.strip_prefix('/') }
}

/// Returns the first argument of each use of a directive, in line or block form.
fn arguments(text: &str, directive: &str) -> Vec<String> {
    let mut found = Vec::new();
    let mut block = None;
    for line in text.lines() {
        let code = line.split_once("//").map_or(line, |(code, _)| code).trim();
        if let Some(verb) = code.strip_suffix('(') {
            block = Some(verb.trim_end());
        } else if code == ")" {
            block = None;
        } else {
            let mut words = block.into_iter().chain(code.split_whitespace());
            if words.next() == Some(directive) {
                found.extend(words.next().map(|word| word.trim_matches(['"', '`']).to_owned()));
            }
        }
    }
    found
}
