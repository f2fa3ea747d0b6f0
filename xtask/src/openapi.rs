//! What the test of the OpenAPI document needs: the generator of TypeScript clients that
//! tests/http/openapi pins. That of Python clients is `python.rs`'s.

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
