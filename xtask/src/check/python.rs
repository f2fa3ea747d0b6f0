//! The checks of Python files. Ruff uses the configuration that is nearest to each file.

use std::collections::BTreeMap;
use std::path::Path;

use super::files::{Files, Language};
use super::try_install;
use crate::pyright;
use crate::python::{RUNTIME, install_for_checks, tool};
use crate::step::{Step, root, target_dir};

const PYTHON: Language =
    Language { extensions: &["py", "pyi"], interpreters: &["python", "python3"] };

/// The folders that the client's own settings for mypy and pyright cover.
const CLIENT_FOLDERS: [&str; 2] = ["qwerq", "tests"];

/// Installs Ruff, mypy and pyright, and returns their steps.
pub(super) fn steps(files: &Files) -> Vec<Step> {
    try_install(install_for_checks);
    try_install(pyright::install);

    // Naming the client's folder adds its generated modules.
    let linted = files.to_lint(&PYTHON);
    let mut steps = vec![
        step("python format", "ruff", &["format", "--no-cache", "--check", RUNTIME]).args(&linted),
        step("python lints", "ruff", &["check", "--no-cache", RUNTIME]).args(&linted),
    ];
    steps.extend(client_types());
    steps.extend(other_types(files));
    steps
}

fn client_types() -> [Step; 2] {
    let runtime = root().join(RUNTIME);
    // pyright resolves imports through this interpreter, which has the pinned packages.
    let python = tool("python").display().to_string();
    let pyright = ["../tools/node_modules/pyright/index.js", "--pythonpath", &python];
    [
        step("mypy on the python client", "mypy", &[]).directory(&runtime),
        Step::new("pyright on the python client", "node", &pyright).directory(&runtime),
    ]
}

/// Returns one step for each folder, because mypy refuses two modules with the same name.
fn other_types(files: &Files) -> Vec<Step> {
    let mut folders: BTreeMap<&Path, Vec<&Path>> = BTreeMap::new();
    for file in files.to_type_check(&PYTHON) {
        if !CLIENT_FOLDERS.iter().any(|name| file.starts_with(Path::new(RUNTIME).join(name))) {
            folders.entry(file.parent().expect("a file is in a folder")).or_default().push(file);
        }
    }

    let mut steps = Vec::new();
    for (folder, files) in folders {
        let name = format!("mypy in {}", folder.display());
        let mypy = step(&name, "mypy", &["--config-file", "sdk-templates/python/tools/mypy.ini"]);
        steps.push(mypy.args(files).env("MYPY_CACHE_DIR", target_dir().join("mypy")));
    }
    steps
}

fn step(name: &str, program: &str, arguments: &[&str]) -> Step {
    Step::new(name, &tool(program).to_string_lossy(), arguments)
}
