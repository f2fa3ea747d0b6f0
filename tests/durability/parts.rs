//! Fan-in sets, maximum delays and unique keys survive a kill, a checkpoint, a backup and a repair.

use crate::damage::{find_in_files, flip_bits};
use crate::support::broker::{Broker, binary};
use crate::support::child::Finish;
use crate::support::cli::{contains_all, json_lines, run_ok, stderr};

fn run(broker: &Broker, line: &str) -> String {
    run_ok(broker, &line.split(' ').collect::<Vec<_>>())
}

/// Runs a command that needs no broker.
fn offline(args: &[&str]) {
    let output = std::process::Command::new(binary()).args(args).finish();
    assert!(output.status.success(), "{args:?}: {}", stderr(&output));
}

/// Checks that one part is acknowledged, one is a dead letter and two are waiting, and then
/// finishes them all.
fn finish(broker: &Broker) {
    contains_all(
        &run(broker, "message show reports --delay-key may"),
        &["2 of 4 parts have ended, 1 of them failed"],
    );
    for index in [0, 2, 3] {
        contains_all(
            &run(broker, &format!("publish pages page --part-of reports/may --part {index}")),
            &["the part is known"],
        );
    }

    for key in ["waiting", "delayed"] {
        let again = run(broker, &format!("publish jobs again --unique-key {key}"));
        contains_all(&again, &["the unique key is known"]);
    }

    run(broker, "publish edits later --delay 9d --delay-key doc");
    let edit = &json_lines(broker, &["peek", "edits", "--delayed"])[0];
    assert_eq!(edit["due_at"], edit["latest_due_at"]);
    run(broker, "consume pages -n 1");
    run(broker, "dlq redrive pages");
    run(broker, "consume pages -n 2");
    contains_all(
        &run(broker, "consume reports -n 1"),
        &["\"qwerq-parts\":\"4\"", "\"qwerq-parts-missing\":\"0\""],
    );
}

#[test]
fn a_set_survives_a_kill_a_checkpoint_a_backup_and_a_repair() {
    let mut broker = Broker::start(&[]);
    let home = tempfile::tempdir().expect("a temporary directory");
    let path = |name: &str| home.path().join(name).display().to_string();
    run(&broker, "publish reports may --delay 1d --delay-key may --parts 4 --accept-failures");
    run(&broker, "publish edits first --delay 1h --delay-key doc --max-delay 2h");
    run(&broker, "publish other a-payload-that-is-damaged-later --unique-key 7");
    run(&broker, "publish jobs first --unique-key waiting");
    run(&broker, "publish jobs first --unique-key delayed --delay 1d");
    for index in 0..4 {
        run(&broker, &format!("publish pages page --part-of reports/may --part {index}"));
    }

    run(&broker, "consume pages -n 1");
    broker.kill();
    broker.restart();
    contains_all(&run(&broker, "publish other again --unique-key 7"), &["the unique key is known"]);
    run(&broker, "consume pages -n 1 --reject broken");

    // A backup forces a checkpoint.
    assert!(broker.run(&["backup", "--to", &path("backup")]).status.success());
    broker.kill();
    broker.restart();
    finish(&broker);

    offline(&["restore", "--from", &path("backup"), "--data-dir", &path("restored")]);
    let restored = home.path().join("restored");
    for (file, at) in find_in_files(&restored.join("store"), b"a-payload-that-is-damaged-later") {
        flip_bits(&file, at as u64, 0xff);
    }
    offline(&["doctor", "--repair", "--data-dir", &path("restored")]);
    let repaired = Broker::start_via(crate::run::runner(""), restored);
    finish(&repaired);

    // The damaged message has become a dead letter, and so holds no key.
    contains_all(&run(&repaired, "publish other again --unique-key 7"), &["published"]);
}
