//! One run: a cluster with clients, a phase of faults, a phase of recovery, and the final checks.

mod claims;
mod clocks;
mod election_timeout;
mod handover;
mod lease;
mod removal;

use std::collections::BTreeSet;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use tempfile::TempDir;

use openraft::async_runtime::WatchReceiver;

use super::clients::Clients;
use super::ledger::{Covered, Ledger};
use super::network::{Net, NetworkFaults};
use super::node::{Node, address};
use super::runtime::{self, WORLD, dice, spawn_on, up_to};
use crate::cluster::membership::voters;
use crate::cluster::raft::election_timeout::ElectionTimeout;
use crate::cluster::raft::rpc;
use crate::files::sim::Failure;

/// The maximum drift of a clock in either direction, in parts per million.
const DRIFT: usize = 40_000;

/// How long a run may take to finish its work after the faults have ended.
const RECOVERY: Duration = Duration::from_secs(120);

/// How long a cluster may take to elect another leader while a majority is healthy.
const FAILOVER_MAX: Duration = Duration::from_secs(20);

/// The number of the publisher that runs during a forced failover.
const FAILOVER_PUBLISHER: u64 = 9;

/// The number of the publisher that publishes while disks are full.
const FILL_UP: u64 = 8;

/// How long a leader may take to learn that disks are full, and to refuse publishes.
const FULL_DISK_NOTICE: Duration = Duration::from_secs(4);

pub(super) struct World {
    home: TempDir,
    ledger: Ledger,
    net: Net,
    clients: Clients,
    nodes: Vec<Node>,
    /// Nodes that have been removed from the cluster.
    removed: Arc<Mutex<BTreeSet<u64>>>,
    next_node: u64,
    /// How many delayed messages were published.
    delayed: u64,
    /// Scheduled ends of faults, by true time.
    returns: Vec<(Duration, Return)>,
    /// A membership change or a leadership transfer is under way.
    changing: Arc<AtomicBool>,
    fails: bool,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Return {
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

fn home() -> TempDir {
    // Nothing here survives the run, so memory is as good as a disk.
    let memory = std::path::Path::new("/dev/shm");
    if memory.is_dir() { tempfile::tempdir_in(memory) } else { tempfile::tempdir() }.unwrap()
}

/// Runs one seed. Returns its event counts and its trace.
pub(super) fn run(seed: u64, prints: bool, fails: bool) -> (Covered, Vec<String>) {
    let _ending = runtime::begin(seed);
    let mut world = World::new(prints, fails, seed % 4 == 3);
    if seed % 3 == 2 {
        world.ledger.enlarge();
    }

    if fails && seed % 4 == 1 {
        spawn_on(WORLD, world.clients.clone().run_long_jobs());
    }
    world.inject_faults();
    if fails {
        world.force_failover();
        if dice(|rng| rng.percent(30)) {
            world.fill_up();
        }
    }

    world.recover();
    world.check();
    let outcome = (world.ledger.covered(), world.ledger.trace());
    for node in &mut world.nodes {
        node.crash(false);
    }
    outcome
}

impl World {
    fn new(prints: bool, fails: bool, has_limits: bool) -> World {
        World::of(dice(|rng| rng.pick(&[3, 3, 3, 4, 5])), prints, fails, has_limits)
    }

    /// A cluster of `size` nodes.
    fn of(size: u64, prints: bool, fails: bool, has_limits: bool) -> World {
        let ledger = Ledger::new(prints, has_limits);
        let net = Net::new(ledger.clone());
        let clients = Clients {
            net: net.clone(),
            publishing: Arc::default(),
            calm: Arc::new(AtomicBool::new(!fails)),
            sessions: Arc::new(AtomicU64::new(1)),
        };
        let home = home();
        let members: BTreeSet<u64> = (1..=size).collect();
        let mut world = World {
            home,
            ledger,
            net,
            clients,
            nodes: Vec::new(),
            removed: Arc::default(),
            next_node: size + 1,
            delayed: 0,
            returns: Vec::new(),
            changing: Arc::default(),
            fails,
        };
        for id in &members {
            let mut node = world.make(*id);
            node.found(&members);
            node.start();
            world.nodes.push(node);
        }

        let publishers = dice(|rng| 2 + rng.below(3));
        for publisher in 0..u64::try_from(publishers).expect("few") {
            let count = dice(|rng| u64::try_from(8 + rng.below(25)).expect("few"));
            world.clients.publishing.fetch_add(1, Ordering::Relaxed);
            spawn_on(WORLD, world.clients.clone().publish(publisher + 1, publisher * 1_000, count));
        }

        for _ in 0..dice(|rng| 2 + rng.below(2)) {
            spawn_on(WORLD, world.clients.clone().consume());
        }
        spawn_on(WORLD, world.clients.clone().look());
        world
    }

    fn make(&self, id: u64) -> Node {
        let drift = dice(|rng| rng.below(2 * DRIFT + 1));
        runtime::drift(
            id,
            i64::try_from(drift).expect("small") - i64::try_from(DRIFT).expect("small"),
        );
        runtime::step_wall_clock(id, clocks::random_offset_ms());

        let mut node = Node::new(id, &self.net, self.home.path());
        if !self.fails {
            // Scripted scenarios depend on the timing of elections.
            node.election_timeout = Some(ElectionTimeout::default());
        }
        node
    }

    /// Runs the simulation for `duration`.
    fn pass(&mut self, duration: Duration) {
        let until = runtime::now() + duration;
        loop {
            // Even without a step, a fault or its end may have left work for a disk.
            runtime::step();
            self.service_nodes();
            while runtime::step() {
                self.service_nodes();
            }

            let at = self.returns.iter().map(|(at, _)| *at).min();
            if at.is_some_and(|at| at <= runtime::now()) {
                self.end_due_faults();
                continue;
            }
            if !runtime::advance(at.map_or(until, |at| at.min(until))) && runtime::now() >= until {
                return;
            }
        }
    }

    fn service_nodes(&mut self) {
        self.check_single_lease();
        for at in 0..self.nodes.len() {
            self.nodes[at].serve_disk();
            if let Some(why) = self.nodes[at].is_over() {
                let node = &mut self.nodes[at];
                self.ledger.note(node.id, why);
                if why.contains("snapshot") {
                    node.crash(false);
                    node.start();
                } else {
                    if why.contains("disk") {
                        self.ledger.count(|covered| &mut covered.failed_syncs);
                    }
                    node.crash(why.contains("write"));
                    let id = node.id;
                    self.returns.push((runtime::now() + up_to(10, 1_000), Return::Node(id)));
                }
            }
        }
    }

    fn end_due_faults(&mut self) {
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
    fn inject_faults(&mut self) {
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

    fn later(&mut self, from_ms: usize, to_ms: usize, what: Return) {
        self.returns.push((runtime::now() + up_to(from_ms, to_ms), what));
    }

    /// A random running node.
    fn random_node(&self) -> Option<usize> {
        let up: Vec<usize> =
            (0..self.nodes.len()).filter(|at| self.nodes[*at].up.is_some()).collect();
        (!up.is_empty()).then(|| up[dice(|rng| rng.below(up.len()))])
    }

    /// Shuts down removed nodes, as an operator would.
    fn stop_removed_nodes(&mut self) {
        let removed = std::mem::take(&mut *self.removed.lock().unwrap());
        self.nodes.retain_mut(|node| {
            let stays = !removed.contains(&node.id);
            if !stays {
                self.ledger.note(node.id, "is let go");
                node.crash(false);
            }
            stays
        });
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

    /// The node that serves.
    fn leader(&self) -> Option<usize> {
        self.nodes.iter().position(|node| node.up.is_some() && node.shown().serving.is_some())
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

    fn crash(&mut self, at: usize, power: bool) {
        let node = &mut self.nodes[at];
        let id = node.id;
        self.ledger.note(id, if power { "loses its power" } else { "is killed" });
        self.ledger.count(|covered| &mut covered.crashes);
        node.crash(power);
        self.later(0, 2_500, Return::Node(id));
    }

    /// Cuts some or all links of a node, in one or both directions, and sometimes those to its
    /// clients.
    fn cut(&mut self, id: u64) {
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

    /// Adds a node, removes one, or both.
    fn change_members(&mut self) {
        if self.changing.load(Ordering::Relaxed) || self.is_weakened() {
            return;
        }
        let Some(leader) =
            self.nodes.iter().find(|node| node.shown().serving.is_some()).map(|node| node.id)
        else {
            return;
        };

        let Some(end) = self.net.end(leader) else { return };
        let voters = voters::unsettled(&end.raft)
            .unwrap_or_else(|| self.voters(leader).into_iter().collect());
        let shrinks = voters.len() > 3 && dice(|rng| rng.percent(50));
        let grows = voters.len() < 5 && !shrinks;
        let leaves = (shrinks || dice(|rng| rng.percent(50))).then(|| {
            let others: Vec<u64> = voters.iter().copied().filter(|id| *id != leader).collect();
            others[dice(|rng| rng.below(others.len()))]
        });
        let joins = grows.then(|| {
            let id = self.next_node;
            self.next_node += 1;
            let mut node = self.make(id);
            node.start();
            self.nodes.push(node);
            id
        });
        let leaves = leaves.filter(|_| voters.len() > 3 || joins.is_some());
        self.ledger.note(
            WORLD,
            format!("changes the members at node {leader}: {joins:?} joins, {leaves:?} leaves"),
        );
        self.changing.store(true, Ordering::Relaxed);
        let ledger = self.ledger.clone();
        let removed = Arc::clone(&self.removed);
        let done = Finish(Arc::clone(&self.changing));
        spawn_on(leader, async move {
            // Clears `changing` however the task ends.
            let _done = done;
            if let Some(id) = joins {
                let added = end.raft.add_learner(id, address(id), false).await.is_ok();
                runtime::sleep(Duration::from_millis(300)).await;
                if !added || voters::add(&end.raft, id).await.is_err() {
                    return;
                }
                ledger.note(id, "votes now");
                ledger.count(|covered| &mut covered.joined);
            }
            if let Some(id) = leaves
                && voters::remove(&end.raft, id).await.is_ok()
            {
                ledger.note(id, "was removed");
                ledger.count(|covered| &mut covered.left);
                removed.lock().unwrap().insert(id);
            }
        });
    }

    /// Cuts off the leader, mutes it, or hangs its disk, while the three logs differ in length.
    /// Another node must lead soon.
    fn force_failover(&mut self) {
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
    fn fill_up(&mut self) {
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

    /// Ends all faults, and waits until a node leads and all voters are healthy. Returns the
    /// leader's id.
    fn await_healthy_leader(&mut self) -> u64 {
        self.end_faults();
        let until = runtime::now() + RECOVERY;
        loop {
            if let Some(leader) = self.leader()
                && !self.changing.load(Ordering::Relaxed)
                && !self.is_weakened()
            {
                return self.nodes[leader].id;
            }
            assert!(runtime::now() < until, "no node leads, although the faults have ended");
            self.pass(Duration::from_millis(100));
        }
    }

    /// Ends all faults.
    fn end_faults(&mut self) {
        self.returns.clear();
        self.net.set_faults(NetworkFaults::fair());
        for node in &mut self.nodes {
            runtime::pause(node.id, false);
            node.slow = false;
            node.hangs = false;
            node.fill_disk(false);
            if node.up.is_none() {
                node.start();
            }
        }
    }

    /// Whether a voter is down or healing. A node that was never promoted, because its leader
    /// failed meanwhile, does not count.
    fn is_weakened(&mut self) -> bool {
        let voters = self.leader().map(|at| self.nodes[at].id).map(|leader| self.voters(leader));
        let counts = |id: u64| voters.as_ref().is_none_or(|voters| voters.contains(&id));
        self.nodes
            .iter_mut()
            .any(|node| counts(node.id) && (node.up.is_none() || node.is_healing()))
    }

    /// Returns the voters, as node `id` sees them.
    fn voters(&self, id: u64) -> Vec<u64> {
        let Some(end) = self.net.end(id) else { return Vec::new() };
        let metrics = end.raft.metrics();
        let metrics = metrics.borrow_watched();
        metrics.membership_config.membership().voter_ids().collect()
    }

    /// Runs without faults until all work is done.
    fn recover(&mut self) {
        self.ledger.note(WORLD, "has no more faults");
        self.clients.calm.store(true, Ordering::Relaxed);
        self.end_faults();
        let until = runtime::now() + RECOVERY;
        while !self.is_done() {
            let missing = (self.ledger.open(), self.ledger.undelivered());
            assert!(
                runtime::now() < until,
                "the cluster does not recover: {} publishers wait, acknowledged and never \
                 settled: {:?}, stored and never settled: {:?}, nodes: {:?}",
                self.clients.publishing.load(Ordering::Relaxed),
                missing.0,
                missing.1,
                self.nodes
                    .iter()
                    .map(|node| (node.id, node.shown().applied, node.shown().serving))
                    .collect::<Vec<_>>()
            );
            self.pass(Duration::from_millis(500));
        }
    }

    /// The members, once nothing changes them any more.
    fn members(&self) -> Option<BTreeSet<u64>> {
        let leader = self.nodes.iter().find(|node| node.shown().serving.is_some())?;
        let end = self.net.end(leader.id)?;
        let metrics = end.raft.metrics();
        let metrics = metrics.borrow_watched();
        Some(metrics.membership_config.membership().nodes().map(|(id, _)| *id).collect())
    }

    fn is_done(&mut self) -> bool {
        for node in &mut self.nodes {
            node.is_healing();
        }
        if self.clients.publishing.load(Ordering::Relaxed) > 0
            || self.changing.load(Ordering::Relaxed)
        {
            return false;
        }

        let Some(members) = self.members() else { return false };
        // Interrupted membership changes leave such nodes behind.
        let strangers = self.nodes.iter().map(|node| node.id).filter(|id| !members.contains(id));
        self.removed.lock().unwrap().extend(strangers);
        self.stop_removed_nodes();
        if !self.ledger.undelivered().is_empty() {
            return false;
        }
        let shown: Vec<_> = self.nodes.iter().map(|node| node.shown().applied).collect();
        shown.iter().all(|applied| *applied == shown[0] && *applied > 0)
    }

    /// Checks the invariants at the end of a run.
    fn check(&mut self) {
        let open = self.ledger.open();
        assert!(open.is_empty(), "acknowledged and not delivered: {open:?}");
        let until = runtime::now() + RECOVERY;
        self.nodes.iter().for_each(Node::ask_for_state);
        let states: Vec<_> = loop {
            self.pass(Duration::from_millis(100));
            let states: Vec<_> = self.nodes.iter().map(|node| (node.id, node.shown())).collect();
            if states
                .iter()
                .all(|(_, shown)| shown.state.is_some() && shown.applied == states[0].1.applied)
            {
                break states;
            }
            assert!(runtime::now() < until, "the nodes do not come to rest");
        };
        for (id, shown) in &states {
            let (first, other) = &states[0];
            assert!(
                shown.state == other.state,
                "nodes {first} and {id} disagree:\n{:?}\n{:?}",
                other.state,
                shown.state
            );
        }
        self.ledger
            .note(WORLD, format!("agrees on {}", states[0].1.state.as_deref().unwrap_or_default()));
    }
}

/// Clears the flag of a running change when it is dropped.
struct Finish(Arc<AtomicBool>);

impl Drop for Finish {
    fn drop(&mut self) {
        self.0.store(false, Ordering::Relaxed);
    }
}
