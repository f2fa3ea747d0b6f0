//! Many idempotency keys or delays share one row. They survive a kill, a backup and a repair.

use std::ops::Range;
use std::path::{Path, PathBuf};
use std::process::Command;

use qwerq_proto::{Opcode, wire};
use qwerq_storage::store::{Store, StoreOptions};

use crate::compaction::compact;
use crate::damage::{doctor, find_in_files, flip_bits};
use crate::support::broker::{Broker, binary};
use crate::support::child::Finish;
use crate::support::cli::{contains_all, run_ok};
use crate::support::raw::Raw;

/// The due time of the first delayed message, in the year 2096.
const DUE_MS: u64 = 4_000_000_000_000;

/// Every third message is delayed.
fn due_at(number: u64) -> Option<u64> {
    number.is_multiple_of(3).then_some(DUE_MS + number * 7_919 % 10_007 * 60_000)
}

fn publish(broker: &Broker, numbers: Range<u64>) -> Vec<wire::PublishResult> {
    let item = |number| wire::PublishItem {
        idempotency_key: format!("payment-{number:05}"),
        deliver_at_ms: due_at(number),
        ..wire::PublishItem::default()
    };
    let items: Vec<_> = numbers.map(item).collect();
    let mut raw = Raw::hello(broker.address);
    let mut results = Vec::new();
    for items in items.chunks(1_000).map(<[_]>::to_vec) {
        let queue = "payments".to_owned();
        results.extend(raw.publish(&wire::Publish { queue, items, ..wire::Publish::default() }));
    }
    assert_eq!(results.iter().find_map(|result| result.error.as_ref()), None);
    results
}

/// Checks that every key is a duplicate of its first message.
fn check_keys(broker: &Broker, first: &[wire::PublishResult]) {
    let count = first.len() as u64;
    for (again, first) in publish(broker, 0..count).iter().zip(first) {
        assert_eq!((again.duplicate, &again.id, again.seq), (true, &first.id, first.seq));
    }
    assert_eq!(Raw::hello(broker.address).info("payments").delayed, count.div_ceil(3));
}

/// Checks the status of some messages in each block.
fn check_status(broker: &Broker, first: &[wire::PublishResult]) {
    let mut raw = Raw::hello(broker.address);
    for (number, result) in (0..).zip(first).step_by(250) {
        let request = wire::MessageStatus {
            queue: "payments".to_owned(),
            id: result.id.clone(),
            ..wire::MessageStatus::default()
        };
        raw.send(Opcode::MessageStatus, Some(1), &request);
        let status: wire::MessageStatusResponse = raw.expect(Opcode::MessageStatusResponse);
        assert_eq!(status.state, if due_at(number).is_some() { "delayed" } else { "waiting" });
        if let Some(due) = due_at(number) {
            assert!(status.due_at_ms().abs_diff(due) < 30_000, "message {number}: {status:?}");
        }
    }
}

/// Writes a backup, which also forces a checkpoint.
fn back_up(broker: &Broker, to: &Path) {
    run_ok(broker, &["backup", "--to", to.to_str().expect("a plain name")]);
}

/// Restores a backup into a new directory beside it.
fn restore(backup: &Path) -> PathBuf {
    let data = backup.with_file_name("restored");
    let mut command = Command::new(binary());
    command.args(["restore", "--from"]).arg(backup).arg("--data-dir").arg(&data);
    assert!(command.finish().status.success());
    data
}

fn count_rows(data: &Path) -> u64 {
    let store = Store::open(&data.join("store"), StoreOptions::default()).expect("it is stopped");
    let mut rows = 0;
    let count = |_: &[u8], _: &[u8]| {
        rows += 1;
        Ok::<_, std::convert::Infallible>(())
    };
    store.load(count).expect("it is sound");
    rows
}

#[test]
fn many_keys_and_delays_take_few_rows_and_survive_a_kill_a_backup_and_a_compaction() {
    let home = tempfile::tempdir().expect("a temporary directory");
    let data = home.path().join("data");
    let mut broker = Broker::start_via(Vec::new(), data.clone());
    run_ok(&broker, &["queue", "create", "payments", "--dedup-window", "1d"]);
    let first = publish(&broker, 0..10_000);
    broker.kill();
    broker.restart();
    back_up(&broker, &home.path().join("backup"));
    broker.kill();
    assert!(count_rows(&data) < 100);
    doctor(&data, &[], 0);

    let broker = Broker::start_via(Vec::new(), restore(&home.path().join("backup")));
    check_keys(&broker, &first);
    check_status(&broker, &first);

    compact(&data);
    check_keys(&Broker::start_via(Vec::new(), data), &first);
}

#[test]
fn a_repair_loses_only_the_keys_of_the_damaged_row() {
    let home = tempfile::tempdir().expect("a temporary directory");
    let mut broker = Broker::start(&["--dedup-window", "1d"]);
    let first = publish(&broker, 0..13_000);
    check_status(&broker, &first);
    back_up(&broker, &home.path().join("backup"));
    broker.kill();

    // A restored directory has no journal from which the doctor could rebuild the row.
    let data = restore(&home.path().join("backup"));
    let (file, at) = find_in_files(&data.join("store"), b"payment-12000").remove(0);
    flip_bits(&file, at as u64, 0xff);
    contains_all(&doctor(&data, &["--repair"], 0).to_string(), &["idempotency keys"]);
    let broker = Broker::start_via(Vec::new(), data);
    check_status(&broker, &first);
    let lost = publish(&broker, 0..13_000).iter().filter(|again| !again.duplicate).count();
    assert!((1..=1_024).contains(&lost), "{lost} keys");
}
