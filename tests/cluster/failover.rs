//! Failover after the leader is killed or paused.

use qwerq_proto::{ErrorCode, Opcode, wire};

use crate::checker::Load;
use crate::support::nodes::Nodes;
use crate::support::session::{Ended, Session};

fn payload(text: &str) -> wire::PublishItem {
    wire::PublishItem {
        payload: bytes::Bytes::copy_from_slice(text.as_bytes()),
        ..wire::PublishItem::default()
    }
}

#[test]
fn a_follower_sends_clients_to_the_leader() {
    let nodes = Nodes::formed(3);
    let leader = nodes.leader();
    for follower in nodes.followers(leader) {
        nodes.until("the follower knows the leader", |nodes| {
            nodes.status(follower).is_some_and(|status| status.leader == Some(leader))
        });
        let Err(Ended::Error(error)) = Session::open(nodes.client(follower), &[]) else {
            panic!("a follower serves nobody")
        };
        assert_eq!(error.known_code(), Some(ErrorCode::NotLeader));
        assert_eq!(error.details["leader"], nodes.client(leader).to_string());
        assert_eq!(error.details["leader_http"], nodes.http(leader).to_string());
    }
}

#[test]
fn acknowledged_messages_survive_a_killed_leader() {
    let mut nodes = Nodes::formed(3);
    let load = Load::begin(nodes.clients());
    for _ in 0..3 {
        load.wait_for_acks(200);
        let leader = nodes.leader();
        nodes.kill(leader);
        load.nodes(nodes.clients());
        load.wait_for_acks(100);
        nodes.start(leader);
        load.nodes(nodes.clients());
    }
    load.wait_for_acks(100);
    let gap = load.check();
    println!("the longest gap between two acknowledgements was {gap:?}");
}

#[test]
fn nodes_with_different_election_timeouts_fail_over_without_loss() {
    let mut nodes = Nodes::formed(3);
    let short = nodes.followers(nodes.leader())[0];
    nodes.kill(short);
    nodes.start_with(short, &["--cluster-election-timeout", "200ms"]);
    let load = Load::begin(nodes.clients());
    nodes.until("the node with the short timeout leads", |nodes| {
        // The leader refuses while that node lags.
        nodes.run_anywhere(&["cluster", "transfer", &short.to_string()]);
        nodes.leader() == short
    });
    load.wait_for_acks(100);

    nodes.kill(short);
    load.nodes(nodes.clients());
    load.wait_for_acks(100);
    load.check();
}

#[test]
fn killing_all_nodes_at_once_loses_nothing() {
    let mut nodes = Nodes::formed(3);
    let load = Load::begin(nodes.clients());
    for _ in 0..2 {
        load.wait_for_acks(200);
        (1..=3).for_each(|id| nodes.kill(id));
        (1..=3).for_each(|id| nodes.start(id));
        load.nodes(nodes.clients());
    }
    load.wait_for_acks(100);
    load.check();
}

#[test]
fn five_nodes_tolerate_two_failures() {
    let mut nodes = Nodes::formed(5);
    let load = Load::begin(nodes.clients());
    load.wait_for_acks(100);
    for _ in 0..2 {
        let leader = nodes.leader();
        nodes.kill(leader);
        load.nodes(nodes.clients());
        load.wait_for_acks(100);
    }
    load.check();
}

#[test]
fn a_deposed_leader_acknowledges_no_publish_after_it_resumes() {
    let nodes = Nodes::formed(3);
    let leader = nodes.leader();
    let mut stale = Session::open(nodes.client(leader), &[]).expect("it leads");
    stale.publish("orders", payload("before")).expect("it leads");
    nodes.pause(leader);
    let next = nodes.leader_except(&[leader]);
    let mut session = Session::open(nodes.client(next), &[]).expect("it leads");
    session.publish("orders", payload("meanwhile")).expect("it leads");
    nodes.resume(leader);

    // This publish must fail whether or not the node has learned of the new leader yet.
    match stale.publish("orders", payload("stale")) {
        Err(Ended::Error(error)) => {
            assert_eq!(error.known_code(), Some(ErrorCode::NotLeader), "{error:?}")
        }
        Err(Ended::Gone) => {}
        Ok(result) => panic!("a stale leader acknowledges {result:?}"),
    }

    nodes.until("the old leader follows", |nodes| {
        nodes.status(leader).is_some_and(|status| status.leader == Some(next))
    });
}

#[test]
fn a_deposed_leader_discards_its_prepared_deliveries_after_it_resumes() {
    const COUNT: usize = 60;
    let nodes = Nodes::formed(3);
    let leader = nodes.leader();
    let open = || Session::open(nodes.client(leader), &[]).expect("it leads");
    let mut slow = open();
    let consume = wire::Consume {
        subscription: 1,
        queue: "orders".to_owned(),
        prefetch: 100,
        ..wire::Consume::default()
    };
    slow.publish("orders", payload("first")).expect("it leads");
    slow.send(Opcode::Consume, &consume).expect("it leads");
    while slow.next().expect("it leads").opcode != Opcode::Message as u8 {}

    // The consumer stops reading. The socket buffers hold a few of these messages, and the rest
    // waits in the leader.
    let mut publisher = open();
    for _ in 0..COUNT {
        publisher
            .publish(
                "orders",
                wire::PublishItem {
                    payload: vec![7; 100_000].into(),
                    ..wire::PublishItem::default()
                },
            )
            .expect("it leads");
    }

    nodes.pause(leader);
    nodes.leader_except(&[leader]);
    nodes.resume(leader);
    let bytes: usize =
        std::iter::from_fn(|| slow.next().ok()).map(|frame| frame.payload.len()).sum();
    assert!(bytes < COUNT / 2 * 100_000, "the old leader has delivered {bytes} bytes");
}

#[test]
fn a_deposed_leader_serves_no_stale_reads_after_it_resumes() {
    let nodes = Nodes::formed(3);
    let leader = nodes.leader();
    let mut stale = Session::open(nodes.client(leader), &[]).expect("it leads");
    stale.publish("orders", payload("before")).expect("it leads");
    nodes.pause(leader);

    // The node may read this request on resuming, before it learns of the new leader.
    stale
        .send(Opcode::QueueInfo, &wire::QueueName { name: "orders".to_owned() })
        .expect("the system takes it");
    let next = nodes.leader_except(&[leader]);
    Session::open(nodes.client(next), &[])
        .expect("it leads")
        .publish("orders", payload("meanwhile"))
        .expect("it leads");
    nodes.resume(leader);
    match stale.next() {
        Err(Ended::Error(error)) => {
            assert_eq!(error.known_code(), Some(ErrorCode::NotLeader), "{error:?}")
        }
        Err(Ended::Gone) => {}
        Ok(frame) => panic!("a stale leader answers {frame:?}"),
    }
}

#[test]
fn nothing_is_lost_while_leaders_are_paused() {
    let nodes = Nodes::formed(3);
    let load = Load::begin(nodes.clients());
    for _ in 0..3 {
        load.wait_for_acks(100);
        let leader = nodes.leader();
        nodes.pause(leader);
        nodes.leader_except(&[leader]);
        load.wait_for_acks(50);
        nodes.resume(leader);
    }
    load.wait_for_acks(100);
    load.check();
}
