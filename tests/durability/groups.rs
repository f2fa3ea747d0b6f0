//! Declared groups and group tokens survive a kill, a backup, a compaction and a repair.

use std::process::Command;

use crate::compaction::compact;
use crate::damage::{doctor, find_in_files, flip_bits};
use crate::support::broker::{Broker, binary};
use crate::support::child::Finish;
use crate::support::cli::run_ok;
use crate::support::groups::{OPS, check, use_both_features};
use crate::support::raw::Raw;

#[test]
fn declared_groups_and_group_tokens_survive_a_kill_a_backup_a_compaction_and_a_repair() {
    let mut broker = Broker::start(&[]);
    let home = tempfile::tempdir().expect("a temporary directory");
    Raw::hello(broker.address).publish_payloads("other", &[b"a payload that gets damaged"]);
    use_both_features(broker.address);
    let backup = home.path().join("backup");
    let data = home.path().join("data");
    broker.kill();
    broker.restart();
    check(broker.address);

    run_ok(
        &broker,
        &["backup", "--to", backup.to_str().expect("a plain name"), "--auth-token", OPS],
    );
    let restored = Command::new(binary())
        .args(["restore", "--from"])
        .arg(&backup)
        .arg("--data-dir")
        .arg(&data)
        .finish();
    assert!(restored.status.success(), "{restored:?}");
    check(Broker::start_via(Vec::new(), data).address);

    broker.kill();
    compact(broker.data());
    let (file, at) = find_in_files(&broker.data().join("store"), b"gets damaged").remove(0);
    flip_bits(&file, at as u64, 0xff);
    doctor(broker.data(), &["--repair"], 0);
    broker.restart();
    check(broker.address);
}
