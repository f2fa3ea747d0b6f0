//! A compaction in a process of its own, which is killed at a chosen step. The process is the
//! running test once more.

use std::os::unix::process::ExitStatusExt;
use std::path::Path;
use std::process::Command;

use rustix::process::{Signal, getpid, kill_process};

use super::child::Finish;

const DATA_DIR: &str = "QWERQ_TEST_COMPACT_DIR";
const STEP: &str = "QWERQ_TEST_COMPACT_STEP";

/// A test that calls [`killed_at`] calls this first, and returns if it says so: this process was
/// only there to compact.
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

/// Compacts a directory, with kill -9 at a step, counted from 0. `false`: there is no such step,
/// and the compaction has ended.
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
