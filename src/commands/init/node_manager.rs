//! Detects a JavaScript project's package manager, and spells its commands.

use std::path::{Path, PathBuf};

use crate::commands::r#gen::tsconfig::{major, read_json};
use crate::input::text;

const PNPM_SETTINGS: &str = "pnpm-workspace.yaml";

/// The first major version of pnpm that fails on a build script that nobody has approved.
const PNPM_STRICT_BUILDS: u32 = 11;

/// The files that identify a package manager.
const MARKERS: &[(&str, &str)] = &[
    ("package-lock.json", "npm"),
    ("pnpm-lock.yaml", "pnpm"),
    (PNPM_SETTINGS, "pnpm"),
    ("yarn.lock", "yarn"),
    ("bun.lock", "bun"),
    ("bun.lockb", "bun"),
];

/// The package manager of a project or its workspace.
pub(super) struct NodeManager {
    name: &'static str,
    /// The major version, if the project's files reveal it.
    pub(super) major: Option<u32>,
    /// The folder whose files identify it.
    root: PathBuf,
}

impl NodeManager {
    pub(super) fn npm(dir: &Path) -> NodeManager {
        NodeManager { name: "npm", major: None, root: dir.to_owned() }
    }

    /// Returns the nearest package manager in `dir` or above, or else npm.
    pub(super) fn detect(dir: &Path) -> NodeManager {
        dir.ancestors()
            .find_map(|root| NodeManager::declared(root).or_else(|| NodeManager::marked(root)))
            .unwrap_or_else(|| NodeManager::npm(dir))
    }

    fn declared(root: &Path) -> Option<NodeManager> {
        let package = read_json(&root.join("package.json"))?;
        let engine = &package["devEngines"]["packageManager"];
        let (name, version) = match package["packageManager"].as_str() {
            Some(pinned) => pinned.split_once('@')?,
            None => (engine["name"].as_str()?, engine["version"].as_str().unwrap_or_default()),
        };
        let (_, name) = MARKERS.iter().find(|(_, known)| *known == name)?;
        let major = if version.starts_with('>') { installed_pnpm(root) } else { major(version) };
        Some(NodeManager { name, major, root: root.to_owned() })
    }

    fn marked(root: &Path) -> Option<NodeManager> {
        let (_, name) = MARKERS.iter().find(|(file, _)| root.join(file).is_file())?;
        Some(NodeManager { name, major: installed_pnpm(root), root: root.to_owned() })
    }

    /// Returns the command that adds a dependency to the package in `dir`.
    pub(super) fn add(&self, dir: &Path) -> String {
        let is_pnpm_root = self.name == "pnpm" && dir.join(PNPM_SETTINGS).is_file();
        format!("{} add{}", self.name, if is_pnpm_root { " -w" } else { "" })
    }

    /// Returns the command that runs an installed tool. `npx` refuses to run if `devEngines` names
    /// another package manager, and cannot see the packages of Yarn's Plug'n'Play.
    pub(super) fn exec(&self) -> &'static str {
        match self.name {
            "pnpm" => "pnpm exec",
            "bun" => "bun run",
            "yarn" if self.root.join(".pnp.cjs").is_file() => "yarn run",
            _ => "npx",
        }
    }

    /// Returns whether installing esbuild may fail, because the project has neither allowed nor
    /// denied its build script.
    pub(super) fn must_approve_esbuild(&self) -> bool {
        let settings =
            self.root.ancestors().find_map(|it| text::file(&it.join(PNPM_SETTINGS)).ok());
        let settings = settings.unwrap_or_default().replace([' ', '"', '\''], "");
        let is_decided = settings.contains("esbuild:true") || settings.contains("esbuild:false");
        let is_strict = self.major.is_none_or(|major| major >= PNPM_STRICT_BUILDS);
        self.name == "pnpm" && is_strict && !is_decided
    }
}

/// Returns the major version of the pnpm that has installed the packages in `root`.
fn installed_pnpm(root: &Path) -> Option<u32> {
    let state = text::file(&root.join("node_modules/.modules.yaml")).ok()?;
    major(state.lines().find(|line| line.contains("packageManager"))?)
}
