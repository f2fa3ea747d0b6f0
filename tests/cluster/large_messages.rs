//! Large messages, which stay in the journal of each node.

use std::fs;
use std::os::unix::fs::MetadataExt;
use std::process::Command;

use qwerq_proto::{Opcode, wire};

use crate::recovery::recover;
use crate::support::broker::binary;
use crate::support::child::Finish;
use crate::support::nodes::Nodes;
use crate::support::patience::until;
use crate::support::session::Session;

/// Enough messages to fill two journal segments.
const COUNT: u8 = 72;

fn payload(number: u8) -> Vec<u8> {
    vec![number; 512 << 10]
}

fn publish(nodes: &Nodes, queue: &str) {
    for number in 0..COUNT {
        let item = wire::PublishItem {
            payload: payload(number).into(),
            idempotency_key: number.to_string(),
            ..wire::PublishItem::default()
        };
        until("the leader takes the next message", || {
            Session::open(nodes.client(nodes.leader()), &[])
                .is_ok_and(|mut session| session.publish(queue, item.clone()).is_ok())
        });
    }
}

/// Fetches all messages of a queue, and checks their payloads.
fn check(nodes: &Nodes, queue: &str) {
    let mut session = Session::open(nodes.client(nodes.leader()), &[]).expect("it leads");
    for number in 0..COUNT {
        let fetch = wire::Fetch { queue: queue.to_owned(), max: 1, ..wire::Fetch::default() };
        let fetched: wire::Fetched =
            session.ask(Opcode::Fetch, &fetch, Opcode::Fetched).expect("it leads");
        assert!(fetched.messages[0].payload == payload(number), "message {number} of {queue}");
    }
}

fn store_megabytes(nodes: &Nodes, id: u64) -> u64 {
    (fs::metadata(nodes.data(id).join("store/data.mdb")).expect("a store").blocks() * 512) >> 20
}

#[test]
fn large_messages_are_written_once_and_survive_a_kill_a_recovery_and_a_compaction() {
    let mut nodes = Nodes::formed(3);
    // Together they are more than a generation, so a checkpoint begins.
    publish(&nodes, "first");
    publish(&nodes, "second");
    for id in 1..=3 {
        nodes.until("each node has a checkpoint", |nodes| {
            nodes.status(id).is_some_and(|status| status.snapshot_index > u64::from(COUNT))
        });
        assert!(store_megabytes(&nodes, id) < 16, "node {id} has copied them");
    }

    (1..=3).for_each(|id| nodes.kill(id));
    (1..=3).for_each(|id| nodes.start(id));
    check(&nodes, "first");

    let survivor = nodes.leader();
    let name = nodes.status(1).expect("it runs").cluster_id;
    (1..=3).for_each(|id| nodes.kill(id));
    assert!((1..=3).all(|id| !nodes.log(id).contains("DAMAGED")));
    let recovered = recover(&nodes, survivor, Some(&name));
    assert!(recovered.status.success(), "{recovered:?}");
    for command in ["doctor", "compact"] {
        let output =
            Command::new(binary()).args([command, "--data-dir"]).arg(nodes.data(survivor)).finish();
        assert!(output.status.success(), "{output:?}");
    }

    assert!(store_megabytes(&nodes, survivor) >= 32, "the compaction has copied them");
    nodes.start(survivor);
    check(&nodes, "first");
    check(&nodes, "second");
}

#[test]
fn a_lagging_node_is_not_ready_until_it_has_caught_up() {
    let mut nodes = Nodes::formed(3);
    let leader = nodes.leader();
    let follower = nodes.followers(leader)[0];
    nodes.stop(follower);
    publish(&nodes, "orders");
    let committed = nodes.status(nodes.leader()).expect("the leader answers").committed_index;
    nodes.start(follower);
    until("the node is ready", || {
        crate::support::http::ask(nodes.http(follower), "GET", "/readyz", &[], b"").status == 200
    });
    assert!(nodes.status(follower).expect("it is ready").applied_index >= committed);
}
