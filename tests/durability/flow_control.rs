//! Lanes, priorities and limits survive a kill, a backup, a compaction and a repair. Only data that
//! uses them needs format 4.

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use qwerq_broker::store::{Checkpoint, RowChange, Store, StoreOptions};
use qwerq_core::Format;
use qwerq_core::stored::key_hash;
use qwerq_proto::{Opcode, wire};

use crate::compaction::compact;
use crate::damage::{doctor, find_in_files, flip_bits};
use crate::stored::{NoPayloads, OLDER, snapshot, use_everything};
use crate::support::broker::{Broker, binary, other_binary};
use crate::support::child::Finish;
use crate::support::cli::{contains_all, run_ok, stderr};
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

/// Returns the format of a stopped broker's store, and the value of its format row.
fn formats(data: &Path) -> (u8, Option<u8>) {
    let store = store(data);
    let snapshot = store.snapshot().expect("it is sound");
    (
        store.format().expect("it is sound").0,
        snapshot.row(Format::ROW).expect("it is sound").map(|row| row[0]),
    )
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
    assert_eq!(formats(&data), (4, Some(4)));
    has_the_backlog(&data);
}

fn back_up(broker: &Broker, to: &Path) {
    run_ok(broker, &["backup", "--to", to.to_str().expect("a plain name")]);
}

#[test]
fn lanes_and_priorities_survive_a_kill() {
    let mut broker = populated_broker();
    broker.kill();
    assert_eq!(formats(broker.data()).0, 4, "the store says so before any checkpoint");
    has_the_backlog(broker.data());
}

#[test]
fn lanes_and_priorities_survive_a_checkpoint_and_a_backup() {
    let mut broker = populated_broker();
    let home = tempfile::tempdir().expect("a temporary directory");
    // A backup waits for a checkpoint.
    back_up(&broker, &home.path().join("backup"));
    broker.kill();
    assert_eq!(compact(broker.data())["format"], 4);
    assert_eq!(formats(broker.data()), (4, Some(4)));
    has_the_backlog(broker.data());
    restores_the_backlog(&home.path().join("backup"));
}

#[test]
fn the_stored_backup_of_format_4_restores_whole() {
    let sample = PathBuf::from(env!("CARGO_MANIFEST_DIR")).join("tests/data/stored/format-4.qwerq");
    if !sample.exists() && std::env::var_os("QWERQ_BLESS").is_some() {
        back_up(&populated_broker(), &sample);
    }
    restores_the_backlog(&sample);
}

#[test]
fn a_repair_rebuilds_lanes_priorities_and_the_format_row() {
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
    assert_eq!(formats(broker.data()), (4, Some(4)));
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
        find_in_files(&broker.data().join("store"), b"\x01\x16the-group-that-is-lost\0\0")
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

#[test]
fn a_broker_without_flow_control_keeps_format_1() {
    let mut broker = Broker::start(&[]);
    let home = tempfile::tempdir().expect("a temporary directory");
    use_everything(&broker);
    // The default priority counts as no priority.
    lanes::publish(&mut Raw::hello(broker.address), "orders", vec![item("", 4)]);
    back_up(&broker, &home.path().join("backup"));
    broker.kill();
    assert_eq!(formats(broker.data()), (1, None));
    assert_eq!(compact(broker.data())["format"], 1, "no row needs more");
}

#[test]
fn a_compaction_downgrades_from_format_4_once_nothing_uses_it() {
    let mut broker = Broker::start(&[]);
    let mut raw = Raw::hello(broker.address);
    lanes::publish(&mut raw, "mails", vec![item("acme", 9), item("", 4)]);
    lanes::publish(
        &mut raw,
        "later",
        vec![wire::PublishItem { delay_ms: Some(3_600_000), ..item("", 0) }],
    );
    run_ok(&broker, &["queue", "create", "limited", "--max-in-flight", "5"]);
    run_ok(&broker, &["group", "create", "-q", "limited", "crm"]);
    run_ok(&broker, &["group", "pause", "crm", "-q", "limited"]);
    let ends: [fn(&Broker); 4] = [
        |broker| {
            let mut raw = Raw::hello(broker.address);
            let fetch = wire::Fetch { queue: "mails".to_owned(), max: 1, ..wire::Fetch::default() };
            let fetched: wire::Fetched = raw.ask(Opcode::Fetch, &fetch, Opcode::Fetched);
            raw.ack(&fetched.messages[0]);
        },
        |broker| drop(run_ok(broker, &["queue", "update", "limited", "--max-in-flight", "none"])),
        |broker| drop(run_ok(broker, &["queue", "purge", "later", "--yes"])),
        // This pause expires by itself, but its row stays until it is cleaned up.
        |broker| drop(run_ok(broker, &["group", "pause", "crm", "-q", "limited", "--for", "1ms"])),
    ];
    for end in ends {
        broker.kill();
        assert_eq!(compact(broker.data())["format"], 4);
        broker.restart();
        end(&broker);
    }

    let stored = snapshot(&broker, |_| true);
    broker.kill();
    assert_eq!(compact(broker.data())["format"], 1);
    assert_eq!(formats(broker.data()), (1, None));
    // `cargo xtask older` names a released binary.
    let older = std::env::var(OLDER).map(|older| other_binary(&older, "")).unwrap_or_default();
    assert_eq!(snapshot(&Broker::start_via(older, broker.data().to_owned()), |_| true), stored);
}

/// Reads the store's data file and the journal.
fn files(data: &Path) -> BTreeMap<PathBuf, Vec<u8>> {
    let journal = fs::read_dir(data.join("journal"))
        .expect("a journal")
        .map(|entry| entry.expect("an entry").path());
    journal
        .chain([data.join("store/data.mdb")])
        .map(|path| (path.clone(), fs::read(path).expect("a file")))
        .collect()
}

#[test]
fn an_older_version_refuses_format_4_and_changes_nothing() {
    let Ok(older) = std::env::var(OLDER) else {
        return crate::support::report::print_uncaptured(
            "Skipped: it needs a release from before format 4; `cargo xtask older BINARY` runs it",
        );
    };

    let mut broker = populated_broker();
    broker.kill();
    let has_doctor = Command::new(&older).args(["doctor", "--help"]).finish().status.success();
    for is_in_store in [false, true] {
        if is_in_store {
            compact(broker.data());
        }
        let before = files(broker.data());
        let commands = [
            &["serve", "--port", "0", "--metrics-port", "0"][..],
            &["doctor"],
            &["doctor", "--repair"],
        ];
        for args in commands.into_iter().take(if has_doctor { 3 } else { 1 }) {
            let refused =
                Command::new(&older).args(args).arg("--data-dir").arg(broker.data()).finish();
            assert!(
                !refused.status.success() && stderr(&refused).contains("newer version"),
                "{args:?}: {refused:?}"
            );
            assert!(files(broker.data()) == before, "{args:?} has changed a file");
        }
    }
    has_the_backlog(broker.data());
}
