//! The Python that runs generated code: the one that `cargo xtask test clients` installs, with protobuf and mypy.
//!
//! Without it tests are skipped by name; in CI they fail.

use std::path::{Path, PathBuf};
use std::process::Command;

use super::report::{in_target, installed};

/// The interpreter; `None`, and said so, where it is not installed.
///
/// # Panics
/// In CI, where it is not.
pub(crate) fn interpreter() -> Option<PathBuf> {
    installed(in_target("python/bin/mypy")).map(|mypy| mypy.with_file_name("python"))
}

/// Has mypy look at a folder in strict mode.
pub(crate) fn check_types(python: &Path, folder: &Path) {
    let mut mypy = Command::new(python.with_file_name("mypy"));
    let checked = mypy.args(["--strict", "--cache-dir", "/dev/null", "."]).current_dir(folder).output().expect("mypy starts");
    assert!(checked.status.success(), "{}", String::from_utf8_lossy(&checked.stdout));
}
