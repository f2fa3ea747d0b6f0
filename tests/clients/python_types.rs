//! A strict Python output with a subset and mapped files. The project is in
//! `tests/data/python/types`.

use std::fs;
use std::path::Path;
use std::process::Command;

use crate::support::broker::Broker;
use crate::support::child::Finish;
use crate::support::cli::{stderr, stdout};
use crate::support::examples::copy_sources;
use crate::support::project::{NOBODY, Project};
use crate::support::python::interpreter;

const SOURCES: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/data/python/types");

fn generated() -> Project {
    let project = Project::new("");
    copy_sources(Path::new(SOURCES), project.folder.path());
    project.exits_with(0, NOBODY, &[]);
    project
}

#[test]
fn mypy_reports_each_mistake_and_nothing_else() {
    let Some(python) = interpreter() else { return };
    let project = generated();
    let checked = Command::new(python)
        .args(["-m", "mypy", "--strict", "--no-error-summary"])
        .args(["mistakes.py", "test_queues.py", "test_values.py"])
        .current_dir(project.folder.path())
        .finish();
    let errors: String =
        stdout(&checked).split_inclusive('\n').filter(|line| line.contains(": error: ")).collect();

    let golden = Path::new(SOURCES).join("mistakes.txt");
    if std::env::var_os("QWERQ_BLESS").is_some() {
        fs::write(&golden, &errors).expect("the golden file is writable");
    }
    assert_eq!(errors, fs::read_to_string(golden).expect("the golden file exists"));
}

#[test]
fn values_arrive_unchanged_and_queues_are_managed() {
    let Some(python) = interpreter() else { return };
    let project = generated();
    let broker = Broker::start(&[]);
    let applied = broker.command(&["apply"]).current_dir(project.folder.path()).finish();
    assert!(applied.status.success(), "{applied:?}");

    let tested = Command::new(python)
        .args(["-m", "pytest", "--quiet"])
        .env("PYTEST_DISABLE_PLUGIN_AUTOLOAD", "1")
        .env("QWERQ_BROKER", broker.broker())
        .current_dir(project.folder.path())
        .finish();
    assert!(tested.status.success(), "{}{}", stdout(&tested), stderr(&tested));
}

#[test]
fn mapped_files_are_imported_and_a_useless_mapping_is_reported() {
    let project = generated();
    assert!(!project.path("queues/acme").exists());
    assert!(project.read("queues/shop_pb2.py").contains("from acme_types.acme import money_pb2"));

    project.edit("qwerq.toml", r#""acme/" = "acme_types""#, r#""acme/" = "./gen", "x/" = """#);
    let said = project.exits_with(0, NOBODY, &[]);
    assert!(said.contains("no Python package") && said.contains("matches no .proto"), "{said}");
    assert!(project.path("queues/acme/money_pb2.py").exists());
}
