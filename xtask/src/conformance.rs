//! `cargo xtask conformance`: runs protovalidate's conformance suite on the broker's validator, or
//! compares it with Buf's validator.
//!
//! The harness is a Go program. It starts `broker/contracts/examples/conformance.rs` for each suite
//! of cases.

use std::fs;
use std::path::PathBuf;
use std::process::{Command, Stdio};

use anyhow::{Context, Result, ensure};

use crate::python;
use crate::step::{Step, in_ci, is_installed, run_all, target_dir};
use crate::tally::Tally;
use crate::test::cargo_test;

const MODULE: &str = "github.com/bufbuild/protovalidate/tools";
const VERSION: &str = "v1.2.2";

/// The number of cases in that version.
const CASES: u64 = 2_872;

/// Arguments of `conformance`.
#[derive(clap::Args)]
pub(crate) struct Args {
    /// Instead of the suite, compares the verdicts on this many seeded messages with those of the
    /// Python package protovalidate.
    #[arg(long, value_name = "MESSAGES")]
    python: Option<u64>,
    /// The seed for those messages.
    #[arg(long, requires = "python", default_value_t = 1)]
    seed: u64,
}

/// Runs the suite or the comparison.
///
/// # Errors
/// When a case fails or a verdict differs, or when a tool cannot be installed.
pub(crate) fn run(args: &Args) -> Result<()> {
    let Some(messages) = args.python else {
        ensure!(is_installed("go"), "the harness of the suite needs `go`, and it is not installed");
        return suite(&mut Tally::default());
    };
    python::install_protovalidate()?;
    let step = cargo_test(
        "verdicts of protovalidate",
        &["--test", "contract_oracles", "--", "--nocapture", "value_rules::"],
    );
    run_all(vec![
        step.env("QWERQ_RULES_MESSAGES", messages.to_string())
            .env("QWERQ_RULES_SEED", args.seed.to_string()),
    ])
}

/// Runs the suite as one test. Messages and kinds of errors must be the expected ones too.
///
/// # Errors
/// When a case fails.
pub(crate) fn suite(tally: &mut Tally) -> Result<()> {
    if !is_installed("go") && !in_ci() {
        println!("==> conformance: Skipped: `go` is not installed");
        return Ok(());
    }
    let harness = harness()?;
    run_all(vec![Step::cargo(
        "the executor",
        &["build", "--workspace", "--example", "conformance"],
    )])?;
    let mut command = Command::new(harness);
    command
        .args(["--strict_message", "--strict_error", "--timeout", "10m"])
        .arg(target_dir().join("debug/examples/conformance"));
    let output = command.stdin(Stdio::null()).output().context("the harness")?;

    // Its exit code is the number of failures, which wraps at 256.
    let report = String::from_utf8_lossy(&output.stderr);
    let last = report.lines().last().unwrap_or_default();
    ensure!(
        last == format!("PASS (failed: 0, skipped: 0, passed: {CASES}, total: {CASES})"),
        "{report}"
    );
    println!("{last}");
    tally.passed += 1;
    Ok(())
}

/// Builds the harness once. Go fetches the newer toolchain that it needs.
fn harness() -> Result<PathBuf> {
    let folder = target_dir().join("conformance").join(VERSION);
    let harness = folder.join("harness");
    if !harness.exists() {
        fs::create_dir_all(&folder)?;
        fs::write(
            folder.join("go.mod"),
            format!("module harness\n\ngo 1.27.0\n\nrequire {MODULE} {VERSION}\n"),
        )?;
        let package = format!("{MODULE}/protovalidate-conformance");
        run_all(vec![
            Step::new("the harness", "go", &["build", "-mod=mod", "-o", "harness", &package])
                .directory(&folder),
        ])?;
    }
    Ok(harness)
}
