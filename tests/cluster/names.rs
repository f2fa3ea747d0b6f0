//! Nodes with names instead of numbers.

use crate::support::broker::Broker;
use crate::support::cli::{contains_all, run_ok, stdout};
use crate::support::nodes::Nodes;
use crate::support::patience::until;

#[test]
fn flags_and_commands_accept_names() {
    let mut nodes = Nodes::new(3, 3);
    nodes.name(2, "eu-west-a");
    nodes.start_alone(2);
    nodes.start_alone(3);
    let first = Broker::start(&[
        "--cluster-node-id=node-1",
        "--cluster-bind=127.0.0.1:0",
        "--cluster-bootstrap",
        &format!("--cluster-peers=eu-west-a={}", nodes.raft(2)),
    ]);
    let succeeds = |args: &[&str]| first.run(args).status.success();

    let third = format!("node-3={}", nodes.raft(3));
    until("node-3 means node 3", || succeeds(&["cluster", "add", &third]));
    until("the named node leads", || succeeds(&["cluster", "transfer", "eu-west-a"]));
    contains_all(&run_ok(&first, &["cluster", "status"]), &["node-1 (1)", "eu-west-a ("]);
    until("the headline names the leader", || {
        // On a busy machine, the node may have lost its leadership again.
        first.run(&["cluster", "transfer", "eu-west-a"]);
        stdout(&first.run(&["cluster", "status"]))
            .contains("node eu-west-a leads; seen by node eu-west-a")
    });

    until("node-1 is removed", || {
        nodes.run(2, &["cluster", "remove", "node-1", "--yes"]).status.success()
    });
    assert!(!stdout(&nodes.run(2, &["cluster", "status"])).contains("node-1"));
}
