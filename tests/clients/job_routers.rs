//! Routers and services in generated TypeScript and Python, using `tests/data/job-routers`.

use std::fs;
use std::path::Path;
use std::process::Command;

use crate::support::broker::Broker;
use crate::support::child::Finish;
use crate::support::cli::{contains_all, json_lines, run_ok, stderr, stdout};
use crate::support::examples::copy_sources;
use crate::support::link::Link;
use crate::support::node::{compile, node_modules, project};
use crate::support::program::Program;
use crate::support::python::{check_types, interpreter};

const SOURCES: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/data/job-routers");

#[test]
fn typescript_implements_a_router_and_keeps_its_jobs_across_a_restart() {
    let Some(modules) = node_modules() else { return };
    let folder = project(&modules);
    let broker = generate(folder.path());
    compile(&modules, folder.path());

    let mut tests = Command::new("node");
    tests.args(["--test", "build/router.test.js", "build/service.test.js"]);
    succeeds(&mut tests, folder.path(), &broker);
    keeps_its_jobs(Command::new("node").arg("build/worker.js"), folder.path(), broker);
}

#[test]
fn python_implements_a_router_and_keeps_its_jobs_across_a_restart() {
    let Some(python) = interpreter() else { return };
    let folder = tempfile::tempdir().expect("a temporary directory");
    let broker = generate(folder.path());
    check_types(&python, folder.path());

    let mut tests = Command::new(&python);
    tests.args(["-m", "pytest", "--quiet"]).env("PYTEST_DISABLE_PLUGIN_AUTOLOAD", "1");
    succeeds(&mut tests, folder.path(), &broker);
    keeps_its_jobs(Command::new(&python).arg("worker.py"), folder.path(), broker);
}

/// Creates the project's queues, among them those of the router `photos`.
pub(crate) fn apply(broker: &Broker) {
    succeeds(&mut broker.command(&["apply"]), Path::new(SOURCES), broker);
}

/// Copies the project into `folder`, generates its clients, and starts a broker with its queues.
fn generate(folder: &Path) -> Broker {
    let broker = Broker::start(&[]);
    apply(&broker);
    copy_sources(Path::new(SOURCES), folder);
    succeeds(&mut broker.command(&["gen"]), folder, &broker);
    broker
}

fn succeeds(command: &mut Command, folder: &Path, broker: &Broker) {
    let output = command.current_dir(folder).env("QWERQ_BROKER", broker.broker()).finish();
    assert!(output.status.success(), "{}{}", stdout(&output), stderr(&output));
}

/// Restarts the broker under two jobs. One finishes while it is down, and the other afterwards.
fn keeps_its_jobs(command: &mut Command, folder: &Path, mut broker: Broker) {
    let link = Link::new();
    link.forward_to(broker.address);
    let mut worker = Program::start_with(command.current_dir(folder), &link.address.to_string());
    let finish = |photo: &str| fs::write(folder.join(photo), "").expect("the folder is writable");
    let jobs = ["early", "late"].map(|photo| {
        let body = format!(r#"{{"photoId": "{photo}"}}"#);
        let published = json_lines(&broker, &["publish", "photos.resize", &body, "--json"]);
        assert_eq!(worker.line(), format!("begins {photo}"));
        (photo, published[0]["id"].as_str().expect("a message has an id").to_owned())
    });

    assert!(broker.terminate().success());
    finish("early");
    assert_eq!(worker.line(), "ends early");

    broker.restart();
    link.forward_to(broker.address);
    run_ok(&broker, &["publish", "photos.erase", r#"{"photoId": "next"}"#]);
    assert_eq!(worker.line(), "erases next");
    finish("late");
    assert_eq!([worker.line(), worker.line()], ["ends late", "erases late"]);

    worker.terminate();
    assert_eq!(worker.rest(), Vec::<String>::new());
    for (photo, id) in jobs {
        contains_all(&run_ok(&broker, &["find", &id, "--json"]), &[&format!("cdn/{photo}")]);
    }
}
