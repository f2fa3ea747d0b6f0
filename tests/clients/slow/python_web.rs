//! The Python client inside real web servers, across a restart of the broker.
//! `tests/data/python/web/customers.py` sends and checks the orders.

use std::io::{BufRead, BufReader};
use std::path::Path;
use std::process::{Command, Stdio};

use crate::support::child::Finish;
use crate::support::examples::{broker_with_contract, copy_sources};
use crate::support::link::Link;
use crate::support::patience::TimeoutReader;
use crate::support::postgres::Postgres;
use crate::support::report::{in_target, installed};

const GUNICORN: &str =
    "gunicorn django_shop:app --bind fd://{fd} --workers 2 --timeout 0 --no-control-socket";

/// `server` is a module with its arguments; `{fd}` stands for the socket on which it listens.
fn each_answered_order_is_stored_once(server: &str) {
    let Some(gunicorn) = installed(in_target("python/bin/gunicorn")) else { return };
    let mut broker = broker_with_contract();
    let project = tempfile::tempdir().expect("a temporary directory");
    copy_sources(
        &Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/data/python/web"),
        project.path(),
    );
    let generated = broker
        .command(&["gen", "--strict=false", "--lang", "python", "--out", "queues"])
        .current_dir(project.path())
        .finish();
    assert!(generated.status.success(), "{generated:?}");
    let link = Link::new();
    link.forward_to(broker.address);

    let mut command = Command::new(gunicorn.with_file_name("python"));
    command
        .args(["customers.py", server])
        .current_dir(project.path())
        .env("QWERQ_BROKER", link.address.to_string());
    let mut customers = command
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .stderr(Stdio::piped())
        .spawn()
        .expect("Python starts");
    let said = TimeoutReader::new(
        "an order is answered",
        customers.stdout.as_mut().expect("stdout is piped"),
    );
    if BufReader::new(said).lines().map_while(Result::ok).any(|line| line == "restart") {
        broker.kill();
        broker.restart();
        link.forward_to(broker.address);
    }
    let ended = customers.finish();
    assert!(ended.status.success(), "{}", String::from_utf8_lossy(&ended.stderr));
}

#[test]
fn django_under_gunicorn_stores_each_order_once() {
    each_answered_order_is_stored_once(GUNICORN);
}

#[test]
fn django_with_threads_and_preload_stores_each_order_once() {
    each_answered_order_is_stored_once(&format!("{GUNICORN} --threads 8 --preload"));
}

#[test]
fn django_with_gevent_stores_each_order_once() {
    each_answered_order_is_stored_once(&format!("{GUNICORN} --worker-class gevent"));
}

#[test]
fn fastapi_under_uvicorn_stores_each_order_once() {
    each_answered_order_is_stored_once("uvicorn fastapi_shop:app --fd {fd} --no-access-log");
}

#[test]
fn a_gevent_program_exits_cleanly_while_the_thread_of_its_client_is_active() {
    let Some(gunicorn) = installed(in_target("python/bin/gunicorn")) else { return };
    let broker = broker_with_contract();
    let project = tempfile::tempdir().expect("a temporary directory");
    let generated = broker
        .command(&["gen", "--strict=false", "--lang", "python", "--out", "queues"])
        .current_dir(project.path())
        .finish();
    assert!(generated.status.success(), "{generated:?}");

    for scenario in ["closed", "open", "late"] {
        let mut command = Command::new(gunicorn.with_file_name("python"));
        command.args(["-c", include_str!("../../data/python/gevent_exit.py"), scenario]);
        let ended =
            command.current_dir(project.path()).env("QWERQ_BROKER", broker.broker()).finish();
        assert!(ended.status.success() && ended.stdout == b"published\n", "{scenario}: {ended:?}");
        assert!(ended.stderr.is_empty(), "{scenario}: {ended:?}");
    }
}

#[test]
fn django_handlers_see_the_rows_of_a_test_case() {
    let Some(ended) = run_with_django("django_test_case.py") else { return };
    assert!(ended.status.success(), "{ended:?}");
}

#[test]
fn django_handlers_with_a_pool_use_the_test_database() {
    let Some(ended) = run_with_django("django_pool.py") else { return };
    assert!(ended.status.success(), "{ended:?}");
}

#[test]
fn django_handlers_recover_from_a_lost_database_connection() {
    let Some(ended) = run_with_django("django_worker.py") else { return };
    assert_eq!(ended.stdout, b"retried acked\n".repeat(4), "{ended:?}");
}

/// Runs a program of tests/data/python, or returns `None` if Django is not installed.
fn run_with_django(program: &str) -> Option<std::process::Output> {
    let django = installed(in_target("python/bin/django-admin"))?;
    let folder = tempfile::tempdir().expect("a temporary directory");
    Some(script(&django.with_file_name("python"), program).current_dir(folder.path()).finish())
}

/// Returns the command that runs a program of tests/data/python with the client's sources.
fn script(python: &Path, program: &str) -> Command {
    let root = Path::new(env!("CARGO_MANIFEST_DIR"));
    let mut command = Command::new(python);
    command
        .arg("-B")
        .arg(root.join("tests/data/python").join(program))
        .env("PYTHONPATH", root.join("sdk-templates/python/runtime"));
    command
}

mod database {
    use super::*;

    #[test]
    fn django_handlers_share_a_test_case_on_postgres() {
        let Some(python) = installed(in_target("python-drivers/bin/python")) else { return };
        let Some(postgres) = Postgres::empty() else { return };
        let ended = script(&python, "django_test_case.py")
            .env("QWERQ_TEST_DATABASE", postgres.url())
            .finish();
        assert!(ended.status.success(), "{ended:?}");
    }
}
