//! Reads the modules of a buf workspace from `buf.yaml` (v1beta1, v1, v2) and `buf.work.yaml`.

use std::{
    fs,
    path::{Path, PathBuf},
};

use yaml_rust2::{Yaml, YamlLoader};

use crate::{diagnostic::Diagnostic, saved_text};

pub(super) const BUF_YAML: &str = "buf.yaml";
pub(super) const BUF_WORK_YAML: &str = "buf.work.yaml";

/// A buf workspace. All paths are absolute.
#[derive(Debug, Default)]
pub(super) struct Workspace {
    pub(super) modules: Vec<Module>,
    /// The remote modules that it depends on, such as `buf.build/googleapis/googleapis`.
    pub(super) deps: Vec<String>,
    /// The configuration files that were read.
    pub(super) files: Vec<PathBuf>,
}

/// A folder that import paths are relative to.
#[derive(Debug)]
pub(super) struct Module {
    pub(super) root: PathBuf,
    /// If not empty, only these folders belong to the module.
    includes: Vec<PathBuf>,
    excludes: Vec<PathBuf>,
}

impl Module {
    pub(super) fn contains(&self, file: &Path) -> bool {
        let is_in = |folders: &[PathBuf]| folders.iter().any(|folder| file.starts_with(folder));
        file.starts_with(&self.root)
            && (self.includes.is_empty() || is_in(&self.includes))
            && !is_in(&self.excludes)
    }

    /// Returns whether the module is inside `dir`, or contains it.
    pub(super) fn overlaps(&self, dir: &Path) -> bool {
        self.root.starts_with(dir) || dir.starts_with(&self.root)
    }
}

impl Workspace {
    /// Finds the workspace that the absolute path `dir` belongs to, up to the repository's root.
    pub(super) fn find(dir: &Path) -> Result<Option<Workspace>, Diagnostic> {
        let mut nearest = None;
        for folder in dir.ancestors() {
            let mut workspace = Workspace::default();
            // A v1 module may be part of a workspace further up.
            let mut is_complete = true;
            if let Some(work) = workspace.load(&folder.join(BUF_WORK_YAML))? {
                for module in paths(folder, &work["directories"]) {
                    let yaml = workspace.load(&module.join(BUF_YAML))?;
                    workspace.add(&module, &yaml.unwrap_or(Yaml::Null));
                }
            } else if let Some(yaml) = workspace.load(&folder.join(BUF_YAML))? {
                is_complete = yaml["version"].as_str() == Some("v2");
                workspace.add(folder, &yaml);
            }

            if workspace.modules.iter().any(|module| module.overlaps(dir)) {
                if is_complete {
                    return Ok(Some(workspace));
                }
                nearest.get_or_insert(workspace);
            }

            if folder.join(".git").exists() {
                break;
            }
        }
        Ok(nearest)
    }

    /// Parses a file. Returns `None` if it does not exist.
    fn load(&mut self, path: &Path) -> Result<Option<Yaml>, Diagnostic> {
        if !path.is_file() {
            return Ok(None);
        }
        let shown = path.display().to_string();
        let bytes = fs::read(path).map_err(|error| {
            Diagnostic::error(format!("cannot read it: {error}")).at(&shown, None)
        })?;
        let documents = YamlLoader::load_from_str(&saved_text::plain(&bytes)).map_err(|error| {
            let place = (error.marker().line(), error.marker().col() + 1);
            Diagnostic::error(format!("invalid YAML: {}", error.info())).at(&shown, Some(place))
        })?;
        self.files.push(path.to_owned());
        Ok(Some(documents.into_iter().next().unwrap_or(Yaml::Null)))
    }

    /// Adds the modules and dependencies of the `buf.yaml` in `folder`.
    fn add(&mut self, folder: &Path, yaml: &Yaml) {
        self.deps.extend(items(&yaml["deps"]).iter().filter_map(Yaml::as_str).map(str::to_owned));

        let modules = items(&yaml["modules"]);
        self.modules.extend(modules.iter().map(|module| Module {
            root: folder.join(module["path"].as_str().unwrap_or(".")),
            includes: paths(folder, &module["includes"]),
            excludes: paths(folder, &module["excludes"]),
        }));
        if !modules.is_empty() {
            return;
        }

        let mut roots = paths(folder, &yaml["build"]["roots"]);
        if roots.is_empty() {
            roots.push(folder.to_owned());
        }
        self.modules.extend(roots.into_iter().map(|root| Module {
            root,
            includes: Vec::new(),
            excludes: paths(folder, &yaml["build"]["excludes"]),
        }));
    }
}

fn items(list: &Yaml) -> &[Yaml] {
    list.as_vec().map_or(&[], Vec::as_slice)
}

fn paths(folder: &Path, list: &Yaml) -> Vec<PathBuf> {
    items(list).iter().filter_map(Yaml::as_str).map(|path| folder.join(path)).collect()
}
