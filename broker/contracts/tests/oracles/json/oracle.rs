//! Talks to `oracle.py`: all requests at once, an answer for each.

use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use prost_reflect::DescriptorPool;
use serde::{Deserialize, Serialize};

use crate::report::{in_target, installed};

#[derive(Debug, Serialize)]
#[serde(tag = "op", rename_all = "lowercase")]
pub(crate) enum Request<'a> {
    Print { r#type: &'a str, hex: String },
    Parse { r#type: &'a str, text: &'a str },
}

#[derive(Debug, Default, Deserialize)]
#[serde(default)]
pub(crate) struct Answer {
    pub(crate) texts: Vec<String>,
    pub(crate) hex: Option<String>,
    pub(crate) error: Option<String>,
}

/// The Python that has protobuf. Without it the test is skipped.
pub(crate) fn python() -> Option<PathBuf> {
    installed(in_target("python/bin/python"))
}

pub(crate) fn ask(python: &Path, pool: &DescriptorPool, requests: &[Request]) -> Vec<Answer> {
    let folder = tempfile::tempdir().expect("a temporary directory");
    let set = folder.path().join("set.binpb");
    let input = folder.path().join("requests");
    let lines: Vec<String> = requests
        .iter()
        .map(|request| serde_json::to_string(request).expect("it is text"))
        .collect();
    std::fs::write(&set, pool.encode_to_vec()).expect("the folder takes files");
    std::fs::write(&input, lines.join("\n")).expect("the folder takes files");

    // A file instead of a pipe avoids a deadlock between writing requests and reading answers.
    let output = Command::new(python)
        .arg(Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/oracles/json/oracle.py"))
        .arg(&set)
        .stdin(Stdio::from(std::fs::File::open(&input).expect("it was written")))
        .stderr(Stdio::inherit())
        .output()
        .expect("Python runs");
    assert!(output.status.success(), "the oracle failed: {}", output.status);

    let answers: Vec<Answer> = String::from_utf8(output.stdout)
        .expect("JSON is text")
        .lines()
        .map(|line| serde_json::from_str(line).unwrap_or_else(|error| panic!("{error}: {line}")))
        .collect();
    assert_eq!(answers.len(), requests.len());
    answers
}

pub(crate) fn bytes(hex: &str) -> Vec<u8> {
    hex::decode(hex).expect("it is hexadecimal")
}
