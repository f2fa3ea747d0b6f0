//! The versions of the runtime that generated code requires: those of the generator's own minor
//! version.

const MAJOR: &str = env!("CARGO_PKG_VERSION_MAJOR");
const MINOR: &str = env!("CARGO_PKG_VERSION_MINOR");

/// Returns the major and minor version, such as `1.4`.
pub(crate) fn minor_version() -> String {
    format!("{MAJOR}.{MINOR}")
}

/// Returns the versions as a requirement for a file's header, such as `1.4.x`.
pub(crate) fn requirement() -> String {
    format!("{MAJOR}.{MINOR}.x")
}
