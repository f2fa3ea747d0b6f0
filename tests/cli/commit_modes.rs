//! `QWERQ_TEST_COMMITS` forces the broker's commit mode, regardless of the speed of its disk.
//!
//! The first overlapped commit starts a thread pool that is never stopped, so the thread names
//! reveal the mode.

use std::fs;
use std::process::{Command, Stdio};

use crate::support::broker::{Broker, binary};
use crate::support::child::Finish;
use crate::support::cli::stderr;
use crate::support::patience::until;

const VARIABLE: &str = "QWERQ_TEST_COMMITS";

/// Returns whether the process has the sync thread pool. A checkpoint uses a single thread of the
/// same name.
fn has_overlapped(pid: u32) -> bool {
    let threads = fs::read_dir(format!("/proc/{pid}/task")).into_iter().flatten().flatten();
    threads
        .filter(|thread| {
            fs::read_to_string(thread.path().join("comm"))
                .is_ok_and(|name| name == "journal sync\n")
        })
        .count()
        > 1
}

/// Returns whether commits overlap during two seconds of publishing to a disk whose syncs take 20
/// ms. `bench` runs the broker inside its own process.
fn overlaps_on_a_slow_disk(mode: &str) -> bool {
    let mut command = Command::new(binary());
    command.args([
        "bench",
        "--scenario",
        "publish",
        "--disk-delay",
        "20ms",
        "--rate",
        "100",
        "--messages",
        "200",
        "--no-contract",
    ]);
    let mut bench = command
        .env(VARIABLE, mode)
        .stdout(Stdio::piped())
        .stderr(Stdio::piped())
        .spawn()
        .expect("the binary starts");
    let mut has = false;
    until("the bench ends", || {
        has |= has_overlapped(bench.id());
        bench.try_wait().expect("the process is ours").is_some()
    });
    let output = bench.finish();
    assert!(output.status.success(), "{}", stderr(&output));
    has
}

#[test]
fn the_test_variable_forces_inline_or_overlapped_commits() {
    assert!(overlaps_on_a_slow_disk(""), "without a value the broker decides");
    assert!(!overlaps_on_a_slow_disk("inline"));

    // So few commits never make a normal disk count as slow, so only the variable can cause an
    // overlap.
    let broker = Broker::start_with(&[], &[(VARIABLE, "overlapped")]);
    // The first message creates the queue, and that commit never overlaps.
    for _ in 0..2 {
        let published = broker.run(&["publish", "-q", "orders", "--body", "x"]);
        assert!(published.status.success(), "{}", stderr(&published));
    }
    until("the broker has overlapped a commit", || has_overlapped(broker.pid()));

    let refused = Command::new(binary())
        .args(["serve", "--data-dir"])
        .arg(broker.data())
        .env(VARIABLE, "both")
        .finish();
    assert!(
        stderr(&refused).contains("`inline` or `overlapped`, not `both`")
            && !refused.status.success(),
        "{refused:?}"
    );
}
