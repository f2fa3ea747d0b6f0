//! A TypeScript output with `strict = true`, using the project in `tests/data/typescript/strict`.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use crate::support::broker::Broker;
use crate::support::child::Finish;
use crate::support::cli::{stderr, stdout};
use crate::support::node::{compile, node_modules, project, try_compile};

fn data() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/data/typescript/strict")
}

fn copy(file: &str, project: &Path) {
    fs::copy(data().join(file), project.join(file)).expect("the file exists");
}

/// Copies the project with one of its programs, applies it to the broker, and generates its client.
fn generated_project(modules: &Path, broker: &Broker, program: &str) -> tempfile::TempDir {
    let folder = project(modules);
    for directory in ["proto", "src"] {
        fs::create_dir(folder.path().join(directory)).expect("the folder is writable");
    }
    for file in ["qwerq.toml", "proto/mail.proto", "proto/shop.proto", program] {
        copy(file, folder.path());
    }
    for command in ["apply", "gen"] {
        let done = broker.command(&[command]).current_dir(folder.path()).finish();
        assert!(done.status.success(), "{done:?}");
    }
    folder
}

#[test]
fn correct_programs_compile_and_run() {
    let Some(modules) = node_modules() else { return };
    let broker = Broker::start(&[]);
    let folder = generated_project(&modules, &broker, "src/usage.test.ts");
    copy("src/shapes.ts", folder.path());
    compile(&modules, folder.path());

    let test = Command::new("node")
        .args(["--test", "build/usage.test.js"])
        .current_dir(folder.path())
        .env("QWERQ_BROKER", broker.broker())
        .finish();
    assert!(test.status.success(), "{}", String::from_utf8_lossy(&test.stdout));
}

#[test]
fn the_output_compiles_without_the_strict_flag_of_tsc() {
    let Some(modules) = node_modules() else { return };
    let folder = generated_project(&modules, &Broker::start(&[]), "src/usage.test.ts");
    // Let tsc check the copied library too.
    for entry in fs::read_dir(folder.path().join("src/queues/qwerq")).expect("it is generated") {
        let path = entry.expect("an entry").path();
        let text = fs::read_to_string(&path).expect("a source is text");
        fs::write(path, text.replacen("// @ts-nocheck\n", "", 1)).expect("it is writable");
    }

    let tsc = Command::new(modules.join(".bin/tsc"))
        .args(["--noEmit", "--skipLibCheck", "--module", "nodenext", "--target", "es2022"])
        .args(["--strict", "false", "--types", "node"])
        .args(["src/usage.test.ts", "src/queues/qwerq/testing.ts", "src/queues/qwerq/otel.ts"])
        .current_dir(folder.path())
        .output()
        .expect("tsc runs");
    assert!(tsc.status.success(), "{}", String::from_utf8_lossy(&tsc.stdout));
}

#[test]
fn an_editor_links_fields_to_their_declarations() {
    let Some(modules) = node_modules() else { return };
    let folder = generated_project(&modules, &Broker::start(&[]), "src/editor.ts");
    copy("src/editor.js", folder.path());

    let editor = Command::new("node").arg("src/editor.js").current_dir(&folder).output();
    let editor = editor.expect("node runs");
    assert_eq!(stdout(&editor), "26 fields, 0 errors\n", "{}", stderr(&editor));
}

#[test]
fn compiler_messages_are_current() {
    let Some(modules) = node_modules() else { return };
    let folder = generated_project(&modules, &Broker::start(&[]), "src/mistakes.ts");
    let errors = try_compile(&modules, folder.path()).expect_err("the program has mistakes");

    // tsc prints the path of the temporary folder.
    let lines: Vec<_> = errors
        .lines()
        .map(|line| line.split_once("/src/").map_or(line, |(_, rest)| rest))
        .collect();
    let messages = lines.join("\n") + "\n";
    let golden = data().join("mistakes.txt");
    if std::env::var_os("QWERQ_BLESS").is_some() {
        fs::write(&golden, &messages).expect("the golden file is writable");
    }
    assert_eq!(messages, fs::read_to_string(golden).expect("the golden file exists"));

    let program = fs::read_to_string(data().join("src/mistakes.ts")).expect("the program exists");
    for (line, number) in program.lines().zip(1..) {
        let is_call = ["q.", "worker.", "outbox."].iter().any(|start| line.starts_with(start));
        assert_eq!(messages.contains(&format!("mistakes.ts({number},")), is_call, "{line}");
    }
}
