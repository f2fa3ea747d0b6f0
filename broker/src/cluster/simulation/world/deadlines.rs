//! Faults to which a cluster must react in time: a failed leader, and full disks.

use std::sync::atomic::Ordering;
use std::time::Duration;

use super::World;
use crate::cluster::simulation::network::NetworkFaults;
use crate::cluster::simulation::runtime::{self, WORLD, dice, spawn_on, up_to};

/// How long a cluster may take to elect another leader while a majority is healthy.
const FAILOVER_MAX: Duration = Duration::from_secs(20);

/// The number of the publisher that runs during a forced failover.
const FAILOVER_PUBLISHER: u64 = 9;

/// The number of the publisher that publishes while disks are full.
const FILL_UP: u64 = 8;

/// How long a leader may take to learn that disks are full, and to refuse publishes.
const FULL_DISK_NOTICE: Duration = Duration::from_secs(4);

impl World {
    /// Cuts off the leader, mutes it, or hangs its disk, while the three logs differ in length.
    /// Another node must lead soon.
    pub(super) fn force_failover(&mut self) {
        let leader = self.await_healthy_leader();
        let others: Vec<u64> = self.voters(leader).into_iter().filter(|id| *id != leader).collect();
        self.clients.publishing.fetch_add(1, Ordering::Relaxed);
        spawn_on(
            WORLD,
            self.clients.clone().publish(FAILOVER_PUBLISHER, FAILOVER_PUBLISHER * 1_000, 30),
        );
        self.pass(up_to(0, 400));
        let mut faults = NetworkFaults::fair();
        faults.cut.insert((leader, others[dice(|rng| rng.below(others.len()))]));
        self.net.set_faults(faults);
        self.pass(up_to(0, 600));
        let mut faults = NetworkFaults::fair();
        match dice(|rng| rng.below(3)) {
            0 => {
                faults.mute.insert(leader);
            }
            1 => faults.cut.extend(
                self.nodes.iter().flat_map(|other| [(leader, other.id), (other.id, leader)]),
            ),
            _ => self
                .nodes
                .iter_mut()
                .filter(|node| node.id == leader)
                .for_each(|node| node.hangs = true),
        }

        self.ledger.note(leader, format!("must be replaced: {faults:?}"));
        self.ledger.count(|covered| &mut covered.forced_failovers);
        self.net.set_faults(faults);
        // A disk that was to fail may do so now; the node is back within a second.
        let until = runtime::now() + FAILOVER_MAX;
        while !self
            .nodes
            .iter()
            .any(|node| node.id != leader && node.up.is_some() && node.shown().serving.is_some())
        {
            assert!(
                runtime::now() < until,
                "no other node leads while node {leader} must be replaced"
            );
            self.pass(Duration::from_millis(100));
        }
        self.pass(up_to(0, 3_000));
    }

    /// Fills enough disks that no majority has space, and checks that no more messages are stored.
    pub(super) fn fill_up(&mut self) {
        let leader = self.await_healthy_leader();
        let mut low = self.voters(leader);
        let needed = low.len() - low.len() / 2;
        while low.len() > needed {
            low.remove(dice(|rng| rng.below(low.len())));
        }

        self.clients.publishing.fetch_add(1, Ordering::Relaxed);
        spawn_on(WORLD, self.clients.clone().publish(FILL_UP, FILL_UP * 1_000, 30));
        self.ledger.note(WORLD, format!("fills the disks of nodes {low:?}"));
        self.ledger.count(|covered| &mut covered.full_disks);
        self.nodes
            .iter_mut()
            .filter(|node| low.contains(&node.id))
            .for_each(|node| node.fill_disk(true));
        self.pass(FULL_DISK_NOTICE);
        let serving = |world: &World| {
            world.leader().map(|at| (world.nodes[at].id, world.nodes[at].shown().serving))
        };
        let before = serving(self);
        let stored = self.ledger.stored();
        self.pass(up_to(1_000, 3_000));

        // An armed disk failure may have replaced the leader, and the new one must first learn of
        // the full disks.
        if before.is_some() && before == serving(self) {
            assert_eq!(
                stored,
                self.ledger.stored(),
                "messages are stored while a majority has no room for them"
            );
        }
    }
}
