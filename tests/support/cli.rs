//! Runs `qwer-q` commands against a broker, and checks their output and exit code.

use std::io::Write;
use std::process::{Output, Stdio};

use base64::Engine;
use serde_json::Value;

use super::broker::Broker;
use super::child::Finish;

/// Returns the command's stdout as text.
pub fn stdout(output: &Output) -> String {
    String::from_utf8(output.stdout.clone()).expect("stdout is text")
}

/// Returns the command's stderr as text.
pub fn stderr(output: &Output) -> String {
    String::from_utf8(output.stderr.clone()).expect("stderr is text")
}

/// Runs a command that must succeed with an empty stderr. Returns its stdout.
pub fn run_ok(broker: &Broker, args: &[&str]) -> String {
    let output = broker.run(args);
    assert_eq!((output.status.code(), stderr(&output).as_str()), (Some(0), ""), "{args:?}");
    stdout(&output)
}

/// Like [`run_ok`], but parses each line of the output as JSON.
pub fn json_lines(broker: &Broker, args: &[&str]) -> Vec<Value> {
    run_ok(broker, args)
        .lines()
        .map(|line| {
            serde_json::from_str(line).unwrap_or_else(|_| panic!("{args:?}: {line:?} is no JSON"))
        })
        .collect()
}

/// Runs a command that must fail with the code `exit` and an empty stdout. Returns its stderr.
pub fn fails(broker: &Broker, exit: i32, args: &[&str]) -> String {
    let output = broker.run(args);
    assert_eq!(output.status.code(), Some(exit), "{args:?}: {}", stderr(&output));
    assert_eq!(stdout(&output), "", "{args:?}: a failure is told on stderr");
    stderr(&output)
}

/// Asserts that `text` contains every part.
pub fn contains_all(text: &str, parts: &[&str]) {
    for part in parts {
        assert!(text.contains(part), "{part:?} is not in {text}");
    }
}

/// Runs a command with `input` on its stdin.
pub fn with_stdin(broker: &Broker, args: &[&str], input: &str) -> Output {
    let mut command = broker.command(args);
    let mut child = command
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .stderr(Stdio::piped())
        .spawn()
        .expect("the binary starts");
    child
        .stdin
        .take()
        .expect("stdin is piped")
        .write_all(input.as_bytes())
        .expect("the input is read");
    child.finish()
}

/// Returns the path of a file in `tests/data/validation`.
pub fn data(file: &str) -> String {
    crate::root().join("tests/data/validation").join(file).display().to_string()
}

/// Decodes the `payload_base64` of a message without a contract.
pub fn payload(message: &Value) -> Vec<u8> {
    let text =
        message["payload_base64"].as_str().unwrap_or_else(|| panic!("{message} has a payload"));
    base64::engine::general_purpose::STANDARD.decode(text).expect("base64")
}

/// Splits a command line at spaces. Quotes are not supported.
pub fn words(line: &str) -> Vec<&str> {
    line.split(' ').collect()
}

/// Returns an output stream whose reader has already exited.
pub fn closed_pipe() -> Stdio {
    let (_reader, writer) = std::io::pipe().expect("a pipe can be created");
    writer.into()
}
