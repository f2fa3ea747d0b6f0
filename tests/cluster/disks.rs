//! Nodes with little free disk space.

use qwerq_proto::{ErrorCode, Opcode, wire};

use crate::support::disk::SmallDisk;
use crate::support::nodes::Nodes;
use crate::support::session::{Ended, Session};

/// Free space below a small disk's reserve, so that publishes are refused even after the node
/// deletes its spare segment.
const LEFT: u64 = 24 << 20;

/// Forms a three-node cluster led by node 1, with the nodes in `small` on small disks. Returns
/// `None` if this user may not mount them.
fn formed(small: &[u64]) -> Option<Nodes> {
    formed_on(small, SmallDisk::mount)
}

fn formed_on(small: &[u64], mount: fn() -> Option<SmallDisk>) -> Option<Nodes> {
    let mut nodes = Nodes::new(3, 3);
    for id in small {
        nodes.place(*id, mount()?);
    }
    nodes.start(2);
    nodes.start(3);
    nodes.start_with(1, &["--cluster-bootstrap"]);
    nodes.until_members_are(&[1, 2, 3]);
    nodes.make_first_node_leader();
    Some(nodes)
}

fn publish(nodes: &Nodes, id: u64) -> Result<wire::PublishResult, Ended> {
    let item = wire::PublishItem { payload: "a message".into(), ..wire::PublishItem::default() };
    Session::open(nodes.client(id), &[])?.publish("q", item)
}

#[test]
fn a_leader_with_low_disk_space_transfers_leadership() {
    let Some(nodes) = formed(&[1]) else { return };
    publish(&nodes, 1).expect("it leads and has room");
    nodes.disk(1).fill_leaving(LEFT);
    nodes.until("another node leads", |nodes| {
        nodes.status_anywhere().is_some_and(|status| status.leader != Some(1))
    });
    let leader = nodes.leader();
    // A new leader refuses publishes until a node with free space has answered it.
    nodes.until("the new leader takes a publish", |nodes| publish(nodes, leader).is_ok());
    nodes.until("the lead is not given back", |nodes| {
        let refused = nodes.run(leader, &["cluster", "transfer", "1"]);
        String::from_utf8_lossy(&refused.stderr).contains("the disk of node 1 is almost full")
    });
}

#[test]
fn publishes_are_refused_while_a_majority_is_out_of_disk_space() {
    let Some(nodes) = formed(&[2, 3]) else { return };
    publish(&nodes, 1).expect("it leads, and all have room");
    for id in [2, 3] {
        nodes.disk(id).fill_leaving(LEFT);
    }

    nodes.until(
        "the leader refuses what the others have no room for",
        |nodes| matches!(publish(nodes, 1), Err(Ended::Error(error)) if error.known_code() == Some(ErrorCode::StorageFull)),
    );
    // Fetches and acks still work, because they free space.
    let mut session = Session::open(nodes.client(1), &[]).expect("it leads");
    let fetch = wire::Fetch { queue: "q".to_owned(), max: 1, ..wire::Fetch::default() };
    let fetched: wire::Fetched =
        session.ask(Opcode::Fetch, &fetch, Opcode::Fetched).expect("it delivers");
    let lease_ids = fetched.messages.iter().map(|message| message.lease_id.clone()).collect();
    let ack = wire::Settle { lease_ids, confirm: true, ..wire::Settle::default() };
    let settled: wire::Settled =
        session.ask(Opcode::Ack, &ack, Opcode::Settled).expect("it takes acks");
    assert_eq!((fetched.messages.len(), settled.refused.len()), (1, 0));
    for id in [2, 3] {
        nodes.disk(id).empty();
    }
    nodes.until("there is room again", |nodes| publish(nodes, 1).is_ok());
}

mod slow {
    use super::*;

    #[test]
    fn the_history_of_a_stream_gives_way_on_every_node_and_no_publish_is_refused() {
        let Some(nodes) = formed_on(&[1, 2, 3], || SmallDisk::of_size(512 << 20)) else { return };
        let create = ["queue", "create", "log", "--mode", "stream", "--max-age", "30d"];
        nodes.until("the cluster has passed its gate", |nodes| {
            nodes.run(1, &[&create[..], &["--max-bytes", "auto"]].concat()).status.success()
        });

        let mut session = Session::open(nodes.client(1), &[]).expect("it leads");
        let item =
            wire::PublishItem { payload: vec![b'.'; 512 << 10].into(), ..Default::default() };
        for (queue, mebibytes) in [("log", 700), ("jobs", 100)] {
            for _ in 0..2 * mebibytes {
                session.publish(queue, item.clone()).expect("the history makes room");
            }
        }
        let status = String::from_utf8_lossy(&nodes.run(1, &["status"]).stdout).into_owned();
        assert!(status.contains("shortened the history of log"), "{status}");
        nodes.until("all nodes have caught up", |nodes| {
            let status = nodes.status_anywhere();
            status.is_some_and(|it| it.members.iter().all(|member| member.lag.unwrap_or(0) == 0))
        });
    }
}

mod release {
    use super::*;

    #[test]
    fn a_follower_without_space_for_a_snapshot_is_reported_and_catches_up_after_a_purge() {
        let Some(mut nodes) = formed(&[3]) else { return };
        let mut session = Session::open(nodes.client(1), &[]).expect("it leads");
        let mut publish_mib = |queue: &str, mib: usize| {
            let item = wire::PublishItem {
                payload: vec![b'.'; 512 << 10].into(),
                ..wire::PublishItem::default()
            };
            for _ in 0..2 * mib {
                session.publish(queue, item.clone()).expect("a majority has room");
            }
        };
        let has_caught_up = |nodes: &Nodes| {
            nodes.status_anywhere().is_some_and(|status| {
                status.members.iter().any(|member| member.id == 3 && member.lag == Some(0))
            })
        };
        let succeeds =
            |nodes: &Nodes, args: &[&str]| assert!(nodes.run(1, args).status.success(), "{args:?}");
        publish_mib("stays", 95);
        nodes.until("node 3 has the backlog", has_caught_up);
        nodes.kill(3);
        publish_mib("goes", 200);

        // A backup begins with a checkpoint, after which the leader shortens its log.
        succeeds(&nodes, &["backup", "--to", "/dev/null"]);
        nodes.start(3);
        nodes.until("the leader names the room", |nodes| {
            String::from_utf8_lossy(&nodes.run(1, &["status"]).stdout).contains("cannot catch up")
        });
        succeeds(&nodes, &["queue", "purge", "goes", "--yes"]);
        succeeds(&nodes, &["backup", "--to", "/dev/null"]);
        nodes.until("node 3 has caught up", has_caught_up);
    }
}
