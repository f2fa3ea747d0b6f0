//! Chooses the seeds of a scenario, runs them, and names the first one that fails.
//!
//! `QWERQ_SIM_SEED` replays one seed. `QWERQ_SIM_SEEDS` and `QWERQ_SIM_FIRST_SEED` select a range.

use std::collections::BTreeSet;
use std::fmt::Debug;
use std::ops::Range;
use std::panic::{RefUnwindSafe, catch_unwind};
use std::sync::atomic::{AtomicU64, Ordering};

fn variable(name: &str) -> Option<u64> {
    std::env::var(name)
        .ok()
        .map(|text| text.parse().unwrap_or_else(|_| panic!("{name} is a number, not `{text}`")))
}

/// Returns the single seed to replay, if one was requested.
pub(crate) fn replayed() -> Option<u64> {
    variable("QWERQ_SIM_SEED")
}

/// Returns the requested range of seeds, which has `default_count` seeds unless a count was set.
pub(crate) fn requested(default_count: u64) -> Range<u64> {
    let first = variable("QWERQ_SIM_FIRST_SEED").unwrap_or(0);
    first..first + variable("QWERQ_SIM_SEEDS").unwrap_or(default_count)
}

/// Runs the seeds `0..fixed` of a small scenario, and then the requested ones. `run_seed` returns
/// the rare cases that it reached, and together the seeds must reach `rare_cases` different ones.
///
/// Returns those cases, or `None` if only a single seed was replayed.
pub(crate) fn run<T: Ord + Debug>(
    subject: &str,
    fixed: u64,
    rare_cases: usize,
    run_seed: fn(u64) -> BTreeSet<T>,
) -> Option<BTreeSet<T>> {
    if let Some(seed) = replayed() {
        run_seed(seed);
        return None;
    }

    let run_or_report = |seed| {
        catch_unwind(|| run_seed(seed)).unwrap_or_else(|_| {
            panic!("seed {seed} breaks a rule of {subject}; replay it with QWERQ_SIM_SEED={seed}")
        })
    };
    let requested = requested(0);
    let further = requested.start.max(fixed)..requested.end;
    let happened: BTreeSet<T> = (0..fixed).chain(further).flat_map(run_or_report).collect();
    assert_eq!(happened.len(), rare_cases, "each rare case happens: {happened:?}");
    Some(happened)
}

/// Runs `seeds` on up to four threads, and returns the lowest one that panics.
pub(crate) fn first_failure(
    seeds: Range<u64>,
    run_seed: impl Fn(u64) + Sync + RefUnwindSafe,
) -> Option<u64> {
    let next = AtomicU64::new(seeds.start);
    // Lowered to each seed that fails, because higher seeds no longer matter then.
    let end = AtomicU64::new(seeds.end);
    let work = || {
        loop {
            let seed = next.fetch_add(1, Ordering::Relaxed);
            if seed >= end.load(Ordering::Relaxed) {
                return;
            }
            if catch_unwind(|| run_seed(seed)).is_err() {
                end.fetch_min(seed, Ordering::Relaxed);
            }
        }
    };

    let threads = std::thread::available_parallelism().map_or(1, usize::from).min(4);
    std::thread::scope(|scope| {
        for _ in 0..threads {
            scope.spawn(work);
        }
    });
    Some(end.into_inner()).filter(|seed| *seed < seeds.end)
}
