//! Data files that are deleted while a node or a single broker runs.

use std::fs;

use crate::support::broker::Broker;
use crate::support::cli::{contains_all, done, stderr, stdout};
use crate::support::nodes::Nodes;
use crate::support::patience::until;

#[test]
fn a_leader_hands_over_and_copies_the_data_after_a_restart() {
    let mut nodes = Nodes::formed(3);
    let leader = nodes.leader();
    nodes.succeed(leader, &["publish", "q", "before"]);
    fs::remove_file(nodes.data(leader).join("store/data.mdb")).expect("it exists");

    nodes.leader_but(&[leader]);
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
        done(&broker, &["publish", "q", "before"]);
        until("it is deleted", || fs::remove_dir_all(broker.data().join(folder)).is_ok());

        until("it is not ready", || broker.get("/readyz").1.contains("data file lost"));
        contains_all(&stderr(&broker.run(&["publish", "q", "after"])), &["was deleted"]);
        contains_all(&done(&broker, &["status", "--json"]), &["data-file-lost", folder]);

        let rescue = tempfile::tempdir_in(env!("CARGO_TARGET_TMPDIR")).expect("a directory");
        let (backup, data) = (rescue.path().join("backup"), rescue.path().join("data"));
        let backup = backup.to_string_lossy();
        done(&broker, &["backup", "--to", &backup]);
        done(&broker, &["restore", "--from", &backup, "--data-dir", &data.to_string_lossy()]);
        contains_all(&done(&Broker::start_by(Vec::new(), data), &["peek", "q"]), &["before"]);
    }
}
