//! A finite disk: deleted messages do not fill it, the history of a stream gives way, and no healthy
//! queue is refused.

use qwerq_proto::queue_option::AUTO_SIZE;
use qwerq_proto::{Opcode, wire};

use crate::support::broker::Broker;
use crate::support::cli::{contains_all, fails, run_ok, stdout, words};
use crate::support::disk::SmallDisk;
use crate::support::patience::until;
use crate::support::raw::Raw;
use crate::support::regions::{self, EU};

const MIB: u64 = 1 << 20;

fn status(broker: &Broker) -> String {
    stdout(&broker.run(&["status"])).split_whitespace().collect::<Vec<_>>().join(" ")
}

/// Builds a publish of about one MiB, in messages of `bytes` each.
fn mebibyte(queue: &str, bytes: usize) -> wire::Publish {
    let item = wire::PublishItem { payload: vec![b'.'; bytes].into(), ..Default::default() };
    let items = vec![item; (1 << 20) / bytes];
    wire::Publish { queue: queue.to_owned(), items, ..wire::Publish::default() }
}

fn refusal(raw: &mut Raw, publish: &wire::Publish) -> Option<wire::Error> {
    raw.publish(publish).into_iter().find_map(|result| result.error)
}

/// Fetches and acknowledges all ready messages of the group `g`, and returns their number.
fn drain(raw: &mut Raw, queue: &str) -> usize {
    let fetch = wire::Fetch {
        queue: queue.to_owned(),
        group: "g".to_owned(),
        max: 1_000,
        ..wire::Fetch::default()
    };
    let mut count = 0;
    loop {
        let messages = raw.ask::<wire::Fetched>(Opcode::Fetch, &fetch, Opcode::Fetched).messages;
        if messages.is_empty() {
            return count;
        }
        count += messages.len();
        let lease_ids = messages.into_iter().map(|message| message.lease_id).collect();
        let settle = wire::Settle { lease_ids, confirm: true, ..wire::Settle::default() };
        let settled: wire::Settled = raw.ask(Opcode::Ack, &settle, Opcode::Settled);
        assert_eq!(settled.refused, []);
    }
}

/// Publishes to a growing stream and to two busier ones of 8 MiB, until the first has two thirds of
/// the disk. A third of each segment stays in use.
fn fill_two_thirds(disk_bytes: u64, message_bytes: usize) {
    let Some(disk) = SmallDisk::of_size(disk_bytes) else { return };
    let mut broker = disk.broker();
    run_ok(&broker, &words("queue create audit --mode stream --max-bytes 0"));
    for name in ["clicks", "views"] {
        run_ok(&broker, &words(&format!("queue create {name} --mode stream --max-bytes 8MiB")));
    }

    let mut raw = Raw::hello(broker.address);
    let publishes = ["audit", "clicks", "views"].map(|queue| mebibyte(queue, message_bytes));
    let rounds = disk_bytes * 2 / 3 / MIB + 1;
    for round in 0..rounds {
        for publish in &publishes {
            assert_eq!(refusal(&mut raw, publish), None, "after {round} MiB");
        }
    }

    broker.kill();
    broker.restart();
    let mut raw = Raw::hello(broker.address);
    let mut read = 0;
    run_ok(&broker, &words("group create g -q audit --from beginning"));
    until("all events are read", || {
        read += drain(&mut raw, "audit") as u64;
        read == rounds * publishes[0].items.len() as u64
    });
}

#[test]
fn live_messages_can_take_two_thirds_of_the_disk_beside_busier_streams() {
    fill_two_thirds(768 * MIB, 64 << 10);
}

#[test]
fn a_broker_that_refuses_publishes_frees_its_sparse_segments_without_any_traffic() {
    let Some(disk) = SmallDisk::of_size(1024 * MIB) else { return };
    let mut broker = disk.broker();
    let mut raw = Raw::hello(broker.address);
    let publishes = ["kept", "gone", "gone"].map(|queue| mebibyte(queue, 64 << 10));
    for publish in publishes.iter().cycle().take(300) {
        assert_eq!(refusal(&mut raw, publish), None);
    }
    for command in ["queue create first", "queue purge gone --yes"] {
        let before = broker.metric("qwerq_checkpoint_seconds_count");
        run_ok(&broker, &words(command));
        until("a checkpoint ends", || broker.metric("qwerq_checkpoint_seconds_count") > before);
    }

    // The reserve is 128 MiB.
    broker.kill();
    disk.fill_leaving(90 * MIB);
    broker.restart();
    until("the space is back", || broker.metric("qwerq_disk_free_bytes") > (220 * MIB) as f64);
    let mut raw = Raw::hello(broker.address);
    assert_eq!(refusal(&mut raw, &publishes[0]), None);
    assert_eq!(raw.info("kept").bytes, 101 * MIB);
}

#[test]
fn the_largest_history_goes_before_a_queue_is_refused_and_unsettled_events_stay() {
    let Some(disk) = SmallDisk::of_size(512 * MIB) else { return };
    let broker = disk.broker();
    for name in ["busy", "quiet", "unread"] {
        run_ok(&broker, &words(&format!("queue create {name} --mode stream --max-age 30d")));
    }
    run_ok(&broker, &words("group create g -q unread"));
    let mut raw = Raw::hello(broker.address);
    for (queue, count) in [("quiet", 8), ("unread", 12), ("busy", 600), ("jobs", 30)] {
        let publish = mebibyte(queue, 64 << 10);
        for _ in 0..count {
            assert_eq!(refusal(&mut raw, &publish), None, "{queue}");
        }
    }

    let kept = ["quiet", "unread", "jobs"].map(|queue| raw.info(queue).bytes / MIB);
    assert_eq!(kept, [8, 12, 30]);
    assert!(raw.info("busy").first_seq > 0);
    contains_all(&status(&broker), &["shortened the history of busy:", "before their max_age"]);
}

#[test]
fn a_stalled_replay_of_the_history_stops_only_its_own_stream() {
    let Some(disk) = SmallDisk::of_size(512 * MIB) else { return };
    let broker = disk.broker();
    run_ok(&broker, &words("queue create events --mode stream --max-age 30d"));
    let mut raw = Raw::hello(broker.address);
    let event = mebibyte("events", 64 << 10);
    for _ in 0..200 {
        assert_eq!(refusal(&mut raw, &event), None);
    }
    run_ok(&broker, &words("group create debug -q events --from beginning"));
    let first_seq = raw.info("events").first_seq;

    let names_the_group = |error: wire::Error| error.message.contains("group `debug` replays");
    until("the stream is refused", || refusal(&mut raw, &event).is_some_and(names_the_group));
    let payment = mebibyte("payments", 64 << 10);
    until("a queue takes a publish", || refusal(&mut raw, &payment).is_none());
    for _ in 0..10 {
        assert_eq!(refusal(&mut raw, &payment), None);
    }
    assert_eq!(raw.info("events").first_seq, first_seq, "the replay has no gap");

    run_ok(&broker, &words("group delete debug -q events --yes"));
    until("the stream takes events again", || refusal(&mut raw, &event).is_none());
}

#[test]
fn a_replay_whose_end_would_free_nothing_stops_no_publisher() {
    let Some(disk) = SmallDisk::of_size(256 * MIB) else { return };
    let broker = disk.broker();
    run_ok(&broker, &words("queue create events --mode stream --max-age 30d"));
    let mut raw = Raw::hello(broker.address);
    let mut event = mebibyte("events", 64 << 10);
    for _ in 0..4 {
        assert_eq!(refusal(&mut raw, &event), None);
    }
    let before = broker.metric("qwerq_checkpoint_seconds_count");
    run_ok(&broker, &words("group create debug -q events --from beginning"));
    until("a checkpoint ends", || broker.metric("qwerq_checkpoint_seconds_count") > before);

    // This disk counts as nearly full with less than 128 MiB free. Ending the replay would not help,
    // because the broker always keeps 4 MiB of a history, and this stream has no more.
    disk.fill_leaving(127 * MIB);
    until("the disk is measured", || broker.metric("qwerq_disk_free_bytes") < (128 * MIB) as f64);
    event.items.truncate(1);
    assert_eq!(refusal(&mut raw, &event), None);
}

#[test]
fn a_stream_with_max_age_keeps_more_than_a_gibibyte_of_settled_events() {
    let mut broker = Broker::start(&[]);
    run_ok(&broker, &words("queue create log --mode stream --max-age 30d"));
    let mut raw = Raw::hello(broker.address);
    let publish = mebibyte("log", 512 << 10);
    for _ in 0..1_030 {
        assert_eq!(refusal(&mut raw, &publish), None);
    }
    broker.kill();
    broker.restart();
    let mut raw = Raw::hello(broker.address);
    assert_eq!(refusal(&mut raw, &publish), None);
    let info = raw.info("log");
    assert_eq!((info.first_seq, info.bytes), (0, 1_031 * MIB));
    assert_eq!(info.options.and_then(|options| options.max_bytes), Some(AUTO_SIZE));

    // A change that ends the history at 1 GiB must be accepted first.
    run_ok(&broker, &words("queue update log --max-messages 9000"));
    for flag in ["--max-bytes 1GiB", "--max-age none"] {
        let line = format!("queue update log {flag}");
        contains_all(&fails(&broker, 2, &words(&line)), &["remove 14 stored messages"]);
    }
    run_ok(&broker, &words("queue update log --max-bytes 1GiB --yes"));
    until("the oldest events are deleted", || raw.info("log").first_seq == 14);
}

mod slow {
    use super::*;

    #[test]
    fn small_messages_can_take_two_thirds_of_the_disk_too() {
        fill_two_thirds(1024 * MIB, 800);
    }

    #[test]
    fn mixed_traffic_of_ten_times_the_disk_gets_no_healthy_queue_refused() {
        const DISK_BYTES: u64 = 512 * MIB;
        let Some(disk) = SmallDisk::of_size(DISK_BYTES) else { return };
        let mut broker = disk.broker();
        for line in [
            "queue create audit --mode stream --max-bytes 100MiB",
            "queue create clicks --mode stream --max-bytes 8MiB --on-full drop-oldest",
            "queue create history --mode stream --max-age 30d",
            "group create g -q history",
            "queue create jobs --keep-finished 1d",
            "queue create reminders --delay 1s",
            "queue create orders --max-bytes 10MiB",
        ] {
            run_ok(&broker, &words(line));
        }
        let mut raw = regions::register(broker.address, "orders");
        run_ok(&broker, &["group", "create", "eu", "-q", "orders", "--where", EU]);

        let healthy = [
            ("audit", 900),
            ("clicks", 4 << 10),
            ("clicks", 512 << 10),
            ("history", 16 << 10),
            ("jobs", 32 << 10),
            ("reminders", 128 << 10),
        ];
        let healthy = healthy.map(|(queue, bytes)| mebibyte(queue, bytes));
        let header = wire::Header { name: "scan".to_owned(), value: ".".repeat(4_000) };
        let items = vec![wire::PublishItem { headers: vec![header], ..regions::order(1) }; 50];
        let unmatched = wire::Publish { queue: "orders".to_owned(), items, ..Default::default() };

        let rounds = 10 * DISK_BYTES / (healthy.len() as u64 * MIB) + 1;
        let mut accepted = 0;
        let mut handled = 0;
        for round in 0..rounds {
            for publish in &healthy {
                let refusal = refusal(&mut raw, publish);
                assert_eq!(refusal, None, "{} in round {round}", publish.queue);
            }
            let results = raw.publish(&unmatched);
            accepted += results.iter().filter(|result| result.error.is_none()).count() as u64;
            handled += drain(&mut raw, "jobs") + drain(&mut raw, "history");
            drain(&mut raw, "reminders");
            if round == rounds / 2 {
                broker.kill();
                broker.restart();
                raw = Raw::hello(broker.address);
            }
        }

        let published = rounds * (healthy[3].items.len() + healthy[4].items.len()) as u64;
        until("all jobs and events are handled", || {
            handled += drain(&mut raw, "jobs") + drain(&mut raw, "history");
            handled as u64 == published
        });
        assert!(raw.info("audit").bytes > 99 * MIB);
        until("each unmatched message is stored", || {
            raw.info("orders").depth + raw.info("orders.dlq").depth == accepted
        });
        contains_all(&status(&broker), &["shortened the history of history"]);
    }
}
