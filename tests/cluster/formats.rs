//! New storage formats in a cluster. The first use requires every member to support the format, and
//! afterwards older nodes cannot join.

use std::io::{Read, Write};
use std::net::TcpListener;

use crate::support::broker::Broker;
use crate::support::cli::{contains_all, stderr};
use crate::support::groups;
use crate::support::lanes::{self, item};
use crate::support::nodes::Nodes;
use crate::support::patience::until;
use crate::support::session::{Ended, Session};

/// Publishes a message with a lane. Returns the error message if the leader refuses it as
/// unsupported.
fn refusal_of_a_lane(nodes: &Nodes) -> Option<String> {
    let mut refusal = None;
    until("a leader answers", || {
        match Session::open(nodes.client(nodes.leader()), &[])
            .and_then(|mut session| session.publish("q", item("acme", 9)))
        {
            Err(Ended::Error(error)) if error.name == "unsupported" => {
                refusal = Some(error.message)
            }
            answer => return answer.is_ok(),
        }
        true
    });
    refusal
}

fn saved_members(nodes: &Nodes, id: u64) -> Option<serde_json::Value> {
    serde_json::from_slice(&std::fs::read(nodes.data(id).join("members.json")).ok()?).ok()
}

/// Restarts two of three nodes as after an upgrade from 0.1.1, which saved no formats. They then do
/// not know the third node's format.
pub(crate) fn restart_without_the_third(nodes: &mut Nodes) {
    (1..=3).for_each(|id| nodes.kill(id));
    for id in 1..=2 {
        if let Some(mut members) = saved_members(nodes, id) {
            members.as_object_mut().expect("an object").remove("formats");
            let path = nodes.data(id).join("members.json");
            std::fs::write(path, members.to_string()).expect("it is writable");
        }
        nodes.start(id);
    }
}

#[test]
fn a_majority_remembers_the_format_of_a_member_that_is_down() {
    let mut nodes = Nodes::formed(3);
    until("every node has saved the formats of both others", || {
        let saved = |id| Some(saved_members(&nodes, id)?["formats"].as_object()?.len());
        (1..=3).all(|id| saved(id) == Some(2))
    });
    (1..=3).for_each(|id| nodes.kill(id));
    (1..=2).for_each(|id| nodes.start(id));
    assert_eq!(refusal_of_a_lane(&nodes), None);
}

#[test]
fn only_the_first_use_of_a_format_waits_for_every_member() {
    let mut nodes = Nodes::formed(3);
    restart_without_the_third(&mut nodes);
    contains_all(
        &refusal_of_a_lane(&nodes).expect("it is refused"),
        &["node 3 has not yet reported", "start that node"],
    );
    nodes.start(3);
    until("the leader has heard from node 3", || refusal_of_a_lane(&nodes).is_none());
    restart_without_the_third(&mut nodes);
    assert_eq!(refusal_of_a_lane(&nodes), None);
}

#[test]
fn an_older_node_cannot_join_after_a_new_format_is_used() {
    let mut nodes = Nodes::new(1, 1);
    nodes.start_with(1, &["--cluster-bootstrap"]);
    assert_eq!(refusal_of_a_lane(&nodes), None);
    // A fake node that answers HELLO as commit ab5d279 does.
    let older = TcpListener::bind("127.0.0.1:0").expect("a free port");
    let address = older.local_addr().expect("it is bound");
    std::thread::spawn(move || {
        let welcome = br#"{"node_id":2,"cluster":null,"address":{"raft":"a","client":"b","http":"c"},"format":2}"#;
        let frame =
            [&u32::try_from(welcome.len()).expect("it is short").to_le_bytes()[..], &[2], welcome]
                .concat();
        for mut leader in older.incoming().flatten() {
            // The leader closes the connection after it has read the reply or timed out.
            let _ = leader.write_all(&frame).and_then(|()| leader.read_to_end(&mut Vec::new()));
        }
    });
    until("the node is refused for its version", || {
        let said = stderr(&nodes.run(1, &["cluster", "add", &format!("2={address}")]));
        said.contains("node 2 runs an older version")
            && said.contains("(format 4); update that node")
    });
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
fn declared_groups_and_group_tokens_require_the_format_of_every_member() {
    let mut nodes = Nodes::protected(3, 3);
    nodes.form();
    restart_without_the_third(&mut nodes);
    for command in [
        ["queue", "create", "orders", "--groups", "declared"],
        ["token", "create", "mailer", "--consume", "orders:mailer"],
    ] {
        until("the leader refuses it", || {
            stderr(&nodes.run(1, &command)).contains("node 3 has not yet reported")
        });
    }
}

#[test]
fn a_named_dead_letter_queue_requires_the_format_of_every_member() {
    let mut nodes = Nodes::protected(3, 3);
    nodes.form();
    until("the leader creates it", || {
        nodes.run(1, &["queue", "create", "failed"]).status.success()
    });
    restart_without_the_third(&mut nodes);
    let command = ["queue", "create", "orders", "--dead-letter-queue", "failed"];
    until("the leader refuses it", || {
        stderr(&nodes.run(1, &command)).contains("node 3 has not yet reported")
    });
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
            &stderr(&nodes.run(2, &["consume", queue, "-g", "billing", "--auth-token", secret])),
            &[said],
        );
    }
}
