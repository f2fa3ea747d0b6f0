//! The Python client's runtime: its tests, its types and its lints, by the tools that `python` installs.

use crate::python::tool;
use crate::step::{Step, root};

/// Where it is.
const RUNTIME: &str = "sdk-templates/python/runtime";

/// Services as users write them, on generated code.
const EXAMPLE: &str = "examples/orders-python";

fn step(name: &'static str, program: &str, arguments: &[&str]) -> Step {
    Step::new(name, &tool(program).to_string_lossy(), arguments).directory(&root().join(RUNTIME))
}

/// What ruff, mypy and pyright find wrong with it.
pub(crate) fn checks() -> [Step; 4] {
    [
        step("python format", "ruff", &["format", "--check"]),
        step("python lints", "ruff", &["check"]),
        step("python types", "mypy", &[]),
        Step::new("python types again", "node", &["../tools/node_modules/pyright/index.js"]).directory(&root().join(RUNTIME)),
    ]
}

/// Its tests.
pub(crate) fn tests() -> Step {
    pytest("python client", &[])
}

/// The tests of the example, which need no broker.
pub(crate) fn example() -> Step {
    pytest("python example", &["--config-file", "/dev/null", "--rootdir", ".", "-p", "no:cacheprovider"]).directory(&root().join(EXAMPLE))
}

fn pytest(name: &'static str, further: &[&str]) -> Step {
    let arguments = [&["-m", "pytest", "--quiet", "-p", "closing_line"], further].concat();
    step(name, "python", &arguments).env("PYTHONPATH", root().join(RUNTIME).join("tests"))
}
