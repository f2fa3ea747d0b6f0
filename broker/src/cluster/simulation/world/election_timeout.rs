//! Scenarios in which the leader and its followers have different election timeouts.
//! [`World::check_single_lease`] fails them if a lease outlasts a promise.

use std::time::Duration;

use super::{ElectionTimeout, WORLD, World, runtime};

const SHORT: ElectionTimeout = ElectionTimeout::MIN;
const LONG: ElectionTimeout = ElectionTimeout::MAX;

/// Long enough for every promise to expire, and for an election.
const A_WHILE: Duration = Duration::from_secs(2);

/// An idle cluster of three. `leader` and `followers` are indexes of its nodes.
struct Cluster {
    world: World,
    leader: usize,
    followers: [usize; 2],
    term: u64,
}

impl Cluster {
    fn cut_leader_off(&self) {
        let nodes = &self.world.nodes;
        for follower in self.followers {
            self.world.part(nodes[self.leader].id, nodes[follower].id);
        }
    }

    /// Returns how long it takes until a node serves in a later term.
    fn await_failover(&mut self) -> Duration {
        let began = runtime::now();
        self.world.next_leader(self.term, 10 * A_WHILE);
        runtime::now() - began
    }
}

fn restart(world: &mut World, at: usize, timeout: ElectionTimeout) {
    let node = &mut world.nodes[at];
    node.crash(false);
    node.election_timeout = Some(timeout);
    node.start();
}

fn with_timeouts(
    leader_timeout: ElectionTimeout,
    follower_timeout: ElectionTimeout,
    scenario: impl Fn(&mut Cluster),
) {
    for seed in 0..2 {
        let _ending = runtime::begin(seed);
        let mut world = World::of(3, false, false, false);
        runtime::kill(WORLD);
        for at in 0..3 {
            restart(&mut world, at, leader_timeout);
        }

        world.await_healthy_leader();
        let leader = world.leader().expect("a node leads");
        let followers = [(leader + 1) % 3, (leader + 2) % 3];
        for follower in followers {
            restart(&mut world, follower, follower_timeout);
        }
        world.pass(A_WHILE);

        let term = world.nodes[leader].led().expect("restarting followers causes no election");
        let mut cluster = Cluster { world, leader, followers, term };
        scenario(&mut cluster);
        for node in &mut cluster.world.nodes {
            node.crash(false);
        }
    }
}

#[test]
fn followers_with_a_long_timeout_replace_a_leader_after_its_short_one() {
    with_timeouts(SHORT, LONG, |cluster| {
        cluster.cut_leader_off();
        let gap = cluster.await_failover();
        assert!(gap < LONG.duration() / 2, "{gap:?}");
    });
}

#[test]
fn followers_with_a_short_timeout_wait_for_the_leaders_long_one() {
    with_timeouts(LONG, SHORT, |cluster| {
        cluster.cut_leader_off();
        let gap = cluster.await_failover();
        assert!(gap > LONG.lease(), "{gap:?}");
    });
}

#[test]
fn followers_that_restart_with_a_short_timeout_keep_their_long_promise() {
    with_timeouts(LONG, LONG, |cluster| {
        cluster.cut_leader_off();
        for follower in cluster.followers {
            restart(&mut cluster.world, follower, SHORT);
        }
        let gap = cluster.await_failover();
        assert!(gap > LONG.lease(), "{gap:?}");
    });
}

#[test]
fn disks_slower_than_the_timeout_elect_a_leader_and_keep_it() {
    with_timeouts(SHORT, SHORT, |cluster| {
        for node in &mut cluster.world.nodes {
            node.latency = 3 * SHORT.duration();
        }
        cluster.cut_leader_off();
        cluster.await_failover();

        cluster.world.pass(2 * A_WHILE);
        let (_, term) = cluster.world.next_leader(cluster.term, Duration::ZERO);
        assert_eq!(term, cluster.term + 1);
    });
}
