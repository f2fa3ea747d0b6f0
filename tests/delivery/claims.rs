//! Drains and claims on a single broker. The core's `rules/claims.rs` tests the timing.

use qwerq_proto::{Opcode, wire};

use crate::support::broker::Broker;
use crate::support::cli::{run_ok, stdout};
use crate::support::raw::Raw;

const ADMIN: &str = "the-admin-token-of-this-test";

fn connect(broker: &Broker, token: &str) -> Raw {
    let mut raw = Raw::connect(broker.address);
    let hello = wire::Hello {
        min_protocol: 1,
        max_protocol: 1,
        token: token.to_owned(),
        ..wire::Hello::default()
    };
    raw.send(Opcode::Hello, None, &hello);
    assert!(raw.expect::<wire::HelloAck>(Opcode::HelloAck).claims);
    raw
}

fn one_job_at_a_time(claims: bool) -> wire::Consume {
    wire::Consume {
        subscription: 1,
        queue: "jobs".to_owned(),
        prefetch: 1,
        follows_controls: true,
        claims,
        ..wire::Consume::default()
    }
}

/// Publishes two jobs, takes the first, and returns when the broker has begun to drain.
fn stop_during_a_job(broker: &Broker, token: &str, claims: bool) -> (Raw, wire::Delivered) {
    let mut worker = connect(broker, token);
    worker.publish_payloads("jobs", &[b"first", b"second"]);
    worker.consume_as(&one_job_at_a_time(claims));
    let job = worker.take_one();
    broker.send_sigterm();
    worker.expect::<wire::Recall>(Opcode::Recall);
    (worker, job)
}

fn leave(broker: &mut Broker, mut worker: Raw) {
    worker.expect::<wire::GoAway>(Opcode::GoAway);
    drop(worker);
    assert!(broker.wait_for_exit().success());
}

fn claim(job: &wire::Delivered) -> wire::Settle {
    wire::Settle {
        lease_ids: vec![job.lease_id.clone()],
        claim: Some(1),
        ..wire::Settle::default()
    }
}

#[test]
fn a_stopping_broker_takes_publishes_and_acks_but_delivers_nothing() {
    let mut broker = Broker::start(&[]);
    let (mut worker, job) = stop_during_a_job(&broker, "", false);
    assert_eq!(Raw::hello(broker.address).publish_payloads("next", &[b"step"])[0].error, None);
    assert_eq!(worker.ack(&job), []);
    leave(&mut broker, worker);

    broker.restart();
    let mut operator = Raw::hello(broker.address);
    assert_eq!((operator.info("jobs").depth, operator.info("next").depth), (1, 1));
}

#[test]
fn a_lease_survives_a_compaction_and_a_kill_and_keeps_its_id() {
    let mut broker = Broker::start(&[]);
    let (worker, job) = stop_during_a_job(&broker, "", true);
    leave(&mut broker, worker);
    let compacted = broker.run(&["compact", "--data-dir", &broker.data().to_string_lossy()]);
    assert!(compacted.status.success(), "{compacted:?}");
    broker.restart();
    broker.kill();
    broker.restart();

    let mut worker = Raw::hello(broker.address);
    assert_eq!(worker.settle(Opcode::ExtendVisibility, &job, claim(&job)).0.settled, 1);
    run_ok(&broker, &["queue", "purge", "jobs", "--yes"]);
    assert_eq!(worker.expect::<wire::Recall>(Opcode::Recall).lease_ids, [job.lease_id]);
}

#[test]
fn a_claim_needs_the_permission_to_consume_for_the_group() {
    let mut broker = Broker::start(&["--auth-token", ADMIN]);
    let token = |name, flag, scope| {
        let created = broker.run(&["token", "create", name, flag, scope, "--auth-token", ADMIN]);
        stdout(&created).trim().to_owned()
    };
    let others = [token("a", "--publish", "jobs"), token("b", "--consume", "jobs:other")];
    let own = token("c", "--consume", "jobs:default");
    let (worker, job) = stop_during_a_job(&broker, ADMIN, true);
    leave(&mut broker, worker);
    broker.restart();

    for token in others {
        let mut other = connect(&broker, &token);
        assert_eq!(other.settle(Opcode::Ack, &job, claim(&job)).0.settled, 0);
        other.send(Opcode::ExtendVisibility, None, &claim(&job));
        assert!(other.expect::<wire::Recall>(Opcode::Recall).cancel);
    }
    assert_eq!(connect(&broker, &own).settle(Opcode::Ack, &job, claim(&job)).0.settled, 1);
}

#[test]
fn a_worker_that_resumes_does_not_wait_for_the_job_of_a_lost_one() {
    let mut broker = Broker::start(&[]);
    let (lost, _) = stop_during_a_job(&broker, "", true);
    leave(&mut broker, lost);
    broker.restart();

    let mut survivor = connect(&broker, "");
    survivor.consume_as(&wire::Consume { resumes: true, ..one_job_at_a_time(true) });
    assert_eq!(survivor.take_one().seq, 1);
}
