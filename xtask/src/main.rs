//! `cargo xtask`: the development tasks, with one command per file. CI calls the same commands
//! (`.ci/run`).
//!
//! This crate starts tools and counts their results, and does not depend on the broker. Every
//! command is built from the steps in [`step`].

mod areas;
mod asyncapi;
mod bless;
mod book;
mod browser;
#[path = "../../tests/support/cargo.rs"]
#[expect(unreachable_pub, reason = "the file is also a module of the test support crate")]
mod cargo;
mod changed_tests;
mod check;
mod clients;
mod conda;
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
mod notices;
mod npm;
mod openapi;
mod peers;
mod pyright;
mod python;
mod release;
mod simulate;
mod soak;
mod source_copy;
mod sqs_sdks;
mod step;
mod stubs;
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
    /// Checks formatting, lints, types and dependencies. Warnings are errors.
    Check(check::Args),
    /// Runs the tests in all four languages, or those of one area; with --full also the slow ones.
    Test(test::Args),
    /// Rewrites the committed files that tests compare with (golden output, snapshots).
    Bless,
    /// Regenerates THIRD-PARTY-NOTICES.txt, which `bless` also does.
    Notices,
    /// Builds the documentation as a searchable site, in target/book/html.
    Book,
    /// Downloads the public schemas that corpus tests read, into target/corpus.
    Corpus(corpus::Args),
    /// Plants each known fault in a copy of the sources and expects a test to notice it.
    Faults(faults::Args),
    /// Fuzzes registration with mutated descriptor sets, or filters with mutated expressions.
    Fuzz(fuzz::Args),
    /// Compares the compiler with protoc on small valid and invalid .proto files.
    Verdicts,
    /// Runs protovalidate's conformance suite on the broker's validator, or compares it with Buf's
    /// Python package.
    Conformance(conformance::Args),
    /// Runs the seeded simulation of the core or a cluster, with many seeds or one traced seed.
    Simulate(simulate::Args),
    /// Runs a real cluster under load while its nodes are killed, paused and partitioned.
    Soak(soak::Args),
    /// Measures how long clients wait when a cluster's leader is killed, paused or partitioned.
    Takeover(takeover::Args),
    /// Repeatedly kills a broker under load, cuts its power and damages its files.
    Crashes(crashes::Args),
    /// Measures QWER-Q beside Redis, NATS and RabbitMQ, and renews the table and the chart of
    /// docs/operations/performance.md.
    Peers(peers::Args),
    /// Builds and tests the container image without a container engine.
    Image(image::Args),
    /// Packs the binary for archives, npm and PyPI, and publishes a release.
    Release(release::Args),
}

fn main() -> ExitCode {
    let done = match Cli::parse().task {
        Task::Check(args) => check::run(&args),
        Task::Test(args) => test::run(&args),
        Task::Bless => bless::run(),
        Task::Notices => notices::write(),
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
