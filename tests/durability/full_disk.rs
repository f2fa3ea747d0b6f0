//! A full disk: the broker's own writes wait for space, and it still starts, acknowledges and
//! purges with 0 bytes free.

use std::collections::BTreeSet;
use std::fs::OpenOptions;
use std::io::Write;

use qwerq_proto::{Opcode, wire};

use crate::run::Run;
use crate::support::broker::Broker;
use crate::support::cli::run_ok;
use crate::support::disk::SmallDisk;
use crate::support::patience::until;
use crate::support::raw::Raw;
use crate::support::records::{endings, message, record_options, records};
use crate::support::regions;

const MIB: u64 = 1 << 20;

/// Fills the disk up to `left` free bytes, as another program would.
fn fill(disk: &SmallDisk, left: u64) {
    let path = disk.data_outside().with_file_name("ballast");
    let mut ballast =
        OpenOptions::new().create(true).append(true).open(&path).expect("the disk takes a file");
    let free = || {
        rustix::fs::statvfs(&path)
            .map(|disk| disk.f_bavail * disk.f_frsize)
            .expect("the disk is there")
    };
    while free() > left && ballast.write_all(&[0; 64 << 10]).is_ok() {}
}

fn succeeds(broker: &Broker, command: &str) {
    let output = broker.run(&command.split(' ').collect::<Vec<_>>());
    assert!(output.status.success(), "{command}: {output:?}");
}

fn status(broker: &Broker) -> String {
    String::from_utf8_lossy(&broker.run(&["status"]).stdout)
        .split_whitespace()
        .collect::<Vec<_>>()
        .join(" ")
}

/// Publishes a message. Returns false if it is refused with `storage-full`.
fn publish(raw: &mut Raw, queue: &str, item: wire::PublishItem) -> bool {
    let result = raw
        .publish(&wire::Publish {
            queue: queue.to_owned(),
            items: vec![item],
            ..wire::Publish::default()
        })
        .remove(0);
    assert!(result.error.as_ref().is_none_or(|error| error.name == "storage-full"), "{result:?}");
    result.error.is_none()
}

/// Builds a message of `bytes` bytes that begins with its number.
fn item(number: u64, bytes: usize) -> wire::PublishItem {
    let mut payload = number.to_be_bytes().to_vec();
    payload.resize(bytes, b'.');
    wire::PublishItem { payload: payload.into(), ..wire::PublishItem::default() }
}

fn number(message: &wire::Delivered) -> u64 {
    u64::from_be_bytes(*message.payload.first_chunk().expect("it has a number"))
}

fn fetch(raw: &mut Raw, queue: &str, group: &str) -> Vec<wire::Delivered> {
    let fetch = wire::Fetch {
        queue: queue.to_owned(),
        group: group.to_owned(),
        max: 20,
        ..wire::Fetch::default()
    };
    raw.ask::<wire::Fetched>(Opcode::Fetch, &fetch, Opcode::Fetched).messages
}

fn settle(raw: &mut Raw, opcode: Opcode, message: &wire::Delivered) -> Option<String> {
    let (mut settled, _) = raw.settle(opcode, message, wire::Settle::default());
    settled.refused.pop().and_then(|refused| refused.error).map(|error| error.name)
}

#[test]
fn dead_letters_of_expired_messages_wait_for_disk_space_and_show_in_status() {
    const MESSAGES: u64 = 200;
    let Some(disk) = SmallDisk::mount() else { return };
    let mut broker = disk.broker();
    succeeds(&broker, "queue create orders --on-expiry dlq");
    for group in ["a", "b", "c"] {
        succeeds(&broker, &format!("group create {group} -q orders"));
    }
    let mut raw = Raw::hello(broker.address);
    for number in 0..MESSAGES {
        assert!(publish(
            &mut raw,
            "orders",
            wire::PublishItem { ttl_ms: Some(4_000), ..item(number, 200 << 10) }
        ));
    }

    fill(&disk, 30 * MIB);
    until("dead letters wait", || status(&broker).contains("are waiting for disk space"));
    broker.kill();
    broker.restart();
    until("they wait again after a start", || {
        status(&broker).contains("are waiting for disk space")
    });
    disk.empty();
    let mut raw = Raw::hello(broker.address);
    let mut dead_letters = 0;
    until("each group has made its dead letters", || {
        let listed =
            wire::DeadLetters { queue: "orders".to_owned(), ..wire::DeadLetters::default() };
        dead_letters += raw
            .ask::<wire::Purged>(Opcode::DeadLettersPurge, &listed, Opcode::QueuePurged)
            .messages;
        dead_letters >= 3 * MESSAGES
    });
    assert_eq!(dead_letters, 3 * MESSAGES);
}

#[test]
fn a_reject_on_a_full_disk_is_unconfirmed_and_does_not_block_its_consumer() {
    let Some(disk) = SmallDisk::mount() else { return };
    let broker = disk.broker();
    let mut raw = Raw::hello(broker.address);
    assert!((0..2).all(|number| publish(&mut raw, "orders", item(number, 100))));
    fill(&disk, 0);
    until("the broker sees the full disk", || broker.metric("qwerq_storage_full") > 0.0);
    raw.consume("orders", "billing", 1);
    let first = raw.take_one();
    let (settled, mut next) = raw.settle(Opcode::Reject, &first, wire::Settle::default());
    assert_eq!(settled.refused[0].error.as_ref().map(|error| &*error.name), Some("storage-full"));
    assert_eq!(number(&next.pop().unwrap_or_else(|| raw.take_one())), 1);
    assert!(
        status(&broker).contains("1 dead letter is waiting for disk space"),
        "{}",
        status(&broker)
    );
    disk.empty();
    let mut operator = Raw::hello(broker.address);
    until("the dead letter is written", || operator.dead_letters("orders").len() == 1);
}

#[test]
fn a_group_that_waits_for_a_dead_letter_on_a_full_disk_still_answers_requests() {
    let Some(disk) = SmallDisk::mount() else { return };
    let broker = disk.broker();
    let mut raw = regions::register(broker.address, "orders");
    succeeds(&broker, "group create odd -q orders");
    regions::publish(&mut raw, "orders", 3..5);
    for message in fetch(&mut raw, "orders", "odd") {
        raw.settle(
            Opcode::Nack,
            &message,
            wire::Settle { delay_ms: Some(0), ..Default::default() },
        );
    }
    fill(&disk, 30 * MIB);
    until("the broker sees the full disk", || broker.metric("qwerq_storage_full") > 0.0);

    // The filter cannot evaluate order 3.
    run_ok(
        &broker,
        &["group", "update", "odd", "-q", "orders", "--where", regions::DIVIDING, "--yes"],
    );
    until("its dead letter waits", || status(&broker).contains("is waiting for disk space"));
    assert_eq!(fetch(&mut raw, "orders", "odd"), []);
    raw.consume("orders", "odd", 1);

    disk.empty();
    assert_eq!(regions::numbers(&raw.take(1)), [4]);
    assert_eq!(Raw::hello(broker.address).dead_letters("orders").len(), 1);
}

#[test]
fn an_ack_on_a_full_disk_is_confirmed_and_its_missing_record_is_counted() {
    let Some(disk) = SmallDisk::mount() else { return };
    let broker = disk.broker();
    let mut raw = Raw::hello(broker.address);
    raw.create("orders", record_options());
    assert!((0..3).all(|number| publish(&mut raw, "orders", item(number, 100))));

    let messages = fetch(&mut raw, "orders", "g");
    assert_eq!(settle(&mut raw, Opcode::Ack, &messages[0]), None);
    fill(&disk, 0);
    until("the broker sees the full disk", || broker.metric("qwerq_storage_full") > 0.0);
    assert_eq!(settle(&mut raw, Opcode::Ack, &messages[1]), None);
    assert!(
        status(&broker).contains("Records of finished messages take at least"),
        "{}",
        status(&broker)
    );

    disk.empty();
    until("the broker sees the room", || broker.metric("qwerq_storage_full") < 0.5);
    assert_eq!(settle(&mut raw, Opcode::Ack, &messages[2]), None);
    assert_eq!(endings(&mut raw, "orders"), ["0 g acknowledged", "2 g acknowledged"]);
    let info = raw.info("orders");
    assert_eq!((info.depth, info.records.map(|records| records.missed)), (0, Some(1)));
}

#[test]
fn low_disk_space_evicts_the_oldest_records_of_all_queues() {
    const MESSAGES: u64 = 5_000;
    const QUEUES: [&str; 2] = ["orders", "mails"];
    let Some(disk) = SmallDisk::mount() else { return };
    let broker = disk.broker();
    let mut raw = Raw::hello(broker.address);
    for queue in QUEUES {
        raw.create(queue, record_options());
    }

    // The records take 76 MiB, and less than that is free above the reserve.
    fill(&disk, 100 * MIB);
    for number in 0..MESSAGES {
        let queue = QUEUES[usize::from(number % 10 == 0)];
        until("the broker takes the message", || publish(&mut raw, queue, item(number, 16_000)));
        let delivered = fetch(&mut raw, queue, "g");
        assert_eq!(settle(&mut raw, Opcode::Ack, &delivered[0]), None);
    }

    assert!(status(&broker).contains("The broker has evicted"), "{}", status(&broker));
    disk.empty();
    until("each record is kept, evicted or missed", || {
        let kept = QUEUES
            .map(|queue| raw.info(queue).records.expect("it keeps records").count)
            .iter()
            .sum::<u64>();
        let gone = broker.metric("qwerq_records_evicted_total")
            + broker.metric("qwerq_records_missed_total");
        (gone - (MESSAGES - kept) as f64).abs() < 0.5
    });
    for queue in QUEUES {
        let kept: Vec<_> =
            records(&mut raw, queue).iter().map(|record| number(message(record))).collect();
        assert!(kept[0] > 200 && kept[kept.len() - 1] > MESSAGES - 100, "{queue} keeps {kept:?}");
    }
}

#[test]
fn a_broker_starts_on_a_full_disk_and_a_purge_frees_space() {
    let Some(disk) = SmallDisk::mount() else { return };
    let mut broker = disk.broker();
    let mut raw = Raw::hello(broker.address);
    // Small messages, which a checkpoint has to copy.
    let batch = wire::Publish {
        queue: "orders".to_owned(),
        items: vec![item(0, 900); 1_000],
        ..wire::Publish::default()
    };
    while raw.publish(&batch)[0].error.is_none() {}
    broker.kill();
    fill(&disk, 0);
    broker.restart();
    let checkpoints = || broker.metric("qwerq_checkpoint_seconds_count");
    until("a checkpoint ends without room", || checkpoints() > 0.0);
    succeeds(&broker, "queue purge orders --yes");
    let ballast = disk.data_outside().with_file_name("ballast");
    until("the room is back", || {
        rustix::fs::statvfs(&ballast).is_ok_and(|disk| disk.f_bavail * disk.f_frsize > 16 * MIB)
    });
    assert_eq!(broker.terminate().code(), Some(0));
}

/// `QWERQ_CRASH_SEED` sets the seed, and `QWERQ_FULL_DISK_ROUNDS` the number of rounds.
#[test]
fn a_disk_that_fills_at_random_causes_no_exit_and_no_loss() {
    let Some(disk) = SmallDisk::mount() else { return };
    let mut run = Run::begin("QWERQ_FULL_DISK_ROUNDS", 12);
    let mut broker = disk.broker();
    succeeds(&broker, "queue create work --on-expiry dlq --max-deliveries 2");
    for group in ["a", "b"] {
        succeeds(&broker, &format!("group create {group} -q work"));
    }
    succeeds(&broker, "queue create other");
    succeeds(&broker, "schedule create tick -q other --every 1s --body tick");
    let mut raw = Raw::hello(broker.address);
    let mut count = 0;

    // The messages that each group has not acknowledged yet.
    let mut open: BTreeSet<(&str, u64)> = BTreeSet::new();
    fill(&disk, u64::MAX);
    for round in 0..run.rounds {
        let rng = &mut run.rng;
        for _ in 0..40 {
            count += 1;
            let (delay_ms, ttl_ms) =
                rng.pick(&[(None, None), (None, None), (Some(300), None), (None, Some(300))]);
            let message = wire::PublishItem {
                delay_ms,
                ttl_ms,
                priority: rng.pick(&[None, Some(9)]),
                ..item(count, rng.pick(&[50, 900, 70_000]))
            };
            if publish(&mut raw, "work", message) {
                open.extend([("a", count), ("b", count)]);
            }
        }

        if rng.percent(60) {
            fill(&disk, rng.pick(&[0, 0, MIB, 28 * MIB, 40 * MIB]));
        }
        if rng.percent(25) {
            broker.kill();
            broker.restart();
            raw = Raw::hello(broker.address);
        }

        for group in ["a", "b"] {
            for message in fetch(&mut raw, "work", group) {
                let opcode = rng.pick(&[Opcode::Ack, Opcode::Nack, Opcode::Reject]);
                let refusal = settle(&mut raw, opcode, &message);
                if opcode == Opcode::Ack {
                    assert_eq!(refusal, None);
                    open.remove(&(group, number(&message)));
                }
            }
        }

        for command in [
            "queue create q#",
            "group create g -q q#",
            "queue pause q#",
            "queue delete q# --yes",
            "queue purge other --yes",
        ] {
            succeeds(&broker, &command.replace('#', &round.to_string()));
        }

        let redrive = broker.run(&["dlq", "redrive", "work"]);
        assert!(
            redrive.status.success()
                || String::from_utf8_lossy(&redrive.stderr).contains("no room"),
            "{redrive:?}"
        );
        if rng.percent(60) {
            disk.empty();
            fill(&disk, u64::MAX);
            until("publishes have room again", || publish(&mut raw, "other", item(0, 50)));
        }
    }

    disk.empty();
    until("each group has got each message", || {
        broker.run(&["dlq", "redrive", "work"]);
        for group in ["a", "b"] {
            for message in fetch(&mut raw, "work", group) {
                assert_eq!(settle(&mut raw, Opcode::Ack, &message), None);
                open.remove(&(group, number(&message)));
            }
        }
        open.is_empty()
    });
    assert_eq!(broker.terminate().code(), Some(0));
}
