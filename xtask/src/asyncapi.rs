//! Installs the AsyncAPI parser that tests/http/asyncapi pins.

use anyhow::Result;

use crate::npm;
use crate::step::root;

/// Installs the pinned packages, unless they are there already.
///
/// # Errors
/// When npm fails, or is missing in CI.
pub(crate) fn install() -> Result<()> {
    npm::install("asyncapi packages", &root().join("tests/http/asyncapi"))
}
