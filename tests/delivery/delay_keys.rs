//! Delay keys: a publish replaces the delayed message with its key, and a cancel removes one. Also
//! the lists of delayed messages.
//!
//! The core's simulation has the races with time.

use bytes::Bytes;
use qwerq_proto::{Opcode, wire};

use crate::support::broker::Broker;
use crate::support::patience::until;
use crate::support::raw::Raw;

const QUEUE: &str = "reminders";

const DAY_MS: u64 = 24 * 3_600_000;

fn keyed(payload: &str, delay_key: &str, delay_ms: u64) -> wire::PublishItem {
    let payload = Bytes::copy_from_slice(payload.as_bytes());
    wire::PublishItem {
        payload,
        delay_key: delay_key.to_owned(),
        delay_ms: Some(delay_ms),
        ..wire::PublishItem::default()
    }
}

fn request(items: Vec<wire::PublishItem>) -> wire::Publish {
    wire::Publish { queue: QUEUE.to_owned(), items, ..wire::Publish::default() }
}

/// Returns a one-word outcome for each item.
fn outcomes(results: &[wire::PublishResult]) -> Vec<&str> {
    let outcomes = results.iter().map(|result| match &result.error {
        Some(error) => error.name.as_str(),
        None if result.duplicate => "duplicate",
        None if result.replaced => "replaced",
        None => "new",
    });
    outcomes.collect()
}

fn by_key(delay_key: &str) -> wire::CancelDelayed {
    wire::CancelDelayed {
        queue: QUEUE.to_owned(),
        delay_key: delay_key.to_owned(),
        id: Bytes::new(),
    }
}

fn by_id(id: &Bytes) -> wire::CancelDelayed {
    wire::CancelDelayed { id: id.clone(), ..by_key("") }
}

fn cancel(raw: &mut Raw, cancel: &wire::CancelDelayed) -> bool {
    raw.send(Opcode::CancelDelayed, Some(1), cancel);
    raw.expect::<wire::DelayedCancelled>(Opcode::DelayedCancelled).removed
}

fn payloads(page: &wire::StoredPage) -> Vec<String> {
    let messages = page.messages.iter().map(|stored| stored.message.as_ref().expect("a message"));
    messages.map(|message| String::from_utf8_lossy(&message.payload).into_owned()).collect()
}

fn waiting(raw: &mut Raw) -> Vec<String> {
    let peek =
        wire::PeekDelayed { queue: QUEUE.to_owned(), max: 100, ..wire::PeekDelayed::default() };
    payloads(&raw.ask(Opcode::PeekDelayed, &peek, Opcode::StoredPage))
}

#[test]
fn a_publish_with_a_delay_key_replaces_the_payload_and_the_due_time() {
    for mode in ["queue", "stream"] {
        let broker = Broker::start(&[]);
        let mut raw = Raw::hello(broker.address);
        raw.create(
            QUEUE,
            wire::QueueOptions { mode: Some(mode.to_owned()), ..wire::QueueOptions::default() },
        );
        let first = raw.publish(&request(vec![
            keyed("a1", "a", DAY_MS),
            keyed("b1", "b", 2 * DAY_MS),
            keyed("a2", "a", 3 * DAY_MS),
        ]));
        assert_eq!(outcomes(&first), ["new", "new", "replaced"]);
        assert_eq!(waiting(&mut raw), ["b1", "a2"]);

        // Without a delay, the message is due at once and holds no key.
        let second = raw.publish(&request(vec![
            keyed("a3", "a", 0),
            keyed("a4", "a", DAY_MS),
            keyed("b2", "b", 1),
        ]));
        assert_eq!(
            (outcomes(&second), second[0].seq),
            (vec!["replaced", "new", "replaced"], Some(0))
        );

        until("b2 is due", || raw.stored(QUEUE).len() == 2);
        assert!(
            !cancel(&mut raw, &by_key("b")) && !cancel(&mut raw, &by_id(&second[2].id)),
            "a due message stays"
        );
        assert_eq!(outcomes(&raw.publish(&request(vec![keyed("b3", "b", 2 * DAY_MS)]))), ["new"]);
        assert!(cancel(&mut raw, &by_key("a")));
        assert_eq!(waiting(&mut raw), ["b3"]);

        let count = |what: &str| broker.metric(&format!("qwerq_messages_{what}_total"));
        assert_eq!(
            (count("published"), count("replaced"), count("cancelled"), raw.info(QUEUE).depth),
            (7.0, 3.0, 1.0, 3)
        );

        let _: wire::Purged = raw.ask(
            Opcode::QueuePurge,
            &wire::QueueName { name: QUEUE.to_owned() },
            Opcode::QueuePurged,
        );
        assert_eq!(
            outcomes(&raw.publish(&request(vec![keyed("b4", "b", DAY_MS)]))),
            ["new"],
            "a purge frees the key"
        );
    }
}

#[test]
fn a_replacement_fits_a_full_queue_and_a_refused_one_removes_nothing() {
    let broker = Broker::start(&[]);
    let mut raw = Raw::hello(broker.address);
    let options = wire::QueueOptions {
        max_messages: Some(2),
        max_bytes: Some(8),
        lane_max_messages: Some(1),
        ..wire::QueueOptions::default()
    };
    raw.create(QUEUE, options);
    let item = |payload, key, lane: &str| wire::PublishItem {
        lane: lane.to_owned(),
        ..keyed(payload, key, DAY_MS)
    };
    let results = raw.publish(&request(vec![
        item("a1", "a", "x"),
        item("b1", "b", "y"),
        item("c1", "c", "z"),
        item("a2", "a", "x"),
        item("a3", "a", "y"),
        item("a4", "a", "z"),
        item("b2", "b", "x"),
        item("too large", "b", "x"),
    ]));
    assert_eq!(
        outcomes(&results),
        [
            "new",
            "new",
            "queue-full",
            "replaced",
            "queue-full",
            "replaced",
            "replaced",
            "queue-full"
        ]
    );

    let atomic = |items| wire::Publish { atomic: true, ..request(items) };
    assert_eq!(
        outcomes(&raw.publish(&atomic(vec![item("a5", "a", "z"), item("c2", "c", "w")]))),
        ["atomic-refused", "queue-full"]
    );
    assert_eq!(waiting(&mut raw), ["a4", "b2"]);
    assert_eq!(
        outcomes(&raw.publish(&atomic(vec![item("a6", "a", "z"), item("a7", "a", "z")]))),
        ["replaced", "replaced"]
    );
    assert_eq!(waiting(&mut raw), ["b2", "a7"]);
}

#[test]
fn a_late_retry_neither_replaces_a_newer_message_nor_undoes_a_cancel() {
    let broker = Broker::start(&[]);
    let mut raw = Raw::hello(broker.address);
    let once = |payload: &str| wire::PublishItem {
        idempotency_key: payload.to_owned(),
        ..keyed(payload, "a", DAY_MS)
    };
    assert_eq!(
        outcomes(&raw.publish(&request(vec![once("a1"), once("a2"), once("a1")]))),
        ["new", "replaced", "duplicate"]
    );
    assert_eq!(waiting(&mut raw), ["a2"]);
    assert!(cancel(&mut raw, &by_key("a")));
    assert_eq!(
        outcomes(&raw.publish(&request(vec![once("a1"), once("a2")]))),
        ["duplicate", "duplicate"]
    );
    assert_eq!(raw.info(QUEUE).depth, 0);
}

#[test]
fn pipelined_publishes_and_cancels_keep_their_order_and_survive_a_kill() {
    for commits in ["overlapped", "inline"] {
        let mut broker = Broker::start_with(&[], &[("QWERQ_TEST_COMMITS", commits)]);
        let mut raw = Raw::hello(broker.address);
        // The first publish creates the queue.
        for round in 0..100 {
            raw.send(Opcode::Publish, None, &request(vec![keyed("first", "a", DAY_MS)]));
            raw.send(Opcode::Publish, None, &request(vec![keyed("second", "a", DAY_MS)]));
            for again in 0..2 {
                raw.send(Opcode::CancelDelayed, Some(1 + 2 * round + again), &by_key("a"));
            }
        }

        for _ in 0..100 {
            for expected in ["new", "replaced"] {
                assert_eq!(
                    outcomes(&raw.expect::<wire::PublishAck>(Opcode::PublishAck).results),
                    [expected],
                    "{commits}"
                );
            }
            let removed = [(); 2]
                .map(|()| raw.expect::<wire::DelayedCancelled>(Opcode::DelayedCancelled).removed);
            assert_eq!(removed, [true, false], "{commits}");
        }

        broker.kill();
        broker.restart();
        assert_eq!(Raw::hello(broker.address).info(QUEUE).depth, 0, "{commits}");
    }
}

#[test]
fn a_cancel_by_id_finds_a_pipelined_publish_in_a_large_backlog() {
    let broker = Broker::start(&[]);
    let mut raw = Raw::hello(broker.address);
    raw.publish(&request(vec![keyed("other", "", DAY_MS); 2_500]));
    let id = Bytes::from_static(&[7; 16]);
    raw.send(
        Opcode::Publish,
        None,
        &request(vec![wire::PublishItem { id: id.clone(), ..keyed("last", "a", 2 * DAY_MS) }]),
    );
    raw.send(Opcode::CancelDelayed, Some(1), &by_id(&id));
    raw.expect::<wire::PublishAck>(Opcode::PublishAck);
    assert!(raw.expect::<wire::DelayedCancelled>(Opcode::DelayedCancelled).removed);
    assert!(!cancel(&mut raw, &by_id(&id)) && !cancel(&mut raw, &by_key("a")));
    assert_eq!(raw.info(QUEUE).delayed, 2_500);

    let both = wire::CancelDelayed { id, ..by_key("a") };
    for wrong in [by_key(""), by_key(&"k".repeat(257)), by_id(&Bytes::from_static(b"short")), both]
    {
        raw.send(Opcode::CancelDelayed, Some(1), &wrong);
        raw.expect_error("invalid-argument");
    }
}

#[test]
fn a_message_that_falls_due_during_a_dump_is_listed_once_and_in_order() {
    const COUNT: usize = 2_500;
    let broker = Broker::start(&[]);
    let mut raw = Raw::hello(broker.address);
    let page = |raw: &mut Raw, after: &str| -> wire::StoredPage {
        let dump =
            wire::Dump { queue: QUEUE.to_owned(), after: after.to_owned(), group: String::new() };
        raw.ask(Opcode::Dump, &dump, Opcode::StoredPage)
    };
    let names = || {
        std::iter::once("ready".to_owned())
            .chain((0..COUNT).map(|number| number.to_string()))
            .chain(["later".to_owned()])
    };

    // The first page must be read before anything is due. A slow machine needs a longer delay for
    // that.
    let mut last = (0..)
        .map(|doubled| 300 << doubled)
        .find_map(|delay_ms| {
            let delays = std::iter::once(0).chain([delay_ms; COUNT]).chain([DAY_MS]);
            raw.publish(&request(
                names().zip(delays).map(|(name, delay_ms)| keyed(&name, "", delay_ms)).collect(),
            ));
            let first = page(&mut raw, "");
            if raw.info(QUEUE).delayed == COUNT as u64 + 1 {
                return Some(first);
            }
            let _: wire::Purged = raw.ask(
                Opcode::QueuePurge,
                &wire::QueueName { name: QUEUE.to_owned() },
                Opcode::QueuePurged,
            );
            None
        })
        .expect("the delays have no end");
    until("they are due", || raw.info(QUEUE).delayed == 1);
    raw.publish(&request(vec![keyed("too late", "", 0), keyed("too late", "", DAY_MS)]));
    let mut dumped = payloads(&last);
    while !last.next.is_empty() {
        let again = page(&mut raw, &last.next);
        last = page(&mut raw, &last.next);
        assert_eq!(last, again, "a request can run again");
        assert!(last.messages.iter().all(|stored| stored.due_at_ms.is_some()));
        dumped.extend(payloads(&last));
    }
    assert_eq!((dumped, last.later), (names().collect(), 2));

    let mut other = Raw::hello(broker.address);
    other.send(
        Opcode::Dump,
        None,
        &wire::Dump { queue: QUEUE.to_owned(), after: "7".to_owned(), group: String::new() },
    );
    assert!(other.expect_error("invalid-argument").message.contains("begin the dump again"));
}
