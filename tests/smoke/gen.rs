//! `qwer-q gen` writes the golden files of `codegen/tests` in each language.

use std::fs;
use std::process::Command;

use crate::support::broker::binary;
use crate::support::child::Finish;
use crate::support::cli::stderr;
use crate::support::root;

/// Generates code from `CASE/in`, and compares it with the files in `CASE/GOLDEN`. Those leave out
/// the copied runtime.
fn check(case: &str, golden: &str, flags: &[&str]) {
    let case = root().join("codegen/tests").join(case);
    let project = tempfile::tempdir().expect("a temporary directory");
    let mut command = Command::new(binary());
    command.args(["gen", "--out", "queues", "--from"]).arg(case.join("in")).args(flags);
    let generated = command.current_dir(project.path()).finish();
    assert!(generated.status.success(), "{}", stderr(&generated));

    let manifest = fs::read_to_string(case.join(golden).join(".qwerq-gen"))
        .expect("the golden tree lists its files");
    let files: Vec<&str> = manifest.lines().filter(|line| !line.starts_with(['#', '.'])).collect();
    assert!(files.len() >= 3, "{manifest}");
    for file in files {
        let expected = fs::read_to_string(case.join(golden).join(file)).expect(file);
        let actual = fs::read_to_string(project.path().join("queues").join(file)).expect(file);
        assert_eq!(actual, expected, "{file}");
    }
}

#[test]
fn rust_matches_its_golden_files() {
    check("golden/shop", "out", &["--strict=false", "--lang", "rust"]);
}

#[test]
fn typescript_matches_its_golden_files() {
    check("golden/shop", "typescript", &["--strict=false", "--lang", "typescript"]);
}

#[test]
fn python_matches_its_golden_files() {
    check("golden/shop", "python", &["--strict=false", "--lang", "python"]);
}

#[test]
fn go_matches_its_golden_files() {
    check(
        "go",
        "out",
        &["--strict=false", "--lang", "go", "--go-module", "example.com/shop/queues"],
    );
}
