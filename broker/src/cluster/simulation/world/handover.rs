//! Leadership transfers and elections, and the rule that two nodes never serve at once.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use super::{Finish, Return, WORLD, World, dice, runtime, spawn_on, up_to};
use crate::cluster::raft::moment::Moment;
use crate::cluster::raft::transfer::Transfer;
use crate::cluster::simulation::network::Sender;
use crate::limits::{ELECTION_MAX, LEADER_LEASE};

impl World {
    /// Checks that at most one node could answer a client now, each judging by its own clock. It
    /// runs after every step, so it does not depend on a client asking at the right moment.
    pub(super) fn check_single_lease(&self) {
        let elected = || self.nodes.iter().filter_map(|node| Some((node.id, node.led()?)));
        if elected().count() < 2 {
            return;
        }

        let holds_lease = |&(id, term): &(u64, u64)| {
            let now = runtime::on_node(id, Moment::now);
            self.net.end(id).is_some_and(|end| end.lease.holds(term, now))
        };
        let holders: Vec<_> = elected().filter(holds_lease).collect();
        assert!(holders.len() < 2, "two nodes may serve at once; nodes and terms: {holders:?}");
    }

    /// Starts a transfer, and often makes the leader or its successor fail in the middle of it.
    pub(super) fn disturb_a_transfer(&mut self) {
        let Some((leader, successor)) = self.begin_transfer() else { return };
        self.pass(up_to(0, dice(|rng| rng.pick(&[15, 400]))));

        let id = dice(|rng| rng.pick(&[leader, successor]));
        let running = self.nodes.iter().position(|node| node.id == id && node.up.is_some());
        match (dice(|rng| rng.below(5)), running) {
            (0, Some(at)) => self.crash(at, true),
            (1, Some(_)) => self.cut(id),
            (2, Some(_)) => {
                self.ledger.note(id, "is paused");
                runtime::pause(id, true);
                self.later(50, 3_000, Return::Awake(id));
            }
            _ => {}
        }
    }

    /// Starts a transfer to a random voter. Returns the leader and the successor.
    fn begin_transfer(&mut self) -> Option<(u64, u64)> {
        let node = &self.nodes[self.leader()?];
        let leader = node.id;
        let term = node.shown().serving?;
        let end = self.net.end(leader)?;
        if self.changing.swap(true, Ordering::Relaxed) {
            return None;
        }

        let others: Vec<u64> = self.voters(leader).into_iter().filter(|id| *id != leader).collect();
        let successor = dice(|rng| rng.pick(&others));
        self.ledger.note(leader, format!("transfers its leadership to node {successor}"));
        let transport = Sender { node: leader, net: self.net.clone() };
        let ledger = self.ledger.clone();
        let done = Finish(Arc::clone(&self.changing));
        spawn_on(leader, async move {
            let _done = done;
            let transfer = Transfer {
                raft: &end.raft,
                log: &end.log,
                lease: &end.lease,
                flags: &end.flags,
                queue: &end.queue,
                transport,
                term,
                successor,
            };
            match transfer.run().await {
                Ok(()) => ledger.count(|covered| &mut covered.transfers),
                Err(error) => ledger.note(leader, error.to_string()),
            }
        });
        Some((leader, successor))
    }

    /// Waits until a node serves in a term after `term`, and returns that node and its term.
    pub(super) fn next_leader(&mut self, term: u64, time_limit: Duration) -> (u64, u64) {
        let until = runtime::now() + time_limit;
        loop {
            let mut serving = self.nodes.iter().filter_map(|it| Some((it.id, it.shown().serving?)));
            if let Some(next) = serving.find(|(_, serving)| *serving > term) {
                return next;
            }
            assert!(runtime::now() < until, "no new leader within {time_limit:?}");
            self.pass(Duration::from_millis(5));
        }
    }
}

/// Runs `scenario` on idle clusters of three and five nodes, with the leader's index and term.
fn on_idle_clusters(scenario: impl Fn(&mut World, usize, u64)) {
    for size in [3, 5] {
        let _ending = runtime::begin(size);
        let mut world = World::of(size, false, false, false);
        world.recover();
        let leader = world.leader().expect("the cluster has recovered");
        let term = world.nodes[leader].led().expect("it leads");
        scenario(&mut world, leader, term);
        for node in &mut world.nodes {
            node.crash(false);
        }
    }
}

#[test]
fn consecutive_transfers_do_not_wait_for_the_lease() {
    on_idle_clusters(|world, _, first_term| {
        for term in first_term..first_term + 4 {
            let (_, successor) = world.begin_transfer().expect("a node leads");
            assert_eq!(world.next_leader(term, LEADER_LEASE), (successor, term + 1));
            world.pass(Duration::from_millis(300));
        }
    });
}

/// The leader cannot save its vote, so openraft still reports that it leads.
#[test]
fn a_leader_with_a_hung_disk_has_no_lease_after_it_resigns() {
    on_idle_clusters(|world, leader, term| {
        world.nodes[leader].hangs = true;
        let (_, successor) = world.begin_transfer().expect("a node leads");
        assert_eq!(world.next_leader(term, 5 * ELECTION_MAX).0, successor);
    });
}

/// Each publish is a new log entry, which would keep the followers from voting if it reached them.
#[test]
fn a_leader_with_a_hung_disk_is_replaced_while_clients_keep_publishing() {
    on_idle_clusters(|world, leader, term| {
        world.nodes[leader].hangs = true;
        for publisher in 1..=30 {
            let clients = world.clients.clone();
            clients.publishing.fetch_add(1, Ordering::Relaxed);
            spawn_on(WORLD, async move {
                runtime::sleep(Duration::from_millis(300 * publisher)).await;
                clients.publish(publisher, publisher * 1_000, 1).await;
            });
        }

        let (successor, _) = world.next_leader(term, 6 * ELECTION_MAX);
        assert_ne!(successor, world.nodes[leader].id);
    });
}

#[test]
fn a_leader_is_replaced_if_its_disk_hangs_while_all_entries_are_synced() {
    on_idle_clusters(|world, leader, term| {
        world.pass(ELECTION_MAX);
        let id = world.nodes[leader].id;
        let log = world.net.end(id).expect("it runs").log;
        assert_eq!(log.progress_while_writing(), None);

        // This hard state change stands in for a log purge. Both wait for the disk without
        // appending an entry.
        world.nodes[leader].hangs = true;
        spawn_on(id, async move { drop(log.change_hard_state(|_| ()).await) });

        assert_ne!(world.next_leader(term, 6 * ELECTION_MAX).0, id);
    });
}

#[test]
fn an_election_follows_if_the_successor_fails_after_the_resignation() {
    on_idle_clusters(|world, _, term| {
        let (leader, successor) = world.begin_transfer().expect("a node leads");
        let lease = world.net.end(leader).expect("it runs").lease;
        let has_resigned = (0..10_000).any(|_| {
            world.pass(Duration::from_micros(200));
            lease.has_ended(term)
        });
        assert!(has_resigned);
        runtime::pause(successor, true);
        assert_ne!(world.next_leader(term, 5 * ELECTION_MAX).0, successor);
    });
}

#[test]
fn a_killed_leader_is_replaced_soon_after_the_promises_expire() {
    on_idle_clusters(|world, leader, term| {
        world.nodes[leader].crash(false);
        assert_eq!(world.next_leader(term, ELECTION_MAX * 3 / 2).1, term + 1);
    });
}

#[test]
fn a_finished_transfer_does_not_delay_the_next_election() {
    on_idle_clusters(|world, _, term| {
        world.begin_transfer().expect("a node leads");
        let (successor, term) = world.next_leader(term, LEADER_LEASE);
        world.nodes.iter_mut().find(|node| node.id == successor).unwrap().crash(false);
        assert_eq!(world.next_leader(term, Duration::from_millis(1_300)).1, term + 1);
    });
}

#[test]
fn slow_disks_elect_a_leader() {
    // The latency applies to every job of the log, so a much higher one counts as a hung disk.
    for (every, latency_ms) in [(1, 600), (2, 1_200), (1, 2_400)] {
        on_idle_clusters(|world, leader, term| {
            world.nodes[leader].crash(false);
            for node in world.nodes.iter_mut().filter(|node| node.up.is_some()).step_by(every) {
                node.latency = Duration::from_millis(latency_ms);
            }
            let (_, elected_in) = world.next_leader(term, 30 * ELECTION_MAX);
            assert!(elected_in <= term + 2, "{} elections at {latency_ms} ms", elected_in - term);
        });
    }
}
