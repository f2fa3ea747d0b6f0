//! Records of finished messages when another node leads.

use qwerq_proto::Opcode;

use crate::support::nodes::Nodes;
use crate::support::raw::Raw;
use crate::support::records::{finish, record_options, records};

#[test]
fn records_survive_a_failover_and_a_snapshot() {
    let mut nodes = Nodes::formed(3);
    let at_leader = |nodes: &Nodes| Raw::hello(nodes.client(nodes.leader()));
    let old = nodes.leader();
    let mut raw = at_leader(&nodes);
    raw.create("q", record_options());
    finish(&mut raw, "q", b"first", Opcode::Ack);
    finish(&mut raw, "q", b"second", Opcode::Reject);
    let before = records(&mut raw, "q");
    nodes.kill(old);
    let mut raw = at_leader(&nodes);
    finish(&mut raw, "q", b"third", Opcode::Ack);
    let after = records(&mut raw, "q");
    assert_eq!((&after[..2], after.len()), (&before[..], 3));

    // A backup forces a checkpoint, so a snapshot has the records.
    let home = tempfile::tempdir().expect("a temporary directory");
    nodes.succeed(
        nodes.leader(),
        &["backup", "--to", &home.path().join("file").display().to_string()],
    );
    nodes.lose_disk(old);
    nodes.start(old);
    nodes.until_members_are(&[1, 2, 3]);
    nodes.until("the node has everything", |nodes| {
        nodes.status(old).is_some_and(|status| !status.healing)
    });
    if nodes.leader() != old {
        nodes.succeed(nodes.leader(), &["cluster", "transfer", &old.to_string()]);
    }
    assert_eq!(records(&mut at_leader(&nodes), "q"), after);
}
