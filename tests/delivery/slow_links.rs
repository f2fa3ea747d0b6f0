//! A lease does not expire while its message is in transit. Each transfer here takes longer than a
//! lease.

use std::collections::VecDeque;

use qwerq_proto::{Opcode, wire};

use crate::support::broker::Broker;
use crate::support::link::Link;
use crate::support::patience::until;
use crate::support::raw::Raw;

const MESSAGES: usize = 26;
const MESSAGE_BYTES: usize = 300_000;
const BYTES_PER_SECOND: u32 = 800_000;
const LEASE_MS: u64 = 6_000;

fn broker_with_orders(lease_ms: u64) -> Broker {
    let broker = Broker::start(&["--durability", "none"]);
    let mut admin = Raw::hello(broker.address);
    admin.create(
        "orders",
        wire::QueueOptions {
            visibility_timeout_ms: Some(lease_ms),
            max_deliveries: Some(1_000),
            ..wire::QueueOptions::default()
        },
    );
    let payload = vec![7; MESSAGE_BYTES];
    for _ in 0..MESSAGES {
        assert_eq!(admin.publish_payloads("orders", &[&payload])[0].error, None);
    }
    broker
}

#[test]
fn messages_behind_a_slow_proxy_are_delivered_once() {
    let broker = broker_with_orders(LEASE_MS);
    let link = Link::new();
    link.forward_to(broker.address);
    link.slow_down(BYTES_PER_SECOND);
    let mut worker = Raw::hello(link.address);
    worker.consume("orders", "g", 32);
    let mut waiting = VecDeque::new();
    for _ in 0..MESSAGES {
        let message = waiting.pop_front().unwrap_or_else(|| worker.take_one_of_many(&mut waiting));
        assert_eq!(message.attempt, 1);
        worker.send(
            Opcode::Ack,
            None,
            &wire::Settle { lease_ids: vec![message.lease_id], ..wire::Settle::default() },
        );
    }
    until("every ack has counted", || worker.info("orders").depth == 0);
}

#[test]
fn the_leases_of_a_fetch_last_until_its_reply_has_arrived() {
    let broker = broker_with_orders(LEASE_MS);
    let mut worker = Raw::hello(broker.address);
    worker.read_slowly(BYTES_PER_SECOND);
    let fetch = wire::Fetch {
        queue: "orders".to_owned(),
        max: 100,
        detached: true,
        ..wire::Fetch::default()
    };
    let fetched: wire::Fetched = worker.ask(Opcode::Fetch, &fetch, Opcode::Fetched);
    let lease_ids: Vec<_> = fetched.messages.into_iter().map(|message| message.lease_id).collect();
    assert_eq!(lease_ids.len(), MESSAGES);

    let acked: wire::Settled = worker.ask(
        Opcode::Ack,
        &wire::Settle { lease_ids, confirm: true, ..wire::Settle::default() },
        Opcode::Settled,
    );
    assert_eq!(acked.refused, []);
}

#[test]
fn a_consumer_that_does_not_read_loses_its_messages_although_it_sends_heartbeats() {
    let broker = broker_with_orders(500);
    let mut deaf = Raw::hello(broker.address);
    deaf.consume("orders", "g", 32);
    let mut other = Raw::hello(broker.address);
    let queue = "orders".to_owned();
    let group = "g".to_owned();
    let fetch = wire::Fetch {
        queue,
        group,
        max: 100,
        visibility_timeout_ms: 3_600_000,
        ..wire::Fetch::default()
    };
    let mut taken = 0;
    until("another consumer has all messages", || {
        deaf.send(Opcode::Heartbeat, None, &wire::Heartbeat {});
        taken += other.ask::<wire::Fetched>(Opcode::Fetch, &fetch, Opcode::Fetched).messages.len();
        taken == MESSAGES
    });
}
