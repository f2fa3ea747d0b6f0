//! `qwer-q compact` on the directory of a node.

use std::collections::BTreeMap;
use std::fs;
use std::path::PathBuf;

use qwerq_proto::{Opcode, wire};

use crate::support::compaction::{has_compacted, killed_at};
use crate::support::nodes::Nodes;
use crate::support::session::Session;

/// Reads the files that hold the node's identity, vote and log.
fn files(nodes: &Nodes, id: u64) -> BTreeMap<PathBuf, Vec<u8>> {
    let journal = fs::read_dir(nodes.data(id).join("journal"))
        .expect("a journal")
        .map(|entry| entry.expect("an entry").path());
    journal
        .chain([nodes.data(id).join("cluster.json")])
        .map(|path| (path.clone(), fs::read(path).expect("a file")))
        .collect()
}

#[test]
fn killing_a_compaction_at_any_step_preserves_the_raft_state() {
    if has_compacted(qwerq_broker::compaction::compact) {
        return;
    }
    let mut nodes = Nodes::new(1, 1);
    nodes.start_with(1, &["--cluster-bootstrap"]);
    let open = |nodes: &Nodes| Session::open(nodes.client(nodes.leader()), &[]).expect("it leads");
    let mut step = 0;
    loop {
        open(&nodes).publish("q", wire::PublishItem::default()).expect("it leads");
        nodes.kill(1);
        let before = files(&nodes, 1);
        let is_killed = killed_at(&nodes.data(1), step);
        assert!(files(&nodes, 1) == before, "killed at step {step}");

        // There is no other node to recover lost data from.
        nodes.start(1);
        step += 1;
        let info: wire::QueueInfo = open(&nodes)
            .ask(
                Opcode::QueueInfo,
                &wire::QueueName { name: "q".to_owned() },
                Opcode::QueueInfoResponse,
            )
            .expect("it leads");
        assert_eq!(info.depth, u64::from(step));
        if !is_killed {
            break;
        }
    }
    assert!(step > 4, "it has {step} steps");
}
