//! Schedules after kills, in a backup, and after a repair.

use std::fs;
use std::process::Command;

use qwerq_broker::timestamp::parse_ms;
use serde_json::Value;

use crate::compaction::compact;
use crate::damage::{doctor, find_in_files, flip_bits};
use crate::support::broker::{Broker, binary};
use crate::support::child::Finish;
use crate::support::cli::{json_lines, run_ok};
use crate::support::patience::until;
use crate::support::raw::{Raw, header};

fn info(broker: &Broker, name: &str) -> Value {
    json_lines(broker, &["schedule", "info", name, "-q", "jobs", "--json"]).remove(0)
}

/// A broker with the schedule `tick`, which runs each second, and the paused schedule `rare`.
fn ticking() -> Broker {
    let broker = Broker::start(&[]);
    run_ok(
        &broker,
        &[
            "schedule",
            "create",
            "rare",
            "-q",
            "jobs",
            "--cron",
            "0 3 29 2 *",
            "--tz",
            "Asia/Tokyo",
            "--body",
            "a rare message",
        ],
    );
    run_ok(&broker, &["schedule", "pause", "rare", "-q", "jobs"]);
    run_ok(
        &broker,
        &[
            "schedule", "create", "tick", "-q", "jobs", "--every", "1s", "--missed", "all",
            "--body", "tick",
        ],
    );
    broker
}

/// Waits for the next run of `tick`, and checks that each run so far is stored exactly once.
fn check_next_run(broker: &Broker) {
    let stored = || Raw::hello(broker.address).stored("jobs");
    let before = stored().len();
    until("the schedule runs", || stored().len() > before);
    let time = |message| {
        parse_ms(header(message, "qwerq-scheduled-for").expect("its time")).expect("a time")
    };
    let times: Vec<_> = stored().iter().map(time).collect();
    assert!(times.windows(2).all(|pair| pair[1] == pair[0] + 1_000), "{times:?}");
}

#[test]
fn schedules_publish_each_run_once_across_kills_and_a_restore() {
    let mut broker = ticking();
    let rare = info(&broker, "rare");
    for is_compacted in [false, true] {
        check_next_run(&broker);
        broker.kill();
        if is_compacted {
            compact(broker.data());
        }
        broker.restart();
    }

    check_next_run(&broker);
    let folder = tempfile::tempdir().expect("a folder");
    let file = folder.path().join("backup");
    let data = folder.path().join("data");
    fs::write(&file, broker.run(&["backup", "--to", "-"]).stdout).expect("writable");
    let restored = Command::new(binary())
        .args(["restore", "--from"])
        .arg(&file)
        .arg("--data-dir")
        .arg(&data)
        .finish();
    assert!(restored.status.success(), "{restored:?}");

    let restored = Broker::start_via(Vec::new(), data);
    check_next_run(&restored);
    assert_eq!(info(&restored, "rare"), rare);
}

#[test]
fn a_repair_of_another_row_leaves_a_schedule_as_it_is() {
    let mut broker = ticking();
    check_next_run(&broker);
    broker.kill();
    compact(broker.data());
    broker.restart();
    check_next_run(&broker);
    broker.kill();
    for (file, at) in find_in_files(&broker.data().join("store"), b"a rare message") {
        (0..4).for_each(|byte| flip_bits(&file, (at + byte) as u64, 0xff));
    }

    let report = doctor(broker.data(), &["--repair"], 0).to_string();
    assert!(report.contains("a schedule; create it again"), "{report}");
    broker.restart();
    check_next_run(&broker);
    let listed = json_lines(&broker, &["schedule", "list", "--json"]);
    assert!(listed.iter().map(|schedule| &schedule["name"]).eq(["tick"]), "{listed:?}");
}
