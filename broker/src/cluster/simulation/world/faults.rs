//! The random faults of a run, and their ends.

use std::sync::atomic::Ordering;
use std::time::Duration;

use super::World;
use crate::cluster::raft::rpc;
use crate::cluster::simulation::network::NetworkFaults;
use crate::cluster::simulation::runtime::{self, WORLD, dice, spawn_on, up_to};
use crate::files::sim::Failure;

/// The scheduled end of a fault.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Return {
    Node(u64),
    Awake(u64),
    /// The second half of [`World::ambush`].
    Ambush(u64),
    /// A slow disk returns to its normal speed.
    FastDisk(u64),
    /// A full disk has free space again.
    Room(u64),
    NetworkFaults,
}

impl World {
    pub(super) fn end_due_faults(&mut self) {
        let now = runtime::now();
        let due: Vec<Return> =
            self.returns.extract_if(.., |(at, _)| *at <= now).map(|(_, what)| what).collect();
        for what in due {
            match what {
                Return::Node(id) => {
                    if let Some(node) =
                        self.nodes.iter_mut().find(|node| node.id == id && node.up.is_none())
                    {
                        node.start();
                    }
                }
                Return::Awake(id) => {
                    self.ledger.note(id, "goes on");
                    runtime::pause(id, false);
                }
                Return::Ambush(id) => {
                    let slow =
                        self.nodes.iter().position(|node| node.id == id && node.up.is_some());
                    for (at, power) in [(slow, true), (self.leader(), false)] {
                        if let Some(at) = at.filter(|at| self.nodes[*at].up.is_some()) {
                            self.crash(at, power);
                        }
                    }
                }
                Return::FastDisk(id) => self
                    .nodes
                    .iter_mut()
                    .filter(|node| node.id == id)
                    .for_each(|node| node.slow = false),
                Return::Room(id) => self
                    .nodes
                    .iter_mut()
                    .filter(|node| node.id == id)
                    .for_each(|node| node.fill_disk(false)),
                Return::NetworkFaults => {
                    self.ledger.note(WORLD, "has a healthy network");
                    self.net.set_faults(NetworkFaults::fair());
                }
            }
        }
    }

    /// The phase of faults.
    pub(super) fn inject_faults(&mut self) {
        let until = Duration::from_secs(dice(|rng| u64::try_from(6 + rng.below(8)).expect("few")));
        // Let the cluster store some messages first.
        self.pass(up_to(500, 2_500));
        while runtime::now() < until {
            if self.fails {
                self.disturb_time();
                self.inject_fault();
            }
            self.pass(up_to(50, 900));
        }
    }

    pub(super) fn later(&mut self, from_ms: usize, to_ms: usize, what: Return) {
        self.returns.push((runtime::now() + up_to(from_ms, to_ms), what));
    }

    /// A random running node.
    pub(super) fn random_node(&self) -> Option<usize> {
        let up: Vec<usize> =
            (0..self.nodes.len()).filter(|at| self.nodes[*at].up.is_some()).collect();
        (!up.is_empty()).then(|| up[dice(|rng| rng.below(up.len()))])
    }

    fn inject_fault(&mut self) {
        self.stop_removed_nodes();
        let Some(at) = self.random_node() else { return };
        let id = self.nodes[at].id;
        if let Some(slow) = self.nodes.iter().position(|node| node.slow && node.up.is_some())
            && dice(|rng| rng.percent(30))
        {
            return self.lose_what_is_not_synced(slow);
        }

        match dice(|rng| rng.below(120)) {
            0..15 => self.cut(id),
            15..18 => {
                self.ledger.note(id, "has a full disk");
                self.nodes[at].fill_disk(true);
                self.later(1_000, 5_000, Return::Room(id));
            }
            18..26 => {
                self.ledger.note(id, "has a slow disk");
                self.ledger.count(|covered| &mut covered.slow_disks);
                self.nodes[at].slow = true;
                self.later(500, 4_000, Return::FastDisk(id));
            }
            26..31 => self.ambush(),
            31..37 => {
                let mut faults = self.net.faults();
                (faults.loss, faults.repeats) = dice(|rng| (rng.below(25), rng.below(20)));
                faults.delay_ms = dice(|rng| rng.pick(&[2, 10, 60]));
                self.ledger.note(WORLD, format!("has network faults: {faults:?}"));
                self.net.set_faults(faults);
                self.later(200, 3_000, Return::NetworkFaults);
            }
            37..47 => {
                self.ledger.note(id, "is paused");
                self.ledger.count(|covered| &mut covered.pauses);
                runtime::pause(id, true);
                self.later(50, 3_000, Return::Awake(id));
            }
            47..63 => {
                let power = dice(|rng| rng.percent(60));
                self.crash(at, power);
            }
            63..70 => {
                // All nodes lose power at once.
                self.ledger.note(WORLD, "loses its power");
                for at in 0..self.nodes.len() {
                    if self.nodes[at].up.is_some() {
                        self.crash(at, true);
                    }
                }
            }
            70..78 => {
                let (after, how) = dice(|rng| {
                    (
                        u64::try_from(rng.below(30)).expect("few"),
                        rng.pick(&[Failure::Crash, Failure::Sync]),
                    )
                });
                self.ledger
                    .note(id, format!("is to fail by {how:?} after {after} steps of its disk"));
                self.nodes[at].journal.arm(after, how);
            }
            78..82 => self.damage(at),
            82..84 => self.revive_deposed_leader(),
            84..88 => {
                if let Some(end) = self.net.end(id) {
                    self.ledger.note(id, "is told to ask for votes");
                    spawn_on(id, async move { drop(rpc::elect(&end.raft, &end.flags).await) });
                }
            }
            88..100 => self.change_members(),
            _ => self.disturb_a_transfer(),
        }
    }

    /// Sets up the worst case for a node that acknowledges unsynced entries. Its disk is slow, and
    /// the leader needs it because another node is down. Then it loses power, and the leader is
    /// killed.
    fn ambush(&mut self) {
        let Some(leader) = self.leader() else { return };
        let others: Vec<usize> = (0..self.nodes.len())
            .filter(|at| *at != leader && self.nodes[*at].up.is_some())
            .collect();
        if others.len() < 2 {
            return;
        }

        let first = dice(|rng| rng.below(others.len()));
        let slow = others[first];
        let away = others[(first + 1) % others.len()];
        let id = self.nodes[slow].id;
        self.ledger.note(id, "has a slow disk, and the leader needs it");
        self.ledger.count(|covered| &mut covered.slow_disks);
        self.nodes[slow].slow = true;
        self.crash(away, false);
        self.later(50, 900, Return::Ambush(id));
        self.later(1_000, 4_000, Return::FastDisk(id));
    }

    /// Cuts off the leader while the others continue. Then the next leader is killed, and another
    /// node restarts with an empty disk just as the old leader reconnects. The two are a majority
    /// of three, but must not continue without the entries that were acknowledged meanwhile.
    fn revive_deposed_leader(&mut self) {
        if self.is_weakened() || self.changing.load(Ordering::Relaxed) {
            return;
        }
        let Some(old) = self.leader().map(|at| self.nodes[at].id) else { return };
        self.ledger.note(
            old,
            "leads and is cut off; the next leader is to be killed, and another \
            node to lose its disk",
        );
        let mut faults = NetworkFaults::fair();
        faults.cut.extend(self.nodes.iter().flat_map(|other| [(old, other.id), (other.id, old)]));
        self.net.set_faults(faults);
        self.returns.retain(|(_, what)| *what != Return::NetworkFaults);
        let next = (0..20).find_map(|_| {
            self.pass(Duration::from_millis(250));
            self.nodes.iter().position(|node| {
                node.id != old && node.up.is_some() && node.shown().serving.is_some()
            })
        });
        let Some(next) = next else { return self.net.set_faults(NetworkFaults::fair()) };
        self.pass(up_to(100, 900));
        let next_id = self.nodes[next].id;
        let voters = self.voters(next_id);
        let others: Vec<usize> = (0..self.nodes.len())
            .filter(|at| {
                ![old, next_id].contains(&self.nodes[*at].id)
                    && voters.contains(&self.nodes[*at].id)
            })
            .collect();
        if others.is_empty() || self.is_weakened() {
            return self.net.set_faults(NetworkFaults::fair());
        }

        let emptied = others[dice(|rng| rng.below(others.len()))];
        self.ledger.count(|covered| &mut covered.old_leaders);
        self.nodes[next].crash(false);
        self.later(3_000, 8_000, Return::Node(next_id));
        self.nodes[emptied].crash(false);
        self.ledger.note(self.nodes[emptied].id, "has an empty disk, and hears the old leader");
        self.nodes[emptied].lose_disk();
        self.nodes[emptied].start();
        self.net.set_faults(NetworkFaults::fair());
        self.pass(up_to(1_000, 3_000));
    }

    /// Cuts the power of a node with a slow disk, and often takes away another node that may have
    /// its unsynced entries.
    fn lose_what_is_not_synced(&mut self, slow: usize) {
        self.crash(slow, true);
        let Some(other) = self.random_node() else { return };
        match dice(|rng| rng.below(3)) {
            0 => self.crash(other, false),
            1 => self.cut(self.nodes[other].id),
            _ => {}
        }
    }

    pub(super) fn crash(&mut self, at: usize, power: bool) {
        let node = &mut self.nodes[at];
        let id = node.id;
        self.ledger.note(id, if power { "loses its power" } else { "is killed" });
        self.ledger.count(|covered| &mut covered.crashes);
        node.crash(power);
        self.later(0, 2_500, Return::Node(id));
    }

    /// Cuts some or all links of a node, in one or both directions, and sometimes those to its
    /// clients.
    pub(super) fn cut(&mut self, id: u64) {
        let mut faults = self.net.faults();
        let (to, from, all, clients) =
            dice(|rng| (rng.percent(75), rng.percent(75), rng.percent(70), rng.percent(30)));
        for other in self.net.nodes() {
            if other == id || !(all || dice(|rng| rng.percent(50))) {
                continue;
            }
            if to {
                faults.cut.insert((other, id));
            }
            if from {
                faults.cut.insert((id, other));
            }
        }

        if clients {
            faults.cut.extend([(WORLD, id), (id, WORLD)]);
        }
        self.ledger.note(WORLD, format!("cuts links: {:?}", faults.cut));
        self.ledger.count(|covered| &mut covered.cuts);
        self.net.set_faults(faults);
        self.later(200, 4_000, Return::NetworkFaults);
    }

    /// Damages a node's journal or replaces its disk. Only one node is damaged at a time, because
    /// data that two of three nodes lose is gone.
    fn damage(&mut self, at: usize) {
        if self.is_weakened() || self.changing.load(Ordering::Relaxed) {
            return;
        }
        let node = &mut self.nodes[at];
        let id = node.id;
        node.crash(false);
        if dice(|rng| rng.percent(30)) {
            self.ledger.note(id, "has an empty disk");
            self.ledger.count(|covered| &mut covered.lost_disks);
            node.lose_disk();
        } else if node.damage() {
            self.ledger.note(id, "has damaged files");
        }
        // Restart at once, because the world only learns of the damage when the node starts.
        node.start();
    }
}
