//! Wrong wall clocks. Every node has its own offset, which is longer than every delay, time to live
//! and deduplication window. So the ledger notices if a leader takes its time from its wall clock.
//!
//! The scenarios check the other direction: no time is lost while the cluster is idle or down.

use std::sync::atomic::Ordering;
use std::time::Duration;

use super::{WORLD, World, dice, runtime, spawn_on, up_to};
use crate::clock::{difference, wall_clock};
use crate::cluster::simulation::claimant::Taking;
use crate::limits::LEADER_HEARTBEAT;

const HOUR_MS: i64 = 3_600_000;

/// The number of the first delayed message. No other publisher gets this far.
const FIRST_DELAYED: u64 = 20_000;

/// The only node whose clock is set during a run. If all nodes restart, a majority of the clocks
/// must have kept their offsets.
const UNSTEADY_NODE: u64 = 1;

/// Returns the offset of a new node's wall clock.
pub(super) fn random_offset_ms() -> i64 {
    dice(|rng| rng.pick(&[-24, -2, 0, 0, 2, 5, 24])) * HOUR_MS
}

impl World {
    /// Sometimes publishes a delayed message, and sometimes sets a clock forward.
    pub(super) fn disturb_time(&mut self) {
        if dice(|rng| rng.percent(25)) {
            self.publish_delayed(up_to(5_000, 12_000));
        }
        if dice(|rng| rng.percent(10)) {
            self.ledger.note(UNSTEADY_NODE, "has its clock set forward");
            self.ledger.count(|covered| &mut covered.clock_steps);
            runtime::step_wall_clock(UNSTEADY_NODE, 2 * HOUR_MS);
        }
    }

    fn publish_delayed(&mut self, delay: Duration) {
        let number = FIRST_DELAYED + self.delayed;
        self.delayed += 1;
        self.clients.publishing.fetch_add(1, Ordering::Relaxed);
        spawn_on(WORLD, self.clients.clone().publish_delayed(number, delay));
    }
}

/// Runs [`check_delay`] with a few sets of random clocks.
fn check_delay_across(interrupt: impl Fn(&mut World)) {
    for seed in 0..3 {
        check_delay(seed, &[], &interrupt);
    }
}

/// Publishes a message with a delay of a minute, and lets `interrupt` happen after 20 s without any
/// traffic. The message must arrive on time: the ledger checks that it is not early. `offsets` is
/// passed to [`set_clocks`] first.
fn check_delay(seed: u64, offsets: &[i64], interrupt: impl Fn(&mut World)) {
    const DELAY: Duration = Duration::from_secs(60);

    let _ending = runtime::begin(seed);
    let mut world = World::of(3, false, false, false);
    runtime::kill(WORLD);
    world.await_healthy_leader();
    set_clocks(offsets);
    let published_at = runtime::now();
    world.publish_delayed(DELAY);

    world.pass(DELAY / 3);
    interrupt(&mut world);
    world.complete(|clients| async move { clients.take_job(Taking::Subscribe).await });
    let waited = runtime::now() - published_at;
    assert!(waited < DELAY * 9 / 8, "seed {seed}: the message arrived after {waited:?}");
    for node in &mut world.nodes {
        node.crash(false);
    }
}

/// Sets the wall clocks of the first nodes to these offsets from the true time, in hours.
fn set_clocks(offsets: &[i64]) {
    let true_ms = wall_of(WORLD);
    for (node, hours) in (1..).zip(offsets) {
        runtime::step_wall_clock(node, hours * HOUR_MS - difference(wall_of(node), true_ms));
    }
}

fn wall_of(node: u64) -> u64 {
    runtime::on_node(node, wall_clock)
}

/// Checks a delay across a downtime of all nodes, in which their clocks change from the offsets
/// `before` to `after`. The third node starts last, so the first two decide the time.
fn check_restart(seed: u64, before: [i64; 3], after: [i64; 3]) {
    check_delay(seed, &before, |world| {
        for node in &mut world.nodes {
            node.crash(true);
        }
        world.pass(Duration::from_secs(20));
        set_clocks(&after);
        for node in &mut world.nodes[..2] {
            node.start();
        }
        world.pass(Duration::from_secs(8));
        assert!(world.leader().is_some(), "seed {seed}: two nodes elect no leader");
        world.await_healthy_leader();
    });
}

#[test]
fn clocks_that_are_corrected_while_all_nodes_are_down_do_not_move_the_time() {
    for (seed, before) in (0..).zip([[-2, -2, 0], [2, 0, 0], [2, 2, 0], [-24, 5, 2]]) {
        check_restart(seed, before, [0; 3]);
    }
}

#[test]
fn two_clocks_that_stay_equally_wrong_do_not_move_the_time() {
    for (seed, offsets) in (0..).zip([[2, 2, 0], [-2, -2, 0]]) {
        check_restart(seed, offsets, offsets);
    }
}

#[test]
fn idle_time_counts_across_a_failover() {
    check_delay_across(World::replace_leader);
}

#[test]
fn downtime_of_all_nodes_counts_although_one_clock_was_set_meanwhile() {
    check_delay_across(|world| {
        for node in &mut world.nodes {
            node.crash(true);
        }
        runtime::step_wall_clock(UNSTEADY_NODE, 2 * HOUR_MS);
        world.pass(Duration::from_secs(20));
        world.await_healthy_leader();
    });
}

#[test]
fn a_pause_of_all_nodes_counts() {
    check_delay_across(|world| {
        for node in &world.nodes {
            runtime::pause(node.id, true);
        }
        world.pass(Duration::from_secs(20));
        world.await_healthy_leader();
    });
}

#[test]
fn a_node_that_waits_for_its_first_snapshot_saves_its_clock_offset() {
    let _ending = runtime::begin(0);
    let mut world = World::of(3, false, false, false);
    let leader = world.await_healthy_leader();
    let mut empty = world.make(4);
    empty.start();
    world.nodes.push(empty);
    world.pass(LEADER_HEARTBEAT);

    // The node receives only heartbeats, so it learns the time, but not the members.
    let [from, to] = [leader, 4].map(|id| world.net.end(id).expect("the node runs"));
    for _ in 0..10 {
        let report = runtime::on_node(leader, || from.time.report());
        runtime::on_node(4, || to.time.follow(report));
        world.pass(LEADER_HEARTBEAT);
    }
    let saved = to.log.hard_state().wall_offset.expect("the offset is saved");
    assert!(saved.ahead_ms.abs_diff(runtime::wall_offset(4)) < 1_000, "{saved:?}");
    for node in &mut world.nodes {
        node.crash(false);
    }
}
