//! Dead letter handlers when another node leads.

use crate::support::handlers::{fail, handle, subscribed, unsubscribe, waiting};
use crate::support::nodes::Nodes;
use crate::support::raw::Raw;

fn at_leader(nodes: &Nodes) -> Raw {
    Raw::hello(nodes.client(nodes.leader()))
}

#[test]
fn reports_survive_a_failover_and_a_snapshot() {
    let mut nodes = Nodes::formed(3);
    let old = nodes.leader();
    let mut raw = at_leader(&nodes);
    let mut reports = subscribed(nodes.client(old), "q", "g");
    fail(&mut raw, "q", "g", "handled");
    handle(&mut reports, 1);
    fail(&mut raw, "q", "g", "leased");
    reports.take_one();
    fail(&mut raw, "q", "g", "waiting");

    nodes.kill(old);
    let mut reports = subscribed(nodes.client(nodes.leader()), "q", "g");
    assert_eq!(handle(&mut reports, 2), ["leased", "waiting"]);
    unsubscribe(&mut reports);
    fail(&mut at_leader(&nodes), "q", "g", "in the snapshot");

    // A backup forces a checkpoint, so a snapshot has the report.
    let home = tempfile::tempdir().expect("a temporary directory");
    let backup = home.path().join("file").display().to_string();
    nodes.succeed(nodes.leader(), &["backup", "--to", &backup]);
    nodes.lose_disk(old);
    nodes.start(old);
    nodes.until_members_are(&[1, 2, 3]);
    nodes.until("the node has everything", |nodes| {
        nodes.status(old).is_some_and(|status| !status.healing)
    });
    if nodes.leader() != old {
        nodes.succeed(nodes.leader(), &["cluster", "transfer", &old.to_string()]);
    }

    let mut reports = subscribed(nodes.client(nodes.leader()), "q", "g");
    assert_eq!(handle(&mut reports, 1), ["in the snapshot"]);
    assert_eq!(waiting(&mut at_leader(&nodes), "q", "g"), 0);
}
