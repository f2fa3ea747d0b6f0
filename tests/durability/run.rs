//! A seeded run of many rounds. It is short by default, and `cargo xtask crashes` makes it longer.
//! A failed run prints its seed and keeps its folder.

use std::path::Path;

use tempfile::TempDir;

use crate::support::broker::{binary, other_binary};
use crate::support::rng::Rng;

/// The variable that sets the seed.
const SEED: &str = "QWERQ_CRASH_SEED";

/// A run.
pub(crate) struct Run {
    seed: u64,
    directory: TempDir,
    /// The number of rounds.
    pub(crate) rounds: u64,
    pub(crate) rng: Rng,
}

fn number(variable: &str) -> Option<u64> {
    std::env::var(variable)
        .ok()
        .map(|text| text.parse().unwrap_or_else(|_| panic!("{variable} is a number, not `{text}`")))
}

impl Run {
    /// Starts a run. The variable named by `rounds` sets the number of rounds, which defaults to
    /// `few`.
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

/// Returns a runner that starts this build's broker with extra flags.
pub(crate) fn runner(flags: &str) -> Vec<String> {
    other_binary(binary(), flags)
}
