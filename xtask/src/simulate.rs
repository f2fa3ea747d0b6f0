//! `cargo xtask simulate`: runs the seeded simulation of the core or a cluster, with many seeds, or
//! with one seed and its steps printed.
//!
//! `cargo xtask test` uses fixed seeds. Longer runs start at a seed derived from the commit, so
//! each commit tries new ones. docs/contributing/testing.md describes the simulations.

use std::ops::Range;
use std::process::Command;

use anyhow::{Result, ensure};

use crate::step::{Outcome, Step, root};
use crate::test::cargo_test;

/// Arguments of `simulate`.
#[derive(clap::Args)]
pub(crate) struct Args {
    /// The cluster's simulation instead of the core's.
    #[arg(long)]
    cluster: bool,
    /// Replays this seed and prints its steps.
    #[arg(long, conflicts_with = "seeds")]
    seed: Option<u64>,
    /// The number of seeds [default: 10,000 for the core, 500 for the cluster].
    #[arg(long)]
    seeds: Option<u64>,
    /// The first of these seeds [default: a number from the commit].
    #[arg(long, conflicts_with = "seed")]
    first_seed: Option<u64>,
}

/// The simulations that the suite `slow` runs again, and with how many new seeds.
pub(crate) const NEW_SEEDS: [(&str, u64); 2] = [
    ("simulation::scenarios::delivery::the_core_keeps_its_promises_through_any_crash", 3_000),
    (CLUSTER_TEST, 20),
];

/// The name of the cluster's simulation.
pub(crate) const CLUSTER_TEST: &str =
    "qwerq_broker::cluster::simulation::tests::a_cluster_keeps_its_promises_through_anything";

/// Its seeds in the suite `standard`. Plain `cargo test` runs the ones before them.
pub(crate) const STANDARD_CLUSTER_SEEDS: Range<u64> = 4..40;

/// A cargo argument that optimises the core. Its simulation needs that, but all other tests would
/// only compile more slowly.
pub(crate) const OPTIMISED_CORE: &str = "--config=profile.dev.package.qwerq-core.opt-level=1";

/// Enough cluster seeds that every kind of event occurs.
const CLUSTER_SEEDS: u64 = 500;

/// Cargo arguments for a long cluster simulation. They slow down the build and speed up each seed.
/// Debug assertions stay on.
const OPTIMISED: &[&str] =
    &[OPTIMISED_CORE, "--config", "profile.dev.package.qwerq-broker.opt-level=2"];

/// Runs the simulation.
///
/// # Errors
/// When a seed violates an invariant. The output names the seed.
pub(crate) fn run(args: &Args) -> Result<()> {
    let (arguments, seeds) = match args.cluster {
        false => (&[OPTIMISED_CORE, "--test", "simulation", "--", "--nocapture"][..], args.seeds),
        true => (
            &["--lib", "cluster::simulation::tests::a_cluster", "--", "--nocapture"][..],
            Some(args.seeds.unwrap_or(CLUSTER_SEEDS)),
        ),
    };
    let is_long = args.cluster && args.seed.is_none() && seeds >= Some(CLUSTER_SEEDS);
    let mut step =
        cargo_test("simulation", &[if is_long { OPTIMISED } else { &[] }, arguments].concat());
    let first = args.first_seed.unwrap_or_else(seed_of_commit);
    for (name, value) in [
        ("QWERQ_SIM_SEED", args.seed),
        ("QWERQ_SIM_SEEDS", seeds),
        ("QWERQ_SIM_FIRST_SEED", Some(first)),
    ] {
        if let Some(value) = value {
            step = step.env(name, value.to_string());
        }
    }
    ensure!(step.run()? == Outcome::Passed, "a rule is broken: the seed is named above");
    Ok(())
}

/// Makes a simulation step try `seeds` seeds, starting at the commit's seed.
pub(crate) fn with_new_seeds(step: Step, seeds: u64) -> Step {
    let first = seed_of_commit();
    with_seeds(step, first..first + seeds)
}

/// Sets the seeds that the step of a simulation tries.
pub(crate) fn with_seeds(step: Step, seeds: Range<u64>) -> Step {
    step.env("QWERQ_SIM_FIRST_SEED", seeds.start.to_string())
        .env("QWERQ_SIM_SEEDS", (seeds.end - seeds.start).to_string())
}

/// The first 32 bits of the commit's hash; 0 outside of a repository.
pub(crate) fn seed_of_commit() -> u64 {
    let hash = Command::new("git")
        .args(["rev-parse", "HEAD"])
        .current_dir(root())
        .output()
        .map(|git| git.stdout)
        .unwrap_or_default();
    String::from_utf8_lossy(&hash)
        .get(..8)
        .and_then(|digits| u64::from_str_radix(digits, 16).ok())
        .unwrap_or(0)
}
