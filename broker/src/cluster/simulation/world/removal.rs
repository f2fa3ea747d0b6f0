//! Scenarios in which a leader fails between the two entries of a node removal. Random faults
//! rarely produce them.

use std::time::Duration;

use super::{NetworkFaults, RECOVERY, World, runtime, spawn_on};
use crate::cluster::membership::voters;

/// Long enough for a change, and too short for an election.
const A_MOMENT: Duration = Duration::from_millis(300);

impl World {
    /// Makes `leader` remove a node.
    fn remove(&mut self, leader: u64, id: u64) {
        let end = self.net.end(leader).expect("the node runs");
        spawn_on(leader, async move { drop(voters::remove(&end.raft, id).await) });
        self.pass(A_MOMENT);
    }

    /// The leader begins to remove `leaving`, and restarts when only `next` has received the entry.
    /// Then `next` is elected.
    fn interrupt_removal(&mut self, leader: u64, leaving: u64, next: u64) {
        let others: Vec<u64> = self.net.nodes().into_iter().filter(|id| *id != next).collect();
        let mut faults = NetworkFaults::fair();
        faults
            .cut
            .extend(others.iter().flat_map(|one| others.iter().map(move |other| (*one, *other))));
        self.net.set_faults(faults);
        self.remove(leader, leaving);
        let node = self.nodes.iter_mut().find(|node| node.id == leader).expect("it is a member");
        node.crash(false);
        node.start();
        let until = runtime::now() + RECOVERY;
        while self.leader().map(|at| self.nodes[at].id) != Some(next) {
            assert!(runtime::now() < until, "node {next} is not elected");
            self.pass(A_MOMENT);
        }

        self.net.set_faults(NetworkFaults::fair());
        assert!(
            voters::unsettled(&self.net.end(next).expect("the node runs").raft).is_some(),
            "the removal was not interrupted"
        );
    }
}

/// Interrupts the removal of one follower in a cluster of five. `choose` receives that follower and
/// another one, and returns the next leader and the node that it removes. Only that node may be
/// gone afterwards.
fn after_an_interrupted_removal(choose: impl Fn(u64, u64) -> (u64, u64)) {
    for seed in 0..3 {
        let _ending = runtime::begin(seed);
        let mut world = World::of(5, false, false, false);
        world.recover();
        let leader = world.await_healthy_leader();
        let followers: Vec<u64> = (1..=5).filter(|id| *id != leader).collect();
        let (next, removed) = choose(followers[0], followers[1]);
        world.interrupt_removal(leader, followers[0], next);
        world.remove(next, removed);
        world.recover();
        let left: Vec<u64> = (1..=5).filter(|id| *id != removed).collect();
        assert_eq!(world.await_healthy_leader(), next, "seed {seed}");
        assert_eq!(world.voters(next), left, "seed {seed}");
        assert_eq!(world.members(), Some(left.into_iter().collect()), "seed {seed}");
        world.check();
        for node in &mut world.nodes {
            node.crash(false);
        }
    }
}

#[test]
fn a_node_that_is_elected_during_its_removal_stays_and_can_remove_another() {
    after_an_interrupted_removal(|leaving, other| (leaving, other));
}

#[test]
fn an_interrupted_removal_can_be_repeated_at_the_next_leader() {
    after_an_interrupted_removal(|leaving, other| (other, leaving));
}

/// Such a membership would make openraft drop proposals until that node answers, and accept the
/// later ones.
#[test]
fn a_removal_is_refused_if_the_remaining_voters_have_never_answered_the_leader() {
    let _ending = runtime::begin(0);
    let mut world = World::of(3, false, false, false);
    world.recover();
    let silent = world.await_healthy_leader();
    world.nodes.iter_mut().find(|node| node.id == silent).expect("it is a member").crash(false);
    world.pass(10 * A_MOMENT);
    let leader = world.nodes[world.leader().expect("another node is elected")].id;
    let follower = (1..=3).find(|id| ![silent, leader].contains(id)).expect("there are three");

    world.remove(leader, follower);
    assert_eq!(world.voters(leader), [1, 2, 3]);
    assert!(voters::unsettled(&world.net.end(leader).expect("the node runs").raft).is_none());
    world.recover();
    world.check();
    for node in &mut world.nodes {
        node.crash(false);
    }
}
