//! Network partitions between nodes.

use qwerq_proto::{ErrorCode, Opcode, wire};

use crate::checker::Load;
use crate::support::nodes::Nodes;
use crate::support::session::{Ended, Session};

fn item() -> wire::PublishItem {
    wire::PublishItem {
        payload: bytes::Bytes::from_static(b"cut off"),
        ..wire::PublishItem::default()
    }
}

#[test]
fn a_leader_that_is_cut_off_acknowledges_nothing_and_another_takes_over() {
    let nodes = Nodes::formed(3);
    let leader = nodes.leader();
    let mut stale = Session::open(nodes.client(leader), &[]).expect("it leads");
    nodes.isolate(leader);
    match stale.publish("orders", item()) {
        Err(Ended::Error(error)) => {
            assert_eq!(error.known_code(), Some(ErrorCode::NotLeader), "{error:?}")
        }
        Err(Ended::Gone) => {}
        Ok(result) => panic!("a leader without a quorum acknowledges {result:?}"),
    }

    let next = nodes.leader_except(&[leader]);
    let mut session = Session::open(nodes.client(next), &[]).expect("it leads");
    session.publish("orders", item()).expect("it leads");
    nodes.heal_all();
    nodes.until("the old leader follows", |nodes| {
        nodes.status(leader).is_some_and(|status| status.leader == Some(next))
    });
}

#[test]
fn nothing_is_lost_while_leaders_are_cut_off() {
    let nodes = Nodes::formed(3);
    let load = Load::begin(nodes.clients());
    for _ in 0..3 {
        load.wait_for_acks(100);
        let leader = nodes.leader();
        nodes.isolate(leader);
        nodes.leader_except(&[leader]);
        load.wait_for_acks(50);
        nodes.heal_all();
    }
    load.wait_for_acks(100);
    load.check();
}

#[test]
fn a_leader_that_cannot_send_to_its_followers_is_replaced() {
    let nodes = Nodes::formed(3);
    let load = Load::begin(nodes.clients());
    load.wait_for_acks(100);
    let leader = nodes.leader();
    // Cut only the leader's outgoing connections. The followers can still connect to it.
    for follower in nodes.followers(leader) {
        nodes.link(leader, follower).cut();
    }
    nodes.leader_except(&[leader]);
    load.wait_for_acks(50);
    nodes.heal_all();
    load.wait_for_acks(100);
    load.check();
}

#[test]
fn slow_replication_of_a_large_publish_causes_no_election() {
    const COUNT: usize = 15;
    let nodes = Nodes::formed(3);
    let leader = nodes.leader();
    let term = nodes.status(leader).expect("it answers").term;
    let deposed =
        |nodes: &Nodes| nodes.log(leader).matches("this node does not lead any more").count();
    let before = deposed(&nodes);

    // Replication takes five seconds, which is longer than any election timeout.
    for follower in nodes.followers(leader) {
        nodes.link(leader, follower).slow_down(3_000_000);
    }
    let large =
        wire::PublishItem { payload: vec![7; 1_000_000].into(), ..wire::PublishItem::default() };
    let publish = wire::Publish {
        queue: "q".to_owned(),
        items: vec![large; COUNT],
        ..wire::Publish::default()
    };
    let mut session = Session::open(nodes.client(leader), &[]).expect("it leads");
    session.send(Opcode::Publish, &publish).expect("it leads");
    nodes.until("everything is published", |nodes| {
        let name = wire::QueueName { name: "q".to_owned() };
        let info = Session::open(nodes.client(leader), &[]).and_then(|mut session| {
            session.ask(Opcode::QueueInfo, &name, Opcode::QueueInfoResponse)
        });
        info.is_ok_and(|info: wire::QueueInfo| info.depth == COUNT as u64)
    });
    assert_eq!(
        nodes.status(leader).map(|status| (status.leader, status.term)),
        Some((Some(leader), term))
    );
    assert_eq!(deposed(&nodes), before, "{}", nodes.log(leader));
}

#[test]
fn a_follower_cut_off_from_the_leader_causes_no_election() {
    let nodes = Nodes::formed(3);
    let leader = nodes.leader();
    let deaf = nodes.followers(leader)[0];
    let term = nodes.status(leader).expect("it answers").term;
    let load = Load::begin(nodes.clients());
    let warnings = |nodes: &Nodes| nodes.log(deaf).matches("no contact with a leader").count();
    let before = warnings(&nodes);
    nodes.link(leader, deaf).cut();
    nodes.until("the deaf node misses its leader", |nodes| warnings(nodes) > before);
    load.wait_for_acks(400);
    nodes.heal_all();
    load.wait_for_acks(100);
    load.check();
    for id in [1, 2, 3] {
        let status = nodes.status(id).expect("it answers");
        assert_eq!(
            (status.leader, status.term),
            (Some(leader), term),
            "no node has asked for votes while the others hear a leader"
        );
    }
}
