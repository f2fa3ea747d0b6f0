//! The TypeScript toolchain: the npm packages that tests need, and the linter and formatter.

use anyhow::Result;

use crate::npm;
use crate::step::root;

/// The client's folder. It also pins tsc and protoc-gen-es for tests elsewhere.
pub(crate) const RUNTIME: &str = "sdk-templates/typescript/runtime";

/// The folder that pins and configures ESLint and Prettier.
pub(crate) const TOOLS: &str = "sdk-templates/typescript/tools";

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
