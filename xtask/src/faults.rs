//! `cargo xtask faults`: applies each known fault (`tests/faults/*.patch` of the broker and its
//! core) to a copy of the sources, and expects a test to fail. This shows that the tests can detect
//! real bugs.
//!
//! A patch begins with a description and a line `Caught by: <arguments of cargo test>`. A line
//! `With: NAME=VALUE` sets an environment variable for that test. The sources have no fault
//! switches, and a patch that no longer applies is an error.

use std::fs;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result, bail, ensure};

use crate::source_copy::copy_sources;
use crate::step::{Outcome, Step, root, target_dir};

/// The faults of `--sample`. Each breaks a different guarantee.
const SAMPLE: [&str; 6] = [
    "ack-before-sync",
    "acks-forgotten-on-reload",
    "cluster-lease-ignored",
    "dedup-lost-on-reload",
    "delayed-message-early",
    "key-order-lost-after-nack",
];

/// A planted fault.
struct Fault {
    name: String,
    patch: PathBuf,
    /// Arguments of the `cargo test` that must fail.
    caught_by: Vec<String>,
    /// An environment variable for that test.
    with: Option<(String, String)>,
}

/// Arguments of `faults`.
#[derive(clap::Args)]
pub(crate) struct Args {
    /// Only faults whose name contains this text.
    name: Option<String>,
    /// Only the fixed sample that the nightly CI run plants.
    #[arg(long, conflicts_with = "name")]
    sample: bool,
}

/// Plants every fault, also after one went unnoticed.
///
/// # Errors
/// When no test noticed a fault, or a fault could not be planted.
pub(crate) fn run(args: &Args) -> Result<()> {
    let mut unnoticed = Vec::new();
    let mut faults = all()?;
    faults.retain(|fault| args.name.as_ref().is_none_or(|name| fault.name.contains(name)));
    if args.sample {
        faults.retain(|fault| SAMPLE.contains(&fault.name.as_str()));
    }
    ensure!(
        !faults.is_empty(),
        "no fault has such a name; `ls broker/tests/faults broker/core/tests/faults` lists them"
    );

    // One copy for all of them: cargo then compiles only what a patch touches.
    let copy = target_dir().join("faults").join("sources");
    copy_sources(&copy).with_context(|| format!("copying the sources to {}", copy.display()))?;
    for fault in &faults {
        println!("==> fault {}", fault.name);
        apply(fault, &copy, &[])?;
        if !is_noticed(fault, &copy)? {
            unnoticed.push(fault.name.as_str());
        }
        apply(fault, &copy, &["--reverse"])?;
    }

    fs::remove_dir_all(&copy)?;
    println!("{} of {} planted faults noticed", faults.len() - unnoticed.len(), faults.len());
    ensure!(unnoticed.is_empty(), "no test noticed: {}", unnoticed.join(", "));
    Ok(())
}

/// Where the patches are.
const FOLDERS: [&str; 2] = ["broker/core/tests/faults", "broker/tests/faults"];

fn all() -> Result<Vec<Fault>> {
    let mut faults = Vec::new();
    for folder in FOLDERS {
        let before = faults.len();
        let folder = root().join(folder);
        for entry in
            fs::read_dir(&folder).with_context(|| format!("listing {}", folder.display()))?
        {
            let patch = entry?.path();
            if patch.extension().is_some_and(|extension| extension == "patch") {
                faults.push(read(patch)?);
            }
        }
        ensure!(faults.len() > before, "no *.patch in {}", folder.display());
    }

    // Sort by folder, because each fault in the core also recompiles the broker.
    faults.sort_by(|a, b| a.patch.cmp(&b.patch));
    Ok(faults)
}

fn read(patch: PathBuf) -> Result<Fault> {
    let text =
        fs::read_to_string(&patch).with_context(|| format!("reading {}", patch.display()))?;
    let Some(caught_by) = text.lines().find_map(|line| line.strip_prefix("Caught by: ")) else {
        bail!("{} has no line `Caught by: <arguments of cargo test>`", patch.display());
    };
    let name = patch.file_stem().unwrap_or_default().to_string_lossy().into_owned();
    let caught_by = caught_by.split_whitespace().map(str::to_owned).collect();
    let with = text.lines().find_map(|line| line.strip_prefix("With: ")?.split_once('='));
    let with = with.map(|(name, value)| (name.to_owned(), value.to_owned()));
    Ok(Fault { name, patch, caught_by, with })
}

/// Applies or reverts the patch in the copy.
fn apply(fault: &Fault, copy: &Path, how: &[&str]) -> Result<()> {
    let patch = fault.patch.to_string_lossy();
    let arguments: Vec<_> =
        ["apply"].into_iter().chain(how.iter().copied()).chain([patch.as_ref()]).collect();
    // The copy is inside the repository, so keep git from finding the enclosing one.
    let outcome = Step::new("plant", "git", &arguments)
        .directory(copy)
        .env("GIT_CEILING_DIRECTORIES", target_dir())
        .run()?;
    ensure!(
        outcome == Outcome::Passed,
        "{} does not apply: update it for the current sources",
        fault.patch.display()
    );
    Ok(())
}

/// Runs the test that must fail in the copy.
fn is_noticed(fault: &Fault, copy: &Path) -> Result<bool> {
    let build = target_dir().join("faults").join("build");
    let test = |name, more: &[&str]| {
        // Most faults show within a few seeds, so optimising the core costs more than it saves.
        let arguments = ["test"].into_iter().chain(fault.caught_by.iter().map(String::as_str));
        let arguments: Vec<_> = arguments.chain(more.iter().copied()).collect();
        // All faults share one target directory, so that dependencies are built once. In the
        // workspace's own, cargo would confuse the copy's crates with the originals.
        let step = Step::cargo(name, &arguments).directory(copy).env("CARGO_TARGET_DIR", &build);
        fault.with.iter().fold(step, |step, (name, value)| step.env(name, value))
    };
    ensure!(
        test("build", &["--no-run"]).run()? == Outcome::Passed,
        "{} does not compile",
        fault.name
    );
    Ok(test("test that must fail", &[]).run()? == Outcome::Failed)
}

#[cfg(test)]
mod tests {
    use std::process::Command;

    use super::*;
    use crate::step::{in_ci, is_installed};

    /// Runs `git apply` in a folder outside any repository. The error is its stderr.
    fn git_apply(sources: &Path, arguments: &[&str], fault: &Fault) -> Result<(), String> {
        let mut git = Command::new("git");
        git.arg("apply")
            .args(arguments)
            .arg(&fault.patch)
            .current_dir(sources)
            .env("GIT_CEILING_DIRECTORIES", sources.parent().unwrap());
        let done = git.output().unwrap();
        if done.status.success() {
            Ok(())
        } else {
            Err(String::from_utf8_lossy(&done.stderr).into_owned())
        }
    }

    #[test]
    fn every_patch_applies_to_the_sources() {
        if !is_installed("git") {
            assert!(!in_ci(), "`git` is not installed");
            return;
        }
        // Copy the patched files to a new folder, so that the test does not depend on running in a
        // clone.
        let sources = tempfile::tempdir().unwrap();
        let faults = all().unwrap();
        for fault in &faults {
            let patch = fs::read_to_string(&fault.patch).unwrap();
            for file in patch.lines().filter_map(|line| line.strip_prefix("--- a/")) {
                let copy = sources.path().join(file);
                fs::create_dir_all(copy.parent().unwrap()).unwrap();
                // If the file is missing, `git apply` reports it.
                let _ = fs::copy(root().join(file), copy);
            }
        }

        let stale = faults.iter().filter_map(|fault| {
            Some(format!(
                "{}: {}",
                fault.name,
                git_apply(sources.path(), &["--check"], fault).err()?
            ))
        });
        let stale: Vec<String> = stale.collect();
        assert!(stale.is_empty(), "update these for the current sources:\n{}", stale.concat());
    }

    #[test]
    fn every_fault_of_the_sample_exists() {
        let faults = all().unwrap();
        for name in SAMPLE {
            assert!(faults.iter().any(|fault| fault.name == name), "{name}");
        }
    }

    #[test]
    fn every_patch_has_a_description_and_names_a_test() {
        for fault in all().unwrap() {
            let patch = fs::read_to_string(&fault.patch).unwrap();
            assert!(
                patch.lines().next().is_some_and(|line| line.ends_with('.')),
                "{} does not begin with a sentence",
                fault.name
            );
            assert!(!fault.caught_by.is_empty(), "{}", fault.name);
        }
    }
}
