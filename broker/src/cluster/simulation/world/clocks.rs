//! Wrong wall clocks. Every node has its own offset, which is longer than every delay, time to live
//! and deduplication window. So the ledger notices if a leader takes its time from its wall clock.
//!
//! The scenarios check the other direction: no time is lost while the cluster is idle or down.

use std::sync::atomic::Ordering;
use std::time::Duration;

use super::{WORLD, World, dice, runtime, spawn_on, up_to};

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

/// Publishes a message with a delay of a minute, and lets `interrupt` happen after 20 s without any
/// traffic. The message must arrive on time: the ledger checks that it is not early.
fn check_delay_across(interrupt: impl Fn(&mut World)) {
    const DELAY: Duration = Duration::from_secs(60);

    for seed in 0..3 {
        let _ending = runtime::begin(seed);
        let mut world = World::of(3, false, false, false);
        runtime::kill(WORLD);
        world.await_healthy_leader();
        let published_at = runtime::now();
        world.publish_delayed(DELAY);

        world.pass(DELAY / 3);
        interrupt(&mut world);
        world.complete(|clients| async move { clients.take_job(false).await });
        let waited = runtime::now() - published_at;
        assert!(waited < DELAY * 9 / 8, "seed {seed}: the message arrived after {waited:?}");
        world.nodes.iter_mut().for_each(|node| node.crash(false));
    }
}

#[test]
fn idle_time_counts_across_a_failover() {
    check_delay_across(World::replace_leader);
}

#[test]
fn downtime_of_all_nodes_counts_although_one_clock_was_set_meanwhile() {
    check_delay_across(|world| {
        world.nodes.iter_mut().for_each(|node| node.crash(true));
        runtime::step_wall_clock(UNSTEADY_NODE, 2 * HOUR_MS);
        world.pass(Duration::from_secs(20));
        world.await_healthy_leader();
    });
}

#[test]
fn a_pause_of_all_nodes_counts() {
    check_delay_across(|world| {
        world.nodes.iter().for_each(|node| runtime::pause(node.id, true));
        world.pass(Duration::from_secs(20));
        world.await_healthy_leader();
    });
}
