//! Runs this build's commands against the broker of the last release, whose protocol version is
//! lower. `QWERQ_OLDER_BINARY` is its path.

use std::process::Command;

use crate::support::broker::{Broker, binary, other_binary};
use crate::support::child::Finish;
use crate::support::cli::{contains_all, run_ok, stderr};
use crate::support::patience::until;
use crate::support::report::skipped;

/// Returns the path of the older binary, or `None` to skip the test.
pub(super) fn older_binary() -> Option<String> {
    let path = std::env::var("QWERQ_OLDER_BINARY").ok();
    if path.is_none() {
        skipped("QWERQ_OLDER_BINARY is not set; run `cargo xtask test cli --only compat`");
    }
    path
}

#[test]
fn a_command_refuses_an_older_broker_and_changes_nothing() {
    let Some(older) = older_binary() else { return };
    let home = tempfile::tempdir().expect("a temporary directory");
    let broker = Broker::start_via(other_binary(&older, ""), home.path().join("data"));
    let version = Command::new(&older).arg("--version").finish().stdout;
    let version = String::from_utf8(version).expect("UTF-8");
    let version = version.split_whitespace().nth(1).expect("the name is followed by the version");

    let expected = format!(
        "version-unsupported: the broker is version {version}, but this client is version {}; \
         upgrade the broker first",
        env!("CARGO_PKG_VERSION")
    );
    for line in ["queue create orders", "publish orders {}", "consume orders", "queue list"] {
        let refused = broker.run(&line.split(' ').collect::<Vec<_>>());
        assert_eq!(refused.status.code(), Some(1), "{line}: {refused:?}");
        contains_all(&stderr(&refused), &[&expected, "next: run `qwer-q backup`"]);
    }
    assert_eq!(broker.get("/api/v1/queues/orders").0, 404);
}

#[test]
fn the_commands_that_an_upgrade_needs_accept_an_older_broker() {
    let Some(older) = older_binary() else { return };
    let home = tempfile::tempdir().expect("a temporary directory");
    let flags = "--cluster-node-id 1 --cluster-bind 127.0.0.1:0 --cluster-bootstrap";
    let broker = Broker::start_via(other_binary(&older, flags), home.path().join("data"));

    let backup = home.path().join("backup.qwerq");
    let backup = backup.to_str().expect("UTF-8");
    until("the node leads", || broker.run(&["cluster", "status"]).status.success());
    until("the node is ready", || broker.get("/readyz").0 == 200);
    run_ok(&broker, &["cluster", "transfer", "1"]);
    run_ok(&broker, &["status"]);
    run_ok(&broker, &["backup", "--to", backup]);

    let http = broker.http.to_string();
    let address = broker.address.to_string();
    for args in [
        &["restore", "--check", "--from", backup][..],
        &["health", "--address", &http],
        &["bench", "--broker", &address, "--scenario", "latency", "--duration", "100ms"],
    ] {
        let output = Command::new(binary()).args(args).finish();
        assert!(output.status.success(), "{args:?}: {output:?}");
    }
}
