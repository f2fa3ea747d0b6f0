//! A small backlog with lanes and priorities, which tests check after crashes, backups and
//! snapshots.
//!
//! `tests/data/stored/format-4.qwerq` contains this backlog, so it must not change.

use std::net::SocketAddr;

use qwerq_proto::{Opcode, wire};

use super::patience::until;
use super::raw::Raw;

const QUEUE: &str = "mails";

/// A lane whose only message is neither delayed nor retried.
pub const STORED_ONLY: &str = "newsletter";

/// Builds a message in a lane.
pub fn item(lane: &str, priority: u32) -> wire::PublishItem {
    wire::PublishItem {
        payload: "a mail".into(),
        lane: lane.to_owned(),
        priority: Some(priority),
        ..wire::PublishItem::default()
    }
}

/// Publishes messages that the broker must accept.
#[track_caller]
pub fn publish(raw: &mut Raw, queue: &str, items: Vec<wire::PublishItem>) {
    let results =
        raw.publish(&wire::Publish { queue: queue.to_owned(), items, ..wire::Publish::default() });
    assert!(results.iter().all(|result| result.error.is_none()), "{results:?}");
}

fn fetch(raw: &mut Raw) -> Vec<wire::Delivered> {
    let fetch = wire::Fetch { queue: QUEUE.to_owned(), max: 10, ..wire::Fetch::default() };
    raw.ask::<wire::Fetched>(Opcode::Fetch, &fetch, Opcode::Fetched).messages
}

/// Creates the backlog: two messages that wait for a retry, three new ones, and two delayed ones.
pub fn create_backlog(broker: SocketAddr) {
    let mut raw = Raw::hello(broker);
    raw.create(
        QUEUE,
        wire::QueueOptions {
            lane_max_in_flight: Some(1),
            visibility_timeout_ms: Some(600_000),
            ..Default::default()
        },
    );
    publish(&mut raw, QUEUE, vec![item("retried", 1), item("acme", 6)]);
    let fetched = fetch(&mut raw);
    assert_eq!(fetched.len(), 2);
    for message in fetched {
        assert_eq!(
            raw.settle(
                Opcode::Nack,
                &message,
                wire::Settle { delay_ms: Some(0), ..wire::Settle::default() }
            )
            .0
            .settled,
            1
        );
    }

    let delayed = |item| wire::PublishItem { delay_ms: Some(1_000), ..item };
    publish(
        &mut raw,
        QUEUE,
        vec![
            item(STORED_ONLY, 0),
            item("acme", 5),
            item("beta", 3),
            delayed(item("beta", 2)),
            delayed(item("gamma", 9)),
        ],
    );
}

/// Checks that a broker has the backlog: a fetch gets one message of each lane, the highest
/// priority first.
#[track_caller]
pub fn check(broker: SocketAddr) {
    let mut raw = Raw::hello(broker);
    until("the delayed messages are due", || {
        raw.info(QUEUE).depth == 7 && raw.info(QUEUE).delayed == 0
    });
    let fetched = fetch(&mut raw);
    let seen: Vec<_> = fetched
        .iter()
        .map(|message| (message.lane.as_str(), message.priority, message.attempt))
        .collect();
    assert_eq!(
        seen,
        [
            ("gamma", Some(9), 1),
            ("acme", Some(6), 2),
            ("beta", Some(3), 1),
            ("retried", Some(1), 2),
            (STORED_ONLY, Some(0), 1)
        ]
    );
}
