//! `keep_finished`, which keeps a record of each message that a group finishes.

use qwerq_proto::{Opcode, wire};

use crate::support::broker::Broker;
use crate::support::cli::{contains_all, run_ok};
use crate::support::patience::until;
use crate::support::raw::{Raw, header};
use crate::support::records::{endings, finish, listed, message, record_options, records};
use crate::support::regions::{self, fetch, publish_items};

fn run(broker: &Broker, line: &str) -> String {
    run_ok(broker, &line.split(' ').collect::<Vec<_>>())
}

fn start(options: wire::QueueOptions) -> (Broker, Raw) {
    let broker = Broker::start(&[]);
    let mut raw = Raw::hello(broker.address);
    raw.create("q", options);
    (broker, raw)
}

fn update(raw: &mut Raw, options: wire::QueueOptions) {
    let update = wire::QueueUpdate {
        name: "q".to_owned(),
        options: Some(options),
        ..wire::QueueUpdate::default()
    };
    let _: wire::QueueInfo = raw.ask(Opcode::QueueUpdate, &update, Opcode::QueueInfoResponse);
}

fn because(reason: &str) -> wire::Settle {
    wire::Settle { reason: reason.to_owned(), ..wire::Settle::default() }
}

fn expiring() -> wire::PublishItem {
    wire::PublishItem { ttl_ms: Some(1), ..wire::PublishItem::default() }
}

fn list_request() -> wire::RecordList {
    wire::RecordList { queue: "q".to_owned(), ..wire::RecordList::default() }
}

#[test]
fn a_record_has_the_message_its_times_its_consumer_and_the_errors_of_its_attempts() {
    let (_broker, mut raw) = start(record_options());
    let item = wire::PublishItem {
        payload: "order 4711".into(),
        headers: vec![wire::Header { name: "trace".to_owned(), value: "7".to_owned() }],
        ordering_key: "customer 5".to_owned(),
        lane: "acme".to_owned(),
        priority: Some(8),
        ..wire::PublishItem::default()
    };
    publish_items(&mut raw, "q", vec![item]);
    for reason in ["the bank is away", "still away"] {
        let delivered = fetch(&mut raw, "q", "billing").remove(0);
        raw.settle(Opcode::Nack, &delivered, because(reason));
    }

    let delivered = fetch(&mut raw, "q", "billing").remove(0);
    assert_eq!(records(&mut raw, "q"), []);
    raw.ack(&delivered);

    let [record] = &records(&mut raw, "q")[..] else { panic!("one message has ended") };
    let kept = message(record);
    assert_eq!(
        (&kept.id, &kept.payload, header(kept, "trace")),
        (&delivered.id, &delivered.payload, Some("7"))
    );
    assert_eq!((&*kept.ordering_key, &*kept.lane, kept.priority), ("customer 5", "acme", Some(8)));
    assert_eq!(
        (&*record.group, &*record.outcome, &*record.consumer, record.attempt),
        ("billing", "acknowledged", "test", 3)
    );

    let failures: Vec<_> =
        record.failures.iter().map(|failure| (failure.attempt, &*failure.error)).collect();
    assert_eq!((failures, &*record.error), (vec![(1, "the bank is away"), (2, "still away")], ""));
    let times = [
        kept.published_at_ms,
        record.failures[1].at_ms,
        record.delivered_at_ms(),
        record.ended_at_ms(),
    ];
    assert!(times[0] == delivered.published_at_ms && times.is_sorted(), "{times:?}");

    let info = raw.info("q");
    assert_eq!(
        (info.depth, info.records.map(|records| (records.count, records.oldest_ms))),
        (0, Some((1, record.ended_at_ms)))
    );
}

#[test]
fn each_group_leaves_a_record_for_each_kind_of_ending() {
    let (broker, mut raw) = start(record_options());
    publish_items(&mut raw, "q", vec![expiring()]);
    until("it expires without a group", || endings(&mut raw, "q") == ["0  expired"]);
    for group in ["a", "b"] {
        run(&broker, &format!("group create {group} -q q"));
    }
    raw.publish_payloads("q", &[b"1", b"2", b"3"]);
    let of_a = fetch(&mut raw, "q", "a");
    raw.ack(&of_a[0]);
    raw.settle(Opcode::Reject, &of_a[1], because("no such customer"));
    update(
        &mut raw,
        wire::QueueOptions { on_failure: Some("drop".to_owned()), ..wire::QueueOptions::default() },
    );
    raw.settle(Opcode::Reject, &of_a[2], because("no such product"));
    run(&broker, "message drop q -g b --seq 1 --yes");
    run(&broker, "message reject q -g b --seq 2");
    let expected = [
        "0  expired",
        "1 a acknowledged",
        "2 a dead-lettered",
        "3 a dropped",
        "1 b dropped",
        "2 b dead-lettered",
    ];
    assert_eq!(endings(&mut raw, "q"), expected);

    let all = records(&mut raw, "q");
    let errors: Vec<_> =
        all[2..5].iter().map(|record| (&*record.reason, &*record.error, record.attempt)).collect();
    assert_eq!(
        errors,
        [
            ("rejected", "no such customer", 1),
            ("", "no such product", 1),
            ("", "dropped by an operator", 0)
        ]
    );
    assert_eq!((raw.dead_letters("q").len(), header(message(&all[2]), "qwerq-reason")), (2, None));

    for (on_expiry, count) in [("drop", 8), ("dlq", 10)] {
        update(
            &mut raw,
            wire::QueueOptions {
                on_expiry: Some(on_expiry.to_owned()),
                ..wire::QueueOptions::default()
            },
        );
        publish_items(&mut raw, "q", vec![expiring()]);
        until("it expires for both groups", || endings(&mut raw, "q").len() == count);
    }

    assert_eq!(
        endings(&mut raw, "q")[6..],
        ["4 a expired", "4 b expired", "5 a dead-lettered", "5 b dead-lettered"]
    );
    let chosen = listed(
        &mut raw,
        wire::RecordList {
            group: "b".to_owned(),
            outcome: "dead-lettered".to_owned(),
            max: 1,
            ..list_request()
        },
    );
    assert_eq!(
        chosen.iter().map(|record| &*record.reason).collect::<Vec<_>>(),
        ["rejected", "expired"]
    );
    raw.send(
        Opcode::RecordList,
        None,
        &wire::RecordList { outcome: "done".to_owned(), ..list_request() },
    );
    contains_all(&raw.expect_error("invalid-argument").message, &["acknowledged, dead-lettered"]);
}

#[test]
fn filters_seeks_and_purges_leave_no_record_and_a_filter_finds_records() {
    let (broker, _) =
        start(wire::QueueOptions { on_unmatched: Some("dlq".to_owned()), ..record_options() });
    let mut raw = regions::register(broker.address, "q");
    run_ok(&broker, &["group", "create", "eu", "-q", "q", "--where", regions::EU]);
    regions::publish(&mut raw, "q", 0..6);
    assert_eq!(regions::drain(&mut raw, "q", "eu"), [0, 2, 4]);

    until("no group takes the others", || raw.dead_letters("q").len() == 3);
    regions::publish(&mut raw, "q", 6..7);
    run(&broker, "group seek q -g eu --from end --yes");
    regions::publish(&mut raw, "q", 8..9);
    run(&broker, "queue purge q --yes");
    assert_eq!(
        endings(&mut raw, "q"),
        ["0 eu acknowledged", "2 eu acknowledged", "4 eu acknowledged"]
    );

    let found = listed(
        &mut raw,
        wire::RecordList { filter: "total_cents > 100".to_owned(), ..list_request() },
    );
    assert_eq!(found.iter().map(|record| message(record).seq).collect::<Vec<_>>(), [2, 4]);
    let first = records(&mut raw, "q")[0].ended_at_ms();
    let last = found[1].ended_at_ms();
    for (since_ms, until_ms, count) in
        [(first, last + 1, 3), (last + 1, u64::MAX, 0), (0, first, 0)]
    {
        assert_eq!(
            listed(
                &mut raw,
                wire::RecordList {
                    since_ms: Some(since_ms),
                    until_ms: Some(until_ms),
                    ..list_request()
                }
            )
            .len(),
            count
        );
    }
}

#[test]
fn a_payload_above_16_kib_is_left_out_and_matches_no_filter() {
    let (broker, mut raw) = start(record_options());
    for bytes in [16 << 10, (16 << 10) + 1, 1 << 20] {
        finish(&mut raw, "q", &vec![b'x'; bytes], Opcode::Ack);
    }
    let sizes = |record: &wire::Tracked| {
        (message(record).payload.len(), record.payload_bytes, record.payload_left_out)
    };
    let kept: Vec<_> = records(&mut raw, "q").iter().map(sizes).collect();
    assert_eq!(kept, [(16 << 10, 16 << 10, false), (0, (16 << 10) + 1, true), (0, 1 << 20, true)]);

    let mut raw = regions::register(broker.address, "q");
    let list = wire::RecordList {
        filter: "total_cents == 0".to_owned(),
        before: Some(2),
        max: 1,
        ..list_request()
    };
    let page: wire::Records = raw.ask(Opcode::RecordList, &list, Opcode::Records);
    assert!(page.records.iter().all(|record| !record.payload_left_out), "{page:?}");
    contains_all(&page.searched.expect("it has a filter").reason, &["no payload"]);
}

#[test]
fn an_ack_larger_than_a_batch_writes_all_its_records() {
    const MESSAGES: usize = 1_500;
    let (_broker, mut raw) = start(record_options());
    let payload = vec![b'x'; 16 << 10];
    for _ in 0..3 {
        raw.publish_payloads("q", &[&payload[..]; MESSAGES / 3]);
    }
    raw.consume_as(&wire::Consume {
        queue: "q".to_owned(),
        prefetch: 2_000,
        prefetch_bytes: 1 << 30,
        ..wire::Consume::default()
    });
    let lease_ids = raw.take(MESSAGES).into_iter().map(|delivered| delivered.lease_id).collect();
    let settled: wire::Settled = raw.ask(
        Opcode::Ack,
        &wire::Settle { lease_ids, confirm: true, ..because("") },
        Opcode::Settled,
    );
    assert_eq!(settled.settled as usize, MESSAGES);
    assert!(records(&mut raw, "q").iter().map(|record| message(record).seq).eq(0..MESSAGES as u64));
}

#[test]
fn records_are_removed_by_size_purge_age_option_change_and_queue_deletion() {
    let (broker, mut raw) =
        start(wire::QueueOptions { keep_finished_bytes: Some(3_500), ..record_options() });
    (0..5).for_each(|_| finish(&mut raw, "q", &[b'x'; 1_000], Opcode::Ack));
    until("the oldest go", || {
        endings(&mut raw, "q") == ["2 g acknowledged", "3 g acknowledged", "4 g acknowledged"]
    });
    raw.publish_payloads("other", &[b"stays"]);
    let purge = |raw: &mut Raw, name: &str| {
        raw.ask::<wire::Purged>(
            Opcode::RecordsPurge,
            &wire::QueueName { name: name.to_owned() },
            Opcode::QueuePurged,
        )
        .messages
    };
    assert_eq!(
        (purge(&mut raw, "q"), purge(&mut raw, "other"), raw.info("other").depth),
        (3, 0, 1)
    );
    assert_eq!(
        raw.info("q").records,
        Some(wire::RecordsInfo { next_record: 5, ..wire::RecordsInfo::default() })
    );
    contains_all(&run(&broker, "audit"), &["records.purge"]);

    // Records are removed even without a further ack.
    let empty = wire::RecordsInfo { next_record: 6, ..wire::RecordsInfo::default() };
    for (keep_finished_ms, left) in [(1, Some(empty)), (0, None)] {
        finish(&mut raw, "q", b"x", Opcode::Ack);
        update(
            &mut raw,
            wire::QueueOptions {
                keep_finished_ms: Some(keep_finished_ms),
                ..wire::QueueOptions::default()
            },
        );
        until("the record goes", || raw.info("q").records == left);
        update(&mut raw, record_options());
        assert_eq!(records(&mut raw, "q"), []);
    }

    finish(&mut raw, "q", b"x", Opcode::Ack);
    assert_eq!(endings(&mut raw, "q"), ["7 g acknowledged"]);
    run(&broker, "queue delete q --yes");
    raw.create("q", record_options());
    assert_eq!(records(&mut raw, "q"), []);
}

#[test]
fn records_do_not_affect_queue_lists_limits_or_deduplication() {
    let (broker, mut raw) = start(wire::QueueOptions {
        max_messages: Some(1),
        dedup_window_ms: Some(1),
        ..record_options()
    });
    let item = wire::PublishItem {
        id: vec![7; 16].into(),
        idempotency_key: "order 7".to_owned(),
        ..wire::PublishItem::default()
    };
    let publish =
        wire::Publish { queue: "q".to_owned(), items: vec![item], ..wire::Publish::default() };
    for _ in 0..3 {
        until("the window of the key ends", || !raw.publish(&publish)[0].duplicate);
        let delivered = fetch(&mut raw, "q", "g").remove(0);
        raw.ack(&delivered);
    }

    assert_eq!(records(&mut raw, "q").len(), 3);
    let list: wire::QueueListResponse =
        raw.ask(Opcode::QueueList, &wire::QueueList::default(), Opcode::QueueListResponse);
    assert_eq!(
        list.queues
            .iter()
            .map(|queue| (&*queue.name, queue.depth, queue.bytes))
            .collect::<Vec<_>>(),
        [("q", 0, 0)]
    );
    assert!(!broker.get("/metrics").1.contains("(records)"));
}

#[test]
fn streams_and_dead_letter_queues_refuse_keep_finished() {
    let (_broker, mut raw) = start(record_options());
    let stream = wire::QueueOptions { mode: Some("stream".to_owned()), ..record_options() };
    raw.send(
        Opcode::QueueCreate,
        None,
        &wire::QueueCreate { name: "s".to_owned(), options: Some(stream), sets_up: false },
    );
    contains_all(&raw.expect_error("wrong-mode").message, &["max_age"]);
    finish(&mut raw, "q", b"x", Opcode::Reject);
    let update = wire::QueueUpdate {
        name: "q.dlq".to_owned(),
        options: Some(record_options()),
        ..wire::QueueUpdate::default()
    };
    raw.send(Opcode::QueueUpdate, None, &update);
    contains_all(&raw.expect_error("invalid-argument").message, &["keep_finished on `q`"]);
}
