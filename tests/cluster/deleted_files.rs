//! Data files that are deleted while a node or a single broker runs.

use std::fs;

use crate::support::broker::Broker;
use crate::support::cli::{contains_all, run_ok, stderr, stdout};
use crate::support::nodes::Nodes;
use crate::support::patience::until;
use crate::support::raw::Raw;

#[test]
fn a_leader_with_a_deleted_store_steps_down_and_recovers_after_a_restart() {
    let mut nodes = Nodes::formed(3);
    let leader = nodes.leader();
    nodes.succeed(leader, &["publish", "q", "before"]);
    fs::remove_file(nodes.data(leader).join("store/data.mdb")).expect("it exists");

    nodes.leader_except(&[leader]);
    until("`status` names the file", || {
        stdout(&nodes.run_anywhere(&["status"])).contains("data.mdb")
    });
    assert_eq!(nodes.get(leader, "/readyz").status, 503);

    nodes.kill(leader);
    nodes.start(leader);
    until("it is ready again", || nodes.get(leader, "/readyz").status == 200);
}

#[test]
fn a_single_broker_refuses_publishes_and_can_still_be_backed_up() {
    for folder in ["store", "journal"] {
        let broker = Broker::start(&[]);
        run_ok(&broker, &["publish", "q", "before"]);
        until("it is deleted", || fs::remove_dir_all(broker.data().join(folder)).is_ok());

        until("it is not ready", || broker.get("/readyz").1.contains("data file lost"));
        contains_all(&stderr(&broker.run(&["publish", "q", "after"])), &["was deleted"]);
        contains_all(&run_ok(&broker, &["status", "--json"]), &["data-file-lost", folder]);

        let rescue = tempfile::tempdir_in(env!("CARGO_TARGET_TMPDIR")).expect("a directory");
        let backup = rescue.path().join("backup");
        let data = rescue.path().join("data");
        let backup = backup.to_string_lossy();
        run_ok(&broker, &["backup", "--to", &backup]);
        run_ok(&broker, &["restore", "--from", &backup, "--data-dir", &data.to_string_lossy()]);
        contains_all(&run_ok(&Broker::start_via(Vec::new(), data), &["peek", "q"]), &["before"]);
    }
}

#[test]
fn deleting_the_journal_of_large_messages_does_not_lose_other_messages() {
    const LARGE_MESSAGES: usize = 25;

    let broker = Broker::start(&[]);
    let rescue = tempfile::tempdir_in(env!("CARGO_TARGET_TMPDIR")).expect("a directory");
    let backup = rescue.path().join("backup");
    let backup = backup.to_string_lossy();
    let mut raw = Raw::hello(broker.address);
    for _ in 0..LARGE_MESSAGES {
        assert_eq!(raw.publish_payloads("large", &[&vec![7; 900_000]])[0].error, None);
    }
    run_ok(&broker, &["publish", "small", "before"]);

    // A backup forces a checkpoint, which leaves the large messages in the journal.
    run_ok(&broker, &["backup", "--to", &backup]);
    until("it is deleted", || fs::remove_dir_all(broker.data().join("journal")).is_ok());
    raw.consume("large", "workers", 1);
    assert!(raw.take_one().seq > 0, "the first message was in a closed file");

    let data = rescue.path().join("data");
    broker.run(&["backup", "--to", &backup]);
    run_ok(&broker, &["restore", "--from", &backup, "--data-dir", &data.to_string_lossy()]);
    let restored = Broker::start_via(Vec::new(), data);
    contains_all(&run_ok(&restored, &["peek", "small"]), &["before"]);
    let mut raw = Raw::hello(restored.address);
    assert_eq!(raw.info("large").depth + raw.info("large.dlq").depth, LARGE_MESSAGES as u64);
}
