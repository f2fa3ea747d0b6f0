//! The Python client's runtime: its types and its lints, by the tools that `python` installs.

use crate::python::tool;
use crate::step::{Step, root};

/// Where it is.
pub(crate) const RUNTIME: &str = "sdk-templates/python/runtime";

fn step(name: &'static str, program: &str, arguments: &[&str]) -> Step {
    Step::new(name, &tool(program).to_string_lossy(), arguments).directory(&root().join(RUNTIME))
}

/// What ruff, mypy and pyright find wrong with it.
pub(crate) fn checks() -> [Step; 4] {
    [
        step("python format", "ruff", &["format", "--check"]),
        step("python lints", "ruff", &["check"]),
        step("python types", "mypy", &[]),
        Step::new("python types again", "node", &["../tools/node_modules/pyright/index.js"])
            .directory(&root().join(RUNTIME)),
    ]
}

/// What ruff finds wrong with the mailer of the example shop. The shop's test runs mypy, which
/// needs the generated code.
pub(crate) fn example_checks() -> [Step; 2] {
    [step("shop format", "ruff", &["format", "--check"]), step("shop lints", "ruff", &["check"])]
        .map(|step| step.directory(&root().join("examples/shop/mailer")))
}
