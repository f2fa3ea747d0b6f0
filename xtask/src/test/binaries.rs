//! The test binaries of the workspace, and the tests in them. One build with one set of features
//! makes all of them.
//!
//! It does not choose tests. Each test runs in a process of its own, as cargo would start it.

use std::ffi::OsString;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::Arc;

use anyhow::{Context, Result, ensure};
use serde::Deserialize;

use super::{sources, suites};
use crate::step::Step;

/// The variable with the folders of shared libraries. The tests of macros link Rust's standard
/// library dynamically.
const LIBRARY_PATH: &str =
    if cfg!(target_os = "macos") { "DYLD_FALLBACK_LIBRARY_PATH" } else { "LD_LIBRARY_PATH" };

/// A test binary.
pub(super) struct Binary {
    pub(super) package: String,
    /// The name of its target: `delivery`, or `qwerq_broker` for the unit tests of that crate.
    pub(super) name: String,
    /// Whether plain `cargo test` runs it.
    pub(super) runs_by_default: bool,
    executable: PathBuf,
    /// The folder of its package.
    folder: PathBuf,
    libraries: OsString,
}

/// A test.
pub(super) struct Test {
    pub(super) binary: Arc<Binary>,
    /// Its modules and its function.
    pub(super) path: String,
}

impl Test {
    /// Such as `delivery::fetch::a_fetch_that_is_cancelled_takes_nothing`.
    pub(super) fn name(&self) -> String {
        format!("{}::{}", self.binary.name, self.path)
    }

    /// The step that runs it. `variant` follows its name.
    pub(super) fn step(&self, variant: &str) -> Step {
        let name = self.name() + variant;
        let executable = self.binary.executable.to_string_lossy();
        let arguments = ["--exact", &self.path];
        let step = if suites::runs_in_background(self) {
            Step::background(&name, &executable, &arguments)
        } else {
            Step::new(&name, &executable, &arguments)
        };
        // Only the suite `compat` gets the last release.
        self.binary.configure(step).env_remove("QWERQ_OLDER_BINARY")
    }
}

impl Binary {
    /// Gives a step the directory and the environment in which cargo would run the binary.
    fn configure(&self, step: Step) -> Step {
        step.directory(&self.folder)
            .env("CARGO_MANIFEST_DIR", &self.folder)
            .env("CARGO_PKG_NAME", &self.package)
            .env(LIBRARY_PATH, &self.libraries)
    }
}

/// Cargo's JSON message for a built target.
#[derive(Deserialize)]
struct Artifact {
    package_id: String,
    manifest_path: PathBuf,
    target: Target,
    profile: Profile,
    executable: PathBuf,
}

#[derive(Deserialize)]
struct Target {
    name: String,
    src_path: PathBuf,
    /// The `test` key of the target in its manifest.
    test: bool,
}

#[derive(Deserialize)]
struct Profile {
    test: bool,
}

/// Builds the targets that each list of cargo arguments selects, and lists their tests. If two
/// lists select a target, the first build is used.
///
/// The result interleaves the binaries, so that idle tests run beside CPU-heavy ones, and no long
/// test starts last.
///
/// # Errors
/// When the build fails, a test binary has no tests, or a file has tests that no binary runs.
pub(super) fn build(selections: &[&[&str]]) -> Result<Vec<Test>> {
    let mut messages = String::new();
    for targets in selections {
        let arguments =
            [&["build", "--workspace", "--message-format", "json-render-diagnostics"], *targets]
                .concat();
        messages += &Step::cargo("build", &arguments).stdout()?;
    }

    let artifacts = messages.lines().filter_map(|line| serde_json::from_str::<Artifact>(line).ok());
    let mut artifacts: Vec<Artifact> = artifacts.filter(|artifact| artifact.profile.test).collect();
    artifacts.sort_by_key(|artifact| artifact.target.src_path.clone());
    artifacts.dedup_by_key(|artifact| artifact.target.src_path.clone());

    let libraries = libraries()?;
    let default_members = default_members()?;
    let mut tests = Vec::new();
    let mut roots = Vec::new();
    for Artifact { package_id, manifest_path, target, executable, .. } in artifacts {
        let folder = manifest_path.parent().context("a manifest is in a folder")?.to_owned();
        let package = package_name(&package_id).to_owned();
        let runs_by_default = target.test && default_members.contains(&package_id);
        let binary = Arc::new(Binary {
            package,
            name: target.name,
            runs_by_default,
            executable,
            folder,
            libraries: libraries.clone(),
        });
        let list = Step::new(&binary.name, &binary.executable.to_string_lossy(), &["--list"]);
        let listed = binary.configure(list).args(["--format", "terse"]).stdout()?;
        let paths: Vec<String> = listed
            .lines()
            .filter_map(|line| line.strip_suffix(": test"))
            .map(str::to_owned)
            .collect();
        ensure!(
            !paths.is_empty(),
            "{} has no tests: add one, or set `test = false` for its target",
            target.src_path.display()
        );
        tests.extend(
            paths
                .iter()
                .map(|path| Test { binary: Arc::clone(&binary), path: path.clone() })
                .enumerate(),
        );
        roots.push((target.src_path, paths));
    }

    sources::check(&roots)?;
    tests.sort_by_key(|(place, _)| *place);
    Ok(tests.into_iter().map(|(_, test)| test).collect())
}

/// The package IDs of the workspace's `default-members`.
fn default_members() -> Result<Vec<String>> {
    let metadata =
        Step::cargo("metadata", &["metadata", "--no-deps", "--format-version", "1"]).stdout()?;
    let mut metadata: serde_json::Value = serde_json::from_str(&metadata)?;
    Ok(serde_json::from_value(metadata["workspace_default_members"].take())?)
}

/// The name in `path+file:///broker#qwerq-broker@0.1.0`. Cargo leaves it out if the folder has that
/// name: `path+file:///xtask#0.1.0`.
fn package_name(id: &str) -> &str {
    let (folder, rest) = id.rsplit_once('#').unwrap_or((id, ""));
    rest.split_once('@')
        .map_or_else(|| folder.rsplit('/').next().unwrap_or(folder), |(name, _)| name)
}

fn libraries() -> Result<OsString> {
    let printed = Command::new("rustc")
        .args(["--print", "target-libdir"])
        .output()
        .context("starting rustc")?
        .stdout;
    let standard = Path::new(std::str::from_utf8(&printed)?.trim()).to_owned();
    let others = std::env::var_os(LIBRARY_PATH)
        .map(|folders| std::env::split_paths(&folders).collect::<Vec<_>>());
    Ok(std::env::join_paths([standard].into_iter().chain(others.unwrap_or_default()))?)
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    #[test]
    fn cargo_run_enables_the_features_that_the_tests_need() {
        let features = |arguments: &[&str]| -> BTreeSet<String> {
            let tree = Step::cargo("tree", &["tree", "--prefix", "none", "--format", "{p} {f}"])
                .args(arguments)
                .stdout()
                .unwrap();
            tree.lines().map(|line| line.trim_end_matches(" (*)").to_owned()).collect()
        };
        let for_run = features(&["--edges", "normal,build"]);
        let for_tests = features(&["--workspace"]);
        let rebuilt: Vec<_> = for_run.difference(&for_tests).collect();
        assert!(
            rebuilt.is_empty(),
            "tests enable further features of {rebuilt:?}; add them to tests/features/Cargo.toml"
        );
    }

    #[test]
    fn a_package_has_its_name_in_both_forms_of_its_id() {
        assert_eq!(package_name("path+file:///a/broker#qwerq-broker@0.1.0"), "qwerq-broker");
        assert_eq!(package_name("path+file:///a/qwer-q#0.1.0"), "qwer-q");
    }
}
