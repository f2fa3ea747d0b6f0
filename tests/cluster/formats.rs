//! Stored data in a cluster: what a snapshot carries, and which nodes are too old to join.
//! `compat/upgrade.rs` tests the switch to the newest format.

use std::io::{Read, Write};
use std::net::{SocketAddr, TcpListener};

use serde_json::json;

use crate::support::broker::Broker;
use crate::support::cli::{contains_all, run_ok, stderr, words};
use crate::support::groups;
use crate::support::lanes;
use crate::support::nodes::Nodes;
use crate::support::patience::until;

/// Starts a fake node 2 that announces `format` in its handshake, and returns its address.
fn node_that_reads(format: u8) -> SocketAddr {
    let listener = TcpListener::bind("127.0.0.1:0").expect("a free port");
    let address = listener.local_addr().expect("it is bound");
    let ports = json!({"raft": "a", "client": "b", "http": "c"});
    let welcome = json!({"node_id": 2, "address": ports, "format": format}).to_string();
    let length = u32::try_from(welcome.len()).expect("it is short");
    let frame = [&length.to_le_bytes()[..], &[2], welcome.as_bytes()].concat();
    std::thread::spawn(move || {
        for mut leader in listener.incoming().flatten() {
            // The leader closes the connection after it has read the reply or timed out.
            let _ = leader.write_all(&frame).and_then(|()| leader.read_to_end(&mut Vec::new()));
        }
    });
    address
}

#[test]
fn an_older_node_cannot_join_a_new_cluster() {
    let mut nodes = Nodes::new(1, 1);
    nodes.start_with(1, &["--cluster-bootstrap"]);
    for (format, refusal) in [
        (14, "cannot read the cluster's data (format 15); update that node"),
        (13, "too old for a rolling upgrade to 0.3.0; upgrade the cluster to 0.2.0 first"),
    ] {
        let node = format!("2={}", node_that_reads(format));
        until("the node is refused for its version", || {
            stderr(&nodes.run(1, &["cluster", "add", &node])).contains(refusal)
        });
    }
    assert_eq!(nodes.status(1).expect("it runs").members.len(), 1);
}

#[test]
fn lanes_and_priorities_survive_a_snapshot() {
    let mut nodes = Nodes::new(2, 2);
    // The first node's existing data predates the Raft log, so the second node needs a snapshot.
    let mut alone = Broker::start_via(Vec::new(), nodes.data(1));
    lanes::create_backlog(alone.address);
    alone.kill();
    nodes.form();
    nodes.until("the snapshot is in its place", |nodes| {
        nodes.log(2).contains("has replaced this node's files")
    });
    nodes.until("node 2 leads", |nodes| {
        nodes.run(nodes.leader(), &["cluster", "transfer", "2"]).status.success()
            && nodes.leader() == 2
    });
    lanes::check(nodes.client(2));
}

#[test]
fn unique_keys_survive_a_snapshot() {
    let publishes = ["publish jobs a --unique-key 7", "publish jobs a --unique-key 8 --delay 1h"];
    let mut nodes = Nodes::new(2, 2);
    let mut alone = Broker::start_via(Vec::new(), nodes.data(1));
    run_ok(&alone, &words("queue create jobs --unique-until finished"));
    for publish in publishes {
        run_ok(&alone, &words(publish));
    }
    alone.kill();

    nodes.form();
    nodes.until("node 2 leads with the snapshot", |nodes| {
        nodes.log(2).contains("has replaced this node's files")
            && nodes.run(nodes.leader(), &["cluster", "transfer", "2"]).status.success()
            && nodes.leader() == 2
    });
    for publish in publishes {
        contains_all(&nodes.succeed(2, &words(publish)), &["the unique key is known"]);
    }
}

#[test]
fn declared_groups_and_a_token_for_one_group_survive_a_snapshot() {
    let mut nodes = Nodes::protected(2, 2);
    let mut alone = Broker::start_via(Vec::new(), nodes.data(1));
    groups::use_both_features(alone.address);
    alone.kill();
    nodes.form();
    nodes.until("the snapshot is in its place", |nodes| {
        nodes.log(2).contains("has replaced this node's files")
    });
    nodes.until("node 2 leads", |nodes| {
        nodes.run(nodes.leader(), &["cluster", "transfer", "2"]).status.success()
            && nodes.leader() == 2
    });
    for (queue, secret, said) in [
        ("orders", groups::OPS, "group-not-declared"),
        ("mails", groups::MAILER, "only for the group `mailer`"),
    ] {
        contains_all(
            &stderr(
                &nodes
                    .run(2, &["consume", queue, "-g", "billing", "--ack", "--auth-token", secret]),
            ),
            &[said],
        );
    }
}
