//! What a test says past the test harness: figures, and that it was skipped.
//!
//! `cargo xtask test` counts a test as skipped when it prints a line that begins with `Skipped: `.

use std::io::Write;
use std::path::PathBuf;

/// Prints a line. The harness hides what a passing test prints with `println!`.
pub fn say(line: &str) {
    let mut stdout = std::io::stdout().lock();
    // Nothing depends on the line being read.
    let _ = writeln!(stdout, "\n{line}");
    let _ = stdout.flush();
}

/// Says that the test is skipped because something is missing. The result is always false.
///
/// # Panics
/// In CI, which must leave no test out.
pub fn skipped(missing: &str) -> bool {
    let in_ci = std::env::var_os("CI").is_some_and(|value| !value.is_empty() && value != "false");
    assert!(!in_ci, "{missing}");
    say(&format!("Skipped: {missing}"));
    false
}

/// The path of something that `cargo xtask test` installs. If it is not there, the test is
/// [`skipped`].
pub fn installed(path: PathBuf) -> Option<PathBuf> {
    let is_there = path.exists()
        || skipped(&format!(
            "{} is not there; `cargo xtask test --full` installs it",
            path.display()
        ));
    is_there.then_some(path)
}

/// A path in the folder that cargo builds into.
pub fn in_target(path: &str) -> PathBuf {
    profile_dir().with_file_name(path)
}

/// The output directory of the build that the running test belongs to, such as `target/debug`.
pub(crate) fn profile_dir() -> PathBuf {
    let test = std::env::current_exe().expect("the test binary has a path");
    test.ancestors().nth(2).expect("cargo puts test binaries into `deps`").to_owned()
}

/// The Python that has protoc, as the package `grpcio-tools` brings it. If there is none, the test
/// is [`skipped`].
pub fn python_with_protoc() -> Option<PathBuf> {
    installed(in_target("python/bin/python-grpc-tools-protoc"))
        .map(|protoc| protoc.with_file_name("python"))
}
