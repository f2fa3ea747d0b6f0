//! Nodes that lose files, and nodes that are far behind.

use std::fs;
use std::path::Path;

use bytes::Bytes;
use qwerq_proto::{Opcode, wire};

use crate::checker::Load;
use crate::support::child::Finish;
use crate::support::nodes::Nodes;
use crate::support::patience::until;
use crate::support::session::Session;

/// Publishes enough to purge the Raft log: a checkpoint is due at 64 MiB, and 160 MiB of the log
/// are kept. Returns the number of messages.
fn publish_much(nodes: &Nodes, leader: u64) -> u64 {
    const PAYLOAD_BYTES: usize = 512 << 10;
    const COUNT: u64 = 560;
    let mut session = None;
    for number in 0..COUNT {
        let mut payload = vec![0; PAYLOAD_BYTES];
        payload[..8].copy_from_slice(&number.to_be_bytes());
        let item = wire::PublishItem {
            payload: Bytes::from(payload),
            idempotency_key: number.to_string(),
            ..wire::PublishItem::default()
        };
        // A session times out after a few seconds, which a slow disk sometimes exceeds.
        until("the leader takes the next message", || {
            let mut open = session.take().or_else(|| Session::open(nodes.client(leader), &[]).ok());
            let taken =
                open.as_mut().is_some_and(|session| session.publish("bulk", item.clone()).is_ok());
            session = open.filter(|_| taken);
            taken
        });
    }
    COUNT
}

#[test]
fn a_node_that_is_far_behind_gets_a_snapshot() {
    let mut nodes = Nodes::formed(3);
    let leader = nodes.leader();
    let behind = nodes.followers(leader)[0];
    let create = ["schedule", "create", "tick", "-q", "ticks", "--every", "7d", "--body", "{}"];
    // The first use of a new format waits until every node has reported its format.
    nodes.until("the leader takes a schedule", |nodes| nodes.run(leader, &create).status.success());
    nodes.kill(behind);
    nodes.succeed(leader, &["schedule", "run", "tick", "-q", "ticks"]);
    let info = ["schedule", "info", "tick", "-q", "ticks", "--json"];
    let schedule = nodes.succeed(leader, &info);
    let count = publish_much(&nodes, leader);
    nodes.until("the log is purged", |nodes| {
        nodes.status(leader).is_some_and(|status| status.purged_index > 100)
    });
    nodes.start(behind);
    nodes.until("the node has caught up", |nodes| {
        let status = nodes.status(leader);
        let member =
            status.and_then(|status| status.members.into_iter().find(|member| member.id == behind));
        member.is_some_and(|member| member.lag == Some(0))
    });
    nodes.until("the snapshot is in its place", |nodes| {
        nodes.log(behind).contains("has replaced this node's files")
    });
    assert!(!nodes.log(behind).contains("DAMAGED"), "{}", nodes.log(behind));

    // Kill the old leader, and read from the node that got the snapshot.
    nodes.kill(leader);
    let next = nodes.leader();
    nodes.succeed(next, &["cluster", "status"]);
    if next != behind {
        nodes.succeed(next, &["cluster", "transfer", &behind.to_string()]);
    }

    assert_eq!(
        nodes.succeed(behind, &info),
        schedule,
        "the snapshot has the schedule and its last run"
    );

    let mut session = Session::open(nodes.client(behind), &[]).expect("it leads");
    let info: wire::QueueInfo = session
        .ask(
            Opcode::QueueInfo,
            &wire::QueueName { name: "bulk".to_owned() },
            Opcode::QueueInfoResponse,
        )
        .expect("it leads");
    assert_eq!(info.depth, count);

    let fetch = wire::Fetch { queue: "bulk".to_owned(), max: 3, ..wire::Fetch::default() };
    let fetched: wire::Fetched =
        session.ask(Opcode::Fetch, &fetch, Opcode::Fetched).expect("it leads");
    for (number, message) in (0u64..).zip(&fetched.messages) {
        assert_eq!(message.payload[..8], number.to_be_bytes());
    }
}

fn flip(path: &Path, offset: usize, bits: u8) {
    let mut bytes = fs::read(path).expect("a file");
    bytes[offset] ^= bits;
    fs::write(path, bytes).expect("a file");
}

/// Flips bits in an early batch. Later batches follow it, so this cannot be mistaken for a torn
/// write.
fn damage_journal(nodes: &Nodes, id: u64, bits: u8) {
    let journal = nodes.data(id).join("journal");
    let mut segments: Vec<_> = fs::read_dir(&journal)
        .expect("a journal")
        .map(|entry| entry.expect("an entry").path())
        .collect();
    segments.sort();
    // Damage a record, not the segment's headers.
    let segment = segments.iter().find(|path| {
        fs::read(path).is_ok_and(|bytes| {
            bytes.len() > 8_192 && bytes[4_200..8_192].iter().any(|byte| *byte != 0)
        })
    });
    flip(segment.expect("a segment with records"), 4_300, bits);
}

#[test]
fn a_node_with_a_damaged_journal_logs_it_and_recovers_from_its_peers() {
    let mut nodes = Nodes::formed(3);
    let load = Load::begin(nodes.clients());
    load.wait_for_acks(300);
    let leader = nodes.leader();
    let damaged = nodes.followers(leader)[0];

    // The node already logged this once when it joined.
    let caught_up = |nodes: &Nodes| {
        nodes
            .log(damaged)
            .matches("this node has everything that was committed, and may vote")
            .count()
    };
    let before = caught_up(&nodes);
    nodes.kill(damaged);
    damage_journal(&nodes, damaged, 0x55);
    load.wait_for_acks(50);
    nodes.start(damaged);
    load.nodes(nodes.clients());
    nodes.until("the node heals", |nodes| caught_up(nodes) > before);
    let log = nodes.log(damaged);
    assert!(log.contains("THIS NODE'S FILES ARE DAMAGED"), "{log}");
    assert!(log.contains("is corrupt at byte"), "{log}");

    // Without the old leader, a quorum needs the repaired node.
    nodes.kill(leader);
    load.nodes(nodes.clients());
    load.wait_for_acks(50);
    load.check();
}

#[test]
fn a_node_with_a_damaged_hard_state_refuses_to_start() {
    let mut nodes = Nodes::formed(3);
    let follower = nodes.followers(nodes.leader())[0];
    nodes.kill(follower);
    let hard_state = nodes.data(follower).join("cluster.json");
    flip(&hard_state, 20, 0x55);
    let output = std::process::Command::new(crate::support::broker::binary())
        .args([
            "serve",
            "--port",
            "0",
            "--metrics-port",
            "0",
            "--cluster-bind",
            "127.0.0.1:0",
            "--cluster-node-id",
        ])
        .arg(follower.to_string())
        .arg("--data-dir")
        .arg(nodes.data(follower))
        .finish();
    assert!(!output.status.success());

    let said = String::from_utf8_lossy(&output.stderr);
    assert!(
        said.contains("cluster.json is damaged") && said.contains("qwer-q cluster remove"),
        "{said}"
    );
}

#[test]
fn the_doctor_repairs_the_damaged_files_of_a_single_node_cluster() {
    const MESSAGES: usize = 200;
    let mut nodes = Nodes::new(1, 1);
    nodes.start_with(1, &["--cluster-bootstrap"]);
    let mut session = Session::open(nodes.client(nodes.leader()), &[]).expect("it leads");
    for number in 0..MESSAGES {
        let item = wire::PublishItem {
            payload: format!("message {number}").into(),
            ..wire::PublishItem::default()
        };
        session.publish("q", item).expect("it leads");
    }

    nodes.kill(1);
    // The doctor can correct a single flipped bit.
    damage_journal(&nodes, 1, 1);
    nodes.refuses_to_start(1, "no other node has a copy");
    assert!(nodes.log(1).contains("`qwer-q doctor --data-dir"), "{}", nodes.log(1));

    let repair = || {
        std::process::Command::new(crate::support::broker::binary())
            .args(["doctor", "--repair", "--data-dir"])
            .arg(nodes.data(1))
            .finish()
    };
    let repaired = repair();
    assert!(repaired.status.success(), "{repaired:?}");

    let again = repair();
    assert!(
        again.status.success()
            && String::from_utf8_lossy(&again.stdout).contains("Nothing is damaged"),
        "{again:?}"
    );

    nodes.start(1);
    nodes.until("it leads again", |nodes| {
        nodes.status(1).is_some_and(|status| status.leader == Some(1))
    });
    assert!(
        nodes
            .succeed(1, &["queue", "info", "q", "--json"])
            .contains(&format!("\"depth\":{MESSAGES}"))
    );

    // The repaired node accepts publishes.
    let mut session = Session::open(nodes.client(1), &[]).expect("it leads");
    session.publish("q", wire::PublishItem::default()).expect("it leads");
}
