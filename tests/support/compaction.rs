//! Runs a compaction in a child process, and kills it at a chosen step. The child re-executes the
//! running test.

use std::os::unix::process::ExitStatusExt;
use std::path::Path;
use std::process::Command;

use rustix::process::{Signal, getpid, kill_process};

use super::child::Finish;

const DATA_DIR: &str = "QWERQ_TEST_COMPACT_DIR";
const STEP: &str = "QWERQ_TEST_COMPACT_STEP";

/// Runs the compaction and returns true if this is the child process of [`killed_at`]. A test that
/// uses `killed_at` must call this first, and return if the result is true.
///
/// Pass the broker's `compaction::compact`. It is an argument so that this crate does not depend on
/// the broker.
pub fn has_compacted<S, T, E: std::fmt::Debug>(
    compact: impl FnOnce(&Path, &mut dyn FnMut(S)) -> Result<T, E>,
) -> bool {
    let (Some(data_dir), Ok(step)) = (std::env::var_os(DATA_DIR), std::env::var(STEP)) else {
        return false;
    };
    let mut left: u32 = step.parse().expect("a number");
    let compacted = compact(Path::new(&data_dir), &mut |_| match left.checked_sub(1) {
        Some(fewer) => left = fewer,
        None => kill_process(getpid(), Signal::KILL).expect("a process may end itself"),
    });
    compacted.expect("the directory is sound");
    true
}

/// Compacts a directory, and sends SIGKILL at `step`, counted from 0. Returns false if the
/// compaction finished before that step.
pub fn killed_at(data_dir: &Path, step: u32) -> bool {
    let test = std::thread::current().name().expect("a test's thread has its name").to_owned();
    let mut command = Command::new(std::env::current_exe().expect("the test is a program"));
    let output = command
        .args(["--exact", &test])
        .env(DATA_DIR, data_dir)
        .env(STEP, step.to_string())
        .finish();
    let is_killed = output.status.signal() == Some(Signal::KILL.as_raw());
    assert!(is_killed || output.status.success(), "{output:?}");
    is_killed
}
