//! The TypeScript toolchain: the npm packages that tests need, and the linter and formatter.

use std::fs;

use anyhow::Result;

use crate::npm;
use crate::step::{Step, root};

/// The client's folder. It also pins tsc and protoc-gen-es for tests elsewhere.
pub(crate) const RUNTIME: &str = "sdk-templates/typescript/runtime";

/// The folder that pins and configures ESLint and Prettier.
const TOOLS: &str = "sdk-templates/typescript/tools";

/// Installs the client's pinned packages, unless they are there already.
///
/// # Errors
/// When npm fails, or is missing in CI.
pub(crate) fn install() -> Result<()> {
    npm::install("typescript packages", &root().join(RUNTIME))
}

/// Installs ESLint and Prettier in the same way.
pub(crate) fn install_for_checks() -> Result<()> {
    npm::install("eslint and prettier", &root().join(TOOLS))
}

/// Installs the NestJS example's packages in the same way.
pub(crate) fn install_nestjs() -> Result<()> {
    npm::install("nestjs", &root().join("examples/nestjs"))
}

/// Runs Prettier and ESLint on every TypeScript file in the repository that is neither generated
/// nor listed in `unchecked.txt`.
///
/// # Errors
/// When Git cannot list the files.
pub(crate) fn checks() -> Result<[Step; 2]> {
    let tools = root().join(TOOLS);
    let unchecked = fs::read_to_string(tools.join("unchecked.txt"))?;
    let list = Step::new(
        "typescript files",
        "git",
        &["ls-files", "--cached", "--others", "--exclude-standard"],
    );
    let files = list
        .args([
            "*.ts",
            "*.tsx",
            "*.mts",
            "*.cts",
            "*/eslint.config.js",
            ":(exclude,attr:linguist-generated)",
        ])
        .stdout()?;
    let files: Vec<&str> =
        files.lines().filter(|file| !unchecked.lines().any(|line| line == *file)).collect();

    let step = |name, tool, flag, config| {
        let tool = tools.join("node_modules/.bin").join(tool);
        Step::new(name, &tool.to_string_lossy(), &[flag, "--config"])
            .args([tools.join(config)])
            .args(&files)
    };
    Ok([
        step("typescript format", "prettier", "--check", "prettier.json"),
        step("typescript lints", "eslint", "--max-warnings=0", "eslint.config.js"),
    ])
}
