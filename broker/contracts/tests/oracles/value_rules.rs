//! The violations of seeded messages are those that Buf's Python package `protovalidate` finds.
//!
//! `cargo xtask conformance --python 100000` compares more of them.

use std::path::Path;
use std::process::{Command, Stdio};
use std::{env, fs};

use base64::{Engine as _, prelude::BASE64_STANDARD};

use crate::report::{in_target, installed, print_uncaptured};
use crate::support::rules::broken;
use crate::support::seeded;

/// The default number of messages per run. `QWERQ_RULES_MESSAGES` overrides it.
const MESSAGES: usize = 10_000;

#[test]
fn violations_are_those_of_bufs_python_package() {
    let Some(python) = installed(in_target("python-protovalidate/bin/python")) else { return };
    let count = env::var("QWERQ_RULES_MESSAGES")
        .map_or(MESSAGES, |count| count.parse().expect("it is a number"));
    let seed = env::var("QWERQ_RULES_SEED").map_or(1, |seed| seed.parse().expect("it is a number"));
    let messages = seeded::messages(seed, count);

    let folder = tempfile::tempdir().unwrap();
    let set = folder.path().join("set.binpb");
    let input = folder.path().join("messages");
    fs::write(&set, &*seeded::SET).unwrap();
    fs::write(
        &input,
        messages
            .iter()
            .map(|(name, payload)| format!("{name} {}\n", BASE64_STANDARD.encode(payload)))
            .collect::<String>(),
    )
    .unwrap();
    let script = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/oracles/value_rules.py");
    let output = Command::new(python)
        .args([script, set, input])
        .stderr(Stdio::inherit())
        .output()
        .expect("Python runs");
    assert!(output.status.success(), "the oracle failed: {}", output.status);

    let answers: Vec<Vec<String>> = String::from_utf8(output.stdout)
        .unwrap()
        .lines()
        .map(|line| serde_json::from_str(line).unwrap())
        .collect();
    assert_eq!(answers.len(), count);

    let mut different = Vec::new();
    for ((name, payload), theirs) in messages.iter().zip(&answers) {
        let mut ours = broken(&seeded::CONTRACTS[*name], payload);
        ours.sort();
        if ours != *theirs {
            different.push(format!("{name} {payload:02x?}\n  ours {ours:?}\n  theirs {theirs:?}"));
        }
    }

    different.sort_by_key(String::len);
    assert!(
        different.is_empty(),
        "seed {seed}: {} of {count} differ:\n{}",
        different.len(),
        different[..different.len().min(30)].join("\n")
    );

    let valid = answers.iter().filter(|violations| violations.is_empty()).count();
    assert!(valid > count / 5 && valid < count * 4 / 5, "{valid} of {count} are valid");
    print_uncaptured(&format!("{count} messages have the same violations; {valid} are valid"));
}
