//! Options that relate messages to each other: a maximum delay, a unique key, and fan-in sets.
//!
//! The core's simulation tests the races with timers and uncommitted batches.

use bytes::Bytes;
use qwerq_proto::Opcode;
use qwerq_proto::parts::{ACKNOWLEDGED_HEADER, COUNT_HEADER, FAILED_HEADER, MISSING_HEADER};
use qwerq_proto::wire::{self, PublishItem};

use crate::support::broker::Broker;
use crate::support::cli::{json_lines, payload, run_ok};
use crate::support::patience::until;
use crate::support::raw::{Raw, header};

const DAY_MS: u64 = 24 * 3_600_000;

fn keyed(delay_ms: u64) -> PublishItem {
    PublishItem { delay_key: "k".to_owned(), delay_ms: Some(delay_ms), ..PublishItem::default() }
}

pub(crate) fn unique(key: &str) -> PublishItem {
    PublishItem { unique_key: key.to_owned(), ..PublishItem::default() }
}

pub(crate) fn opening(count: u32, group: &str) -> PublishItem {
    PublishItem {
        parts: Some(Box::new(wire::Parts {
            count,
            group: group.to_owned(),
            ..wire::Parts::default()
        })),
        ..keyed(DAY_MS)
    }
}

/// A part of the message that waits in `reports`.
pub(crate) fn part(index: u32, id: &Bytes) -> PublishItem {
    let part = wire::Part {
        queue: "reports".to_owned(),
        delay_key: "k".to_owned(),
        index,
        id: id.clone(),
    };
    PublishItem {
        payload: index.to_string().into(),
        part: Some(Box::new(part)),
        ..PublishItem::default()
    }
}

pub(crate) fn publish(
    raw: &mut Raw,
    queue: &str,
    items: Vec<PublishItem>,
) -> Vec<wire::PublishResult> {
    raw.publish(&wire::Publish { queue: queue.to_owned(), items, ..wire::Publish::default() })
}

/// Publishes the waiting message and all its parts. Returns the id of the waiting message.
pub(crate) fn publish_set(raw: &mut Raw, count: u32, group: &str) -> Bytes {
    let id = publish(raw, "reports", vec![opening(count, group)]).remove(0).id;
    let results = publish(raw, "pages", (0..count).map(|index| part(index, &id)).collect());
    assert!(outcomes(&results).iter().all(|outcome| *outcome == "new"), "{results:?}");
    id
}

/// Returns a one-word outcome for each item.
pub(crate) fn outcomes(results: &[wire::PublishResult]) -> Vec<&str> {
    let outcomes = results.iter().map(|result| match &result.error {
        Some(error) => error.name.as_str(),
        None if result.duplicate => "duplicate",
        None if result.replaced => "replaced",
        None if result.late => "late",
        None => "new",
    });
    outcomes.collect()
}

fn waiting(raw: &mut Raw) -> wire::StoredMessage {
    let peek = wire::PeekDelayed {
        queue: "reports".to_owned(),
        delay_key: "k".to_owned(),
        ..wire::PeekDelayed::default()
    };
    raw.ask::<wire::StoredPage>(Opcode::PeekDelayed, &peek, Opcode::StoredPage)
        .messages
        .pop()
        .expect("a message waits")
}

/// How many parts of the waiting message are acknowledged, and how many have failed.
fn ended(raw: &mut Raw) -> (u32, u32) {
    let parts = waiting(raw).parts.expect("it waits for parts");
    (parts.acknowledged(), parts.failed())
}

/// Waits for the one message in `reports`. Returns its counts of total, acknowledged, failed and
/// missing parts.
pub(crate) fn tally(raw: &mut Raw) -> String {
    until("the waiting message has come", || !raw.stored("reports").is_empty());
    let [message] = &raw.stored("reports")[..] else { panic!("more than one message has come") };
    [COUNT_HEADER, ACKNOWLEDGED_HEADER, FAILED_HEADER, MISSING_HEADER]
        .map(|name| header(message, name).expect("a header"))
        .join(" ")
}

pub(crate) fn run(broker: &Broker, line: &str) -> String {
    run_ok(broker, &line.split(' ').collect::<Vec<_>>())
}

#[test]
fn replacements_inherit_the_max_delay_of_the_first_publish() {
    let broker = Broker::start(&[]);
    let mut raw = Raw::hello(broker.address);
    let limited = |delay_ms, max_delay_ms| PublishItem {
        max_delay_ms: Some(max_delay_ms),
        ttl_ms: Some(5),
        ..keyed(delay_ms)
    };
    publish(&mut raw, "reports", vec![limited(DAY_MS, 2 * DAY_MS), keyed(DAY_MS)]);
    let latest = waiting(&mut raw).latest_due_at_ms.expect("it is inherited within one request");
    assert!(waiting(&mut raw).due_at_ms() < latest);
    for replacement in [keyed(9 * DAY_MS), limited(3 * DAY_MS, 1), limited(9 * DAY_MS, 9 * DAY_MS)]
    {
        assert_eq!(outcomes(&publish(&mut raw, "reports", vec![replacement])), ["replaced"]);
        assert_eq!(waiting(&mut raw).due_at_ms(), latest);
    }

    assert_eq!(
        waiting(&mut raw).expires_at_ms(),
        latest + 5,
        "the time to live counts from being due"
    );

    run(&broker, "cancel reports --delay-key k");
    until("a message comes although it is replaced all the time", || {
        publish(&mut raw, "reports", vec![PublishItem { ttl_ms: None, ..limited(DAY_MS, 50) }]);
        !raw.stored("reports").is_empty()
    });
}

#[test]
fn a_unique_key_deduplicates_only_until_its_message_is_delivered() {
    let broker = Broker::start(&[]);
    let mut raw = Raw::hello(broker.address);
    raw.create(
        "jobs",
        wire::QueueOptions { max_messages: Some(2), ..wire::QueueOptions::default() },
    );
    let first = publish(&mut raw, "jobs", vec![unique("7"), unique("8"), unique("8"), unique("9")]);
    assert_eq!(outcomes(&first), ["new", "new", "duplicate", "queue-full"]);
    assert_eq!((&first[2].id, first[2].seq), (&first[1].id, Some(1)));

    let again = publish(&mut raw, "jobs", vec![unique("7")]);
    assert_eq!(
        (outcomes(&again), &again[0].id, again[0].seq),
        (vec!["duplicate"], &first[0].id, Some(0)),
        "a full queue says so too"
    );
    assert_eq!(outcomes(&publish(&mut raw, "other", vec![unique("7")])), ["new"]);
    run(&broker, "queue update jobs --max-messages 100");

    let mut worker = Raw::hello(broker.address);
    worker.consume("jobs", "index", 1);
    worker.take_one();
    assert_eq!(
        outcomes(&publish(&mut raw, "jobs", vec![unique("7"), unique("7"), unique("8")])),
        ["new", "duplicate", "duplicate"]
    );

    run(&broker, "queue purge other --yes");
    let brief = PublishItem { ttl_ms: Some(1), ..unique("7") };
    assert_eq!(outcomes(&publish(&mut raw, "other", vec![brief.clone()])), ["new"]);
    until("an expired message holds no key", || {
        outcomes(&publish(&mut raw, "other", vec![brief.clone()])) == ["new"]
    });

    // A refused atomic publish holds no key.
    let items = vec![unique("a"), PublishItem { priority: Some(99), ..unique("b") }];
    let refused = raw.publish(&wire::Publish {
        queue: "other".to_owned(),
        items,
        atomic: true,
        ..wire::Publish::default()
    });
    assert_eq!(outcomes(&refused), ["atomic-refused", "invalid-argument"]);
    assert_eq!(
        outcomes(&publish(&mut raw, "other", vec![unique("a"), unique("b")])),
        ["new", "new"]
    );
}

#[test]
fn a_duplicate_by_unique_key_passes_on_its_later_expiry_and_higher_priority() {
    let mut broker = Broker::start(&[]);
    let mut raw = Raw::hello(broker.address);
    let job = |key: &str, days: u64, priority| PublishItem {
        ttl_ms: Some(days * DAY_MS),
        priority,
        payload: key.to_owned().into(),
        ..unique(key)
    };
    let first = publish(
        &mut raw,
        "jobs",
        vec![
            job("a", 1, None),
            job("b", 1, None),
            job("c", 3, Some(1)),
            job("d", 1, None),
            job("d", 5, Some(6)),
        ],
    );
    assert_eq!(outcomes(&first), ["new", "new", "new", "new", "duplicate"]);
    for (at, item) in [
        (0, job("a", 2, Some(0))),
        (0, job("a", 1, None)),
        (1, job("b", 0, None)),
        (2, job("c", 1, Some(9))),
        (2, job("c", 1, None)),
    ] {
        let again = publish(&mut raw, "jobs", vec![item]);
        assert_eq!((outcomes(&again), &again[0].id), (vec!["duplicate"], &first[at].id));
    }

    broker.kill();
    broker.restart();
    let mut raw = Raw::hello(broker.address);
    let page: wire::StoredPage = raw.ask(
        Opcode::Dump,
        &wire::Dump { queue: "jobs".to_owned(), ..Default::default() },
        Opcode::StoredPage,
    );
    let days_and_priorities = page.messages.iter().map(|stored| {
        let message = stored.message.as_ref().expect("a message");
        (
            stored.expires_at_ms.map(|at| (at - message.published_at_ms + DAY_MS / 2) / DAY_MS),
            message.priority,
        )
    });
    assert_eq!(
        days_and_priorities.collect::<Vec<_>>(),
        [(Some(2), None), (None, None), (Some(5), Some(6)), (Some(3), Some(9))]
    );
    raw.consume("jobs", "index", 1);
    assert_eq!(raw.take_one().payload, "c");
}

#[test]
fn raised_and_new_messages_get_their_positions_in_the_order_of_the_request() {
    let mut broker = Broker::start(&[]);
    let mut raw = Raw::hello(broker.address);
    let step = |number: usize, priority| PublishItem {
        priority: Some(priority),
        ordering_key: "account-7".to_owned(),
        payload: number.to_string().into(),
        ..unique(&format!("step-{number}"))
    };
    let queues = [("all", 1, false), ("mixed", 3, false), ("atomic", 2, true)];
    for (queue, stored_every, atomic) in queues {
        publish(&mut raw, queue, (0..12).step_by(stored_every).map(|at| step(at, 4)).collect());
        // The last item repeats a step, and must not move it again.
        let items = (0..12).chain([0]).map(|at| step(at, 9)).collect();
        let request =
            wire::Publish { queue: queue.to_owned(), items, atomic, ..Default::default() };
        let reply: wire::PublishAck = raw.ask(Opcode::Publish, &request, Opcode::PublishAck);
        let first = 12 / stored_every as u64;
        let positions: Vec<_> = reply.results.iter().map(|result| result.seq).collect();
        let expected: Vec<_> = (first..first + 12).chain([first]).map(Some).collect();
        assert_eq!(positions, expected, "{queue}");
    }

    // The originals are in the same request.
    let both = [4, 9].into_iter().flat_map(|priority| (0..12).map(move |at| step(at, priority)));
    publish(&mut raw, "together", both.collect());

    broker.kill();
    broker.restart();
    for queue in ["all", "mixed", "atomic", "together"] {
        let lines = json_lines(&broker, &["consume", queue, "-n", "12"]);
        let expected: Vec<_> = (0..12).map(|at| at.to_string().into_bytes()).collect();
        assert_eq!(lines.iter().map(payload).collect::<Vec<_>>(), expected, "{queue}");
        assert_eq!(run_ok(&broker, &["peek", queue]), "", "{queue}");
    }
}

#[test]
fn the_waiting_message_is_delivered_once_the_named_group_has_finished_every_part() {
    let broker = Broker::start(&[]);
    let mut raw = Raw::hello(broker.address);
    run(&broker, "queue create pages --retry-backoff 0s");
    run(&broker, "group create render -q pages");
    run(&broker, "group create audit -q pages");
    let id = publish_set(&mut raw, 3, "render");
    run(&broker, "consume pages -g audit -n 3");
    run(&broker, "consume pages -g render -n 1 --nack");
    assert_eq!(ended(&mut raw), (0, 0), "neither another group nor a retry ends a part");

    run(&broker, "consume pages -g render -n 1 --reject broken");
    run(&broker, "consume pages -g render -n 1");
    assert_eq!(ended(&mut raw), (1, 1));

    // The publisher starts over, as after a crash.
    let repeated = publish(&mut raw, "reports", vec![opening(3, "render")]);
    assert_eq!((outcomes(&repeated), &repeated[0].id), (vec!["duplicate"], &id));
    run(&broker, "consume pages -g render -n 1");
    assert_eq!(tally(&mut raw), "3 2 1 0");

    let repeats = vec![part(0, &id), part(1, &id), part(0, &Bytes::new())];
    assert_eq!(
        outcomes(&publish(&mut raw, "pages", repeats)),
        ["late", "duplicate", "message-not-found"],
        "only the failed part runs again"
    );

    run(&broker, "consume reports -n 1 --reject later");
    run(&broker, "dlq redrive reports");
    assert_eq!(tally(&mut raw), "3 2 1 0", "a redrive keeps the headers");
}

#[test]
fn a_set_without_a_named_group_ignores_groups_that_were_added_later() {
    let broker = Broker::start(&[]);
    let mut raw = Raw::hello(broker.address);
    run(&broker, "queue create pages");
    run(&broker, "group create render -q pages");
    run(&broker, "group create audit -q pages");
    publish_set(&mut raw, 2, "");
    run(&broker, "consume pages -g audit -n 2");
    run(&broker, "consume pages -g render -n 1 --reject broken");
    assert_eq!(ended(&mut raw), (0, 1));
    run(&broker, "consume pages -g render -n 1");
    assert_eq!(tally(&mut raw), "2 1 1 0");
}

#[test]
fn a_redriven_part_changes_from_failed_to_acknowledged_and_counts_once() {
    for options in ["--keep-finished 1h", "--dead-letter-queue failed", "--max-deliveries 1"] {
        let broker = Broker::start(&[]);
        let mut raw = Raw::hello(broker.address);
        run(&broker, "queue create failed");
        run(&broker, &format!("queue create pages {options}"));
        let id = publish(&mut raw, "reports", vec![opening(2, "")]).remove(0).id;
        publish(&mut raw, "pages", vec![PublishItem { delay_ms: Some(1), ..part(0, &id) }]);
        run(&broker, "consume pages -n 1 --reject broken");
        assert_eq!(ended(&mut raw), (0, 1), "{options}");
        run(&broker, "dlq redrive pages");
        run(&broker, "consume pages -n 1");
        assert_eq!(ended(&mut raw), (1, 0), "{options}");
        let repeated = publish(&mut raw, "pages", vec![part(0, &id), part(1, &id), part(1, &id)]);
        assert_eq!(outcomes(&repeated), ["duplicate", "new", "duplicate"], "{options}");
        run(&broker, "consume pages -n 1");
        assert_eq!(tally(&mut raw), "2 2 0 0");
    }
}

#[test]
fn parts_of_a_replaced_message_do_not_count_for_its_successor() {
    let broker = Broker::start(&[]);
    let mut raw = Raw::hello(broker.address);
    let old = publish_set(&mut raw, 2, "");
    run(&broker, "consume pages -n 1 --reject broken");
    let new = publish(&mut raw, "reports", vec![keyed(DAY_MS), opening(2, "")]);
    assert_eq!(outcomes(&new), ["replaced", "replaced"]);
    assert_eq!(outcomes(&publish(&mut raw, "pages", vec![part(0, &old)])), ["late"]);
    run(&broker, "dlq redrive pages");
    run(&broker, "consume pages -n 3");
    assert_eq!(ended(&mut raw), (0, 0));
}

#[test]
fn dropped_and_expired_parts_fail_and_purged_and_filtered_ones_are_missing() {
    let broker = Broker::start(&[]);
    let mut raw = Raw::hello(broker.address);
    run(&broker, "queue create pages --on-failure drop");
    let id = publish(&mut raw, "reports", vec![opening(5, "")]).remove(0).id;
    publish(&mut raw, "pages", [0, 1, 4].map(|index| part(index, &id)).into());
    run(&broker, "consume pages -n 1 --reject broken");
    run(&broker, "queue purge pages --yes");
    assert_eq!(ended(&mut raw), (0, 1));

    let expiring = |index| vec![PublishItem { ttl_ms: Some(1), ..part(index, &id) }];
    publish(&mut raw, "pages", expiring(1));
    publish(&mut raw, "without-groups", expiring(2));
    until("both have expired", || ended(&mut raw) == (0, 3));

    let proto = crate::support::cli::data("order.proto");
    run(&broker, &format!("schema register orders --proto {proto} --message t.Order"));
    assert!(
        broker
            .run(&["group", "create", "large", "-q", "orders", "--where", "id == 'large'"])
            .status
            .success()
    );
    assert_eq!(
        outcomes(&publish(
            &mut raw,
            "orders",
            vec![PublishItem { payload: Bytes::new(), ..part(3, &id) }]
        )),
        ["new"]
    );
    until("the filter has dropped it", || raw.stored("orders").is_empty());
    assert_eq!(ended(&mut raw), (0, 3));
}

#[test]
fn a_waiting_message_is_due_at_its_deadline_or_at_once_without_parts() {
    for (item, expected) in [
        (PublishItem { delay_ms: Some(1), ..opening(5, "") }, "5 0 0 5"),
        (PublishItem { delay_ms: None, deliver_at_ms: Some(1), ..opening(5, "") }, "5 0 0 5"),
        (PublishItem { ttl_ms: Some(DAY_MS), ..opening(0, "") }, "0 0 0 0"),
    ] {
        let broker = Broker::start(&[]);
        let mut raw = Raw::hello(broker.address);
        publish(&mut raw, "reports", vec![item]);
        assert_eq!(tally(&mut raw), expected);
        let page: wire::StoredPage = raw.ask(
            Opcode::Dump,
            &wire::Dump { queue: "reports".to_owned(), ..Default::default() },
            Opcode::StoredPage,
        );
        let published_at = page.messages[0].message.as_ref().expect("a message").published_at_ms;
        assert!(
            page.messages[0].expires_at_ms() < published_at + DAY_MS * 3 / 2,
            "the time to live counts from being due"
        );
    }
}

#[test]
fn a_large_set_can_be_published_in_one_atomic_request() {
    const COUNT: u32 = 2_500;
    let broker = Broker::start(&[]);
    let mut raw = Raw::hello(broker.address);
    let id = Bytes::from_static(&[7; 16]);
    let items = std::iter::once(PublishItem { id: id.clone(), ..opening(COUNT, "") })
        .chain((0..COUNT).map(|index| part(index, &id)))
        .collect();
    let results = raw.publish(&wire::Publish {
        queue: "reports".to_owned(),
        items,
        atomic: true,
        ..wire::Publish::default()
    });
    assert!(outcomes(&results).iter().all(|outcome| *outcome == "new"));
    run(&broker, &format!("consume reports -n {COUNT}"));
    assert_eq!(tally(&mut raw), "2500 2500 0 0");
}

#[test]
fn invalid_combinations_of_options_are_refused_with_a_reason() {
    let broker = Broker::start(&[]);
    let mut raw = Raw::hello(broker.address);
    run(&broker, "queue create events --mode stream");
    run(&broker, "queue create shared");
    run(&broker, "group create one -q shared");
    run(&broker, "group create two -q shared");
    let named = PublishItem { delay_key: "named".to_owned(), ..opening(3, "render") };
    let id = publish(&mut raw, "reports", vec![opening(3, ""), named]).remove(0).id;
    let of_named = Some(Box::new(wire::Part {
        queue: "reports".to_owned(),
        delay_key: "named".to_owned(),
        ..wire::Part::default()
    }));
    let with_unique_key = |item| PublishItem { unique_key: "u".to_owned(), ..item };
    for (queue, item, says) in [
        ("jobs", unique(&"x".repeat(1_025)), "1025 bytes"),
        ("jobs", with_unique_key(keyed(0)), "not both"),
        ("jobs", with_unique_key(part(0, &id)), "would never end"),
        ("events", unique("u"), "is a stream"),
        ("events", part(0, &id), "is a stream"),
        (
            "jobs",
            PublishItem { max_delay_ms: Some(5), ..PublishItem::default() },
            "give a delay key",
        ),
        (
            "jobs",
            PublishItem { max_delay_ms: Some(5), ..opening(1, "") },
            "its delay is its deadline",
        ),
        ("jobs", PublishItem { delay_ms: Some(0), ..opening(1, "") }, "needs a delay,"),
        ("jobs", PublishItem { delay_key: String::new(), ..opening(1, "") }, "needs a delay key"),
        ("jobs", opening(100_001, ""), "at most 100000"),
        ("jobs", opening(1, "no group"), "name of a group"),
        ("jobs", part(3, &id), "count them from 0"),
        ("jobs", part(0, &Bytes::from_static(b"short")), "16 bytes"),
        (
            "reports",
            PublishItem { delay_key: "k".to_owned(), ..part(0, &id) },
            "delay key of its waiting message",
        ),
        (
            "shared",
            PublishItem { part: of_named, ..PublishItem::default() },
            "has no group `render`",
        ),
    ] {
        let error = publish(&mut raw, queue, vec![item])
            .remove(0)
            .error
            .unwrap_or_else(|| panic!("stored in spite of `{says}`"));
        assert!(error.message.contains(says), "{says}: {}", error.message);
    }

    assert_eq!(
        outcomes(&publish(&mut raw, "events", vec![opening(1, "")])),
        ["new"],
        "a stream can have the waiting message"
    );
}

#[test]
fn an_ack_in_a_named_dead_letter_queue_leaves_the_part_failed() {
    let broker = Broker::start(&[]);
    let mut raw = Raw::hello(broker.address);
    run(&broker, "queue create failed");
    run(&broker, "queue create pages --dead-letter-queue failed");
    publish_set(&mut raw, 2, "");
    run(&broker, "consume pages -n 1 --reject broken");
    run(&broker, "consume failed -n 1 --reject busy");
    run(&broker, "dlq redrive failed");
    run(&broker, "consume failed -n 1");
    assert_eq!(ended(&mut raw), (0, 1));
}

#[test]
fn redriving_the_dead_letter_of_another_group_finishes_no_part() {
    let broker = Broker::start(&[]);
    let mut raw = Raw::hello(broker.address);
    for line in [
        "queue create pages",
        "queue create repaired",
        "group create default -q pages",
        "group create audit -q pages",
    ] {
        run(&broker, line);
    }

    publish_set(&mut raw, 2, "default");
    run(&broker, "consume pages -g audit -n 1 --reject broken");
    run(&broker, "dlq redrive pages --to repaired");
    run(&broker, "consume repaired -n 1");
    assert_eq!(ended(&mut raw), (0, 0));

    run(&broker, "consume pages -n 1 --reject broken");
    run(&broker, "dlq redrive pages --to repaired");
    run(&broker, "consume repaired -n 1");
    assert_eq!(ended(&mut raw), (1, 0));
}
