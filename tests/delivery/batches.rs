//! Batch handlers: the end of their wait, and key runs. The core's simulation checks runs under
//! crashes.

use qwerq_proto::{Opcode, wire};

use crate::support::broker::Broker;
use crate::support::patience::until;
use crate::support::raw::Raw;

const QUEUE: &str = "events";

/// Publishes one message of 100 bytes for each letter, with that letter as its ordering key. A dash
/// stands for a message without a key.
fn publish(raw: &mut Raw, keys: &str) {
    let item = |key: char| wire::PublishItem {
        payload: vec![0; 100].into(),
        ordering_key: key.to_string().replace('-', ""),
        ..wire::PublishItem::default()
    };
    let items = keys.chars().map(item).collect();
    raw.publish(&wire::Publish { queue: QUEUE.to_owned(), items, ..wire::Publish::default() });
}

fn batches_of_five(key_runs: bool) -> wire::Consume {
    wire::Consume {
        subscription: 1,
        queue: QUEUE.to_owned(),
        prefetch: 10,
        batch_size: 5,
        key_runs,
        ..wire::Consume::default()
    }
}

/// Creates the queue with a backlog, and subscribes.
fn start(keys: &str, options: wire::QueueOptions, consume: &wire::Consume) -> (Broker, Raw) {
    let broker = Broker::start(&[]);
    let mut raw = Raw::hello(broker.address);
    raw.create(QUEUE, options);
    publish(&mut raw, keys);
    raw.consume_as(consume);
    (broker, raw)
}

/// Returns whether the broker has ended the wait for the batch. It must deliver nothing more.
fn is_blocked(raw: &mut Raw) -> bool {
    raw.send(Opcode::Ack, None, &wire::Settle { confirm: true, ..wire::Settle::default() });
    let mut is_blocked = false;
    loop {
        let frame = raw.next().expect("the connection is open");
        if frame.opcode == Opcode::Settled as u8 {
            return is_blocked;
        }
        let deliver: wire::Deliver = prost::Message::decode(frame.payload).expect("a MESSAGE");
        assert_eq!(deliver.messages, []);
        is_blocked = true;
    }
}

fn settle(raw: &mut Raw, opcode: Opcode, messages: &[wire::Delivered]) {
    let lease_ids = messages.iter().map(|message| message.lease_id.clone()).collect();
    let settle = wire::Settle { lease_ids, delay_ms: Some(0), ..wire::Settle::default() };
    raw.send(opcode, None, &settle);
}

/// Returns the position, the predecessor and the attempt of each message.
fn chain(messages: &[wire::Delivered]) -> Vec<(u64, Option<u64>, u32)> {
    messages.iter().map(|message| (message.seq, message.follows, message.attempt)).collect()
}

#[test]
fn the_wait_ends_only_if_the_backlog_waits_for_the_batch() {
    let plain = batches_of_five(false);
    let unlimited = wire::QueueOptions::default;
    let limited = wire::QueueOptions { max_in_flight: Some(2), ..unlimited() };
    let limited_lane = wire::QueueOptions { lane_max_in_flight: Some(2), ..unlimited() };
    let cases = [
        ("ababa", unlimited(), plain.clone(), true),
        ("aba", unlimited(), plain.clone(), false),
        ("ab", unlimited(), plain.clone(), false),
        ("ababa", unlimited(), wire::Consume { batch_size: 0, ..plain.clone() }, false),
        ("aa", unlimited(), batches_of_five(true), false),
        ("---", unlimited(), wire::Consume { prefetch_bytes: 150, ..plain.clone() }, true),
        ("--", unlimited(), wire::Consume { prefetch_bytes: 150, ..plain.clone() }, false),
        ("---", unlimited(), wire::Consume { prefetch: 2, ..plain.clone() }, true),
        ("---", limited, plain.clone(), true),
        ("---", limited_lane, plain, true),
    ];

    let broker = Broker::start(&[]);
    for (keys, options, consume, expected) in cases {
        let mut raw = Raw::hello(broker.address);
        raw.create(QUEUE, options.clone());
        publish(&mut raw, keys);
        raw.consume_as(&consume);
        raw.take(2);
        assert_eq!(is_blocked(&mut raw), expected, "{keys} {options:?} {consume:?}");
        assert!(broker.run(&["queue", "delete", QUEUE, "--yes"]).status.success());
    }
}

#[test]
fn a_handler_that_is_behind_skips_its_wait_until_it_has_caught_up() {
    let (broker, mut raw) = start("aaaaa", wire::QueueOptions::default(), &batches_of_five(false));
    for waiting in (0..5).rev() {
        let batch = raw.take(1);
        assert_eq!(is_blocked(&mut raw), waiting > 0);
        settle(&mut raw, Opcode::Ack, &batch);
    }

    publish(&mut Raw::hello(broker.address), "aa");
    raw.take(1);
    assert!(!is_blocked(&mut raw));
}

#[test]
fn only_a_consumer_that_runs_one_batch_at_a_time_keeps_its_order_after_a_crash() {
    // TypeScript's concurrency counts messages, and that of the other clients counts batches.
    for (concurrency, batch_size, keeps_order) in
        [(5, 5, true), (1, 5, true), (10, 5, false), (4, 5, false), (4, 0, false)]
    {
        let consume = wire::Consume { concurrency, batch_size, ..batches_of_five(false) };
        let (broker, mut crashed) = start(&"-".repeat(15), wire::QueueOptions::default(), &consume);
        crashed.take(10);
        drop(crashed);

        let mut successor = Raw::hello(broker.address);
        until("the leases have ended", || successor.info(QUEUE).in_flight == 0);
        successor.consume_as(&consume);
        let order: Vec<_> = successor.take(10).iter().map(|message| message.seq).collect();
        let is_in_order = order == Vec::from_iter(0..10);
        assert_eq!(is_in_order, keeps_order, "{concurrency} {batch_size}: {order:?}");
    }
}

#[test]
fn a_key_that_another_consumer_holds_does_not_end_the_wait() {
    let one = wire::Consume { prefetch: 1, batch_size: 0, ..batches_of_five(false) };
    let (broker, mut other) = start("aab", wire::QueueOptions::default(), &one);
    other.take_one();

    let mut raw = Raw::hello(broker.address);
    raw.consume_as(&batches_of_five(true));
    assert_eq!(chain(&raw.take(1)), [(2, None, 1)]);
    assert!(!is_blocked(&mut raw));
}

#[test]
fn a_batch_of_retries_keeps_its_wait() {
    let (_broker, mut raw) = start("ababa", wire::QueueOptions::default(), &batches_of_five(false));
    let batch = raw.take(2);
    assert!(is_blocked(&mut raw));

    settle(&mut raw, Opcode::Nack, &batch);
    assert_eq!(chain(&raw.take(2)), [(0, None, 2), (1, None, 2)]);
    assert!(!is_blocked(&mut raw));
}

#[test]
fn a_run_grows_with_new_messages_up_to_the_batch_size() {
    let (broker, mut raw) = start("aa", wire::QueueOptions::default(), &batches_of_five(true));
    let mut run = raw.take(2);
    publish(&mut Raw::hello(broker.address), "aaaa");
    run.extend(raw.take(3));
    let follows: Vec<_> = run.iter().map(|message| message.follows).collect();
    assert_eq!(follows, [None, Some(0), Some(1), Some(2), Some(3)]);
    assert!(is_blocked(&mut raw));

    settle(&mut raw, Opcode::Ack, &run);
    assert_eq!(chain(&raw.take(1)), [(5, None, 1)]);
}

#[test]
fn an_early_ack_does_not_overtake_a_failed_message() {
    let (_broker, mut raw) = start("aaaa", wire::QueueOptions::default(), &batches_of_five(true));
    let run = raw.take(4);
    settle(&mut raw, Opcode::Ack, &run[2..]);
    settle(&mut raw, Opcode::Nack, &run[1..2]);
    settle(&mut raw, Opcode::Ack, &run[..1]);

    let retry = raw.take(1);
    assert_eq!(chain(&retry), [(1, None, 2)]);
    settle(&mut raw, Opcode::Ack, &retry);
    assert_eq!(chain(&raw.take(2)), [(2, None, 1), (3, Some(2), 1)]);
}

#[test]
fn a_failed_run_costs_one_attempt_and_returns_one_message_at_a_time() {
    let options = wire::QueueOptions { max_deliveries: Some(1), ..wire::QueueOptions::default() };
    let (broker, mut raw) = start("aaa", options, &batches_of_five(true));
    let run = raw.take(3);
    settle(&mut raw, Opcode::Nack, &run);

    for seq in [1, 2] {
        let single = raw.take(1);
        assert_eq!(chain(&single), [(seq, None, 1)]);
        settle(&mut raw, Opcode::Ack, &single);
    }
    assert_eq!(Raw::hello(broker.address).dead_letters(QUEUE).len(), 1);
}

#[test]
fn a_message_that_is_rejected_does_not_repeat_the_rest_of_its_run() {
    let (broker, mut raw) = start("aaa", wire::QueueOptions::default(), &batches_of_five(true));
    let run = raw.take(3);
    settle(&mut raw, Opcode::Reject, &run[1..2]);
    settle(&mut raw, Opcode::Ack, &run[..1]);
    assert_eq!(raw.ack(&run[2]), []);

    let mut operator = Raw::hello(broker.address);
    assert_eq!((operator.info(QUEUE).depth, operator.dead_letters(QUEUE).len()), (0, 1));
}

#[test]
fn an_early_confirmed_reject_that_is_retried_keeps_its_key_in_order_through_a_restart() {
    let options = wire::QueueOptions {
        on_failure: Some("retry-forever".to_owned()),
        retry_backoff_first_ms: Some(0),
        ..wire::QueueOptions::default()
    };
    let (mut broker, mut raw) = start("aa", options, &batches_of_five(true));
    let run = raw.take(2);
    raw.settle(Opcode::Reject, &run[1], wire::Settle::default());
    broker.kill();
    broker.restart();

    let mut raw = Raw::hello(broker.address);
    raw.consume_as(&batches_of_five(true));
    assert_eq!(chain(&raw.take(2)), [(0, None, 1), (1, Some(0), 1)]);
}
