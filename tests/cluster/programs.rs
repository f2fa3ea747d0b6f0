//! Builds the programs of `tests/data/cluster` against the sources of their clients.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use tempfile::TempDir;

use crate::support::{go, node, root};

/// Compiles a TypeScript program. Returns its command and its folder, or `None` without Node.
pub(crate) fn typescript_program(file: &str) -> Option<(Command, TempDir)> {
    let modules = node::node_modules()?;
    let folder = node::project(&modules);
    let src = folder.path().join("src");
    copy_runtime("typescript/runtime/src", &src.join("qwerq"), |name| name.ends_with(".ts"));
    fs::copy(source(file), src.join("main.ts")).expect("copied");
    node::compile(&modules, folder.path());

    let mut command = Command::new("node");
    command.arg(folder.path().join("build/main.js"));
    Some((command, folder))
}

/// Compiles a Go program. Returns its command and its folder, or `None` without Go.
pub(crate) fn go_program(file: &str) -> Option<(Command, TempDir)> {
    if go::is_missing() {
        return None;
    }
    let folder = go::module("example.com/program");
    let is_source = |name: &str| name.ends_with(".go") && !name.ends_with("_test.go");
    copy_runtime("go/runtime", &folder.path().join("qwerq"), is_source);
    fs::copy(source(file), folder.path().join("main.go")).expect("copied");

    let built = Command::new("go")
        .args(["build", "-o", "program", "."])
        .current_dir(folder.path())
        .env("GOFLAGS", go::FLAGS)
        .output();
    let built = built.expect("go starts");
    assert!(built.status.success(), "{}", String::from_utf8_lossy(&built.stderr));
    Some((Command::new(folder.path().join("program")), folder))
}

fn source(file: &str) -> PathBuf {
    root().join("tests/data/cluster").join(file)
}

/// Copies the wanted files of a folder in `sdk-templates`.
fn copy_runtime(folder: &str, to: &Path, wanted: impl Fn(&str) -> bool) {
    fs::create_dir_all(to).expect("the folder can be made");
    let from = root().join("sdk-templates").join(folder);
    for entry in fs::read_dir(from).expect("the runtime is there") {
        let entry = entry.expect("the folder can be listed");
        let name = entry.file_name().into_string().expect("a name in UTF-8");
        if wanted(&name) {
            fs::copy(entry.path(), to.join(&name)).expect("copied");
        }
    }
}
