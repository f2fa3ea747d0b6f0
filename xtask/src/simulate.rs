//! `cargo xtask simulate`: a seeded simulation by itself, of the core or of a whole cluster, with
//! many seeds, or one seed with its steps printed.
//!
//! `cargo xtask test` has fixed seeds. Longer runs begin at a seed that comes from the commit, so
//! each commit tries new ones. What a seed does is in docs/contributing/testing.md.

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
    /// Tries so many seeds [default: 10,000 of the core's, 500 of the cluster's].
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

/// So many of the cluster's that everything happens that may.
const CLUSTER_SEEDS: u64 = 500;

/// Arguments of cargo for a long run of the cluster's. The build takes longer, each seed takes
/// less, and debug assertions stay on.
const OPTIMISED: &[&str] =
    &[OPTIMISED_CORE, "--config", "profile.dev.package.qwerq-broker.opt-level=2"];

/// Runs the simulation.
///
/// # Errors
/// When a seed breaks a rule; the output says which.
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

/// Has the step of a simulation try so many seeds from that of the commit on.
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
