//! Records survive a kill, a backup, a compaction and a repair. Damage loses at most the affected
//! record.

use std::fs;
use std::path::Path;
use std::process::Command;

use qwerq_proto::{Opcode, wire};

use crate::compaction::compact;
use crate::damage::{doctor, find_in_files, findings, flip_bits};
use crate::support::broker::{Broker, binary};
use crate::support::child::Finish;
use crate::support::cli::run_ok;
use crate::support::find::{status_with, wait_request};
use crate::support::patience::until;
use crate::support::raw::Raw;
use crate::support::records::{endings, finish, message, record_options, records};
use crate::support::regions::fetch;

/// A broker whose queue `q` has the records of two acks and a dead letter.
fn with_records() -> (Broker, Raw) {
    let broker = Broker::start(&[]);
    let mut raw = Raw::hello(broker.address);
    raw.create("q", record_options());
    for (payload, opcode) in [
        ("the first order", Opcode::Ack),
        ("the second order", Opcode::Reject),
        ("the third order", Opcode::Ack),
    ] {
        finish(&mut raw, "q", payload.as_bytes(), opcode);
    }
    (broker, raw)
}

/// Writes a backup, which also forces a checkpoint.
fn back_up(broker: &Broker, file: &Path) {
    run_ok(broker, &["backup", "--to", file.to_str().expect("a plain name")]);
}

fn restarted(broker: &mut Broker) -> Raw {
    broker.restart();
    Raw::hello(broker.address)
}

fn damage(folder: &Path, text: &str) {
    let found = find_in_files(folder, text.as_bytes());
    assert!(!found.is_empty(), "no file has `{text}`");
    for (file, at) in found {
        flip_bits(&file, at as u64, 0xff);
    }
}

#[test]
fn records_are_durable_until_they_are_turned_off() {
    let (mut broker, mut raw) = with_records();
    let home = tempfile::tempdir().expect("a temporary directory");
    let before = records(&mut raw, "q");
    broker.kill();
    assert_eq!((records(&mut restarted(&mut broker), "q"), before.len()), (before.clone(), 3));

    let backup = home.path().join("backup");
    let data = home.path().join("data");
    back_up(&broker, &backup);
    let restored = Command::new(binary())
        .args(["restore", "--from"])
        .arg(&backup)
        .arg("--data-dir")
        .arg(&data)
        .finish();
    assert!(restored.status.success(), "{restored:?}");
    let restored = Broker::start_via(Vec::new(), data);
    assert_eq!(records(&mut Raw::hello(restored.address), "q"), before);

    // Three are in the store now, and one is in the journal.
    finish(&mut Raw::hello(broker.address), "q", b"the fourth order", Opcode::Ack);
    broker.kill();
    assert!(findings(&doctor(broker.data(), &[], 0)).is_empty());
    compact(broker.data());

    let mut raw = restarted(&mut broker);
    let after = records(&mut raw, "q");
    assert_eq!(
        (&after[..3], &message(&after[3]).payload[..]),
        (&before[..], &b"the fourth order"[..])
    );

    // The dead letter has a copy of a payload, too.
    run_ok(&broker, &["queue", "purge", "q.dlq", "--yes"]);
    let off = wire::QueueOptions { keep_finished_ms: Some(0), ..wire::QueueOptions::default() };
    let update = wire::QueueUpdate {
        name: "q".to_owned(),
        options: Some(off),
        ..wire::QueueUpdate::default()
    };
    let _: wire::QueueInfo = raw.ask(Opcode::QueueUpdate, &update, Opcode::QueueInfoResponse);
    broker.kill();
    compact(broker.data());
    assert_eq!(find_in_files(&broker.data().join("store"), b"the first order"), []);
    assert_eq!(restarted(&mut broker).info("q").records, None);
}

#[test]
fn a_compaction_removes_the_bytes_of_erased_records_from_the_data_directory() {
    let (mut broker, _) = with_records();
    back_up(&broker, Path::new("/dev/null"));
    run_ok(&broker, &["queue", "purge", "q", "--finished", "--lane", "", "--yes"]);
    broker.kill();
    let is_in = |folder: &str| {
        broker.data().join(folder).exists()
            && !find_in_files(&broker.data().join(folder), b"the first order").is_empty()
    };
    assert_eq!(["store", "journal"].map(is_in), [true; 2]);
    compact(broker.data());
    assert_eq!(["store", "journal"].map(is_in), [false; 2]);
}

#[test]
fn a_damaged_record_is_dropped_without_a_dead_letter() {
    let (mut broker, _) = with_records();
    broker.kill();
    compact(broker.data());
    damage(&broker.data().join("store"), "the first order");
    let report = doctor(broker.data(), &["--repair"], 0);
    assert!(
        matches!(findings(&report), [only] if only["lost"] == "the record of a finished message"),
        "{report}"
    );
    assert_eq!(
        endings(&mut restarted(&mut broker), "q"),
        ["1 g dead-lettered", "2 g acknowledged"]
    );

    broker.kill();
    compact(broker.data());
    damage(&broker.data().join("store"), "the third order");
    let mut raw = restarted(&mut broker);
    assert_eq!(endings(&mut raw, "q"), ["1 g dead-lettered"]);
    until("it is removed", || raw.info("q").records.is_some_and(|records| records.count == 1));
    assert_eq!(raw.dead_letters("q").len(), 1);
}

#[test]
fn a_repair_keeps_records_despite_a_journal_gap_and_a_lost_store() {
    let (mut broker, mut raw) = with_records();
    run_ok(&broker, &["queue", "create", "a-name-that-is-damaged"]);
    finish(&mut raw, "q", b"the fourth order", Opcode::Ack);
    finish(&mut raw, "q", b"the fifth order", Opcode::Reject);
    let before = records(&mut raw, "q");
    broker.kill();
    damage(&broker.data().join("journal"), "a-name-that-is-damaged");
    fs::remove_file(broker.data().join("store/data.mdb")).expect("it was there");
    doctor(broker.data(), &["--repair"], 0);
    let mut raw = restarted(&mut broker);
    assert_eq!((records(&mut raw, "q"), raw.dead_letters("q").len()), (before, 2));
}

#[test]
fn a_message_that_is_damaged_after_its_delivery_is_acknowledged_without_a_record() {
    let (mut broker, mut raw) = with_records();
    raw.publish_payloads("q", &[b"the fourth order", b"the fifth order"]);
    broker.kill();
    compact(broker.data());
    let mut raw = restarted(&mut broker);
    let delivered = fetch(&mut raw, "q", "g");
    damage(&broker.data().join("store"), "the fourth order");
    for delivered in &delivered {
        raw.ack(delivered);
    }
    assert_eq!(endings(&mut raw, "q")[3..], ["4 g acknowledged"]);
    let info = raw.info("q");
    assert_eq!(
        (info.depth, info.records.map(|records| records.missed), raw.dead_letters("q").len()),
        (0, Some(1), 1)
    );
    assert!((broker.metric("qwerq_records_missed_total") - 1.0).abs() < 0.1);
}

#[test]
fn later_damage_leaves_an_acknowledged_status_unchanged() {
    let broker = &mut Broker::start(&[]);
    let mut raw = Raw::hello(broker.address);
    raw.create("q", record_options());
    assert!(["early", "late"].iter().all(|group| fetch(&mut raw, "q", group).is_empty()));
    // A record omits a payload of this size, so the damage hits only the message.
    raw.publish_payloads("q", &[&[b"a large order".as_slice(), &[0; 20_000]].concat()]);
    let [delivered] = &fetch(&mut raw, "q", "early")[..] else { panic!("one message waits") };
    raw.ack(delivered);
    broker.kill();
    compact(broker.data());
    damage(&broker.data().join("store"), "a large order");

    let mut raw = restarted(broker);
    until("it is a dead letter", || {
        fetch(&mut raw, "q", "late").is_empty() && raw.dead_letters("q").len() == 1
    });
    let mut wait = |group: &str| {
        status_with(
            &mut raw,
            wire::MessageStatus { group: group.to_owned(), ..wait_request("q", &delivered.id) },
        )
    };
    assert_eq!(wait("early").map(|status| status.outcome), Ok("acknowledged".to_owned()));
    let failure = wait("late").expect_err("it has failed");
    assert!(failure.message.contains("became a dead letter"), "{failure:?}");
}
