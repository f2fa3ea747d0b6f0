//! One run: a cluster with clients, a phase of faults, a phase of recovery, and the final checks.

mod claims;
mod clocks;
mod deadlines;
mod election_timeout;
mod faults;
mod handover;
mod lease;
mod members;
mod removal;

use std::collections::BTreeSet;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use tempfile::TempDir;

use openraft::async_runtime::WatchReceiver;

use self::faults::Return;
use super::clients::Clients;
use super::ledger::{Covered, Ledger};
use super::network::{Net, NetworkFaults};
use super::node::Node;
use super::runtime::{self, WORLD, dice, spawn_on, up_to};
use crate::cluster::raft::election_timeout::ElectionTimeout;

/// The maximum drift of a clock in either direction, in parts per million.
const DRIFT: usize = 40_000;

/// How long a run may take to finish its work after the faults have ended.
const RECOVERY: Duration = Duration::from_secs(120);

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

    if fails && seed % 5 == 1 {
        // As on network volumes, every node then has several syncs and requests under way.
        for node in &mut world.nodes {
            node.latency = up_to(5, 40);
        }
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
        ledger.durability(|durability| durability.found(&members));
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

    /// The node that serves.
    fn leader(&self) -> Option<usize> {
        self.nodes.iter().position(|node| node.up.is_some() && node.shown().serving.is_some())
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
