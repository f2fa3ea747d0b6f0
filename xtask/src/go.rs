//! The modules of the Go client and its OpenTelemetry hooks.

use std::process::Command;

use anyhow::Result;

use crate::step::{output_of, root};

/// Where the client is.
pub(crate) const RUNTIME: &str = "sdk-templates/go/runtime";

/// Where its hooks for OpenTelemetry are.
pub(crate) const OTEL: &str = "sdk-templates/go/otel";

/// Downloads the modules that the client and the hooks require, and compiles what their tests
/// share. Those start together, so each would otherwise compile the standard library for `-race`.
///
/// # Errors
/// When Go is not installed, or cannot reach its module proxy.
pub(crate) fn install() -> Result<()> {
    for arguments in [&["mod", "download"][..], &["build", "-race", "testing", "./..."]] {
        output_of(Command::new("go").args(arguments).current_dir(root().join(OTEL)))?;
    }
    Ok(())
}
