//! `qwer-q group`: the consumer groups of a queue.
//!
//! Each subcommand has its own file. How a group is shown is in `view.rs`.

mod change;
mod create;
mod delete;
mod info;
mod list;
mod pause;
mod seek;
mod update;
mod view;

use clap::{Args, Subcommand};
use qwerq::{Client, QueueInfo};
use qwerq_proto::wire::Controls;

use crate::broker;
use crate::failure::Failure;
use crate::input::queue_arg::GroupOfQueueArgs;

pub(super) use view::{all, table};

/// Text that `--help` prints after the flags.
pub(super) const EXAMPLES: &str = "\
Examples:
  qwer-q group list orders
  qwer-q group create orders -g audit --from end
  qwer-q group create orders -g eu --where 'customer.region == \"EU\"'
  qwer-q group update orders -g crm --rate 100/s
  qwer-q group pause orders -g crm --for 1h
  qwer-q group seek events -g audit --from time=2026-12-01T08:00:00Z";

#[derive(Debug, Args)]
pub(crate) struct GroupArgs {
    #[command(subcommand)]
    command: GroupCommand,
}

#[derive(Debug, Subcommand)]
enum GroupCommand {
    /// List a queue's consumer groups
    #[command(
        after_help = "Examples:\n  qwer-q group list orders\n  qwer-q group list orders --json | \
            jq -r .name"
    )]
    List(list::ListArgs),
    /// Create a consumer group, so that it retains messages before its first consumer connects
    #[command(
        after_help = "Examples:\n  qwer-q group create orders -g billing\n  qwer-q group create \
            orders -g audit --from end\n  qwer-q group create orders -g eu --where \
            'customer.region == \"EU\"'\n  qwer-q group create events -g replay --from \
            time=2026-12-01T08:00:00Z"
    )]
    Create(create::CreateArgs),
    /// Change a consumer group's filter, limits or retry policy. `none` removes a limit, and
    /// `inherit` restores the queue's value
    #[command(
        after_help = "Examples:\n  qwer-q group update orders -g crm --rate 100/s --max-in-flight \
            5\n  qwer-q group update orders -g mail --max-deliveries 10 --retry-backoff 1m..1h\n  \
            qwer-q group update orders -g large --where 'total_cents > 10000'\n  qwer-q group \
            update orders -g crm --rate inherit"
    )]
    Update(update::UpdateArgs),
    /// Pause delivery to a consumer group. Consumers keep their in-flight messages
    #[command(
        after_help = "Examples:\n  qwer-q group pause orders -g crm\n  qwer-q group pause orders \
            -g crm --for 1h"
    )]
    Pause(pause::PauseArgs),
    /// Resume delivery to a consumer group
    #[command(after_help = "Examples:\n  qwer-q group resume orders -g crm")]
    Resume(pause::ResumeArgs),
    /// Show a consumer group's position, backlog, filter and options
    #[command(
        after_help = "Examples:\n  qwer-q group info orders -g billing\n  qwer-q group info \
            orders -g billing --json | jq .in_flight"
    )]
    Info(info::InfoArgs),
    /// Move a consumer group to another position. This cancels its leases and resets its attempt
    /// counts. Only messages that are still stored can be replayed
    #[command(after_help = "Examples:\n  qwer-q group seek events -g audit --from beginning\n  \
        qwer-q group seek events -g audit --from offset=1200")]
    Seek(seek::SeekArgs),
    /// Delete a consumer group with its progress
    #[command(
        after_help = "Examples:\n  qwer-q group delete orders -g billing --dry-run\n  qwer-q \
            group delete orders -g billing"
    )]
    Delete(delete::DeleteArgs),
}

pub(crate) fn run(args: GroupArgs) -> Result<(), Failure> {
    broker::block_on(async {
        match args.command {
            GroupCommand::List(args) => list::run(args).await,
            GroupCommand::Create(args) => create::run(args).await,
            GroupCommand::Update(args) => update::run(args).await,
            GroupCommand::Pause(args) => pause::pause(args).await,
            GroupCommand::Resume(args) => pause::resume(args).await,
            GroupCommand::Info(args) => info::run(args).await,
            GroupCommand::Seek(args) => seek::run(args).await,
            GroupCommand::Delete(args) => delete::run(args).await,
        }
    })
}

/// A queue with its groups, and their options and pauses.
async fn queue_with_controls(
    client: &Client,
    queue: &str,
) -> Result<(QueueInfo, Controls), Failure> {
    let info =
        client.queue_info(queue).await.map_err(|error| broker::failure(error, Some(queue)))?;
    Ok((info, client.controls(queue).await?))
}
