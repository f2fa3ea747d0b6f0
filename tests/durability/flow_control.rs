//! Lanes, priorities and limits survive a kill, a backup, a compaction and a repair.

use std::path::{Path, PathBuf};
use std::process::Command;

use qwerq_core::Format;
use qwerq_core::stored::key_hash;
use qwerq_proto::{Opcode, wire};
use qwerq_storage::store::{Checkpoint, RowChange, Store, StoreOptions};

use crate::compaction::compact;
use crate::damage::{doctor, find_in_files, flip_bits};
use crate::stored::NoPayloads;
use crate::support::broker::{Broker, binary};
use crate::support::child::Finish;
use crate::support::cli::{contains_all, run_ok};
use crate::support::lanes::{self, item};
use crate::support::raw::Raw;

/// A broker with the backlog of `support/lanes.rs`.
fn populated_broker() -> Broker {
    let broker = Broker::start(&[]);
    lanes::create_backlog(broker.address);
    broker
}

/// Starts a broker on the directory, which must still have that backlog.
fn has_the_backlog(data: &Path) {
    lanes::check(Broker::start_via(Vec::new(), data.to_owned()).address);
}

fn store(data: &Path) -> Store {
    Store::open(&data.join("store"), StoreOptions::default()).expect("no broker has it")
}

fn restores_the_backlog(backup: &Path) {
    let home = tempfile::tempdir().expect("a temporary directory");
    let data = home.path().join("data");
    let restored = Command::new(binary())
        .args(["restore", "--from"])
        .arg(backup)
        .arg("--data-dir")
        .arg(&data)
        .finish();
    assert!(restored.status.success(), "{restored:?}");
    has_the_backlog(&data);
}

fn back_up(broker: &Broker, to: &Path) {
    run_ok(broker, &["backup", "--to", to.to_str().expect("a plain name")]);
}

#[test]
fn lanes_and_priorities_survive_a_kill() {
    let mut broker = populated_broker();
    broker.kill();
    has_the_backlog(broker.data());
}

#[test]
fn lanes_and_priorities_survive_a_checkpoint_and_a_backup() {
    let mut broker = populated_broker();
    let home = tempfile::tempdir().expect("a temporary directory");
    // A backup waits for a checkpoint.
    back_up(&broker, &home.path().join("backup"));
    broker.kill();
    compact(broker.data());
    has_the_backlog(broker.data());
    restores_the_backlog(&home.path().join("backup"));
}

#[test]
fn the_stored_backup_of_format_4_restores_whole() {
    let sample = PathBuf::from(env!("CARGO_MANIFEST_DIR")).join("tests/data/stored/format-4.qwerq");
    restores_the_backlog(&sample);
}

#[test]
fn a_repair_rebuilds_lanes_and_priorities_without_the_format_row() {
    let mut broker = populated_broker();
    broker.kill();
    compact(broker.data());
    let (file, at) =
        find_in_files(&broker.data().join("store"), &key_hash(lanes::STORED_ONLY).to_le_bytes())
            .remove(0);
    flip_bits(&file, at as u64, 0xff);
    let store = store(broker.data());
    let rows = vec![RowChange::Delete { key: Format::ROW.to_vec() }];
    let applied = store.applied().expect("it is sound");
    store
        .checkpoint(Checkpoint { rows, applied, ..Checkpoint::default() }, &NoPayloads)
        .expect("writable");
    drop(store);
    contains_all(
        &doctor(broker.data(), &["--repair"], 0).to_string(),
        &["the rows of stored messages are lost"],
    );
    has_the_backlog(broker.data());
}

#[test]
fn a_repair_drops_the_pause_of_a_lost_group_and_keeps_the_others() {
    let mut broker = Broker::start(&[]);
    run_ok(&broker, &["queue", "create", "orders"]);
    for group in ["the-group-that-is-lost", "crm"] {
        run_ok(&broker, &["group", "create", "-q", "orders", group]);
        run_ok(&broker, &["group", "pause", group, "-q", "orders"]);
    }

    lanes::publish(&mut Raw::hello(broker.address), "orders", vec![item("", 4)]);
    broker.kill();
    compact(broker.data());
    // Match the group's row: the name's length precedes it, and the ack floor and intervals follow.
    let (file, at) =
        find_in_files(&broker.data().join("store"), b"\x00\x16the-group-that-is-lost\0\0")
            .remove(0);
    flip_bits(&file, at as u64 + 5, 0xff);
    contains_all(
        &doctor(broker.data(), &["--repair"], 0).to_string(),
        &["a consumer group and what", "a pause, the own options of a group"],
    );
    broker.restart();
    let mut raw = Raw::hello(broker.address);
    let mut fetch = |group: &str| {
        let fetch = wire::Fetch {
            queue: "orders".to_owned(),
            group: group.to_owned(),
            max: 1,
            ..wire::Fetch::default()
        };
        raw.ask::<wire::Fetched>(Opcode::Fetch, &fetch, Opcode::Fetched).messages.len()
    };
    assert_eq!(fetch("crm"), 0);
    run_ok(&broker, &["group", "resume", "crm", "-q", "orders"]);
    assert_eq!(fetch("crm"), 1);
}
