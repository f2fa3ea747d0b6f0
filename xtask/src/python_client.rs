//! Lints and type checks of the Python runtime, with the tools that `python` installs.

use crate::python::tool;
use crate::step::{Step, root};

/// The runtime's folder.
pub(crate) const RUNTIME: &str = "sdk-templates/python/runtime";

fn step(name: &'static str, program: &str, arguments: &[&str]) -> Step {
    Step::new(name, &tool(program).to_string_lossy(), arguments).directory(&root().join(RUNTIME))
}

/// Runs ruff, mypy and pyright on the runtime.
pub(crate) fn checks() -> [Step; 4] {
    // pyright resolves imports through this interpreter, which has the pinned packages.
    let python = tool("python").display().to_string();
    let pyright = ["../tools/node_modules/pyright/index.js", "--pythonpath", &python];
    [
        step("python format", "ruff", &["format", "--check"]),
        step("python lints", "ruff", &["check"]),
        step("python types", "mypy", &[]),
        Step::new("python types again", "node", &pyright).directory(&root().join(RUNTIME)),
    ]
}

/// Runs ruff on the Django example, the shop's mailer and the Rust example's packer. Their tests
/// run mypy, because it needs the generated code.
pub(crate) fn example_checks() -> [Step; 6] {
    let django = root().join("examples/django");
    let mailer = root().join("examples/shop/mailer");
    let packer = root().join("examples/rust-macros/packer");
    [
        step("django format", "ruff", &["format", "--check"]).directory(&django),
        step("django lints", "ruff", &["check"]).directory(&django),
        step("shop format", "ruff", &["format", "--check"]).directory(&mailer),
        step("shop lints", "ruff", &["check"]).directory(&mailer),
        step("packer format", "ruff", &["format", "--check"]).directory(&packer),
        step("packer lints", "ruff", &["check"]).directory(&packer),
    ]
}
