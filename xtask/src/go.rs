//! The modules of the Go client and its OpenTelemetry hooks.

use std::process::Command;

use anyhow::Result;

use crate::step::{output_of, root};

/// Where the client is.
pub(crate) const RUNTIME: &str = "sdk-templates/go/runtime";

/// Where its hooks for OpenTelemetry are.
pub(crate) const OTEL: &str = "sdk-templates/go/otel";

/// Downloads the modules that the client and the hooks require.
///
/// # Errors
/// When Go is not installed, or cannot reach its module proxy.
pub(crate) fn download_modules() -> Result<()> {
    output_of(Command::new("go").args(["mod", "download"]).current_dir(root().join(OTEL))).map(drop)
}
