//! A run of many rounds that a seed decides: short in every test run, and as long as
//! `cargo xtask crashes` says. When it fails it names its seed and keeps its folder.

use std::path::Path;

use tempfile::TempDir;

use crate::support::broker::{binary, other_binary};
use crate::support::rng::Rng;

/// Decides what happens.
const SEED: &str = "QWERQ_CRASH_SEED";

/// A run.
pub(crate) struct Run {
    seed: u64,
    directory: TempDir,
    /// How many rounds it has.
    pub(crate) rounds: u64,
    pub(crate) rng: Rng,
}

fn number(variable: &str) -> Option<u64> {
    std::env::var(variable)
        .ok()
        .map(|text| text.parse().unwrap_or_else(|_| panic!("{variable} is a number, not `{text}`")))
}

impl Run {
    /// A run with as many rounds as the variable says, or a few.
    pub(crate) fn begin(rounds: &str, few: u64) -> Run {
        let seed = number(SEED).unwrap_or(1);
        let directory = tempfile::tempdir().expect("a temporary directory");
        Run { seed, directory, rounds: number(rounds).unwrap_or(few), rng: Rng::new(seed) }
    }

    pub(crate) fn folder(&self) -> &Path {
        self.directory.path()
    }
}

impl Drop for Run {
    fn drop(&mut self) {
        if std::thread::panicking() {
            self.directory.disable_cleanup(true);
            println!(
                "It was seed {}. The files are in {}",
                self.seed,
                self.directory.path().display()
            );
        }
    }
}

/// What runs a broker with further flags.
pub(crate) fn runner(flags: &str) -> Vec<String> {
    other_binary(binary(), flags)
}
