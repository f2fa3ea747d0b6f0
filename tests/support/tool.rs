//! Tools that a test needs. Without them the test is skipped; in CI it fails.

use std::ffi::OsString;
use std::path::Path;

use super::broker::binary;
use super::report::skipped;

/// Returns whether all tools are on the PATH. If not, reports the test as skipped.
pub fn are_installed(tools: &[&str]) -> bool {
    let folders = std::env::var_os("PATH").unwrap_or_default();
    let is_missing =
        |tool: &&&str| !std::env::split_paths(&folders).any(|folder| folder.join(tool).is_file());
    tools.iter().find(is_missing).is_none_or(|tool| skipped(&format!("`{tool}` is not installed")))
}

/// A PATH on which this build's `qwer-q` comes first.
pub fn path() -> OsString {
    let binaries = Path::new(binary()).parent().expect("a binary is in a folder").to_owned();
    let rest = std::env::var_os("PATH").unwrap_or_default();
    std::env::join_paths(std::iter::once(binaries).chain(std::env::split_paths(&rest)))
        .expect("no folder has a colon in its name")
}
