//! `cargo xtask check`: formatting, lints, types and dependencies. CI runs the same checks.
//!
//! The checks find their [`files`] through Git, so a new file is checked wherever it is.

mod files;
mod go;
mod java;
mod javascript;
mod oldest;
mod python;
mod rust;
mod scripts;

use std::thread;

use anyhow::{Result, ensure};

use crate::notices;
use crate::step::{root, run_all};
use files::Files;

/// Arguments of `check`.
#[derive(clap::Args)]
pub(crate) struct Args {
    /// The checks to run.
    #[arg(default_values = ["rust", "dependencies", "notices", "go", "java", "python", "javascript", "scripts"])]
    checks: Vec<Check>,
}

/// A group of checks that can be run by itself.
#[derive(Clone, Copy, PartialEq, Eq, clap::ValueEnum)]
enum Check {
    /// rustfmt and Clippy.
    Rust,
    /// The licences and sources of crates.
    Dependencies,
    /// THIRD-PARTY-NOTICES.txt is up to date.
    Notices,
    /// gofmt and go vet.
    Go,
    /// google-java-format.
    Java,
    /// Ruff, mypy and pyright.
    Python,
    /// Prettier, ESLint and tsc, on JavaScript and TypeScript.
    Javascript,
    /// ShellCheck, actionlint on GitHub workflows, and the syntax checks of Ruby and PHP.
    Scripts,
    /// `cargo doc`, and the Rust client without default features and with its oldest dependencies.
    /// They need further builds.
    Builds,
}

impl Check {
    fn run(self) -> Result<()> {
        match self {
            Check::Rust => run_all(rust::lints()),
            Check::Dependencies => run_all(vec![rust::dependencies()]),
            Check::Notices => notices::check(),
            Check::Go => run_all(go::steps(&Files::list(root())?)),
            Check::Java => run_all(java::steps(&Files::list(root())?)),
            Check::Python => run_all(python::steps(&Files::list(root())?)),
            Check::Javascript => run_all(javascript::steps(&Files::list(root())?)),
            Check::Scripts => run_all(scripts::steps(&Files::list(root())?)),
            Check::Builds => run_all(rust::builds()?),
        }
    }
}

/// Runs every chosen check, also after one has failed.
///
/// # Errors
/// Names the checks that failed.
pub(crate) fn run(args: &Args) -> Result<()> {
    let (compiling, others): (Vec<Check>, Vec<Check>) =
        args.checks.iter().partition(|check| matches!(check, Check::Rust | Check::Builds));

    // Most other tools and their installers use one core, so they run while cargo does.
    let errors = thread::scope(|scope| {
        let others = scope.spawn(|| run_in_order(&others));
        let mut errors = run_in_order(&compiling);
        errors.extend(others.join().expect("a check does not panic"));
        errors
    });
    ensure!(errors.is_empty(), "{}", errors.join("; "));
    Ok(())
}

/// Runs the checks, and returns their error messages.
fn run_in_order(checks: &[Check]) -> Vec<String> {
    let mut errors = Vec::new();
    for check in checks {
        if let Err(error) = check.run() {
            errors.push(format!("{error:#}"));
        }
    }
    errors
}

/// Runs an installer, and only prints its error. The step that needs the missing tool is then
/// skipped, or fails in CI, and the other steps still run.
fn try_install(install: fn() -> Result<()>) {
    if let Err(error) = install() {
        eprintln!("xtask: {error:#}");
    }
}
