//! Temporary projects that compile and run generated TypeScript.
//!
//! They use the tsc and Node types that sdk-templates/typescript/runtime pins. The tests are
//! skipped if those are missing. In CI they fail instead.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use super::report::skipped;

/// Returns the runtime's `node_modules`. If tsc is not installed, reports the test as skipped and
/// returns `None`.
///
/// # Panics
/// In CI, instead of skipping.
pub fn node_modules() -> Option<PathBuf> {
    let runtime = crate::root().join("sdk-templates/typescript/runtime");
    let modules = runtime.join("node_modules");
    if modules.join("typescript").is_dir() {
        return Some(modules);
    }
    skipped(&format!("tsc is not installed: run `npm ci` in {}", runtime.display()));
    None
}

/// Creates a temporary project that uses the packages in `modules`.
pub fn project(modules: &Path) -> tempfile::TempDir {
    let folder = tempfile::tempdir().expect("a temporary directory");
    std::os::unix::fs::symlink(modules, folder.path().join("node_modules")).expect("a link");
    fs::write(folder.path().join("package.json"), r#"{ "type": "module" }"#).expect("writable");
    folder
}

/// Compiles `src` to `build`, with the strictest settings. It skips the declarations of libraries,
/// which the runtime's own build checks.
///
/// # Panics
/// When it does not compile.
pub fn compile(modules: &Path, folder: &Path) {
    try_compile(modules, folder).unwrap_or_else(|said| panic!("{said}"));
}

/// Like [`compile`], but returns the output of tsc on failure.
pub fn try_compile(modules: &Path, folder: &Path) -> Result<(), String> {
    let config = r#"{ "compilerOptions": { "target": "es2022", "module": "nodenext", "lib": ["es2022", "esnext.disposable"], "types": ["node"],
        "rootDir": "src", "outDir": "build", "strict": true, "exactOptionalPropertyTypes": true, "noUncheckedIndexedAccess": true,
        "noPropertyAccessFromIndexSignature": true, "verbatimModuleSyntax": true, "skipLibCheck": true,
        "typeRoots": [TYPES] }, "include": ["src"] }"#;
    let types = format!("{:?}", modules.join("@types"));
    fs::write(folder.join("tsconfig.json"), config.replace("TYPES", &types)).expect("writable");
    let tsc = Command::new("node")
        .arg(modules.join("typescript/bin/tsc"))
        .arg("--project")
        .arg(folder)
        .output()
        .expect("node runs");
    if tsc.status.success() {
        Ok(())
    } else {
        Err(String::from_utf8_lossy(&tsc.stdout).into_owned())
    }
}
