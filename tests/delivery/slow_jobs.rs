//! Workers with slow jobs, through the protocol. The core's `rules/workers.rs` tests the timing.

use qwerq_proto::{Opcode, wire};

use crate::support::broker::Broker;
use crate::support::cli::run_ok;
use crate::support::raw::Raw;

fn consume(subscription: u32, queue: &str) -> wire::Consume {
    wire::Consume {
        subscription,
        queue: queue.to_owned(),
        visibility_timeout_ms: 3_600_000,
        follows_controls: true,
        ..wire::Consume::default()
    }
}

fn worker(broker: &Broker, consume: &wire::Consume) -> Raw {
    let mut worker = Raw::hello(broker.address);
    worker.consume_as(consume);
    worker
}

/// Settles a message without waiting for a reply. A retry has no delay.
fn settle(worker: &mut Raw, opcode: Opcode, message: &wire::Delivered) {
    let lease_ids = vec![message.lease_id.clone()];
    worker.send(
        opcode,
        None,
        &wire::Settle { lease_ids, delay_ms: Some(0), ..wire::Settle::default() },
    );
}

#[test]
fn a_retry_goes_to_another_worker_and_flags_the_last_attempt() {
    for (on_failure, is_last) in [("dlq", true), ("retry-forever", false)] {
        let broker = Broker::start(&[]);
        run_ok(
            &broker,
            &["queue", "create", "jobs", "--max-deliveries", "2", "--on-failure", on_failure],
        );
        let mut broken = worker(&broker, &consume(1, "jobs"));
        let mut healthy = worker(&broker, &consume(1, "jobs"));
        Raw::hello(broker.address).publish_payloads("jobs", &[b"a"]);

        let first = broken.take_one();
        settle(&mut broken, Opcode::Nack, &first);
        assert_eq!((first.last_attempt, healthy.take_one().last_attempt), (false, is_last));
    }
}

#[test]
fn a_prefetched_job_is_recalled_without_a_renewal() {
    let broker = Broker::start(&[]);
    Raw::hello(broker.address).publish_payloads("jobs", &[b"long", b"waiting"]);
    let mut busy = worker(&broker, &consume(1, "jobs"));
    let waiting = busy.take(2).remove(1);

    let mut idle = worker(&broker, &consume(1, "jobs"));
    assert!(busy.expect::<wire::Recall>(Opcode::Recall).lease_ids.contains(&waiting.lease_id));
    settle(&mut busy, Opcode::Release, &waiting);
    let moved = idle.take_one();
    assert_eq!((moved.seq, moved.attempt), (1, 1));
}

#[test]
fn the_copy_of_a_unique_job_waits_for_the_leased_one() {
    let broker = Broker::start(&[]);
    let mut operator = Raw::hello(broker.address);
    let mut worker = worker(&broker, &consume(1, "jobs"));
    let publish = |priority| {
        run_ok(&broker, &["publish", "jobs", "--unique-key", "7", "--priority", priority, "a"])
    };
    publish("4");
    let first = worker.take_one();

    // A higher priority moves the waiting copy to a new position.
    for priority in ["4", "4", "9", "4"] {
        publish(priority);
        let info = operator.info("jobs");
        assert_eq!((info.depth, info.in_flight), (2, 1));
    }
    settle(&mut worker, Opcode::Ack, &first);
    assert_eq!(worker.take_one().priority, Some(9));
}

#[test]
fn a_shared_slot_is_freed_by_an_ack_or_the_deletion_of_a_queue() {
    let broker = Broker::start(&[]);
    let mut operator = Raw::hello(broker.address);
    let shared = |number, queue| wire::Consume {
        shared_limit_id: 7,
        shared_limit: 1,
        ..consume(number, queue)
    };
    let mut worker = worker(&broker, &shared(1, "videos"));
    worker.consume_as(&shared(2, "scans"));
    operator.publish_payloads("videos", &[b"video 1", b"video 2"]);
    let video = worker.take_one();
    operator.publish_payloads("scans", &[b"scan"]);
    assert_eq!((operator.info("videos").in_flight, operator.info("scans").in_flight), (1, 0));

    settle(&mut worker, Opcode::Ack, &video);
    assert_eq!(worker.take_one().payload, "scan");
    run_ok(&broker, &["queue", "delete", "scans", "--yes"]);
    worker.expect::<wire::SubscriptionEnded>(Opcode::SubscriptionEnded);
    assert_eq!(worker.take_one().payload, "video 2");
}
