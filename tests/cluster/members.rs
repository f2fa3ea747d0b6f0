//! Adding, removing and stopping nodes.

use qwerq_proto::{Opcode, wire};

use crate::checker::Load;
use crate::support::child::Finish;
use crate::support::nodes::Nodes;
use crate::support::patience::TimeoutReader;
use crate::support::session::Session;

#[test]
fn a_standalone_broker_keeps_its_data_when_it_grows_to_three_nodes() {
    let mut nodes = Nodes::new(3, 3);
    let data = nodes.data(1);
    {
        let flags =
            ["--data-dir", data.to_str().expect("text"), "--port", "0", "--metrics-port", "0"];
        let mut alone = std::process::Command::new(crate::support::broker::binary());
        let mut alone = alone
            .arg("serve")
            .args(flags)
            .stdout(std::process::Stdio::piped())
            .spawn()
            .expect("the binary starts");
        let mut line = String::new();
        let stdout = TimeoutReader::new("the broker is ready", alone.stdout.take().expect("piped"));
        std::io::BufRead::read_line(&mut std::io::BufReader::new(stdout), &mut line).expect("text");
        let address = line
            .split_once("broker ")
            .and_then(|(_, rest)| rest.split(',').next())
            .expect("an address");
        let mut session =
            Session::open(address.parse().expect("an address"), &[]).expect("it serves");
        for number in 0..500 {
            let item = wire::PublishItem {
                payload: format!("old {number}").into(),
                ..wire::PublishItem::default()
            };
            session.publish("old", item).expect("it serves");
        }
        alone.kill().expect("it runs");
        alone.wait().expect("it was ours");
    }
    nodes.start(2);
    nodes.start(3);
    nodes.start_with(1, &["--cluster-bootstrap"]);
    nodes.until_members_are(&[1, 2, 3]);
    let first = nodes.leader();
    nodes.kill(first);
    let next = nodes.leader();
    let mut session = Session::open(nodes.client(next), &[]).expect("it leads");
    let info: wire::QueueInfo = session
        .ask(
            Opcode::QueueInfo,
            &wire::QueueName { name: "old".to_owned() },
            Opcode::QueueInfoResponse,
        )
        .expect("it leads");
    assert_eq!(info.depth, 500);

    let fetch = wire::Fetch { queue: "old".to_owned(), max: 500, ..wire::Fetch::default() };
    let fetched: wire::Fetched =
        session.ask(Opcode::Fetch, &fetch, Opcode::Fetched).expect("it leads");
    assert!(!fetched.messages.is_empty());
    for (number, message) in fetched.messages.iter().enumerate() {
        assert_eq!(message.payload, format!("old {number}"));
    }
}

#[test]
fn a_dead_node_is_replaced_under_load() {
    let mut nodes = Nodes::new(4, 3);
    nodes.start(2);
    nodes.start(3);
    nodes.start_with(1, &["--cluster-bootstrap"]);
    nodes.until_members_are(&[1, 2, 3]);
    let load = Load::begin(nodes.clients());
    load.wait_for_acks(100);
    let dead = nodes.followers(nodes.leader())[0];
    nodes.kill(dead);
    load.wait_for_acks(50);
    let leader = nodes.leader();

    // The dead node is still a member, so `add` reports that it does not answer.
    let address = nodes.link(leader, dead).address;
    nodes.until("adding the dead node is refused", |nodes| {
        let added = nodes.run(leader, &["cluster", "add", &format!("{dead}={address}")]);
        String::from_utf8_lossy(&added.stderr).contains("is a member already and does not answer")
    });

    // A transfer to it is refused, and the leader stays.
    let handed = nodes.run(leader, &["cluster", "transfer", &dead.to_string()]);
    assert!(
        String::from_utf8_lossy(&handed.stderr).contains("does not answer, so it cannot lead"),
        "{handed:?}"
    );
    assert!(
        !nodes.log(leader).contains("this node is transferring leadership"),
        "{}",
        nodes.log(leader)
    );

    nodes.succeed(leader, &["cluster", "remove", &dead.to_string(), "--yes"]);
    nodes.start(4);
    let address = nodes.link(leader, 4).address;
    nodes.succeed(leader, &["cluster", "add", &format!("4={address}")]);
    let mut expected: Vec<u64> = [1, 2, 3, 4].into_iter().filter(|id| *id != dead).collect();
    expected.sort_unstable();
    nodes.until_members_are(&expected);
    load.nodes(nodes.clients());
    load.wait_for_acks(50);

    // Without the old leader, a quorum needs the new node, so it must have all the data.
    nodes.kill(leader);
    load.nodes(nodes.clients());
    load.wait_for_acks(50);
    load.check();
}

#[test]
fn removing_a_live_node_is_refused_while_a_dead_one_is_a_member() {
    let mut nodes = Nodes::formed(3);
    let leader = nodes.leader();
    let dead = nodes.followers(leader)[0];
    let alive = nodes.followers(leader)[1];
    nodes.kill(dead);
    let refused = nodes.run(leader, &["cluster", "remove", &alive.to_string(), "--yes"]);
    let said = String::from_utf8_lossy(&refused.stderr).into_owned();
    assert!(
        !refused.status.success() && said.contains(&format!("`qwer-q cluster remove {dead}`")),
        "{said}"
    );

    let load = Load::begin(nodes.clients());
    load.wait_for_acks(50);
    nodes.succeed(leader, &["cluster", "remove", &dead.to_string(), "--yes"]);
    load.wait_for_acks(50);
    load.check();
}

#[test]
fn a_removed_node_is_not_ready() {
    let nodes = Nodes::formed(3);
    let leader = nodes.leader();
    let removed = nodes.followers(leader)[0];
    let health = |nodes: &Nodes| {
        nodes.run(removed, &["health", "--address", &nodes.http(removed).to_string()])
    };
    nodes.until("the follower is ready", |nodes| health(nodes).status.success());
    nodes.succeed(leader, &["cluster", "remove", &removed.to_string(), "--yes"]);
    nodes.until("the removed node is not ready", |nodes| {
        String::from_utf8_lossy(&health(nodes).stderr).contains("no leader")
    });
}

#[test]
fn a_node_that_has_moved_is_found_although_it_does_not_reach_the_leader() {
    let mut nodes = Nodes::formed(3);
    nodes.make_first_node_leader();
    nodes.kill(3);
    // Node 3 is reachable only at its new address, and reaches only node 2.
    nodes.advertise(3, nodes.link(2, 3).address);
    nodes.link(1, 3).cut();
    nodes.link(3, 1).cut();
    nodes.start(3);
    nodes.until("the leader finds it", |nodes| nodes.log(1).contains("a node has moved"));
    nodes.until_members_are(&[1, 2, 3]);
}

#[test]
fn leadership_is_handed_over_without_a_loss() {
    let nodes = Nodes::formed(3);
    let load = Load::begin(nodes.clients());
    for _ in 0..2 {
        load.wait_for_acks(100);
        let leader = nodes.leader();
        let next = nodes.followers(leader)[0];
        nodes.succeed(leader, &["cluster", "transfer", &next.to_string()]);
        assert_eq!(nodes.leader(), next);
    }
    load.wait_for_acks(100);
    load.check();
}

#[test]
fn a_leader_transfers_leadership_before_a_graceful_shutdown() {
    let mut nodes = Nodes::formed(3);
    let load = Load::begin(nodes.clients());
    load.wait_for_acks(100);
    let leader = nodes.leader();
    nodes.stop(leader);
    load.nodes(nodes.clients());
    load.wait_for_acks(100);
    let told = nodes
        .followers(leader)
        .into_iter()
        .filter(|id| nodes.log(*id).contains("the leader is transferring leadership to this node"))
        .count();
    let log = nodes.log(leader);
    assert_eq!(told, 1, "{log}");
    let (_, since_handover) = log.rsplit_once("hands over its leadership").expect(&log);
    assert!(!since_handover.contains("does not lead any more"), "{log}");

    nodes.start(leader);
    load.nodes(nodes.clients());
    load.wait_for_acks(50);
    load.check();
}

#[test]
fn a_stopping_leader_skips_a_dead_node_as_its_successor() {
    let mut nodes = Nodes::formed(3);
    let leader = nodes.leader();
    // Among equally up-to-date followers, the one with the lower ID is tried first.
    let dead = nodes.followers(leader)[0];
    let next = nodes.followers(leader)[1];
    nodes.kill(dead);
    nodes.stop(leader);
    assert!(
        nodes.log(next).contains("the leader is transferring leadership to this node"),
        "{}",
        nodes.log(leader)
    );
}

#[test]
fn a_new_leader_shows_a_dead_node_as_not_answering() {
    let mut nodes = Nodes::formed(3);
    let before = nodes.leader();
    nodes.kill(before);
    let leader = nodes.leader();
    nodes.until("the dead node is silent", |nodes| {
        let shown = nodes.succeed(leader, &["cluster", "status"]);
        let row = shown.lines().find(|line| line.trim_start().starts_with(&before.to_string()));
        row.is_some_and(|row| row.ends_with("no answer"))
    });
}

#[test]
fn a_single_node_cluster_survives_a_kill() {
    let mut nodes = Nodes::new(1, 1);
    nodes.start_with(1, &["--cluster-bootstrap"]);
    let load = Load::begin(nodes.clients());
    load.wait_for_acks(100);
    nodes.kill(1);
    nodes.start(1);
    load.nodes(nodes.clients());
    load.wait_for_acks(100);
    load.check();
}

#[test]
fn a_data_directory_refuses_another_node_id_or_standalone_mode() {
    let mut nodes = Nodes::new(1, 1);
    nodes.start_with(1, &["--cluster-bootstrap"]);
    nodes.leader();
    nodes.kill(1);
    let data = nodes.data(1);
    let refusal = |flags: &[&str]| {
        let output = std::process::Command::new(crate::support::broker::binary())
            .args([
                "serve",
                "--port",
                "0",
                "--metrics-port",
                "0",
                "--data-dir",
                data.to_str().expect("text"),
            ])
            .args(flags)
            .finish();
        assert!(!output.status.success());
        String::from_utf8_lossy(&output.stderr).into_owned()
    };
    let alone = refusal(&[]);
    assert!(alone.contains("--cluster flags"), "{alone}");
    let other = refusal(&["--cluster-node-id", "2", "--cluster-bind", "127.0.0.1:0"]);
    assert!(other.contains("--cluster-node-id 1"), "{other}");
}
