//! `cargo xtask fuzz`: registers mutated descriptor sets, or evaluates mutated expressions.
//! docs/contributing/testing.md describes the mutations.
//!
//! The tests (`registration` and `expressions` in `broker/contracts/tests`) run a few thousand
//! mutants in CI. This command runs many more.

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
    /// Instead of descriptor sets, mutates the expressions of filters for this long.
    #[arg(long, value_name = "SECONDS", conflicts_with = "mutants")]
    expressions: Option<u64>,
    /// The seed for the mutations [default: a number from the commit].
    #[arg(long)]
    seed: Option<u64>,
}

/// Runs the mutants.
///
/// # Errors
/// When one of them panics or hangs; the test prints it.
pub(crate) fn run(args: &Args) -> Result<()> {
    let step = match args.expressions {
        Some(seconds) => cargo_test(
            "mutated expressions",
            &["--test", "contract_rules", "--", "--nocapture", "expressions::fuzz::"],
        )
        .env("QWERQ_FUZZ_SECONDS", seconds.to_string()),
        None => cargo_test(
            "mutated descriptor sets",
            &["--test", "contract_rules", "--", "--nocapture", "registration::"],
        )
        .env("QWERQ_FUZZ_MUTANTS", args.mutants.to_string()),
    };
    let seed = args.seed.unwrap_or_else(seed_of_commit);
    println!("==> seed {seed}");
    run_all(vec![step.env("QWERQ_FUZZ_SEED", seed.to_string())])
}
