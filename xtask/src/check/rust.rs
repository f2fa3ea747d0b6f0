//! The checks of the Rust workspace.

use anyhow::Result;

use super::{oldest, try_install};
use crate::python;
use crate::step::Step;

/// Returns the steps that run rustfmt and Clippy.
pub(super) fn lints() -> Vec<Step> {
    vec![
        Step::cargo("format", &["fmt", "--all", "--check"]),
        clippy("lints", &["--workspace", "--all-targets"]),
        // `--all-targets` leaves out targets with `test = false`.
        clippy("lints of the slow tests", &["--workspace", "--test", "*"]),
    ]
}

/// Returns the steps that build the workspace in ways that the tests do not.
pub(super) fn builds() -> Result<Vec<Step>> {
    let doc = ["doc", "--workspace", "--lib", "--no-deps", "--keep-going"];
    Ok(vec![
        Step::cargo("API documentation", &doc).env("RUSTDOCFLAGS", "-D warnings"),
        clippy("client without default features", &["--package", "qwerq", "--no-default-features"]),
        oldest::step()?,
    ])
}

/// Installs cargo-deny, and returns its step. Advisories are left out: they need a database from
/// the network, and change without a commit.
pub(super) fn dependencies() -> Step {
    try_install(python::install_for_checks);
    Step::new(
        "dependencies",
        &python::tool("cargo-deny").to_string_lossy(),
        &["--log-level", "error", "check", "licenses", "bans", "sources"],
    )
}

fn clippy(name: &str, targets: &[&str]) -> Step {
    Step::cargo(name, &["clippy"]).args(targets).args(["--", "-D", "warnings"])
}
