//! The packages on npm: `qwerq-cli` has the command, and one package for each platform has the
//! binary. npm installs the one that fits. `qwerq` is the TypeScript client's runtime.

use std::fs;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result, ensure};
use serde_json::{Value, json};

use super::platform::{PLATFORMS, Platform};
use super::{ABOUT, VERSION, archive, copy_from_root, empty_folder};
use crate::notices::{LEGAL_FILES, NOTICES};
use crate::step::{Outcome, Step, root};
use crate::typescript;

/// The package that users install. npm refuses the name `qwer-q` as too similar to `qwerq`.
pub(super) const COMMAND: &str = "qwerq-cli";

/// The package that generated TypeScript imports if it does not include the runtime.
pub(super) const RUNTIME: &str = "qwerq";

/// Finds the binary and runs it.
const RUN: &str = include_str!("run.js");

/// The package with a platform's binary.
fn name(platform: &Platform) -> String {
    let (os, cpu) = platform.node;
    format!("{COMMAND}-{os}-{cpu}")
}

/// The file that npm makes of a package.
pub(super) fn file(package: &str) -> String {
    format!("{package}-{VERSION}.tgz")
}

/// The packages with binaries.
pub(super) fn binaries() -> Vec<String> {
    PLATFORMS.iter().map(name).collect()
}

/// Packs a platform's binary.
pub(super) fn pack_binary(platform: &Platform, binary: &Path, folder: &Path) -> Result<PathBuf> {
    let name = name(platform);
    let (os, cpu) = platform.node;
    let staged = empty_folder(folder.join(&name))?;
    fs::copy(binary, staged.join("qwer-q"))
        .with_context(|| format!("copying {}", binary.display()))?;
    let about = format!("The binary of {COMMAND} for {os} on {cpu}.");
    pack(
        &name,
        &about,
        json!({ "os": [os], "cpu": [cpu], "files": ["qwer-q", NOTICES] }),
        staged,
        folder,
    )
}

/// Packs the command, which depends on one of the binary packages.
pub(super) fn pack_command(folder: &Path) -> Result<PathBuf> {
    let staged = empty_folder(folder.join(COMMAND))?;
    fs::write(staged.join("run.js"), RUN)?;
    let binaries: Value =
        PLATFORMS.iter().map(|platform| (name(platform), Value::from(VERSION))).collect();
    let more = json!({
        "bin": { COMMAND: "run.js", "qwer-q": "run.js" },
        "engines": { "node": ">=26" },
        "files": ["run.js", NOTICES],
        "optionalDependencies": binaries,
    });
    pack(COMMAND, ABOUT, more, staged, folder)
}

/// Packs the runtime, which has a manifest of its own.
pub(super) fn pack_runtime(folder: &Path) -> Result<PathBuf> {
    typescript::install()?;
    let arguments = ["pack", "--silent", "--pack-destination", &folder.to_string_lossy()];
    let outcome = Step::new("npm package", "npm", &arguments)
        .directory(&root().join("sdk-templates/typescript/runtime"))
        .run()?;
    let packed = folder.join(file(RUNTIME));
    ensure!(
        outcome == Outcome::Passed && packed.is_file(),
        "{} cannot be packed; does its package.json have this version?",
        file(RUNTIME)
    );
    Ok(packed)
}

fn pack(name: &str, about: &str, more: Value, staged: PathBuf, folder: &Path) -> Result<PathBuf> {
    let repository = env!("CARGO_PKG_REPOSITORY");
    let mut manifest = json!({
        "name": name,
        "version": VERSION,
        "description": about,
        "license": env!("CARGO_PKG_LICENSE"),
        "repository": { "type": "git", "url": format!("git+{repository}.git") },
    });
    if let (Some(manifest), Value::Object(more)) = (manifest.as_object_mut(), more) {
        manifest.extend(more);
    }

    fs::write(staged.join("package.json"), serde_json::to_string_pretty(&manifest)?)?;
    copy_from_root(&LEGAL_FILES, &staged)?;
    copy_from_root(&["README.md"], &staged)?;
    let arguments = ["pack", "--silent", "--pack-destination", &folder.to_string_lossy()];
    let outcome = Step::new("npm package", "npm", &arguments).directory(&staged).run()?;
    ensure!(outcome == Outcome::Passed, "{name} cannot be packed");
    fs::remove_dir_all(&staged)?;

    let packed = folder.join(file(name));
    archive::check_notices(&packed, "package")?;
    Ok(packed)
}
