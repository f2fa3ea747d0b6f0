//! Subscriptions with `follows_controls`: recalls, ended leases, and the smaller prefetch under a
//! rate limit.

use bytes::Bytes;
use qwerq_proto::{Opcode, wire};

use crate::support::broker::Broker;
use crate::support::cli::run_ok;
use crate::support::raw::Raw;

const QUEUE: &str = "orders";

/// A broker with five messages whose leases outlast the test, and the connection of an operator.
fn five_orders() -> (Broker, Raw) {
    let broker = Broker::start(&[]);
    let mut operator = Raw::hello(broker.address);
    operator.create(
        QUEUE,
        wire::QueueOptions {
            visibility_timeout_ms: Some(3_600_000),
            ..wire::QueueOptions::default()
        },
    );
    operator.publish_payloads(QUEUE, &[b"a", b"b", b"c", b"d", b"e"]);
    (broker, operator)
}

fn worker(broker: &Broker, prefetch: u32, follows_controls: bool) -> Raw {
    let mut raw = Raw::hello(broker.address);
    let queue = QUEUE.to_owned();
    let group = "g".to_owned();
    raw.consume_as(&wire::Consume {
        subscription: 1,
        queue,
        group,
        prefetch,
        follows_controls,
        ..wire::Consume::default()
    });
    raw
}

fn leases(messages: &[wire::Delivered]) -> Vec<Bytes> {
    messages.iter().map(|message| message.lease_id.clone()).collect()
}

/// Reports that a message has started. Returns the deliveries before the reply. A RECALL fails the
/// test.
fn begin(worker: &mut Raw, message: &wire::Delivered) -> Vec<wire::Delivered> {
    worker.settle(Opcode::ExtendVisibility, message, wire::Settle::default()).1
}

fn release(worker: &mut Raw, lease_ids: Vec<Bytes>) {
    worker.send(Opcode::Release, None, &wire::Settle { lease_ids, ..wire::Settle::default() });
}

fn message(seq: u64) -> wire::MessageName {
    wire::MessageName { queue: QUEUE.to_owned(), seq: Some(seq), ..wire::MessageName::default() }
}

#[test]
fn a_pause_recalls_unstarted_messages_and_a_resume_redelivers_them() {
    let (broker, _operator) = five_orders();
    let mut worker = worker(&broker, 5, true);
    let held = worker.take(5);
    begin(&mut worker, &held[0]);
    run_ok(&broker, &["queue", "pause", "orders"]);
    let recall: wire::Recall = worker.expect(Opcode::Recall);
    assert_eq!(recall, wire::Recall { lease_ids: leases(&held[1..]), ..wire::Recall::default() });

    release(&mut worker, recall.lease_ids);
    assert_eq!(begin(&mut worker, &held[0]), []);
    run_ok(&broker, &["queue", "resume", "orders"]);
    assert!(worker.take(4).iter().map(|again| (again.seq, again.attempt)).eq([
        (1, 1),
        (2, 1),
        (3, 1),
        (4, 1)
    ]));
}

#[test]
fn an_operator_retry_recalls_the_lease_before_the_redelivery() {
    let (broker, mut operator) = five_orders();
    let mut worker = worker(&broker, 1, true);
    let first = worker.take(1);
    let _: wire::Done = operator.ask(Opcode::MessageRetry, &message(0), Opcode::Done);
    let recall: wire::Recall = worker.expect(Opcode::Recall);
    assert_eq!(
        recall,
        wire::Recall {
            lease_ids: leases(&first),
            ended: "an operator has retried the message".to_owned(),
            cancel: true
        }
    );

    let second = worker.take(1);
    run_ok(&broker, &["queue", "purge", "orders", "--yes"]);
    let recall: wire::Recall = worker.expect(Opcode::Recall);
    assert_eq!(
        (recall.lease_ids, recall.ended.is_empty(), recall.cancel),
        (leases(&second), false, false)
    );
}

#[test]
fn an_older_client_receives_no_recalls() {
    let (broker, mut operator) = five_orders();
    let mut worker = worker(&broker, 5, false);
    let held = worker.take(5);
    run_ok(&broker, &["queue", "pause", "orders"]);
    let _: wire::Done = operator.ask(Opcode::MessageDrop, &message(3), Opcode::Done);
    assert_eq!(worker.ack(&held[0]), []);
}

#[test]
fn an_urgent_message_displaces_prefetched_messages() {
    let (broker, mut operator) = five_orders();
    let mut worker = worker(&broker, 3, true);
    let held = worker.take(3);
    begin(&mut worker, &held[0]);
    let urgent = wire::PublishItem {
        payload: "urgent".into(),
        priority: Some(9),
        ..wire::PublishItem::default()
    };
    operator.publish(&wire::Publish {
        queue: QUEUE.to_owned(),
        items: vec![urgent],
        ..wire::Publish::default()
    });
    let recall: wire::Recall = worker.expect(Opcode::Recall);
    assert_eq!(recall.lease_ids, leases(&held[1..]));
    release(&mut worker, recall.lease_ids);
    assert_eq!(worker.take(2)[0].payload, "urgent");
}

#[test]
fn a_rate_limit_holds_the_next_delivery_until_the_previous_one_has_started() {
    let (broker, _operator) = five_orders();
    run_ok(&broker, &["queue", "update", "orders", "--rate", "100000/s"]);
    let mut worker = worker(&broker, 32, true);
    let first: wire::Deliver = worker.expect(Opcode::Message);
    assert_eq!((first.report_begun, first.messages.len()), (true, 1));
    assert_eq!(worker.info(QUEUE).depth, 5, "no message comes before this reply");
    worker.send(
        Opcode::ExtendVisibility,
        None,
        &wire::Settle { lease_ids: leases(&first.messages), ..wire::Settle::default() },
    );
    assert_eq!(worker.take_one().seq, 1);
}

#[test]
fn prefetched_messages_are_listed_as_waiting_in_the_client() {
    let (broker, mut operator) = five_orders();
    let mut worker = worker(&broker, 5, true);
    let held = worker.take(5);
    worker.ack(&held[0]);
    begin(&mut worker, &held[3]);
    let list = wire::MessageList { queue: QUEUE.to_owned(), ..wire::MessageList::default() };
    let listed: wire::MessageStates =
        operator.ask(Opcode::MessageList, &list, Opcode::MessageStates);
    assert!(listed.states.iter().map(|state| (state.seq, state.waits_in_client)).eq([
        (1, false),
        (2, true),
        (3, false),
        (4, true)
    ]));
}
