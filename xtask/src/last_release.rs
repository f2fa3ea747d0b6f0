//! Takes the last release from Git for the suite `compat`: its binary, and its client tests.
//!
//! A change that breaks users' programs usually adjusts the tests too, so today's tests cannot
//! notice it. The release's own tests can.

use std::collections::HashMap;
use std::fs;
use std::os::unix::fs::symlink;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, Result, bail, ensure};

use crate::clients::{OTHER_LANGUAGES, RUST, Selection};
use crate::source_copy::copy_sources;
use crate::step::{Step, output_of, root, run_all, target_dir};
use crate::{changed_tests, typescript};

/// The commit of the last release, 0.2.0.
const COMMIT: &str = "f767c87a";

/// The cases that the tests of all clients read.
const CASES: &str = "sdk-templates/suite/cases";

/// The cases of the test brokers, with their configurations.
const TEST_BROKER_CASES: &str = "sdk-templates/suite/test-brokers";

/// The protocol's reference and test vectors. The tests compare them with their own tables of
/// opcodes and messages, so they must come from the same release.
const PROTOCOL_PAGE: &str = "docs/reference/protocol.md";
const VECTORS: &str = "proto/tests/vectors.md";

/// The data that the tests read from outside their own folders.
const SHARED_DATA: [&str; 4] = [CASES, TEST_BROKER_CASES, PROTOCOL_PAGE, VECTORS];

/// Git pathspecs for the client tests and their data.
const CLIENT_TESTS: [&str; 8] = [
    "sdk-templates/go/*_test.go",
    "sdk-templates/python/runtime/tests",
    "sdk-templates/rust/runtime/tests",
    "sdk-templates/typescript/runtime/test",
    CASES,
    TEST_BROKER_CASES,
    PROTOCOL_PAGE,
    VECTORS,
];

/// The file that lists the release's tests that are not run.
const EXCLUSIONS: &str = "sdk-templates/last-release-exclusions.txt";

/// The file that lists the private names that have changed since the release.
const RENAMES: &str = "sdk-templates/last-release-renames.txt";

/// Returns the release's binary: the one in `QWERQ_OLDER_BINARY`, or else one built from Git.
///
/// # Errors
/// When the binary has to be built, and the clone lacks the commit or the build fails.
pub(crate) fn binary() -> Result<PathBuf> {
    if let Some(named) = std::env::var_os("QWERQ_OLDER_BINARY") {
        return fs::canonicalize(&named)
            .with_context(|| format!("QWERQ_OLDER_BINARY is {}", named.display()));
    }

    let sources = target_dir().join("last-release").join(COMMIT);
    extract(&[], &sources)?;
    let build = Step::cargo("build of the last release", &["build", "--package", "qwer-q"]);
    run_all(vec![build.directory(&sources).env("CARGO_TARGET_DIR", sources.join("target"))])?;
    Ok(sources.join("target/debug/qwer-q"))
}

/// A copy of the working tree in which the client tests are those of the last release.
pub(crate) struct ClientTests {
    tree: PathBuf,
    exclusions: Vec<Exclusion>,
    /// The test files to run, by the client's folder. A client without an entry runs all.
    files: HashMap<&'static str, Vec<String>>,
}

impl ClientTests {
    /// Makes the copy.
    ///
    /// # Errors
    /// When the clone lacks the release's commit, or an exclusion or rename is malformed or matches
    /// nothing in the release.
    pub(crate) fn check_out() -> Result<ClientTests> {
        let tree = target_dir().join("last-release/clients");
        copy_sources(&tree)?;

        // TypeScript's build folder may hold today's tests in compiled form.
        let compiled = format!("{}/build", typescript::RUNTIME);
        let current = output_of(
            git().args(["ls-files", "--cached", "--others", &compiled]).args(CLIENT_TESTS),
        )?;
        current
            .lines()
            .map(|file| tree.join(file))
            .filter(|file| file.exists())
            .try_for_each(fs::remove_file)?;
        extract(&CLIENT_TESTS, &tree)?;
        rename_private_names(&tree)?;
        let modules = Path::new(typescript::RUNTIME).join("node_modules");
        symlink(root().join(&modules), tree.join(&modules))?;

        let list = fs::read_to_string(root().join(EXCLUSIONS))?;
        let mut exclusions = Vec::new();
        for line in list.lines().filter(|line| !line.is_empty() && !line.starts_with('#')) {
            let exclusion = Exclusion::parse(line).with_context(|| {
                format!("{EXCLUSIONS}: expected `FILE | TEST | REASON`: {line}")
            })?;
            exclusion.apply(&tree).with_context(|| format!("{EXCLUSIONS}: {line}"))?;
            exclusions.push(exclusion);
        }
        Ok(ClientTests { tree, exclusions, files: HashMap::new() })
    }

    /// Leaves out the test files that are still the same, for a run that includes today's tests.
    ///
    /// # Errors
    /// When the copy cannot be read.
    pub(crate) fn leave_out_unchanged(&mut self) -> Result<()> {
        let mut changed_data = Vec::new();
        for data in SHARED_DATA {
            if !changed_tests::is_unchanged(&self.tree.join(data), &root().join(data))? {
                // Tests name it by a relative path, which may leave out this folder.
                changed_data.push(data.trim_start_matches("sdk-templates/"));
            }
        }

        for client in &OTHER_LANGUAGES {
            let Some(tests) = client.test_folder else { continue };
            let folder = Path::new(client.folder).join(tests);
            let changed = changed_tests::find(
                &self.tree.join(&folder),
                &root().join(&folder),
                &changed_data,
            )?;
            self.files.insert(client.folder, changed);
        }
        Ok(())
    }

    /// Describes each exclusion with its reason, for the report.
    pub(crate) fn exclusions(&self) -> impl Iterator<Item = String> {
        self.exclusions.iter().map(|Exclusion { file, test, reason }| {
            format!("{} in {}: {reason}", test.as_deref().unwrap_or("all tests"), file.display())
        })
    }

    /// One step for each client. `unavailable` names the needs that could not be installed.
    pub(crate) fn steps(&self, unavailable: &[String]) -> Vec<Step> {
        let mut steps = Vec::new();
        for client in [RUST].iter().chain(&OTHER_LANGUAGES) {
            let files = self.files.get(client.folder).map(Vec::as_slice);
            if files.is_some_and(<[String]>::is_empty) {
                continue;
            }
            let excluded = self
                .exclusions
                .iter()
                .filter(|exclusion| exclusion.file.starts_with(client.folder))
                .filter_map(|exclusion| exclusion.test.as_deref())
                .collect();
            let step = client.step(&self.tree, &Selection { excluded, files }, unavailable);
            steps.push(step.variant(&format!(" (tests of {COMMIT})")));
        }
        steps
    }
}

/// A test of the release that is not run.
struct Exclusion {
    /// The test's file, relative to the repository. A `*` at the end matches the rest of a name.
    file: PathBuf,
    /// The test's name, or `None` for the whole file.
    test: Option<String>,
    reason: String,
}

impl Exclusion {
    fn parse(line: &str) -> Option<Exclusion> {
        let fields: Vec<&str> =
            line.split('|').map(str::trim).filter(|field| !field.is_empty()).collect();
        let [file, test, reason] = fields[..] else { return None };
        let test = (test != "*").then(|| test.to_owned());
        Some(Exclusion {
            file: Path::new("sdk-templates").join(file),
            test,
            reason: reason.to_owned(),
        })
    }

    /// Removes an excluded file from `tree`. For a single test it only checks the name; the test
    /// runner leaves it out.
    fn apply(&self, tree: &Path) -> Result<()> {
        let file = tree.join(&self.file);
        if let Some(prefix) = file.to_str().and_then(|path| path.strip_suffix('*')) {
            ensure!(self.test.is_none(), "a pattern excludes whole files");
            return remove_files_starting_with(Path::new(prefix));
        }

        let text = fs::read_to_string(&file)?;
        match &self.test {
            Some(test) => ensure!(text.contains(test), "the file has no such test"),
            // A `mod` line still refers to the file.
            None if file.extension().is_some_and(|extension| extension == "rs") => {
                fs::write(file, "")?
            }
            None => fs::remove_file(file)?,
        }
        Ok(())
    }
}

/// Removes the files in the folder of `prefix` whose paths start with it.
fn remove_files_starting_with(prefix: &Path) -> Result<()> {
    let mut removed = 0;
    for entry in fs::read_dir(prefix.parent().context("the pattern has no folder")?)? {
        let file = entry?.path();
        if file.to_string_lossy().starts_with(&*prefix.to_string_lossy()) {
            fs::remove_file(file)?;
            removed += 1;
        }
    }
    ensure!(removed > 0, "no file matches the pattern");
    Ok(())
}

/// Applies [`RENAMES`] to the release's tests in `tree`.
fn rename_private_names(tree: &Path) -> Result<()> {
    let list = fs::read_to_string(root().join(RENAMES))?;
    for line in list.lines().filter(|line| !line.is_empty() && !line.starts_with('#')) {
        let fields: Vec<&str> = line.split('|').map(str::trim).collect();
        let [file, old, new] = fields[..] else {
            bail!("{RENAMES}: expected `FILE | OLD TEXT | NEW TEXT`: {line}");
        };

        let [old, new] = [old, new].map(|text| text.replace("\\n", "\n"));
        let file = tree.join("sdk-templates").join(file);
        let text = fs::read_to_string(&file).with_context(|| format!("{RENAMES}: {line}"))?;
        ensure!(text.contains(&old), "{RENAMES}: the file has no such text: {line}");
        fs::write(file, text.replace(&old, &new))?;
    }
    Ok(())
}

/// Writes the release's files that match the pathspecs into a folder. Without pathspecs it writes
/// all of them.
fn extract(pathspecs: &[&str], folder: &Path) -> Result<()> {
    let archive = tempfile::NamedTempFile::new()?;
    output_of(
        git()
            .args(["archive", "--format=tar", "--output"])
            .arg(archive.path())
            .arg(COMMIT)
            .args(pathspecs),
    )
    .with_context(|| {
        format!("cannot read commit {COMMIT}; in a shallow clone, run `git fetch --unshallow`")
    })?;
    fs::create_dir_all(folder)?;
    output_of(Command::new("tar").arg("-xf").arg(archive.path()).current_dir(folder)).map(drop)
}

fn git() -> Command {
    let mut git = Command::new("git");
    git.current_dir(root());
    git
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_pattern_removes_only_the_files_that_match() -> Result<()> {
        let tree = tempfile::tempdir()?;
        let cases = tree.path().join("sdk-templates/cases");
        fs::create_dir_all(&cases)?;
        for name in ["old-a.json", "old-b.json", "new.json"] {
            fs::write(cases.join(name), "")?;
        }

        let exclusion = Exclusion::parse("cases/old-* | * | reason").context("the line parses")?;
        exclusion.apply(tree.path())?;

        assert!(cases.join("new.json").exists());
        assert_eq!(fs::read_dir(&cases)?.count(), 1);
        assert!(exclusion.apply(tree.path()).is_err(), "a pattern without a match is an error");
        Ok(())
    }
}
