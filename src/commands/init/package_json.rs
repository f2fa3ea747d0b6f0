//! Reads a JavaScript project's dependencies, and finds out how it runs its tests.

use std::path::{Path, PathBuf};

use serde_json::Value;

use super::scaffold::entries;
use crate::commands::r#gen::tsconfig::read_json;
use crate::input::text;

/// The infix of a test file that no runner discovers, so that it cannot fail the project's tests.
const UNDISCOVERED: &str = "check";

/// The settings with which Jest and Vitest look for tests in other places.
const DISCOVERY_KEYS: [&str; 5] = ["include", "projects", "roots", "testMatch", "testRegex"];

/// Parts of the arguments with which something other than Node translates TypeScript.
const LOADERS: [&str; 6] = ["--loader", "jiti", "node_modules", "register", "ts-node", "tsx"];

/// How many levels of folders to search for an existing test.
const DEPTH_MAX: usize = 4;

/// The framework for which the sample test is written.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Runner {
    Jest,
    Node,
    Vitest,
}

/// A project's package.json, and those above it, which may belong to its workspace.
pub(super) struct PackageJson {
    dir: PathBuf,
    own: Value,
    outer: Vec<Value>,
}

impl PackageJson {
    pub(super) fn read(dir: &Path) -> PackageJson {
        let read = |folder: &Path| read_json(&folder.join("package.json"));
        PackageJson {
            dir: dir.to_owned(),
            own: read(dir).unwrap_or_default(),
            outer: dir.ancestors().skip(1).filter_map(read).collect(),
        }
    }

    /// Returns the version range of a dependency, or of a tool that the workspace provides.
    pub(super) fn version(&self, name: &str) -> Option<&str> {
        let own = [&self.own["dependencies"], &self.own["devDependencies"]];
        let outer = self.outer.iter().map(|outer| &outer["devDependencies"]);
        own.into_iter().chain(outer).find_map(|dependencies| dependencies[name].as_str())
    }

    pub(super) fn has(&self, name: &str) -> bool {
        self.version(name).is_some()
    }

    pub(super) fn is_module(&self) -> bool {
        self.own["type"] == "module"
    }

    /// Returns whether a script has Node run a TypeScript file without a loader.
    pub(super) fn runs_with_node(&self) -> bool {
        let scripts = self.own["scripts"].as_object().into_iter().flat_map(|all| all.values());
        scripts
            .filter_map(Value::as_str)
            .flat_map(|it| it.split(['&', '|', ';']))
            .any(is_direct_run)
    }

    /// Returns the runner for a test in the folder `src`, and the infix of its file name, such as
    /// `spec`. The project's runner is chosen only if it will find and load that file.
    pub(super) fn test_runner(&self, src: &str) -> (Runner, &'static str) {
        let script = self.own["scripts"]["test"].as_str().unwrap_or_default();
        let (runner, config) = if self.has("vitest") && !script.contains("jest") {
            (Runner::Vitest, self.config_files(&["vitest.", "vite.config."]))
        } else if self.has("jest") {
            (Runner::Jest, self.config_files(&["jest.config."]) + &self.own["jest"].to_string())
        } else if script.is_empty() || script.contains("no test specified") {
            return (Runner::Node, "test");
        } else {
            return (Runner::Node, UNDISCOVERED);
        };

        let jest_loads_typescript = !self.is_module()
            && ["ts-jest", "@swc/jest", "next/jest"].iter().any(|name| config.contains(name));
        let has_default_discovery = !DISCOVERY_KEYS.iter().any(|key| config.contains(key));
        let infix = test_infix(&self.dir.join(src), DEPTH_MAX);
        match infix.or(has_default_discovery.then_some("test")) {
            Some(infix) if runner == Runner::Vitest || jest_loads_typescript => (runner, infix),
            _ => (Runner::Node, UNDISCOVERED),
        }
    }

    /// Returns the text of the files whose names have one of these prefixes, without line comments.
    fn config_files(&self, prefixes: &[&str]) -> String {
        let mut names = entries(&self.dir);
        names.retain(|name| prefixes.iter().any(|prefix| name.starts_with(prefix)));
        let text: String = names.iter().flat_map(|name| text::file(&self.dir.join(name))).collect();
        text.lines().filter(|line| !line.trim_start().starts_with("//")).collect()
    }
}

/// Returns whether a shell command is like `node --watch src/main.ts`.
fn is_direct_run(command: &str) -> bool {
    let words = command.split_whitespace().map(|word| word.trim_matches(['"', '\'']));
    let arguments: Vec<&str> = words.skip_while(|word| *word != "node").collect();
    let is_loader = |word: &&str| LOADERS.iter().any(|loader| word.contains(loader));
    let is_program =
        |word: &&&str| [".js", ".mjs", ".cjs", ".ts", ".mts"].iter().any(|it| word.ends_with(it));
    let program = arguments.iter().find(is_program);
    program.is_some_and(|it| it.ends_with("ts")) && !arguments.iter().any(is_loader)
}

/// Returns the infix of a test that is beside the sources in `folder`.
fn test_infix(folder: &Path, depth: usize) -> Option<&'static str> {
    let names = entries(folder);
    let is_used = |infix: &&str| names.iter().any(|name| name.ends_with(&format!(".{infix}.ts")));
    ["test", "spec"].into_iter().find(is_used).or_else(|| {
        let depth = depth.checked_sub(1)?;
        let skipped = ["__tests__", "node_modules", "test", "tests"];
        let mut folders = names.iter().filter(|name| !skipped.contains(&name.as_str()));
        folders.find_map(|name| test_infix(&folder.join(name), depth))
    })
}
