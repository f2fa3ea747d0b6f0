//! Delayed and expiring messages: delay, deliver_at and ttl.

use std::time::{SystemTime, UNIX_EPOCH};

use crate::support::broker::Broker;
use crate::support::patience::until;
use crate::support::raw::{Raw, header};
use bytes::Bytes;
use qwerq_proto::{Opcode, wire};

fn now_ms() -> u64 {
    u64::try_from(SystemTime::now().duration_since(UNIX_EPOCH).expect("after 1970").as_millis())
        .expect("fits")
}

fn item(payload: &'static str) -> wire::PublishItem {
    wire::PublishItem {
        payload: Bytes::from_static(payload.as_bytes()),
        ..wire::PublishItem::default()
    }
}

fn delayed(payload: &'static str, delay_ms: u64) -> wire::PublishItem {
    wire::PublishItem { delay_ms: Some(delay_ms), ..item(payload) }
}

fn publish(raw: &mut Raw, queue: &str, items: Vec<wire::PublishItem>) -> Vec<wire::PublishResult> {
    raw.publish(&wire::Publish { queue: queue.to_owned(), items, ..wire::Publish::default() })
}

#[test]
fn delayed_messages_arrive_in_due_order_and_never_early() {
    let broker = Broker::start(&[]);
    let mut raw = Raw::hello(broker.address);
    raw.consume("jobs", "g", 10);
    let before = now_ms();
    let results = publish(
        &mut raw,
        "jobs",
        vec![
            delayed("third", 700),
            delayed("second", 400),
            delayed("first", 200),
            item("now"),
            wire::PublishItem { deliver_at_ms: Some(before + 900), ..item("last") },
        ],
    );
    assert!(results.iter().all(|result| result.error.is_none()), "{results:?}");
    assert_eq!(
        results.iter().map(|result| result.seq).collect::<Vec<_>>(),
        [None, None, None, Some(0), None]
    );
    for (payload, seq, after) in
        [("now", 0, 0), ("first", 1, 200), ("second", 2, 400), ("third", 3, 700), ("last", 4, 900)]
    {
        let delivered = raw.take_one();
        assert_eq!((delivered.payload.as_ref(), delivered.seq), (payload.as_bytes(), seq));
        assert!(now_ms() >= before + after, "{payload} came after {} ms", now_ms() - before);
    }
}

#[test]
fn delayed_messages_survive_a_restart_and_count_toward_the_limits() {
    let mut broker = Broker::start(&[]);
    let mut raw = Raw::hello(broker.address);
    raw.create(
        "jobs",
        wire::QueueOptions { max_messages: Some(2), ..wire::QueueOptions::default() },
    );
    let due = now_ms() + 1_500;
    let at = |payload| wire::PublishItem { deliver_at_ms: Some(due), ..item(payload) };
    let results = publish(&mut raw, "jobs", vec![at("a"), at("b"), item("c")]);
    assert_eq!(results[2].error.as_ref().map(|error| error.name.as_str()), Some("queue-full"));

    let info = raw.info("jobs");
    assert_eq!((info.depth, info.delayed, info.ready, info.next_seq), (2, 2, 0, 0));
    assert_eq!(broker.metric("qwerq_queue_delayed{queue=\"jobs\"}"), 2.0);
    broker.kill();
    broker.restart();
    let mut raw = Raw::hello(broker.address);
    raw.consume("jobs", "g", 10);
    let delivered = raw.take(2);
    assert!(now_ms() >= due);
    assert_eq!(
        (delivered[0].payload.as_ref(), delivered[0].seq, delivered[0].attempt),
        (b"a".as_slice(), 0, 1)
    );
    assert_eq!(delivered[1].payload, "b");
}

#[test]
fn a_purge_removes_delayed_messages() {
    let broker = Broker::start(&[]);
    let mut raw = Raw::hello(broker.address);
    publish(&mut raw, "jobs", vec![delayed("gone", 300), item("gone too")]);
    let purged: wire::Purged = raw.ask(
        Opcode::QueuePurge,
        &wire::QueueName { name: "jobs".to_owned() },
        Opcode::QueuePurged,
    );
    assert_eq!(purged.messages, 2);
    assert_eq!(raw.info("jobs").depth, 0);
    raw.consume("jobs", "g", 10);
    publish(&mut raw, "jobs", vec![delayed("stays", 600)]);
    assert_eq!(raw.take_one().payload, "stays");
}

#[test]
fn a_delay_holds_up_no_other_message_of_its_key() {
    let broker = Broker::start(&[]);
    let mut raw = Raw::hello(broker.address);
    let keyed = |item| wire::PublishItem { ordering_key: "k".to_owned(), ..item };
    publish(&mut raw, "jobs", vec![keyed(delayed("later", 300)), keyed(item("now"))]);
    raw.consume("jobs", "g", 10);
    let first = raw.take_one();
    assert_eq!(first.payload, "now");
    raw.ack(&first);
    assert_eq!(raw.take_one().payload, "later");
}

#[test]
fn a_duplicate_of_a_delayed_message_returns_the_original_id() {
    let broker = Broker::start(&[]);
    let mut raw = Raw::hello(broker.address);
    let keyed = || wire::PublishItem { idempotency_key: "once".to_owned(), ..delayed("m", 60_000) };
    let first = publish(&mut raw, "jobs", vec![keyed()]);
    let again = publish(&mut raw, "jobs", vec![keyed()]);
    assert!(again[0].duplicate && again[0].seq.is_none(), "{again:?}");
    assert_eq!(first[0].id, again[0].id);
    assert_eq!(raw.info("jobs").depth, 1);
}

#[test]
fn a_delay_together_with_deliver_at_is_refused() {
    let broker = Broker::start(&[]);
    let mut raw = Raw::hello(broker.address);
    let both = wire::PublishItem { deliver_at_ms: Some(1), ..delayed("m", 1) };
    let results = publish(&mut raw, "jobs", vec![both]);
    assert_eq!(
        results[0].error.as_ref().map(|error| error.name.as_str()),
        Some("invalid-argument")
    );
}

#[test]
fn an_expired_message_is_dropped_and_counted_without_a_consumer() {
    let broker = Broker::start(&[]);
    let mut raw = Raw::hello(broker.address);
    // One queue without a group, one with a group that nobody consumes.
    let short = || wire::PublishItem { ttl_ms: Some(200), ..item("short") };
    publish(&mut raw, "alone", vec![short(), item("long")]);
    let request =
        wire::GroupRequest { queue: "grouped".to_owned(), group: "g".to_owned(), start_at: None };
    raw.create(
        "grouped",
        wire::QueueOptions { message_ttl_ms: Some(200), ..wire::QueueOptions::default() },
    );
    let _: wire::Done = raw.ask(Opcode::GroupCreate, &request, Opcode::Done);
    publish(
        &mut raw,
        "grouped",
        vec![item("short"), wire::PublishItem { ttl_ms: Some(0), ..item("long") }],
    );
    until("the short-lived messages are gone", || {
        raw.info("alone").depth + raw.info("grouped").depth <= 2
    });
    assert_eq!(broker.metric("qwerq_messages_expired_total"), 2.0);
    for queue in ["alone", "grouped"] {
        let mut consumer = Raw::hello(broker.address);
        consumer.consume(queue, "g", 10);
        assert_eq!(consumer.take_one().payload, "long");
    }
}

#[test]
fn a_message_that_expires_after_a_failed_attempt_follows_on_failure() {
    let broker = Broker::start(&[]);
    for (on_failure, is_kept) in [("dlq", true), ("drop", false), ("retry-forever", false)] {
        let mut raw = Raw::hello(broker.address);
        let options = wire::QueueOptions {
            on_failure: Some(on_failure.to_owned()),
            message_ttl_ms: Some(3_000),
            ..wire::QueueOptions::default()
        };
        raw.create(on_failure, options);
        assert!(broker.run(&["group", "create", "idle", "-q", on_failure]).status.success());
        raw.consume(on_failure, "mailer", 1);
        publish(&mut Raw::hello(broker.address), on_failure, vec![item("m")]);
        let message = raw.take_one();
        let nack = wire::Settle {
            reason: "wrong password".to_owned(),
            delay_ms: Some(3_600_000),
            ..wire::Settle::default()
        };
        raw.settle(Opcode::Nack, &message, nack);
        until("the message has expired", || raw.info(on_failure).depth == 0);

        // The group that never tried the message gets no dead letter.
        assert_eq!(raw.dead_letters(on_failure).len(), usize::from(is_kept), "{on_failure}");
    }

    let letter = Raw::hello(broker.address).dead_letters("dlq").remove(0);
    let error = "its time to live has passed; the last error: wrong password";
    assert_eq!(
        ["qwerq-reason", "qwerq-group", "qwerq-error"].map(|name| header(&letter, name)),
        ["expired", "mailer", error].map(Some)
    );
}

#[test]
fn on_expiry_dlq_turns_an_expired_message_into_a_dead_letter() {
    let broker = Broker::start(&[]);
    let mut raw = Raw::hello(broker.address);
    let options = wire::QueueOptions {
        on_expiry: Some("dlq".to_owned()),
        message_ttl_ms: Some(100),
        ..wire::QueueOptions::default()
    };
    raw.create("jobs", options);
    publish(&mut raw, "jobs", vec![item("m")]);
    until("the message has expired", || raw.info("jobs").depth == 0);
    let letters = raw.dead_letters("jobs");
    assert_eq!(
        (header(&letters[0], "qwerq-reason"), header(&letters[0], "qwerq-group")),
        (Some("expired"), None)
    );

    // A redriven message does not expire again.
    let wanted = wire::DeadLetters { queue: "jobs".to_owned(), ..wire::DeadLetters::default() };
    let outcome: wire::Redriven = raw.ask(
        Opcode::Redrive,
        &wire::Redrive { letters: Some(wanted), ..Default::default() },
        Opcode::Redriven,
    );
    assert_eq!(outcome.redriven, 1);
    raw.consume("jobs", "g", 1);
    assert_eq!(raw.take_one().payload, "m");
}

#[test]
fn a_leased_message_does_not_expire_until_its_lease_ends() {
    let broker = Broker::start(&[]);
    let mut raw = Raw::hello(broker.address);
    raw.consume("jobs", "g", 2);
    publish(
        &mut raw,
        "jobs",
        vec![
            wire::PublishItem { ttl_ms: Some(400), ..item("acked") },
            wire::PublishItem { ttl_ms: Some(400), ..item("nacked") },
        ],
    );
    let leased = raw.take(2);

    // Messages expire in order, so once the witness is gone, the leased ones are overdue.
    publish(&mut raw, "witness", vec![wire::PublishItem { ttl_ms: Some(500), ..item("w") }]);
    until("the witness has expired", || raw.info("witness").depth == 0);
    assert_eq!(raw.info("jobs").depth, 2);
    raw.ack(&leased[0]);
    let (settled, _) = raw.settle(
        Opcode::Nack,
        &leased[1],
        wire::Settle { delay_ms: Some(0), ..wire::Settle::default() },
    );
    assert_eq!(settled.settled, 1);

    until("the message that came back has expired", || raw.info("jobs").depth == 0);
    publish(&mut raw, "jobs", vec![item("next")]);
    assert_eq!(raw.take_one().payload, "next");
    assert_eq!(broker.metric("qwerq_messages_expired_total"), 2.0);
}
