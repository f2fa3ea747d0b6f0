//! protoc, as the package `grpcio-tools` brings it.

use std::io::{BufRead as _, BufReader, Write as _};
use std::path::Path;
use std::process::{Command, Stdio};

use super::inputs::Input;

/// Whether protoc accepts each input.
pub(crate) fn ask(python: &Path, inputs: &[Input]) -> Vec<bool> {
    compile(python, inputs, &[]).iter().map(Option::is_some).collect()
}

/// The descriptor set that protoc makes of each input, with these flags; `None`: it refuses the
/// input.
pub(crate) fn compile(python: &Path, inputs: &[Input], flags: &[&str]) -> Vec<Option<Vec<u8>>> {
    let folder = tempfile::tempdir().expect("a temporary directory");
    let mut process = Command::new(python)
        .arg(concat!(env!("CARGO_MANIFEST_DIR"), "/tests/toolchains/verdicts/protoc.py"))
        .arg(folder.path())
        .args(flags)
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .spawn()
        .expect("python starts");
    let mut stdin = process.stdin.take().expect("it is piped");
    let stdout = BufReader::new(process.stdout.take().expect("it is piped"));
    let lines: Vec<String> = inputs
        .iter()
        .map(|input| serde_json::to_string(&input.files).expect("texts are JSON") + "\n")
        .collect();
    let answers = std::thread::scope(|scope| {
        scope.spawn(move || lines.iter().try_for_each(|line| stdin.write_all(line.as_bytes())));
        let answers = stdout.lines().map(|line| {
            serde_json::from_str::<Option<Vec<u8>>>(&line.expect("a line")).expect("an answer")
        });
        answers.collect::<Vec<_>>()
    });
    assert_eq!(
        answers.len(),
        inputs.len(),
        "protoc ends at {}",
        inputs.get(answers.len()).map_or("", |input| &input.name)
    );
    assert!(process.wait().expect("it was started").success());
    answers
}
