//! The Python that runs generated code: the one that `cargo xtask test clients` installs, with
//! protobuf and mypy.
//!
//! Without it tests are skipped by name; in CI they fail.

use std::fs::File;
use std::path::{Path, PathBuf};
use std::process::Command;

use super::report::{in_target, installed};

/// The interpreter; `None`, and said so, where it is not installed.
///
/// # Panics
/// In CI, where it is not.
pub fn interpreter() -> Option<PathBuf> {
    installed(in_target("python/bin/mypy")).map(|mypy| mypy.with_file_name("python"))
}

/// Has mypy look at a folder in strict mode.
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
