//! A protected broker stays protected: its token and its files.

use std::os::unix::fs::PermissionsExt as _;
use std::path::Path;
use std::process::Command;

use crate::support::broker::{Broker, binary};
use crate::support::child::Finish;
use crate::support::cli::{contains_all, run_ok, stderr, words};

/// Starts a broker on `data` through a shell, which first runs `setup`.
fn start(setup: &str, data: &Path) -> Broker {
    let runner = ["sh", "-c", &format!("{setup}; exec \"$@\""), "sh"].map(str::to_owned);
    Broker::start_via(runner.into(), data.to_owned())
}

#[track_caller]
fn refusal(data: &Path) -> String {
    let mut serve = Command::new(binary());
    serve.args(words("serve --port 0 --metrics-port 0 --data-dir")).arg(data);
    let output = serve.env_remove("QWERQ_AUTH_TOKEN").finish();
    assert!(!output.status.success(), "{output:?}");
    stderr(&output)
}

#[test]
fn a_broker_that_has_required_a_token_opens_only_on_purpose() {
    let folder = tempfile::tempdir().expect("a folder");
    let data = folder.path().join("data");
    start("export QWERQ_AUTH_TOKEN=s3cret", &data).kill();
    for _ in 0..2 {
        contains_all(&refusal(&data), &["QWERQ_AUTH_TOKEN", "--allow-open ("]);
    }

    for setup in ["export QWERQ_AUTH_TOKEN=another", "set -- \"$@\" --allow-open"] {
        start(setup, &data).terminate();
    }
    run_ok(&start("true", &data), &["queue", "list"]);
}

#[test]
fn a_restored_backup_of_a_protected_broker_needs_a_token_until_it_is_opened_once() {
    let folder = tempfile::tempdir().expect("a folder");
    let broker = start("export QWERQ_AUTH_TOKEN=s3cret", &folder.path().join("data"));
    for line in ["publish orders hello", "backup --to copy", "restore --from copy --data-dir new"] {
        let mut command = broker.command(&words(line));
        let output = command.current_dir(&folder).env("QWERQ_AUTH_TOKEN", "s3cret").finish();
        assert!(output.status.success(), "{output:?}");
    }
    let restored = folder.path().join("new");
    contains_all(&refusal(&restored), &["has required a token"]);

    // No client changes anything in between.
    start("export QWERQ_AUTH_TOKEN=another", &restored).kill();
    start("set -- \"$@\" --allow-open", &restored).kill();
    start("true", &restored).kill();
    contains_all(&run_ok(&start("true", &restored), &["audit"]), &["broker.open"]);
}

#[test]
fn only_the_owner_can_read_a_data_directory() {
    let folder = tempfile::tempdir().expect("a folder");
    let data = folder.path().join("data");
    let mut broker = start("umask 0", &data);
    run_ok(&broker, &["publish", "orders", "hello"]);
    broker.terminate();

    let mut paths = vec![data];
    while let Some(path) = paths.pop() {
        let mode = path.metadata().expect("it exists").permissions().mode();
        assert_eq!(mode & 0o077, 0, "{}", path.display());
        paths.extend(path.read_dir().into_iter().flatten().map(|it| it.expect("an entry").path()));
    }
}
