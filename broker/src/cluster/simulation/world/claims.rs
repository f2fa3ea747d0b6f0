//! Scenarios in which a worker claims its lease from a later leader, in time or too late.

use std::sync::atomic::Ordering;
use std::sync::mpsc;
use std::time::Duration;

use qwerq_proto::Opcode;

use super::{RECOVERY, WORLD, World, runtime, spawn_on};
use crate::cluster::simulation::claimant::{LONG_LEASE_MS, Taking};
use crate::cluster::simulation::clients::Clients;

impl World {
    /// Runs the cluster until a client's task is done.
    pub(super) fn complete<F>(&mut self, task: impl FnOnce(Clients) -> F) -> F::Output
    where
        F: Future<Output: Send> + Send + 'static,
    {
        let (done, result) = mpsc::channel();
        let task = task(self.clients.clone());
        spawn_on(WORLD, async move { drop(done.send(task.await)) });
        let until = runtime::now() + RECOVERY;
        loop {
            self.pass(Duration::from_millis(100));
            if let Ok(output) = result.try_recv() {
                return output;
            }
            assert!(runtime::now() < until, "the client does not finish");
        }
    }

    pub(super) fn replace_leader(&mut self) {
        let leader = self.leader().expect("a node leads");
        self.nodes[leader].crash(false);
        self.pass(Duration::from_secs(3));
        self.await_healthy_leader();
    }
}

/// Returns whether a long job can be acknowledged after two failovers. With `is_late`, its lease
/// ends between them, and another worker gets the message.
fn is_acknowledged(seed: u64, taking: Taking, is_late: bool) -> bool {
    let _ending = runtime::begin(seed);
    let mut world = World::new(false, false, false);
    runtime::kill(WORLD);
    world.await_healthy_leader();
    world.clients.publishing.store(1, Ordering::Relaxed);
    world.complete(|clients| clients.publish(1, 0, 1));
    let mut job = world.complete(|clients| async move { clients.take_job(taking).await });
    // Renew it for five lease lengths, so that the stored deadline is long past.
    for _ in 0..20 {
        world.pass(Duration::from_millis(LONG_LEASE_MS / 4));
        job = world.complete(|clients| async move {
            assert!(clients.claim(&mut job, Opcode::ExtendVisibility).await);
            job
        });
    }

    world.replace_leader();
    let _other = is_late.then(|| {
        world.complete(|clients| async move { clients.take_job(Taking::Subscribe).await })
    });
    world.replace_leader();
    let is_settled = world.complete(|clients| async move { clients.finish_job(&mut job).await });
    for node in &mut world.nodes {
        node.crash(false);
    }
    is_settled
}

#[test]
fn a_long_job_keeps_its_lease_through_failovers() {
    for (seed, taking) in (0..).zip(Taking::ALL) {
        assert!(is_acknowledged(seed, taking, false), "{taking:?}");
    }
}

#[test]
fn a_late_claim_does_not_settle_another_workers_delivery() {
    for (seed, taking) in (0..).zip(Taking::ALL) {
        assert!(!is_acknowledged(seed, taking, true), "{taking:?}");
    }
}
