//! Output that bypasses the test harness: measurements, and notices of skipped tests.
//!
//! `cargo xtask test` counts a test as skipped when it prints a line that begins with `Skipped: `.

use std::io::Write;
use std::path::PathBuf;

/// Prints a line even if the test passes. The harness would capture `println!`.
pub fn print_uncaptured(line: &str) {
    let mut stdout = std::io::stdout().lock();
    // Nothing depends on the line being read.
    let _ = writeln!(stdout, "\n{line}");
    let _ = stdout.flush();
}

/// Reports the test as skipped because something is missing. Always returns false.
///
/// # Panics
/// In CI, where no test may be skipped.
pub fn skipped(missing: &str) -> bool {
    let in_ci = std::env::var_os("CI").is_some_and(|value| !value.is_empty() && value != "false");
    assert!(!in_ci, "{missing}");
    print_uncaptured(&format!("Skipped: {missing}"));
    false
}

/// Returns `path`, which `cargo xtask test` installs, if it exists. Otherwise the test is
/// [`skipped`].
pub fn installed(path: PathBuf) -> Option<PathBuf> {
    let is_there = path.exists()
        || skipped(&format!(
            "{} is not there; `cargo xtask test --full` installs it",
            path.display()
        ));
    is_there.then_some(path)
}

/// Returns a path in Cargo's target directory.
pub fn in_target(path: &str) -> PathBuf {
    profile_dir().with_file_name(path)
}

/// The output directory of the build that the running test belongs to, such as `target/debug`.
pub(crate) fn profile_dir() -> PathBuf {
    let test = std::env::current_exe().expect("the test binary has a path");
    let profile = test.ancestors().nth(5);
    profile.expect("cargo puts test binaries into `build/PACKAGE/HASH/out`").to_owned()
}

/// Returns the Python interpreter that has protoc from `grpcio-tools`. If it is missing, the test
/// is [`skipped`].
pub fn python_with_protoc() -> Option<PathBuf> {
    installed(in_target("python/bin/python-grpc-tools-protoc"))
        .map(|protoc| protoc.with_file_name("python"))
}
