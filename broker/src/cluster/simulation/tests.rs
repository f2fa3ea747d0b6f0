//! Runs the simulation with the regular test seeds, and checks that it is deterministic.

use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Mutex;
use std::sync::atomic::{AtomicU64, Ordering};

use super::ledger::Covered;
use super::world::run;

/// The seeds that plain `cargo test` runs, at a few seconds each. `cargo xtask test` continues
/// from here; see `xtask/src/simulate.rs`.
const SEEDS: u64 = 4;

/// From this many seeds on, every rare event must occur.
const SEEDS_FOR_ALL: u64 = 500;

fn variable(name: &str) -> Option<u64> {
    std::env::var(name)
        .ok()
        .map(|text| text.parse().unwrap_or_else(|_| panic!("{name} is a number, not `{text}`")))
}

fn panic_message(panic: &(dyn std::any::Any + Send)) -> String {
    panic
        .downcast_ref::<String>()
        .cloned()
        .or(panic.downcast_ref::<&str>().map(|text| (*text).to_owned()))
        .unwrap_or_default()
}

#[test]
fn a_cluster_keeps_its_promises_through_anything() {
    if let Some(seed) = variable("QWERQ_SIM_SEED") {
        let (covered, _) = run(seed, true, true);
        println!("seed {seed} holds: {covered:?}");
        return;
    }

    let seeds = variable("QWERQ_SIM_SEEDS").unwrap_or(SEEDS);
    let first = variable("QWERQ_SIM_FIRST_SEED").unwrap_or(0);
    let next = AtomicU64::new(first);
    let failed = Mutex::new(None::<(u64, String)>);
    let total = Mutex::new(Covered::default());
    std::thread::scope(|scope| {
        for _ in 0..std::thread::available_parallelism().map_or(1, usize::from).min(4) {
            scope.spawn(|| {
                loop {
                    let seed = next.fetch_add(1, Ordering::Relaxed);
                    if seed >= first + seeds
                        || failed.lock().unwrap().as_ref().is_some_and(|(lower, _)| *lower < seed)
                    {
                        return;
                    }
                    match catch_unwind(AssertUnwindSafe(|| run(seed, false, true))) {
                        Ok((covered, _)) => total.lock().unwrap().add(&covered),
                        Err(panic) => {
                            let mut failed = failed.lock().unwrap();
                            if failed.as_ref().is_none_or(|(lower, _)| seed < *lower) {
                                *failed = Some((seed, panic_message(&*panic)));
                            }
                        }
                    }
                }
            });
        }
    });
    if let Some((seed, why)) = failed.into_inner().unwrap() {
        panic!(
            "seed {seed} breaks a rule: {why}\nreplay it with its steps: cargo xtask simulate \
             --cluster --seed {seed}"
        );
    }

    let total = total.into_inner().unwrap();
    println!("{seeds} seeds from {first} on hold: {total:?}");
    if seeds >= SEEDS_FOR_ALL {
        total.check_everything_happened();
    }
}

#[test]
fn the_same_seed_takes_the_same_steps() {
    for seed in [3, 8] {
        let (covered, trace) = run(seed, false, true);
        let (again, other) = run(seed, false, true);
        let differs = trace.iter().zip(&other).position(|(left, right)| left != right);
        assert_eq!(differs.map(|at| (&trace[at], &other[at])), None, "seed {seed}");
        assert_eq!((covered, trace.len()), (again, other.len()), "seed {seed}");
    }
}

#[test]
fn run_without_faults_has_no_failover_or_duplicate() {
    let (covered, trace) = run(1, false, false);
    assert_eq!(
        (covered.deposed, covered.duplicates, covered.crashes),
        (0, 0, 0),
        "{}",
        trace.join("\n")
    );
    assert!(covered.acknowledged > 0 && covered.settled >= covered.acknowledged, "{covered:?}");
}
