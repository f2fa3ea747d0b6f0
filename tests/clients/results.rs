//! Status, progress, results, unique keys and parts in generated TypeScript and Python, against a
//! real broker.
//!
//! `tests/data/typescript/results.test.ts` and `tests/data/python/test_results.py` have the rules.

use std::fs;
use std::path::Path;
use std::process::Command;

use crate::support::broker::Broker;
use crate::support::child::Finish;
use crate::support::cli::run_ok;
use crate::support::examples::{broker_with_contract, register_reports};
use crate::support::node::{compile, node_modules, project};
use crate::support::python::{check_types, interpreter};

/// Starts a broker with the queues `orders` and `reports`. Generates `queues` in a folder, and puts
/// a file of `tests/data/LANGUAGE` beside it.
fn prepare(language: &str, folder: &Path, file: &str) -> Broker {
    let broker = broker_with_contract();
    register_reports(&broker);
    run_ok(
        &broker,
        &[
            "gen",
            "--strict=false",
            "--lang",
            language,
            "--out",
            folder.join("queues").to_str().expect("a path in UTF-8"),
        ],
    );
    fs::copy(
        Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/data").join(language).join(file),
        folder.join(file),
    )
    .expect("copied");
    broker
}

fn passes(command: &mut Command, folder: &Path, broker: &Broker) {
    let tested = command.current_dir(folder).env("QWERQ_BROKER", broker.broker()).finish();
    assert!(
        tested.status.success(),
        "{}{}",
        String::from_utf8_lossy(&tested.stdout),
        String::from_utf8_lossy(&tested.stderr)
    );
}

#[test]
fn typescript_reads_status_progress_and_results() {
    let Some(modules) = node_modules() else { return };
    let folder = project(&modules);
    let broker = prepare("typescript", &folder.path().join("src"), "results.test.ts");
    compile(&modules, folder.path());
    passes(Command::new("node").args(["--test", "build/results.test.js"]), folder.path(), &broker);
}

#[test]
fn python_reads_status_progress_and_results() {
    let Some(python) = interpreter() else { return };
    let folder = tempfile::tempdir().expect("a temporary directory");
    let broker = prepare("python", folder.path(), "test_results.py");
    check_types(&python, folder.path());
    // The plugins of other tests take seconds to load.
    passes(
        Command::new(python)
            .args(["-m", "pytest", "--quiet"])
            .env("PYTEST_DISABLE_PLUGIN_AUTOLOAD", "1"),
        folder.path(),
        &broker,
    );
}
