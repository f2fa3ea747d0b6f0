//! `cargo xtask check`: formatting, lints and dependencies. CI runs the same checks.

use std::thread;

use anyhow::{Result, bail};

use crate::step::{Step, run_all};
use crate::{go, pyright, python, python_client, typescript};

/// Runs every check, also after one has failed.
///
/// # Errors
/// Names the checks that failed.
pub(crate) fn run() -> Result<()> {
    // Most other tools and their installers use one core, so they run while Clippy does.
    let (rust, others) = thread::scope(|scope| {
        let others = scope.spawn(other_checks);
        (rust_checks(), others.join().expect("a check does not panic"))
    });
    match (rust, others) {
        (Err(rust), Err(others)) => bail!("{rust:#}; {others:#}"),
        (rust, others) => rust.and(others),
    }
}

fn rust_checks() -> Result<()> {
    run_all(vec![
        Step::cargo("format", &["fmt", "--all", "--check"]),
        Step::cargo("lints", &["clippy", "--workspace", "--all-targets", "--", "-D", "warnings"]),
        // `--all-targets` leaves out targets with `test = false`.
        Step::cargo(
            "lints of the slow tests",
            &["clippy", "--workspace", "--test", "*", "--", "-D", "warnings"],
        ),
    ])
}

fn other_checks() -> Result<()> {
    if let Err(error) = python::install_for_checks()
        .and_then(|()| pyright::install())
        .and_then(|()| typescript::install_for_checks())
    {
        // The step that needs the missing tool reports it again, and fails in CI. The other steps
        // still run.
        eprintln!("xtask: {error:#}");
    }

    let deny = python::tool("cargo-deny");
    let mut steps = vec![
        go::vet(),
        go::vet_otel(),
        go::lint_workflows("workflows", &[]),
        go::lint_workflows("shop workflow", &["examples/shop/.github/workflows/ci.yml"]),
        // Advisories are left out: they need a database from the network, and change without a
        // commit.
        Step::new(
            "dependencies",
            &deny.to_string_lossy(),
            &["--log-level", "error", "check", "licenses", "bans", "sources"],
        ),
    ];
    steps.extend(python_client::checks());
    steps.extend(python_client::example_checks());
    steps.extend(typescript::checks()?);
    run_all(steps)
}
