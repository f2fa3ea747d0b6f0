//! Group filters survive a kill, a backup, a compaction and a repair.

use std::path::Path;
use std::process::Command;

use crate::compaction::compact;
use crate::damage::{doctor, find_in_files, flip_bits};
use crate::support::broker::{Broker, binary};
use crate::support::child::Finish;
use crate::support::cli::{contains_all, json_lines, run_ok};
use crate::support::patience::until;
use crate::support::raw::Raw;
use crate::support::regions::{EU, drain, publish, register};

/// Returns a broker with four orders and two groups: `all` without a filter, and `eu`, which has
/// filtered out two orders.
fn populated_broker() -> Broker {
    let broker = Broker::start(&[]);
    let mut raw = register(broker.address, "orders");
    run_ok(&broker, &["group", "create", "all", "-q", "orders"]);
    run_ok(&broker, &["group", "create", "eu", "-q", "orders", "--where", EU]);
    publish(&mut raw, "orders", 0..4);
    until("two are settled", || {
        json_lines(&broker, &["group", "info", "eu", "-q", "orders", "--json"])[0]["filtered"] == 2
    });
    broker
}

fn has_the_filter(data: &Path) {
    let broker = Broker::start_via(Vec::new(), data.to_owned());
    let mut raw = Raw::hello(broker.address);
    publish(&mut raw, "orders", 4..6);
    assert_eq!(drain(&mut raw, "orders", "eu"), [0, 2, 4]);
    assert_eq!(
        json_lines(&broker, &["group", "info", "eu", "-q", "orders", "--json"])[0]["filtered"],
        3
    );
}

#[test]
fn a_filter_survives_a_kill() {
    let mut broker = populated_broker();
    broker.kill();
    has_the_filter(broker.data());
}

#[test]
fn a_filter_survives_a_checkpoint_a_backup_and_a_compaction() {
    let mut broker = populated_broker();
    let home = tempfile::tempdir().expect("a temporary directory");
    let backup = home.path().join("backup");
    let data = home.path().join("data");
    run_ok(&broker, &["backup", "--to", backup.to_str().expect("a plain name")]);
    broker.kill();
    compact(broker.data());

    has_the_filter(broker.data());
    let restored = Command::new(binary())
        .args(["restore", "--from"])
        .arg(&backup)
        .arg("--data-dir")
        .arg(&data)
        .finish();
    assert!(restored.status.success(), "{restored:?}");
    has_the_filter(&data);
}

/// Damages the first occurrence of `bytes` in the store, repairs the directory, and returns the
/// report.
fn repaired_after_damage(broker: &mut Broker, bytes: &[u8]) -> String {
    broker.kill();
    compact(broker.data());
    let (file, at) = find_in_files(&broker.data().join("store"), bytes).remove(0);
    flip_bits(&file, at as u64 + 3, 0xff);
    let report = doctor(broker.data(), &["--repair"], 0).to_string();
    broker.restart();
    report
}

#[test]
fn a_repair_never_leaves_a_group_without_its_filter() {
    let mut broker = populated_broker();
    let row = [&[0, u8::try_from(EU.len()).expect("it is short")], EU.as_bytes()].concat();
    contains_all(
        &repaired_after_damage(&mut broker, &row),
        &["if it had a filter, create it again"],
    );
    let groups = Raw::hello(broker.address).info("orders").groups;
    assert_eq!(
        groups.iter().map(|group| (&*group.name, group.lag)).collect::<Vec<_>>(),
        [("all", 4)]
    );
}

#[test]
fn a_filter_without_its_contract_holds_its_messages_and_warns() {
    let mut broker = populated_broker();
    contains_all(
        &repaired_after_damage(&mut broker, b"total_cents"),
        &["the filter of group `eu` has no contract"],
    );
    let mut raw = Raw::hello(broker.address);
    publish(&mut raw, "orders", 4..6);
    assert!(drain(&mut raw, "orders", "eu").is_empty());
    contains_all(&run_ok(&broker, &["group", "list", "orders"]), &["(broken)"]);
    publish(&mut raw, "orders", 6..8);
    assert_eq!(drain(&mut register(broker.address, "orders"), "orders", "eu"), [0, 2, 4, 6]);
}
