//! `qwer-q lane`: the lanes of a queue, and per-lane overrides.
//!
//! Each subcommand has its own file. `commands/control.rs` has the code shared with queues and
//! groups.

mod list;
mod pause;
mod update;

use clap::{Args, Subcommand};

use super::control::{self, Change};
use crate::broker::{self, BrokerArgs, valid_name};
use crate::failure::Failure;

/// Text that `--help` prints after the flags.
pub(super) const EXAMPLES: &str = "\
Examples:
  qwer-q lane list mails
  qwer-q lane update acme -q mails --max-in-flight 20
  qwer-q lane pause acme -q mails --for 1h";

#[derive(Debug, Args)]
pub(crate) struct LaneArgs {
    #[command(subcommand)]
    command: LaneCommand,
}

#[derive(Debug, Subcommand)]
enum LaneCommand {
    /// List a queue's largest lanes, and lanes that are paused or have their own limits
    #[command(
        after_help = "Examples:\n  qwer-q lane list mails\n  qwer-q lane list mails -g sender -n \
            100 --json | jq .waiting"
    )]
    List(list::ListArgs),
    /// Override the limits of one lane. `none` removes a limit, and `inherit` removes the override
    #[command(
        after_help = "Examples:\n  qwer-q lane update acme -q mails --max-in-flight 20 --rate \
            50/s\n  qwer-q lane update acme -q mails -g sender --rate none\n  qwer-q lane update \
            acme -q mails --max-in-flight inherit --rate inherit"
    )]
    Update(update::UpdateArgs),
    /// Pause delivery for one lane. Other lanes are not affected
    #[command(
        after_help = "Examples:\n  qwer-q lane pause acme -q mails\n  qwer-q lane pause '' -q \
            mails -g sender --for 1h"
    )]
    Pause(pause::PauseArgs),
    /// Resume delivery for a lane. Pass --group if it was paused with --group
    #[command(after_help = "Examples:\n  qwer-q lane resume acme -q mails")]
    Resume(pause::ResumeArgs),
}

pub(crate) fn run(args: LaneArgs) -> Result<(), Failure> {
    broker::block_on(async {
        match args.command {
            LaneCommand::List(args) => list::run(args).await,
            LaneCommand::Update(args) => update::run(args).await,
            LaneCommand::Pause(args) => pause::pause(args).await,
            LaneCommand::Resume(args) => pause::resume(args).await,
        }
    })
}

#[derive(Debug, Args)]
struct NameArgs {
    /// Name of the lane; '' is the unnamed lane
    #[arg(value_name = "LANE", allow_negative_numbers = true)]
    name: String,
    /// Name of the queue
    #[arg(short, long, value_name = "QUEUE", value_parser = valid_name)]
    queue: String,
    /// Apply only to this consumer group instead of all current and future groups
    #[arg(short, long, value_name = "GROUP", value_parser = valid_name)]
    group: Option<String>,
}

impl NameArgs {
    async fn change(&self, broker: &BrokerArgs, change: Change) -> Result<(), Failure> {
        control::run(broker, &self.queue, self.group.as_deref(), Some(&self.name), change).await
    }
}
