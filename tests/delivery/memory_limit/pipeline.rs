//! A backlog whose indexes do not fit, and whose handlers publish.

use std::net::SocketAddr;

use qwerq_proto::{Opcode, wire};

use super::{LIMIT, fill, publish, refusal};
use crate::support::broker::Broker;
use crate::support::patience::until;
use crate::support::raw::Raw;

const BATCH: u32 = 500;

/// The groups of `events` that index its backlog, but do not work on it.
const IDLE_GROUPS: [&str; 7] = ["audit", "billing", "crm", "export", "fraud", "reports", "search"];

fn fetch(client: &mut Raw, queue: &str, group: &str, max: u32) -> Vec<wire::Delivered> {
    let fetch = wire::Fetch {
        queue: queue.to_owned(),
        group: group.to_owned(),
        max,
        ..wire::Fetch::default()
    };
    client.ask::<wire::Fetched>(Opcode::Fetch, &fetch, Opcode::Fetched).messages
}

fn ack(client: &mut Raw, messages: Vec<wire::Delivered>) {
    let lease_ids = messages.into_iter().map(|message| message.lease_id).collect();
    let settle = wire::Settle { lease_ids, confirm: true, ..wire::Settle::default() };
    client.ask::<wire::Settled>(Opcode::Ack, &settle, Opcode::Settled);
}

/// Publishes `count` events, each in a lane of its own.
pub(super) fn publish_events(address: SocketAddr, count: u32) {
    let mut client = Raw::hello(address);
    for group in IDLE_GROUPS.into_iter().chain(["mailer"]) {
        fetch(&mut client, "events", group, 1);
    }
    for first in (0..count).step_by(BATCH as usize) {
        let items = (first..first + BATCH).map(|number| wire::PublishItem {
            lane: format!("customer-{number}"),
            ..wire::PublishItem::default()
        });
        let results = publish(&mut client, "events", items.collect());
        assert_eq!(results[0].error, None);
    }
}

/// Makes the idle groups index the events, as far as memory allows.
pub(super) fn index_events(address: SocketAddr) {
    let mut client = Raw::hello(address);
    for group in IDLE_GROUPS {
        assert_eq!(fetch(&mut client, "events", group, 1).len(), 1, "{group} is served");
    }
}

/// Handles `count` events by publishing a mail for each, and consumes the mails.
pub(super) fn send_mails(address: SocketAddr, count: u32) {
    let mut client = Raw::hello(address);
    let mut sent = 0;
    while sent < count as usize {
        let events = fetch(&mut client, "events", "mailer", BATCH);
        assert!(!events.is_empty(), "the pipeline has stopped after {sent} mails");
        let mails = events.iter().map(|event| wire::PublishItem {
            idempotency_key: event.seq.to_string(),
            ..wire::PublishItem::default()
        });
        until("the mails are accepted", || {
            let results = publish(&mut client, "mails", mails.clone().collect());
            results.iter().all(|result| result.error.is_none())
        });

        let expected = sent + events.len();
        while sent < expected {
            let mails = fetch(&mut client, "mails", "", BATCH);
            assert!(!mails.is_empty(), "an event was delivered twice");
            sent += mails.len();
            ack(&mut client, mails);
        }
        ack(&mut client, events);
    }
}

/// Returns a broker whose memory is taken by indexes.
fn indexed_broker() -> Broker {
    let broker = Broker::start(&["--memory-limit", &LIMIT.to_string(), "--durability", "none"]);
    publish_events(broker.address, 20_000);
    index_events(broker.address);
    assert!((0.85..1.0).contains(&usage(&broker)), "{}", usage(&broker));
    broker
}

fn usage(broker: &Broker) -> f64 {
    broker.metric("qwerq_memory_used_bytes") / broker.metric("qwerq_memory_limit_bytes")
}

#[test]
fn indexes_give_way_to_the_publishes_of_handlers() {
    let broker = indexed_broker();
    send_mails(broker.address, 20_000);
    assert!(usage(&broker) < 1.0);
}

#[test]
fn priorities_still_apply_after_another_queue_has_filled_the_broker() {
    let broker = Broker::start(&["--memory-limit", &LIMIT.to_string(), "--durability", "none"]);
    publish_events(broker.address, 15_000);
    let mut client = Raw::hello(broker.address);
    // The first fetch builds the index.
    fetch(&mut client, "events", "mailer", 1);
    let urgent = wire::PublishItem { priority: Some(9), ..wire::PublishItem::default() };
    assert_eq!(refusal(&mut client, "events", urgent), None);

    fill(&mut client, 0);
    assert_eq!(fetch(&mut client, "events", "mailer", 1)[0].seq, 15_000);
}

#[test]
fn a_purge_frees_the_indexes_of_stopped_groups() {
    let broker = indexed_broker();
    let mut client = Raw::hello(broker.address);
    client.send(Opcode::QueuePurge, None, &wire::QueueName { name: "events".to_owned() });
    client.next().expect("the purge is answered");

    assert!(broker.metric("qwerq_queue_memory_bytes{queue=\"events\"}") < 1e6);
    until("the memory is free again", || usage(&broker) < 0.7);
}
