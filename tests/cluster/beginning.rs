//! Bootstrapping a cluster, and never creating a second one.

use qwerq_proto::wire;

use crate::support::broker::Broker;
use crate::support::cli::{contains_all, run_ok, stderr, stdout};
use crate::support::http::{Answer, ask};
use crate::support::nodes::Nodes;
use crate::support::session::Session;

/// Publishes `count` messages to the queue `q` on a node.
fn publish(nodes: &Nodes, id: u64, count: u64) {
    let mut session = Session::open(nodes.client(id), &[]).expect("it leads");
    for number in 0..count {
        let item = wire::PublishItem {
            payload: format!("message {number}").into(),
            ..wire::PublishItem::default()
        };
        session.publish("q", item).expect("it leads");
    }
}

/// Returns the body of /readyz.
fn readiness(nodes: &Nodes, id: u64) -> String {
    String::from_utf8_lossy(&ask(nodes.http(id), "GET", "/readyz", &[], b"").body).into_owned()
}

fn publish_by_rest(nodes: &Nodes, id: u64) -> Answer {
    let json = [("content-type", "application/json")];
    ask(nodes.http(id), "POST", "/api/v1/queues/q/messages", &json, br#"{"payload_text": "a"}"#)
}

/// Lets node 1, which gets `flags`, create a cluster of three that nobody joins. Its peers have data
/// of their own, so they answer its probe, and exit once the cluster exists. Their disks are then
/// emptied.
fn without_peers(flags: &[&str]) -> Nodes {
    let mut nodes = Nodes::new(3, 3);
    for id in [2, 3] {
        let mut single = Broker::start_via(Vec::new(), nodes.data(id));
        run_ok(&single, &["publish", "own", "a"]);
        single.terminate();
        nodes.start_with(id, &["--cluster-bootstrap"]);
    }
    nodes.start_with(1, &[&["--cluster-bootstrap"], flags].concat());
    for id in [2, 3] {
        nodes.until_failed(id);
        nodes.lose_disk(id);
    }
    nodes.until("node 1 leads", |nodes| nodes.status_anywhere().is_some());
    nodes
}

#[test]
fn a_new_cluster_confirms_nothing_before_a_majority_votes() {
    let mut nodes = without_peers(&[]);
    let reason = "waiting until a majority votes; node 2 and node 3 cannot vote yet";
    for path in ["/readyz", "/readyz?leader=true"] {
        let answer = nodes.get(1, path);
        assert_eq!(answer.status, 503);
        contains_all(answer.text(), &[reason]);
    }
    let refusal = Session::open(nodes.client(1), &[]).err().expect("it serves nobody");
    contains_all(&format!("{refusal:?}"), &["not-leader", "serves no clients yet", reason]);
    let answer = publish_by_rest(&nodes, 1);
    assert_eq!(answer.status, 503);
    contains_all(answer.text(), &[reason]);
    for command in [["cluster", "status"], ["status", "--check"]] {
        let output = nodes.run(1, &command);
        assert!(!output.status.success(), "{output:?}");
        contains_all(&(stdout(&output) + &stderr(&output)), &[reason]);
    }

    // Node 2 comes first in the list, and stays away.
    nodes.start(3);
    nodes.until("a publish is confirmed", |nodes| publish_by_rest(nodes, 1).status == 200);
    assert_eq!(nodes.voters(1), [1, 3]);
    assert_eq!(nodes.get(1, "/readyz").status, 200);
}

#[test]
fn a_new_cluster_serves_once_its_lost_peers_are_taken_off_the_list() {
    let mut nodes = without_peers(&[]);
    nodes.kill(1);
    nodes.start_with(1, &["--cluster-bootstrap"]);
    nodes.until("it waits again", |nodes| readiness(nodes, 1).contains("cannot vote yet"));

    nodes.kill(1);
    nodes.bootstrap_alone(1);
    publish(&nodes, nodes.leader(), 1);
}

#[test]
fn the_first_node_applies_its_file_once_a_majority_votes() {
    let folder = tempfile::tempdir().expect("a temporary directory");
    let file = folder.path().join("qwerq.toml").display().to_string();
    std::fs::write(&file, "[[queue]]\nname = 'declared'\n").expect("it is writable");
    let mut nodes = without_peers(&["--apply", &file]);
    assert_eq!(nodes.get(1, "/readyz").status, 503);

    nodes.start_with(2, &["--apply", &file]);
    nodes.until("both are ready", |nodes| {
        [1, 2].iter().all(|id| nodes.get(*id, "/readyz").status == 200)
    });
    nodes.succeed(nodes.leader(), &["queue", "info", "declared"]);
}

#[test]
fn bootstrap_waits_until_all_nodes_have_answered() {
    let mut nodes = Nodes::new(3, 3);
    nodes.start_with(1, &["--cluster-bootstrap"]);
    nodes.start(2);
    nodes.until("node 1 waits for node 3 alone", |nodes| {
        let said = readiness(nodes, 1);
        said.contains("waiting for node 3 at ") && !said.contains("node 2")
    });
    assert_eq!(nodes.status(1).expect("it speaks of the cluster").cluster_id, "");

    // The reason must be reported whichever node answers first.
    let both = format!("{},{}", nodes.client(2), nodes.client(1));
    let status = nodes.run(1, &["cluster", "status", "-b", &both]);
    assert!(
        String::from_utf8_lossy(&status.stderr).contains("waiting for node 3 at "),
        "{status:?}"
    );
    assert!(Session::open(nodes.client(1), &[]).is_err(), "it serves nobody");
    nodes.start(3);
    nodes.until_members_are(&[1, 2, 3]);
}

#[test]
fn only_the_first_of_several_bootstrap_nodes_creates_the_cluster() {
    let mut nodes = Nodes::new(3, 3);
    for id in [3, 2, 1] {
        nodes.start_with(id, &["--cluster-bootstrap"]);
    }
    nodes.until_members_are(&[1, 2, 3]);
    assert!(nodes.log(1).contains("bootstrapping a new cluster on this node"));
    for id in [2, 3] {
        assert!(
            !nodes.log(id).contains("bootstrapping a new cluster on this node"),
            "{}",
            nodes.log(id)
        );
    }
}

#[test]
fn a_later_leader_adds_the_remaining_initial_peers() {
    let mut nodes = Nodes::new(3, 3);
    nodes.start(2);
    nodes.start(3);
    nodes.start_with(1, &["--cluster-bootstrap"]);
    nodes.until("the cluster begins", |nodes| {
        nodes.log(1).contains("bootstrapping a new cluster on this node")
    });
    nodes.kill(3);
    nodes.until("node 2 votes", |nodes| nodes.voters(1).contains(&2));
    nodes.until("node 2 leads", |nodes| {
        nodes.run(1, &["cluster", "transfer", "2"]).status.success()
    });
    nodes.start(3);
    nodes.until_members_are(&[1, 2, 3]);
}

#[test]
fn the_first_node_can_add_members_after_its_address_changes() {
    let mut nodes = Nodes::new(3, 1);
    nodes.bootstrap_alone(1);
    publish(&nodes, nodes.leader(), 5);
    nodes.kill(1);
    // Its old advertised address was unreachable.
    nodes.advertise(1, nodes.link(2, 1).address);
    nodes.bootstrap_alone(1);
    nodes.leader();
    for id in [2, 3] {
        nodes.start_alone(id);
        let address = nodes.link(1, id).address;
        nodes.succeed(1, &["cluster", "add", &format!("{id}={address}")]);
    }
    nodes.until_members_are(&[1, 2, 3]);
}

#[test]
fn a_bootstrap_node_with_an_empty_disk_rejoins_the_existing_cluster() {
    let mut nodes = Nodes::formed(3);
    publish(&nodes, nodes.leader(), 5);
    nodes.kill(1);
    nodes.lose_disk(1);
    nodes.start_with(1, &["--cluster-bootstrap"]);
    nodes.until_members_are(&[1, 2, 3]);
    nodes.until("node 1 has everything", |nodes| {
        nodes.status(1).is_some_and(|status| !status.healing)
    });
    nodes.succeed(nodes.leader(), &["cluster", "status"]);
    if nodes.leader() != 1 {
        nodes.succeed(nodes.leader(), &["cluster", "transfer", "1"]);
    }
    assert!(nodes.succeed(1, &["queue", "info", "q", "--json"]).contains("\"depth\":5"));
}

#[test]
fn a_bootstrap_node_without_its_hard_state_refuses_to_start() {
    let mut nodes = Nodes::formed(3);
    nodes.kill(1);
    std::fs::remove_file(nodes.data(1).join("cluster.json")).expect("it was a member");
    nodes.expect_bootstrap_failure(1);
    assert!(nodes.log(1).contains("but not the file cluster.json"), "{}", nodes.log(1));
}

#[test]
fn a_member_that_bootstraps_a_second_cluster_exits() {
    let mut nodes = Nodes::formed(3);
    publish(&nodes, nodes.leader(), 5);
    nodes.kill(1);
    let leader = nodes.leader();
    nodes.lose_disk(1);
    nodes.bootstrap_alone(1);
    nodes.until_failed(1);
    assert_eq!(nodes.leader(), leader, "whoever has a majority goes on");
    // The refusal persists across restarts.
    nodes.expect_bootstrap_failure(1);
    assert!(nodes.log(1).contains("move it away"), "{}", nodes.log(1));
    nodes.lose_disk(1);
    nodes.start(1);
    nodes.until_members_are(&[1, 2, 3]);
}

#[test]
fn repeated_commands_do_not_keep_peers_from_joining() {
    let mut nodes = Nodes::new(2, 2);
    nodes.start_with(1, &["--cluster-bootstrap"]);
    nodes.start(2);

    // The command is refused until node 2 votes. Like a setup script, this retries it more often
    // than the leader looks for peers to add.
    nodes.until("node 2 accepts the leadership", |nodes| {
        nodes.run(1, &["cluster", "transfer", "2"]).status.success()
    });

    assert_eq!(nodes.voters(2), [1, 2]);
}
