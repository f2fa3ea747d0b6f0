//! `strict = true` in a Go output: the compile errors, and the programs that still run.

use std::fs;
use std::path::Path;
use std::process::Command;

use crate::support::cli::{stderr, stdout};
use crate::support::project::{NOBODY, Project};
use crate::support::{examples, go};

#[test]
fn mistakes_are_compile_errors_and_correct_programs_run() {
    if go::is_missing() {
        return;
    }
    let data = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/data/go");
    let project = Project { folder: go::module("example.com/shop") };
    examples::copy_sources(&data.join("strict"), project.folder.path());
    let contract = fs::read_to_string(data.join("shop.proto")).expect("the contract is readable");
    project.write("proto/shop.proto", &contract);
    project.ok(NOBODY, &[]);
    let run = |tool: &str, args: &[&str]| {
        let mut command = Command::new(tool);
        command.args(args).current_dir(project.folder.path()).env("GOFLAGS", go::FLAGS);
        command.output().expect("the tool starts")
    };

    assert_eq!(stdout(&run("gofmt", &["-d", "."])), "");
    let tested = run("go", &["test", "."]);
    assert!(tested.status.success(), "{}{}", stdout(&tested), stderr(&tested));

    // The expected texts omit the wording that differs between Go versions.
    let expected = project.read("mistakes/expected.txt");
    let output = stderr(&run("go", &["build", "./mistakes"]));
    let errors: Vec<&str> = output.lines().filter(|line| line.starts_with("mistakes/")).collect();
    assert_eq!(errors.len(), expected.lines().count(), "{output}");
    for (error, text) in errors.iter().zip(expected.lines()) {
        assert!(error.contains(text), "{text:?} is missing from {output}");
    }
}
