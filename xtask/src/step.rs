//! A step is a named, timed command.
//!
//! If its tool is missing, the step is reported as skipped. With `CI=true` it fails instead, so
//! that CI never silently omits a test.

use std::ffi::OsStr;
use std::io::{Read, Seek};
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::sync::mpsc;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};

use crate::tally::Tally;

/// In CI, a test runner that takes longer than this is considered hung.
const TEST_TIMEOUT: Duration = Duration::from_secs(15 * 60);

/// The same limit for a background step, which may have to wait for all other steps.
const BACKGROUND_TIMEOUT: Duration = Duration::from_secs(60 * 60);

/// The root of the workspace.
pub(crate) fn root() -> &'static Path {
    Path::new(env!("CARGO_MANIFEST_DIR")).parent().expect("xtask is a folder of the workspace")
}

/// The folder that cargo builds into.
pub(crate) fn target_dir() -> PathBuf {
    std::env::var_os("CARGO_TARGET_DIR")
        .map_or_else(|| root().join("target"), |dir| root().join(dir))
}

/// Returns whether this is a CI run, in which nothing may be skipped and Cargo.lock must not
/// change.
pub(crate) fn in_ci() -> bool {
    std::env::var_os("CI").is_some_and(|value| !value.is_empty() && value != "false")
}

/// How a step ended.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Outcome {
    /// The command succeeded.
    Passed,
    /// The command failed, or its tool is missing in CI.
    Failed,
    /// The tool is missing on this machine.
    Skipped,
}

/// A step that ran tests.
pub(crate) struct Ran {
    pub(crate) name: String,
    pub(crate) outcome: Outcome,
    pub(crate) tally: Tally,
    /// What it wrote to stdout and stderr.
    pub(crate) output: String,
    pub(crate) took: Duration,
}

/// One command with a name.
pub(crate) struct Step {
    name: String,
    tool: String,
    command: Command,
    /// Why the step cannot run although its tool may be installed.
    blocker: Option<String>,
    is_background: bool,
    is_serial: bool,
}

impl Step {
    /// `tool` with `arguments`, run in the root of the workspace.
    pub(crate) fn new(name: &str, tool: &str, arguments: &[&str]) -> Step {
        Step::of(name, Command::new(tool), arguments)
    }

    /// Like [`Step::new`], but with the lowest priority, so that the command uses the CPU time that
    /// other steps leave. Its result must not depend on how fast it runs.
    pub(crate) fn background(name: &str, tool: &str, arguments: &[&str]) -> Step {
        let step = Step::new(name, "nice", &["-n", "19", tool]).args(arguments);
        Step { is_background: true, ..step.variant(" (background)") }
    }

    /// Returns whether the step was made by [`Step::background`].
    pub(crate) fn is_background(&self) -> bool {
        self.is_background
    }

    /// Makes the step wait until the others of its pool have ended, and then run alone.
    pub(crate) fn serial(self) -> Step {
        Step { is_serial: true, ..self }
    }

    /// Returns whether the step was made by [`Step::serial`].
    pub(crate) fn is_serial(&self) -> bool {
        self.is_serial
    }

    fn of(name: &str, mut command: Command, arguments: &[&str]) -> Step {
        command.args(arguments).current_dir(root()).stdin(Stdio::null());
        Step {
            name: name.to_owned(),
            tool: command.get_program().to_string_lossy().into_owned(),
            command,
            blocker: None,
            is_background: false,
            is_serial: false,
        }
    }

    /// `cargo` with `arguments`; in CI with `--locked`.
    pub(crate) fn cargo(name: &str, arguments: &[&str]) -> Step {
        let (subcommand, rest) =
            arguments.split_first().expect("cargo is always given a subcommand");
        let mut step = Step::of(name, crate::cargo::command(), &[subcommand]);
        if in_ci() && *subcommand != "fmt" {
            step.command.arg("--locked");
        }
        step.command.args(rest);
        step
    }

    /// Appends arguments to the command.
    pub(crate) fn args(mut self, arguments: impl IntoIterator<Item = impl AsRef<OsStr>>) -> Step {
        self.command.args(arguments);
        self
    }

    /// Appends a suffix to the step's name, to tell it from another run of the same command.
    pub(crate) fn variant(mut self, suffix: &str) -> Step {
        self.name += suffix;
        self
    }

    /// With a reason, treats the step as if its tool were missing.
    pub(crate) fn blocked_by(mut self, reason: Option<String>) -> Step {
        self.blocker = reason;
        self
    }

    /// Sets an environment variable of the command.
    pub(crate) fn env(mut self, name: &str, value: impl AsRef<OsStr>) -> Step {
        self.command.env(name, value);
        self
    }

    /// Keeps the command from inheriting an environment variable.
    pub(crate) fn env_remove(mut self, name: &str) -> Step {
        self.command.env_remove(name);
        self
    }

    /// Runs the command elsewhere than in the root of the workspace.
    pub(crate) fn directory(mut self, directory: &Path) -> Step {
        self.command.current_dir(directory);
        self
    }

    /// Runs the step and shows its output.
    ///
    /// # Errors
    /// When the command cannot be started or its output cannot be read. A command that fails is an
    /// [`Outcome`].
    pub(crate) fn run(mut self) -> Result<Outcome> {
        let name = &self.name;
        if let Some((outcome, reason)) = self.missing_tool() {
            println!("==> {name}: {outcome:?}: {reason}");
            return Ok(outcome);
        }
        println!("==> {name}");
        let began = Instant::now();
        let status =
            self.command.status().with_context(|| format!("step `{name}` ({})", self.tool))?;
        let outcome = if status.success() { Outcome::Passed } else { Outcome::Failed };
        println!("<== {name}: {outcome:?} in {:.1} s", began.elapsed().as_secs_f64());
        Ok(outcome)
    }

    /// Runs the step, shows its stderr, and returns its stdout.
    ///
    /// # Errors
    /// When the command fails.
    pub(crate) fn stdout(mut self) -> Result<String> {
        let output = self
            .command
            .stderr(Stdio::inherit())
            .output()
            .with_context(|| format!("step `{}` ({})", self.name, self.tool))?;
        ensure!(output.status.success(), "step `{}` failed", self.name);
        Ok(String::from_utf8(output.stdout)?)
    }

    /// Runs a test runner, captures its output, and counts its tests.
    ///
    /// A failure that the runner did not count, such as a compile error or a kill, counts as one
    /// failed test. So does a success without any count. In CI, a hung runner is killed with its
    /// children, so that the other steps still run.
    pub(crate) fn run_tests(self) -> Ran {
        let timeout = if self.is_background { BACKGROUND_TIMEOUT } else { TEST_TIMEOUT };
        self.run_tests_within(in_ci().then_some(timeout))
    }

    fn run_tests_within(mut self, timeout: Option<Duration>) -> Ran {
        let began = Instant::now();
        let ended = self.missing_tool().map_or_else(|| self.capture(timeout), Ok);
        let (mut outcome, mut output) =
            ended.unwrap_or_else(|error| (Outcome::Failed, format!("{error:#}")));
        let mut tally = Tally::of(&output);
        if outcome == Outcome::Passed && tally == Tally::default() {
            outcome = Outcome::Failed;
            output += "\nThe runner ran no test.";
        }
        match outcome {
            Outcome::Passed => {}
            Outcome::Failed => tally.failed = tally.failed.max(1),
            Outcome::Skipped => tally.skip(output.clone()),
        }
        Ran { name: self.name, outcome, tally, output, took: began.elapsed() }
    }

    fn capture(&mut self, timeout: Option<Duration>) -> Result<(Outcome, String)> {
        // Use a file, because a process left behind by the test would keep a pipe open.
        let mut file = tempfile::tempfile()?;
        if timeout.is_some() {
            // A separate process group can be killed as a whole, but does not receive Ctrl-C.
            self.command.process_group(0);
        }

        let mut child = self.command.stdout(file.try_clone()?).stderr(file.try_clone()?).spawn()?;
        let group = format!("-{}", child.id());
        let (sender, ended) = mpsc::channel();
        std::thread::spawn(move || sender.send(child.wait()));
        let status = ended.recv_timeout(timeout.unwrap_or(Duration::MAX)).ok().transpose()?;
        if status.is_none() {
            ensure!(
                Command::new("kill").args(["-KILL", "--", &group]).status()?.success(),
                "killing group {group}"
            );
        }

        let mut bytes = Vec::new();
        file.rewind()?;
        file.read_to_end(&mut bytes)?;
        let output = String::from_utf8_lossy(&bytes).into_owned();
        Ok(match status {
            Some(status) if status.success() => (Outcome::Passed, output),
            Some(_) => (Outcome::Failed, output),
            None => (Outcome::Failed, output + "\nThe runner hung and was killed."),
        })
    }

    /// How the step ends if its tool is not installed, and why.
    fn missing_tool(&self) -> Option<(Outcome, String)> {
        let outcome = if in_ci() { Outcome::Failed } else { Outcome::Skipped };
        let not_installed =
            || (!is_installed(&self.tool)).then(|| format!("`{}` is not installed", self.tool));
        self.blocker.clone().or_else(not_installed).map(|reason| (outcome, reason))
    }
}

/// Runs every step, also after one has failed.
///
/// # Errors
/// Names the steps that failed.
pub(crate) fn run_all(steps: Vec<Step>) -> Result<()> {
    let mut failed = Vec::new();
    for step in steps {
        let name = step.name.clone();
        if step.run()? == Outcome::Failed {
            failed.push(name);
        }
    }
    ensure!(failed.is_empty(), "failed: {}", failed.join(", "));
    Ok(())
}

/// Runs a command, and returns what it prints.
///
/// # Errors
/// When the command fails. The error has its stderr.
pub(crate) fn output_of(command: &mut Command) -> Result<String> {
    let output = command.output().with_context(|| format!("starting {command:?}"))?;
    ensure!(
        output.status.success(),
        "{command:?} ended with {}: {}",
        output.status,
        String::from_utf8_lossy(&output.stderr).trim()
    );
    Ok(String::from_utf8(output.stdout)?)
}

/// Returns whether `tool` is the path of a file, or is on the PATH.
pub(crate) fn is_installed(tool: &str) -> bool {
    find(tool).is_some()
}

/// Resolves `tool` as a path, or looks it up on the PATH.
pub(crate) fn find(tool: &str) -> Option<PathBuf> {
    let path = Path::new(tool);
    if path.components().count() > 1 {
        return path.is_file().then(|| path.to_owned());
    }
    let folders = std::env::var_os("PATH").unwrap_or_default();
    std::env::split_paths(&folders).map(|folder| folder.join(tool)).find(|file| file.is_file())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn shell(script: &str) -> Step {
        Step::new("shell", "sh", &["-c", script])
    }

    #[test]
    fn a_failed_runner_without_a_failure_count_counts_as_one_failure() {
        let failing = "echo 'test result: FAILED. 1 passed; 2 failed; 0 ignored'; exit 1";
        for (script, outcome, passed, failed) in [
            ("exit 0", Outcome::Failed, 0, 1),
            ("exit 101", Outcome::Failed, 0, 1),
            ("echo 'test result: ok. 4 passed; 0 failed; 0 ignored'", Outcome::Passed, 4, 0),
            (
                "echo 'test result: ok. 4 passed; 0 failed; 0 ignored'; exit 1",
                Outcome::Failed,
                4,
                1,
            ),
            (failing, Outcome::Failed, 1, 2),
        ] {
            let ran = shell(script).run_tests();
            assert_eq!(
                (ran.outcome, ran.tally.passed, ran.tally.failed),
                (outcome, passed, failed),
                "{script}"
            );
        }
    }

    #[test]
    fn a_hung_runner_is_killed_with_its_children_and_counts_as_one_failure() {
        let ran = shell("cat /dev/zero | cat >/dev/null")
            .run_tests_within(Some(Duration::from_millis(100)));
        assert_eq!((ran.outcome, ran.tally.failed), (Outcome::Failed, 1));
    }

    #[test]
    fn a_missing_tool_is_a_named_skip_and_in_ci_a_failure() {
        let expected = if in_ci() { Outcome::Failed } else { Outcome::Skipped };
        assert_eq!(Step::new("absent", "qwerq-no-such-tool", &[]).run().unwrap(), expected);
    }

    mod slow_serial {
        use super::*;

        /// Some commands are not run for weeks, so a moved test would otherwise go unnoticed.
        #[test]
        fn every_test_that_a_command_names_is_there() {
            let cargo = Command::new(env!("CARGO"))
                .args(["metadata", "--no-deps", "--format-version", "1"])
                .current_dir(root())
                .output()
                .unwrap();
            let workspace: serde_json::Value = serde_json::from_slice(&cargo.stdout).unwrap();
            let targets = workspace["packages"]
                .as_array()
                .unwrap()
                .iter()
                .flat_map(|package| package["targets"].as_array().unwrap());
            let tests: Vec<_> = targets
                .filter(|target| target["kind"][0] == "test")
                .map(|target| target["name"].as_str().unwrap())
                .collect();
            let mut named = 0;
            for source in std::fs::read_dir(root().join("xtask/src"))
                .unwrap()
                .map(|entry| entry.unwrap().path())
                .filter(|path| path.is_file())
            {
                let text = std::fs::read_to_string(&source).unwrap();
                for behind in text.split("\"--test\",").skip(1) {
                    let Some((name, _)) =
                        behind.trim_start().strip_prefix('"').and_then(|name| name.split_once('"'))
                    else {
                        continue;
                    };
                    assert!(
                        name == "*" || tests.contains(&name),
                        "{}: no test is called {name:?}",
                        source.display()
                    );
                    named += 1;
                }
            }
            assert!(named > 5, "the commands name {named} tests");
        }
    }
}
