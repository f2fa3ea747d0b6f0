//! `qwer-q group`: the consumer groups of a queue.
//!
//! One file a verb. How a group is shown is in `view.rs`.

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

/// What `--help` says below the flags.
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
    /// Create a consumer group, so that it keeps messages for its first consumer
    #[command(
        after_help = "Examples:\n  qwer-q group create orders -g billing\n  qwer-q group create \
            orders -g audit --from end\n  qwer-q group create orders -g eu --where \
            'customer.region == \"EU\"'\n  qwer-q group create events -g replay --from \
            time=2026-12-01T08:00:00Z"
    )]
    Create(create::CreateArgs),
    /// Give a consumer group a filter, or its own limits and retry rules. `none` is no limit, and
    /// `inherit` returns to the queue's value
    #[command(
        after_help = "Examples:\n  qwer-q group update orders -g crm --rate 100/s --max-in-flight \
            5\n  qwer-q group update orders -g mail --max-deliveries 10 --retry-backoff 1m..1h\n  \
            qwer-q group update orders -g large --where 'total_cents > 10000'\n  qwer-q group \
            update orders -g crm --rate inherit"
    )]
    Update(update::UpdateArgs),
    /// Stop the deliveries to a consumer group. Its consumers keep the messages that they have
    #[command(
        after_help = "Examples:\n  qwer-q group pause orders -g crm\n  qwer-q group pause orders \
            -g crm --for 1h"
    )]
    Pause(pause::PauseArgs),
    /// End the pause of a consumer group
    #[command(after_help = "Examples:\n  qwer-q group resume orders -g crm")]
    Resume(pause::ResumeArgs),
    /// Show the position and the backlog of a consumer group, its filter and its options
    #[command(
        after_help = "Examples:\n  qwer-q group info orders -g billing\n  qwer-q group info \
            orders -g billing --json | jq .in_flight"
    )]
    Info(info::InfoArgs),
    /// Move a consumer group to another position. Its leases and attempts end. A queue has only the
    /// messages that are still stored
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
