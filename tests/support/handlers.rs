//! Dead letter handlers over the raw protocol.

use std::net::SocketAddr;

use qwerq_proto::{Opcode, wire};

use super::raw::Raw;

/// The CONSUME of a dead letter handler that takes one report at a time.
pub fn handler(queue: &str, group: &str) -> wire::Consume {
    wire::Consume {
        subscription: 1,
        queue: queue.to_owned(),
        group: group.to_owned(),
        role: wire::Role::DeadLetters.into(),
        prefetch: 1,
        ..wire::Consume::default()
    }
}

/// Opens a connection with the subscription of a dead letter handler.
#[track_caller]
pub fn subscribed(address: SocketAddr, queue: &str, group: &str) -> Raw {
    let mut raw = Raw::hello(address);
    raw.consume_as(&handler(queue, group));
    raw
}

/// Registers a handler without handling a report, and unsubscribes.
#[track_caller]
pub fn register(raw: &mut Raw, queue: &str, group: &str) {
    raw.consume_as(&handler(queue, group));
    unsubscribe(raw);
}

/// Ends the handler's subscription, and releases the report that it may have received.
#[track_caller]
pub fn unsubscribe(raw: &mut Raw) {
    let unsubscribe = wire::Unsubscribe { subscription: 1, keep_leases: false };
    raw.send(Opcode::Unsubscribe, None, &unsubscribe);
    while raw.next().expect("the connection is open").opcode != Opcode::SubscriptionEnded as u8 {}
}

/// Fetches the group's next message, and rejects it with the error `no luck`.
#[track_caller]
pub fn reject_next(raw: &mut Raw, queue: &str, group: &str) {
    let fetch =
        wire::Fetch { queue: queue.to_owned(), group: group.to_owned(), ..wire::Fetch::default() };
    let fetched: wire::Fetched = raw.ask(Opcode::Fetch, &fetch, Opcode::Fetched);
    let reject = wire::Settle { reason: "no luck".to_owned(), ..wire::Settle::default() };
    assert_eq!(raw.settle(Opcode::Reject, &fetched.messages[0], reject).0.settled, 1);
}

/// Publishes a message to a queue without a backlog, and turns it into a dead letter of the group.
#[track_caller]
pub fn fail(raw: &mut Raw, queue: &str, group: &str, payload: &str) {
    raw.publish_payloads(queue, &[payload.as_bytes()]);
    reject_next(raw, queue, group);
}

/// Receives and acknowledges exactly `count` reports, and returns their sorted payloads.
#[track_caller]
pub fn handle(raw: &mut Raw, count: usize) -> Vec<String> {
    let mut payloads = Vec::new();
    let mut next = None;
    for _ in 0..count {
        let report = next.take().unwrap_or_else(|| raw.take_one());
        payloads.push(String::from_utf8_lossy(&report.payload).into_owned());
        next = raw.ack(&report).pop();
    }
    assert_eq!(next, None, "there are more reports than {payloads:?}");
    payloads.sort();
    payloads
}

/// Returns the number of reports that a group's handler has not acknowledged.
#[track_caller]
pub fn waiting(raw: &mut Raw, queue: &str, group: &str) -> u64 {
    let removal = wire::GroupRequest {
        queue: queue.to_owned(),
        group: format!("{group}:dead-letters"),
        start_at: None,
    };
    raw.ask::<wire::Done>(Opcode::GroupPreview, &removal, Opcode::Done).dropped()
}
