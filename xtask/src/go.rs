//! The Go client's runtime and its hooks for OpenTelemetry, Go modules with tests of their own, and a tool that comes as a Go module.

use crate::step::{Step, root};

/// Where the client is.
pub(crate) const RUNTIME: &str = "sdk-templates/go/runtime";

/// Where its hooks for OpenTelemetry are.
pub(crate) const OTEL: &str = "sdk-templates/go/otel";

/// What Go itself finds wrong with the client.
pub(crate) fn vet() -> Step {
    Step::new("go vet", "go", &["vet", "./..."]).directory(&root().join(RUNTIME))
}

/// What Go itself finds wrong with the hooks.
pub(crate) fn vet_otel() -> Step {
    Step::new("go vet of the hooks", "go", &["vet", "./..."]).directory(&root().join(OTEL))
}

/// The client's tests. Data races are what they are about, hence `-race`; `-v` has each test counted.
pub(crate) fn tests() -> Step {
    Step::new("go client", "go", &["test", "-race", "-v", "./..."]).directory(&root().join(RUNTIME))
}

/// The tests of the hooks.
pub(crate) fn otel_tests() -> Step {
    Step::new("go hooks", "go", &["test", "-race", "-v", "./..."]).directory(&root().join(OTEL))
}

/// What `actionlint` finds wrong with the workflows that GitHub runs, by itself: not every machine has the tools that it would call.
/// Without `files` it reads those of this repository.
pub(crate) fn lint_workflows(name: &str, files: &[&str]) -> Step {
    let command = ["run", "github.com/rhysd/actionlint/cmd/actionlint@v1.7.11", "-shellcheck=", "-pyflakes="];
    Step::new(name, "go", &[&command, files].concat())
}
