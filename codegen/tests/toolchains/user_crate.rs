//! A temporary crate that uses generated code, and shares its compiled dependencies with the
//! workspace.

use std::{fs, path::Path, process::Output};

use qwerq_test_support::cargo;

/// Returns the root of the repository.
pub(crate) fn workspace() -> &'static Path {
    Path::new(env!("CARGO_MANIFEST_DIR")).parent().expect("the crate is in the workspace")
}

/// Creates a crate without sources that depends on the runtime and on `dependencies`.
pub(crate) fn new_crate(dependencies: &str) -> tempfile::TempDir {
    let dir = tempfile::tempdir().expect("a temporary directory");
    fs::create_dir(dir.path().join("src")).expect("mkdir");
    // The workspace's own lockfile and profile, so that its artifacts are used again.
    fs::copy(workspace().join("Cargo.lock"), dir.path().join("Cargo.lock"))
        .expect("the lockfile is committed");
    let runtime = workspace().join("sdk-templates/rust/runtime");
    let manifest = format!(
        "[package]\nname = \"user\"\nversion = \"0.1.0\"\nedition = \"2024\"\n\n[dependencies]\n\
         qwerq = {{ path = {runtime:?} }}\n{dependencies}\n[workspace]\n\n\
         [profile.dev]\ndebug = false\n"
    );
    fs::write(dir.path().join("Cargo.toml"), manifest).expect("write");
    dir
}

pub(crate) fn cargo(dir: &Path, arguments: &[&str]) -> Output {
    let target = Path::new(env!("CARGO_TARGET_TMPDIR")).parent().expect("target/tmp is in target");
    cargo::command()
        .args(arguments)
        .current_dir(dir)
        .env("CARGO_TARGET_DIR", target)
        .env_remove("RUSTFLAGS")
        .output()
        .expect("cargo runs")
}

pub(crate) fn assert_passes(output: &Output) {
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
}
