//! `cargo xtask`: the development tasks, one command and one file each. CI calls the same commands
//! (`.ci/run`).
//!
//! This crate knows how tools are started and how their results are counted; it knows nothing of
//! the broker. Read on in [`step`], which every command is made of.

mod areas;
mod asyncapi;
mod bless;
mod book;
mod browser;
#[path = "../../tests/support/cargo.rs"]
#[expect(unreachable_pub, reason = "the file is also a module of the test support crate")]
mod cargo;
mod check;
mod clients;
mod conformance;
mod corpus;
mod crashes;
mod drivers;
mod faults;
mod fuzz;
mod go;
mod image;
mod kubernetes;
mod last_release;
mod npm;
mod older;
mod openapi;
mod peers;
mod pyright;
mod python;
mod python_client;
mod release;
mod simulate;
mod soak;
mod source_copy;
mod sqs_sdks;
mod step;
mod takeover;
mod tally;
mod test;
mod typescript;
mod verdicts;

use std::process::ExitCode;

use clap::{Parser, Subcommand};

/// Development tasks of QWER-Q.
#[derive(Parser)]
#[command(name = "cargo xtask", bin_name = "cargo xtask")]
struct Cli {
    #[command(subcommand)]
    task: Task,
}

#[derive(Subcommand)]
enum Task {
    /// Formatting, lints and dependencies, warnings refused.
    Check,
    /// Runs the tests in all four languages, or those of one area; with --full also the slow ones.
    Test(test::Args),
    /// Rewrites the committed files that tests compare with (golden output, snapshots).
    Bless,
    /// Makes a site with a search of the documentation, in target/book/html.
    Book,
    /// Downloads the public schemas that corpus tests read, into target/corpus.
    Corpus(corpus::Args),
    /// Plants each known fault in a copy of the sources and expects a test to notice it.
    Faults(faults::Args),
    /// Mutated descriptor sets against registration, or mutated expressions: nothing may panic.
    Fuzz(fuzz::Args),
    /// Small .proto texts, valid and not: the compiler's verdicts against protoc's.
    Verdicts,
    /// The conformance suite of protovalidate on the broker's validator, or a comparison with Buf's
    /// Python package.
    Conformance(conformance::Args),
    /// The seeded simulation of the core, or of a cluster: many seeds, or one with its steps.
    Simulate(simulate::Args),
    /// A cluster of real processes under load while they are killed, paused and cut off, for as
    /// long as wanted.
    Soak(soak::Args),
    /// How long clients of a cluster wait when its leader is killed, paused or cut off.
    Takeover(takeover::Args),
    /// Kills a broker under load, cuts its power and damages its files, as often as wanted.
    Crashes(crashes::Args),
    /// Measures QWER-Q beside Redis, NATS and RabbitMQ, and renews the table and the chart of
    /// docs/operations/performance.md.
    Peers(peers::Args),
    /// Has an older version's binary open what today's broker has stored.
    Older(older::Args),
    /// Builds the container image without a container engine and tries what it promises.
    Image(image::Args),
    /// Packs the binary for archives, npm and PyPI, and publishes a release.
    Release(release::Args),
}

fn main() -> ExitCode {
    let done = match Cli::parse().task {
        Task::Check => check::run(),
        Task::Test(args) => test::run(&args),
        Task::Bless => bless::run(),
        Task::Book => book::run(),
        Task::Corpus(args) => corpus::run_task(&args),
        Task::Faults(args) => faults::run(&args),
        Task::Fuzz(args) => fuzz::run(&args),
        Task::Verdicts => verdicts::run(),
        Task::Conformance(args) => conformance::run(&args),
        Task::Simulate(args) => simulate::run(&args),
        Task::Soak(args) => soak::run(&args),
        Task::Takeover(args) => takeover::run(&args),
        Task::Crashes(args) => crashes::run(&args),
        Task::Peers(args) => peers::run(&args),
        Task::Older(args) => older::run(&args),
        Task::Image(args) => image::run_task(&args),
        Task::Release(args) => release::run(&args),
    };
    match done {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            eprintln!("xtask: {error:#}");
            ExitCode::FAILURE
        }
    }
}
