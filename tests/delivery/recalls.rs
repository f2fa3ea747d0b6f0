//! Messages that wait in a busy consumer go to an idle one.

use qwerq_proto::{Opcode, wire};

use crate::support::broker::Broker;
use crate::support::raw::Raw;

/// A broker, and a consumer that holds all of its five messages under leases that outlast the test.
fn busy_consumer() -> (Broker, Raw, Vec<wire::Delivered>) {
    let broker = Broker::start(&[]);
    let mut busy = Raw::hello(broker.address);
    busy.create(
        "orders",
        wire::QueueOptions {
            visibility_timeout_ms: Some(3_600_000),
            ..wire::QueueOptions::default()
        },
    );
    busy.publish_payloads("orders", &[b"long", b"a", b"b", b"c", b"d"]);
    busy.consume("orders", "g", 32);
    let held = busy.take(5);
    (broker, busy, held)
}

fn consumer(broker: &Broker, prefetch: u32) -> Raw {
    let mut raw = Raw::hello(broker.address);
    raw.consume("orders", "g", prefetch);
    raw
}

fn leases(messages: &[wire::Delivered]) -> wire::Settle {
    wire::Settle {
        lease_ids: messages.iter().map(|message| message.lease_id.clone()).collect(),
        ..wire::Settle::default()
    }
}

/// Renews leases. The reply is the next frame, so the broker has recalled and delivered nothing.
#[track_caller]
fn expect_no_recall(raw: &mut Raw, messages: &[wire::Delivered], waiting: bool) {
    let renewal = wire::Settle { waiting, confirm: true, ..leases(messages) };
    let renewed: wire::Settled =
        raw.ask(Opcode::ExtendVisibility, &renewal, Opcode::ExtendVisibilityAck);
    assert_eq!(renewed.refused, []);
}

/// Reports the messages `waiting` as not started, asserts that the broker recalls `expected`, and
/// releases those.
#[track_caller]
fn give_back(raw: &mut Raw, waiting: &[wire::Delivered], expected: &[wire::Delivered]) {
    let recall: wire::Recall = raw.ask(
        Opcode::ExtendVisibility,
        &wire::Settle { waiting: true, ..leases(waiting) },
        Opcode::Recall,
    );
    assert_eq!(recall.lease_ids, leases(expected).lease_ids);
    raw.send(Opcode::Release, None, &leases(expected));
}

#[test]
fn prefetched_messages_move_to_an_idle_consumer_without_costing_an_attempt() {
    let (broker, mut busy, held) = busy_consumer();
    // With a prefetch of 1, the idle consumer cannot take all recalled messages. The rest must not
    // return to the busy one.
    let mut idle = consumer(&broker, 1);
    for (waiting, recalled) in [(&held[1..], &held[3..]), (&held[1..3], &held[1..3])] {
        give_back(&mut busy, waiting, recalled);
        let mut next = vec![idle.take_one()];
        for expected in recalled {
            let message = next.pop().unwrap_or_else(|| idle.take_one());
            assert_eq!((message.seq, message.attempt), (expected.seq, 1));
            next = idle.ack(&message);
        }
    }
    assert_eq!(busy.ack(&held[0]), []);
    assert_eq!(busy.info("orders").depth, 0);
}

#[test]
fn a_recall_requires_an_idle_consumer_and_messages_marked_as_waiting() {
    let (broker, mut busy, held) = busy_consumer();
    expect_no_recall(&mut busy, &held[1..], true);
    let _idle = consumer(&broker, 32);
    expect_no_recall(&mut busy, &held, false);
}

#[test]
fn two_busy_consumers_keep_their_messages() {
    let (broker, mut busy, held) = busy_consumer();
    let mut other = consumer(&broker, 32);
    give_back(&mut busy, &held[1..], &held[3..]);
    let moved = other.take(2);
    expect_no_recall(&mut other, &moved[1..], true);
    expect_no_recall(&mut busy, &held[1..3], true);
}
