//! Dead letter handlers and their reports survive a kill, a backup, a compaction and a repair.

use std::process::Command;

use crate::compaction::compact;
use crate::damage::{doctor, find_in_files, flip_bits};
use crate::support::broker::{Broker, binary};
use crate::support::child::Finish;
use crate::support::cli::{run_ok, words};
use crate::support::handlers::{fail, handle, subscribed, unsubscribe, waiting};
use crate::support::raw::Raw;

/// Starts a broker whose handler has acknowledged one report, and has these reports waiting. Their
/// dead letters are purged.
fn with_reports(payloads: &[&str]) -> Broker {
    let broker = Broker::start(&[]);
    let mut raw = Raw::hello(broker.address);
    fail(&mut raw, "q", "g", "handled");
    let mut reports = subscribed(broker.address, "q", "g");
    handle(&mut reports, 1);
    unsubscribe(&mut reports);

    for payload in payloads {
        fail(&mut raw, "q", "g", payload);
    }
    run_ok(&broker, &words("dlq purge q --yes"));
    broker
}

/// Checks that exactly these reports wait, and that a new dead letter is reported.
fn check(broker: &Broker, expected: &[&str]) {
    let mut raw = Raw::hello(broker.address);
    let mut reports = subscribed(broker.address, "q", "g");
    assert_eq!(handle(&mut reports, expected.len()), expected);
    fail(&mut raw, "q", "g", "new");
    assert_eq!(handle(&mut reports, 1), ["new"]);
    assert_eq!(waiting(&mut raw, "q", "g"), 0);
}

#[test]
fn reports_survive_a_kill_a_backup_and_a_compaction() {
    let mut broker = with_reports(&["one", "two"]);
    broker.kill();
    broker.restart();

    let home = tempfile::tempdir().expect("a temporary directory");
    let backup = home.path().join("backup");
    let data = home.path().join("data");
    run_ok(&broker, &["backup", "--to", backup.to_str().expect("a plain name")]);
    let restored = Command::new(binary())
        .args(["restore", "--from"])
        .arg(&backup)
        .arg("--data-dir")
        .arg(&data)
        .finish();
    assert!(restored.status.success(), "{restored:?}");
    check(&Broker::start_via(Vec::new(), data), &["one", "two"]);

    broker.kill();
    doctor(broker.data(), &[], 0);
    compact(broker.data());
    broker.restart();
    check(&broker, &["one", "two"]);
}

#[test]
fn a_damaged_report_is_dropped_and_the_others_are_delivered() {
    for repairs in [true, false] {
        let mut broker = with_reports(&["a payload that gets damaged", "intact"]);
        broker.kill();
        compact(broker.data());
        let (file, at) = find_in_files(&broker.data().join("store"), b"gets damaged").remove(0);
        flip_bits(&file, at as u64, 0xff);
        if repairs {
            doctor(broker.data(), &["--repair"], 0);
        }

        broker.restart();
        check(&broker, &["intact"]);
        assert_eq!(run_ok(&broker, &words("queue list --json")).lines().count(), 2, "q and q.dlq");
    }
}
