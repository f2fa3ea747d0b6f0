//! Delay keys and cancellations survive a kill, a checkpoint, a backup and a repair.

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

/// Checks that exactly these messages are delayed, and that the last one still has the key `a`.
fn check(broker: &Broker, expected: &[&str]) {
    let waiting = json_lines(broker, &["peek", "q", "--delayed"]);
    assert_eq!(
        waiting.iter().map(|line| line["payload_text"].as_str().expect("text")).collect::<Vec<_>>(),
        expected
    );
    contains_all(
        &run(
            broker,
            &format!("publish q {} --delay 9d --delay-key a", expected[expected.len() - 1]),
        ),
        &["replaced"],
    );
}

#[test]
fn keys_and_cancels_survive_a_kill_a_checkpoint_a_backup_and_a_repair() {
    let mut broker = Broker::start(&[]);
    let home = tempfile::tempdir().expect("a temporary directory");
    let path = |name: &str| home.path().join(name).display().to_string();
    for (days, key) in (1..).zip(["first", "b", "c", "a", "a"]) {
        run(&broker, &format!("publish q {key}{days} --delay {days}d --delay-key {key}"));
    }

    run(&broker, "publish other a-payload-that-is-damaged-later");
    broker.kill();
    broker.restart();
    check(&broker, &["first1", "b2", "c3", "a5"]);

    // A backup forces a checkpoint. The second checkpoint deletes the first message's row as a
    // range, and another row individually.
    assert!(broker.run(&["backup", "--to", &path("before")]).status.success());
    run(&broker, "cancel q --delay-key c");
    run(&broker, "cancel q --delay-key first");
    run(&broker, "publish q earlier --delay 1h");
    assert!(broker.run(&["backup", "--to", &path("after")]).status.success());

    broker.kill();
    broker.restart();
    check(&broker, &["earlier", "b2", "a5"]);

    offline(&["restore", "--from", &path("after"), "--data-dir", &path("restored")]);
    let restored = home.path().join("restored");
    for (file, at) in find_in_files(&restored.join("store"), b"a-payload-that-is-damaged-later") {
        flip_bits(&file, at as u64, 0xff);
    }

    offline(&["doctor", "--repair", "--data-dir", &path("restored")]);
    let repaired = Broker::start_via(crate::run::runner(""), restored);
    contains_all(&run(&repaired, "dlq list other"), &["damaged"]);
    check(&repaired, &["earlier", "b2", "a5"]);
}
