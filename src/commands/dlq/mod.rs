//! `qwer-q dlq`: the dead letters of a queue or a job router.
//!
//! Each subcommand has its own file. `choice.rs` selects dead letters, and `dead_letter.rs` formats
//! them.

mod by_error;
pub(super) mod choice;
pub(super) mod dead_letter;
mod list;
mod peek;
mod purge;
mod redrive;
mod sources;

use clap::{Args, Subcommand};

use crate::broker;
use crate::failure::Failure;

/// Text that `--help` prints after the flags.
pub(super) const EXAMPLES: &str = "\
Examples:
  qwer-q dlq list orders --by-error
  qwer-q dlq peek orders -n 1 | jq .body
  qwer-q dlq redrive orders -g billing
  qwer-q dlq redrive photos --since 1h    # all job types of a router";

#[derive(Debug, Args)]
pub(crate) struct DlqArgs {
    #[command(subcommand)]
    command: DlqCommand,
}

#[derive(Debug, Subcommand)]
enum DlqCommand {
    /// List the dead letters of a queue or job router, with reason, time and group
    #[command(
        after_help = "Examples:\n  qwer-q dlq list orders\n  qwer-q dlq list orders -g billing \
            --reason rejected --since 10m\n  qwer-q dlq list orders --where 'customer.country == \
            \"DE\"'\n  qwer-q dlq list orders --by-error\n  qwer-q dlq list orders --json | jq -r \
            .error"
    )]
    List(list::ListArgs),
    /// Print dead letters with their payloads, one JSON object per line
    #[command(after_help = "Examples:\n  qwer-q dlq peek orders -n 1 | jq .body\n  \
        qwer-q dlq peek orders --id 01KBM2Q8ZC3F8H4T0V5W6X7Y8Z")]
    Peek(peek::PeekArgs),
    /// Send dead letters back to the group in which they failed, or to another queue; their attempt
    /// count is reset
    #[command(
        after_help = "Examples:\n  qwer-q dlq redrive orders\n  qwer-q dlq redrive orders -g \
            billing --reason max-deliveries\n  qwer-q dlq redrive orders --to orders.repaired -n \
            100\n  qwer-q dlq redrive orders --all-groups\n  qwer-q dlq redrive orders --error \
            'partner answered <*>' --rate 10/s"
    )]
    Redrive(redrive::RedriveArgs),
    /// Permanently delete dead letters
    #[command(after_help = "Examples:\n  qwer-q dlq purge orders --until 30d\n  \
        qwer-q dlq purge orders --id 01KBM2Q8ZC3F8H4T0V5W6X7Y8Z --yes")]
    Purge(purge::PurgeArgs),
}

pub(crate) fn run(args: DlqArgs) -> Result<(), Failure> {
    broker::block_on(async {
        match args.command {
            DlqCommand::List(args) => list::run(args).await,
            DlqCommand::Peek(args) => peek::run(args).await,
            DlqCommand::Redrive(args) => redrive::run(args).await,
            DlqCommand::Purge(args) => purge::run(args).await,
        }
    })
}
