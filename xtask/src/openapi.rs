//! Installs the TypeScript client generator that tests/http/openapi pins. `python.rs` installs the
//! one for Python.

use anyhow::Result;

use crate::npm;
use crate::step::root;

/// Installs the pinned packages, unless they are there already.
///
/// # Errors
/// When npm fails, or is missing in CI.
pub(crate) fn install() -> Result<()> {
    npm::install("openapi packages", &root().join("tests/http/openapi"))
}
