//! The Python environment that runs generated code. `cargo xtask test clients` installs it, with
//! protobuf and mypy.
//!
//! The tests are skipped if it is missing. In CI they fail instead.

use std::fs::File;
use std::path::{Path, PathBuf};
use std::process::Command;

use super::report::{in_target, installed};

/// Returns the interpreter. If it is not installed, reports the test as skipped and returns `None`.
///
/// # Panics
/// In CI, instead of skipping.
pub fn interpreter() -> Option<PathBuf> {
    installed(in_target("python/bin/mypy")).map(|mypy| mypy.with_file_name("python"))
}

/// Type-checks a folder with `mypy --strict`.
pub fn check_types(python: &Path, folder: &Path) {
    // Tests share one cache, so that the standard library and protobuf are analysed once. They take
    // turns, because their modules have the same names.
    let lock = File::create(in_target("tmp/mypy.lock")).expect("the target directory is writable");
    lock.lock().expect("the file system supports locks");

    let mut mypy = Command::new(python.with_file_name("mypy"));
    let checked = mypy
        .args(["--strict", "--cache-dir"])
        .arg(in_target("tmp/mypy"))
        .arg(folder)
        .current_dir(folder)
        .output()
        .expect("mypy starts");
    assert!(checked.status.success(), "{}", String::from_utf8_lossy(&checked.stdout));
}
