//! Steps for the Go client, its OpenTelemetry hooks, and `actionlint`, which is a Go module.

use std::process::Command;

use anyhow::Result;

use crate::step::{Step, output_of, root};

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

/// Runs `go vet` on the client.
pub(crate) fn vet() -> Step {
    Step::new("go vet", "go", &["vet", "./..."]).directory(&root().join(RUNTIME))
}

/// Runs `go vet` on the hooks.
pub(crate) fn vet_otel() -> Step {
    Step::new("go vet of the hooks", "go", &["vet", "./..."]).directory(&root().join(OTEL))
}

/// Runs `actionlint` on `files`, or on this repository's workflows if there are none. shellcheck
/// and pyflakes are disabled, because not every machine has them.
pub(crate) fn lint_workflows(name: &str, files: &[&str]) -> Step {
    let command =
        ["run", "github.com/rhysd/actionlint/cmd/actionlint@v1.7.11", "-shellcheck=", "-pyflakes="];
    Step::new(name, "go", &[&command, files].concat())
}
