//! Scenarios in which a follower could break the promise behind its leader's lease, or a leader
//! could outlast its lease. Random faults rarely produce them.

use std::time::Duration;

use openraft::async_runtime::WatchReceiver;
use qwerq_proto::wire;

use super::{WORLD, World, runtime, spawn_on};
use crate::cluster::raft::rpc;
use crate::cluster::raft::transfer::{self, Notice};
use crate::cluster::simulation::connection::Connection;
use crate::limits::{LEADER_HEARTBEAT, LEADER_LEASE};
use crate::session::Operation;
use crate::shard::Command;

/// Long enough for an election.
const A_WHILE: Duration = Duration::from_secs(4);

impl World {
    /// Cuts the link between two nodes.
    pub(super) fn part(&self, one: u64, other: u64) {
        let mut faults = self.net.faults();
        faults.cut.extend([(one, other), (other, one)]);
        self.net.set_faults(faults);
    }
}

/// One follower has the whole log, but has been cut off from the leader for a while. Then the other
/// followers are cut off too, and `happens` is called for each of them at that moment.
fn while_the_lease_holds(happens: impl Fn(&mut World, usize)) {
    for seed in 0..3 {
        let _ending = runtime::begin(seed);
        let mut world = World::new(false, false, false);
        world.recover();
        let leader = world.await_healthy_leader();
        let followers: Vec<usize> =
            (0..world.nodes.len()).filter(|at| world.nodes[*at].id != leader).collect();
        world.part(leader, world.nodes[followers[0]].id);
        world.pass(A_WHILE);
        for at in &followers[1..] {
            world.part(leader, world.nodes[*at].id);
            happens(&mut world, *at);
        }

        let has_successor =
            |world: &World| followers.iter().any(|at| world.nodes[*at].shown().serving.is_some());
        world.pass(LEADER_LEASE - LEADER_HEARTBEAT);
        assert!(
            !has_successor(&world),
            "seed {seed}: another node serves while the lease of node {leader} holds"
        );

        world.pass(3 * A_WHILE);
        assert!(has_successor(&world), "seed {seed}: no other node leads");
        for node in &mut world.nodes {
            node.crash(false);
        }
    }
}

fn restart(world: &mut World, at: usize) {
    world.nodes[at].crash(false);
    world.nodes[at].start();
    world.pass(Duration::from_millis(1));
}

fn tell_to_elect(world: &mut World, at: usize) {
    let id = world.nodes[at].id;
    let end = world.net.end(id).expect("the node runs");
    spawn_on(id, async move { drop(rpc::elect(&end.raft, &end.flags).await) });
}

#[test]
fn a_follower_keeps_its_promise_through_a_restart() {
    while_the_lease_holds(restart);
}

#[test]
fn a_follower_keeps_its_promise_when_it_is_told_to_ask_for_votes() {
    while_the_lease_holds(tell_to_elect);
}

#[test]
fn a_follower_keeps_its_promise_when_told_to_campaign_after_a_restart() {
    while_the_lease_holds(|world, at| {
        restart(world, at);
        tell_to_elect(world, at);
    });
}

#[test]
fn a_follower_keeps_its_promise_when_an_earlier_resignation_arrives_late() {
    while_the_lease_holds(|world, at| {
        let id = world.nodes[at].id;
        let end = world.net.end(id).expect("the node runs");
        let term = end.raft.metrics().borrow_watched().current_term - 1;
        let notice = Notice { term, successor: id, has_resigned: true };
        runtime::on_node(id, || transfer::receive(&end.log, &end.flags, notice));
        tell_to_elect(world, at);
    });
}

/// The ledger sees each frame that leaves, and fails the run if the old leader answers.
#[test]
fn leader_that_resumes_in_a_partition_answers_no_request() {
    for seed in 0..3 {
        let _ending = runtime::begin(seed);
        let mut world = World::new(false, false, false);
        world.recover();
        let leader = world.await_healthy_leader();
        // Without other clients the leader has nothing to commit, so only its lease can stop it.
        runtime::kill(WORLD);
        let connection = Connection::new(&world.net, leader, u64::MAX);
        world.pass(3 * A_WHILE);
        runtime::pause(leader, true);
        for other in world.net.nodes() {
            world.part(leader, other);
        }
        connection.tell(|requester| {
            Command::operation(requester, Operation::QueueList(wire::QueueList::default()))
        });
        world.pass(2 * A_WHILE);
        runtime::pause(leader, false);
        world.pass(A_WHILE);
        let serving: Vec<u64> = world
            .nodes
            .iter()
            .filter(|node| node.shown().serving.is_some())
            .map(|node| node.id)
            .collect();
        assert!(
            matches!(serving[..], [next] if next != leader),
            "seed {seed}: nodes {serving:?} serve after node {leader}"
        );
        for node in &mut world.nodes {
            node.crash(false);
        }
    }
}
