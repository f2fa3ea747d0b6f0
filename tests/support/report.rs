//! What a test says past the test harness: figures, and that it was skipped. The tests of the crates use this file too.
//!
//! `cargo xtask test` counts a test as skipped when it prints a line that begins with `Skipped: `.

#![allow(dead_code, reason = "each test binary uses a part of it")]

use std::io::Write;
use std::path::{Path, PathBuf};

/// Prints a line. The harness hides what a passing test prints with `println!`.
pub(crate) fn say(line: &str) {
    let mut stdout = std::io::stdout().lock();
    // Nothing depends on the line being read.
    let _ = writeln!(stdout, "\n{line}");
    let _ = stdout.flush();
}

/// Says that the test is skipped because something is missing. The result is always false.
///
/// # Panics
/// In CI, which must leave no test out.
pub(crate) fn skipped(missing: &str) -> bool {
    let in_ci = std::env::var_os("CI").is_some_and(|value| !value.is_empty() && value != "false");
    assert!(!in_ci, "{missing}");
    say(&format!("Skipped: {missing}"));
    false
}

/// The path of something that `cargo xtask test` installs. If it is not there, the test is [`skipped`].
pub(crate) fn installed(path: PathBuf) -> Option<PathBuf> {
    let is_there = path.exists() || skipped(&format!("{} is not there; `cargo xtask test --full` installs it", path.display()));
    is_there.then_some(path)
}

/// A path in the folder that cargo builds into.
pub(crate) fn in_target(path: &str) -> PathBuf {
    Path::new(env!("CARGO_TARGET_TMPDIR")).with_file_name(path)
}

/// The Python that has protoc, as the package `grpcio-tools` brings it. If there is none, the test is [`skipped`].
pub(crate) fn python_with_protoc() -> Option<PathBuf> {
    installed(in_target("python/bin/python-grpc-tools-protoc")).map(|protoc| protoc.with_file_name("python"))
}
