//! `cargo xtask fuzz`: mutated descriptor sets against registration, by seed. docs/testing.md says what is tried.
//!
//! The test itself (`broker/contracts/tests/registration`) runs a few thousand mutants in CI; this runs as many as one has patience for.

use anyhow::Result;

use crate::simulate::seed_of_commit;
use crate::step::run_all;
use crate::test::cargo_test;

/// Arguments of `fuzz`.
#[derive(clap::Args)]
pub(crate) struct Args {
    /// How many mutants.
    #[arg(long, default_value_t = 1_000_000)]
    mutants: u64,
    /// Decides what is mutated how [default: a number from the commit].
    #[arg(long)]
    seed: Option<u64>,
}

/// Runs the mutants.
///
/// # Errors
/// When one of them makes registration panic; the test prints it.
pub(crate) fn run(args: &Args) -> Result<()> {
    let step = cargo_test("mutated descriptor sets", &["--test", "contract_rules", "--", "--nocapture", "registration::"]);
    let seed = args.seed.unwrap_or_else(seed_of_commit);
    println!("==> seed {seed}");
    run_all(vec![step.env("QWERQ_FUZZ_MUTANTS", args.mutants.to_string()).env("QWERQ_FUZZ_SEED", seed.to_string())])
}
