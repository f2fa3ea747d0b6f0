//! pyright, the second checker of Python's types, which comes from npm:
//! `sdk-templates/python/tools` pins it.

use anyhow::Result;

use crate::npm;
use crate::step::root;

/// Installs the pinned package, unless it is there already.
///
/// # Errors
/// When npm fails, or is missing in CI.
pub(crate) fn install() -> Result<()> {
    npm::install("pyright", &root().join("sdk-templates/python/tools"))
}
