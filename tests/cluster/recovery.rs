//! `qwer-q cluster recover` after the permanent loss of a majority.

use std::process::Output;

use qwerq_proto::wire;

use crate::support::broker::binary;
use crate::support::child::Finish;
use crate::support::nodes::Nodes;
use crate::support::session::Session;

/// Publishes five messages to the queue `q`, and waits until node 2 has them.
fn publish(nodes: &Nodes) {
    let mut session = Session::open(nodes.client(nodes.leader()), &[]).expect("it leads");
    for number in 0..5 {
        let item = wire::PublishItem {
            payload: format!("message {number}").into(),
            ..wire::PublishItem::default()
        };
        session.publish("q", item).expect("it leads");
    }
    until_it_has_all(nodes, 2);
}

/// Waits until a node has applied the whole log. The other two nodes can commit without it.
fn until_it_has_all(nodes: &Nodes, id: u64) {
    let last = nodes.status(nodes.leader()).expect("it runs").last_log_index;
    nodes.until("the survivor has all entries", |nodes| {
        nodes.status(id).is_some_and(|status| status.applied_index >= last)
    });
}

/// Runs `qwer-q cluster recover` on a node's directory, optionally with the cluster's name.
pub(crate) fn recover(nodes: &Nodes, id: u64, cluster: Option<&str>) -> Output {
    let mut command = std::process::Command::new(binary());
    command.args(["cluster", "recover", "--data-dir"]).arg(nodes.data(id));
    command.args(cluster.into_iter().flat_map(|name| ["--cluster", name])).finish()
}

/// Asserts that `cluster recover` fails, and prints `said`.
fn refused(nodes: &Nodes, id: u64, cluster: Option<&str>, said: &str) {
    let output = recover(nodes, id, cluster);
    assert!(
        !output.status.success() && String::from_utf8_lossy(&output.stderr).contains(said),
        "not {said:?}: {output:?}"
    );
}

/// Asserts that a consumer of the stream `events` with these flags first gets `expected`.
fn expect_events(nodes: &Nodes, flags: [&str; 2], expected: &[&str]) {
    let count = expected.len().to_string();
    let command = ["consume", "events", "-n", &count, flags[0], flags[1]];
    let lines = nodes.succeed(nodes.leader(), &command);
    let text = |line| {
        let event: serde_json::Value = serde_json::from_str(line).expect("JSON");
        event["payload_text"].clone()
    };
    assert_eq!(lines.lines().map(text).collect::<Vec<_>>(), expected, "{flags:?}");
}

#[test]
fn recover_makes_a_survivor_the_first_node_of_a_new_cluster() {
    let mut nodes = Nodes::formed(3);
    publish(&nodes);
    nodes.until_members_are(&[1, 2, 3]);
    let name = nodes.status(2).expect("it runs").cluster_id;
    for id in [1, 2, 3] {
        nodes.kill(id);
    }

    // Node 1 is lost with its disk. Node 3 returns later.
    nodes.lose_disk(1);
    nodes.start(2);
    nodes.until("the survivor asks for votes", |nodes| {
        nodes.log(2).contains("no contact with a leader")
    });
    refused(&nodes, 2, Some(&name), "is in use by");
    nodes.stop(2);
    refused(&nodes, 2, None, &name);
    refused(&nodes, 2, Some("another"), "nothing was done");
    let recovered = recover(&nodes, 2, Some(&name));
    assert!(recovered.status.success(), "{recovered:?}");

    refused(&nodes, 2, Some(&name), "there is nothing to recover");
    nodes.start(2);
    nodes.until("it leads alone", |nodes| {
        nodes.status(2).is_some_and(|status| status.leader == Some(2))
    });
    assert!(nodes.succeed(2, &["queue", "info", "q", "--json"]).contains("\"depth\":5"));
    assert_ne!(nodes.status(2).expect("it runs").cluster_id, name);

    // A node of the old cluster exits.
    nodes.start(3);
    nodes.until_failed(3);
    nodes.lose_disk(3);
    for id in [1, 3] {
        nodes.start(id);
        let address = nodes.link(2, id).address;
        nodes.succeed(2, &["cluster", "add", &format!("{id}={address}")]);
    }
    nodes.until_members_are(&[1, 2, 3]);
}

#[test]
fn a_recovered_stream_does_not_reuse_the_offset_of_a_lost_event() {
    let mut nodes = Nodes::formed(3);
    nodes.until_members_are(&[1, 2, 3]);
    nodes.make_first_node_leader();
    nodes.succeed(1, &["queue", "create", "events", "--mode", "stream"]);
    nodes.succeed(1, &["group", "create", "billing", "-q", "events"]);
    nodes.succeed(1, &["publish", "events", "old"]);
    until_it_has_all(&nodes, 2);
    let name = nodes.status(2).expect("it runs").cluster_id;
    nodes.kill(2);
    nodes.succeed(1, &["publish", "events", "lost"]);
    for id in [1, 3] {
        nodes.kill(id);
        nodes.lose_disk(id);
    }

    let recovered = recover(&nodes, 2, Some(&name));
    assert!(recovered.status.success(), "{recovered:?}");
    nodes.start(2);
    nodes.leader();
    nodes.succeed(2, &["publish", "events", "new"]);

    // A reader that has handled the lost event resumes at offset 2.
    expect_events(&nodes, ["--from", "offset=2"], &["new"]);

    // The events come from the journal after a kill, and from the store after a stop.
    for end in [Nodes::kill, Nodes::stop] {
        end(&mut nodes, 2);
        nodes.start(2);
        expect_events(&nodes, ["--from", "offset=0"], &["old", "new"]);
    }

    nodes.start(1);
    let address = nodes.link(2, 1).address;
    nodes.succeed(2, &["cluster", "add", &format!("1={address}")]);
    nodes.until_members_are(&[1, 2]);
    nodes.make_first_node_leader();
    expect_events(&nodes, ["--from", "offset=2"], &["new"]);
    expect_events(&nodes, ["--group", "billing"], &["old", "new"]);
}

#[test]
fn recover_works_without_the_hard_state() {
    let mut nodes = Nodes::formed(3);
    publish(&nodes);
    nodes.until_members_are(&[1, 2, 3]);
    // Each node saves the membership asynchronously.
    nodes.until("node 2 has written down who votes", |nodes| {
        nodes.data(2).join("members.json").exists()
    });
    let name = nodes.status(2).expect("it runs").cluster_id;
    for id in [1, 2, 3] {
        nodes.kill(id);
    }

    std::fs::remove_file(nodes.data(2).join("cluster.json")).expect("it was a member");
    nodes.refuses_to_start(2, "`qwer-q cluster recover` recovers the remaining data");
    refused(&nodes, 2, None, &name);
    let recovered = recover(&nodes, 2, Some(&name));
    assert!(recovered.status.success(), "{recovered:?}");

    nodes.start(2);
    nodes.until("it leads alone", |nodes| {
        nodes.status(2).is_some_and(|status| status.leader == Some(2))
    });
    assert!(nodes.succeed(2, &["queue", "info", "q", "--json"]).contains("\"depth\":5"));
}

#[test]
fn old_nodes_exit_when_they_reach_the_recovered_node() {
    let mut nodes = Nodes::formed(3);
    publish(&nodes);
    nodes.until_members_are(&[1, 2, 3]);
    let name = nodes.status(2).expect("it runs").cluster_id;
    for id in [1, 2, 3] {
        nodes.kill(id);
    }

    assert!(recover(&nodes, 2, Some(&name)).status.success());
    nodes.start(2);
    nodes.until("it leads alone", |nodes| {
        nodes.status(2).is_some_and(|status| status.leader == Some(2))
    });

    // The old nodes return while the recovered one is unreachable, and elect a leader.
    nodes.isolate(2);
    nodes.start(1);
    nodes.start(3);
    nodes.leader_except(&[2]);
    nodes.heal_all();
    nodes.until_failed(1);
    nodes.until_failed(3);
    assert!(nodes.succeed(2, &["queue", "info", "q", "--json"]).contains("\"depth\":5"));
}

#[test]
fn a_node_recovered_by_mistake_exits_and_the_cluster_continues() {
    let mut nodes = Nodes::formed(3);
    publish(&nodes);
    let leader = nodes.leader();
    let name = nodes.status(1).expect("it runs").cluster_id;
    let mistaken = nodes.followers(leader)[0];
    nodes.stop(mistaken);
    assert!(recover(&nodes, mistaken, Some(&name)).status.success());
    nodes.start(mistaken);
    nodes.until_failed(mistaken);
    assert_eq!(nodes.leader(), leader);
    // It rejoins like any node that has lost its disk.
    nodes.lose_disk(mistaken);
    nodes.start(mistaken);
    nodes.until_members_are(&[1, 2, 3]);
}
