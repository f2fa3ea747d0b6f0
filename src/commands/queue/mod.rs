//! `qwer-q queue`: manages queues and shows their options and backlog.
//!
//! Each subcommand has its own file. `view.rs` prints queues, and `dump_file.rs` defines the format
//! of `dump` and `load`. The option flags are in `input/queue_option.rs`.

mod create;
mod delete;
mod dump;
mod dump_file;
mod dump_payloads;
mod dump_relations;
mod history;
mod info;
mod list;
mod load;
mod load_chunks;
mod load_input;
mod load_keys;
mod load_target;
mod pause;
mod purge;
mod refusals;
mod router_info;
mod sources;
mod update;
mod view;

use clap::{Args, Subcommand};
use qwerq::QueueInfo;

use crate::broker::{self, BrokerArgs};
use crate::failure::Failure;
use crate::input::confirmation::ConfirmationArgs;
use crate::input::queue_arg::QueueArg;
use crate::output;

/// Text that `--help` prints after the flags.
pub(super) const EXAMPLES: &str = "\
Examples:
  qwer-q queue list
  qwer-q queue create jobs --visibility-timeout 2m --max-deliveries 10
  qwer-q queue info jobs";

#[derive(Debug, Args)]
pub(crate) struct QueueArgs {
    #[command(subcommand)]
    command: QueueCommand,
}

#[derive(Debug, Subcommand)]
enum QueueCommand {
    /// List all queues, with their consumers and how long their oldest message has waited
    #[command(
        after_help = "Examples:\n  qwer-q queue list\n  qwer-q queue list --json | jq -r .name"
    )]
    List(list::ListArgs),
    /// Create a queue; succeeds if it already exists with the same options
    #[command(after_help = "Examples:\n  qwer-q queue create orders\n  \
        qwer-q queue create audit --mode stream --max-age 7d --max-bytes 10GiB\n  \
        qwer-q queue create jobs --max-deliveries 10 --retry-backoff 2s..5m\n  \
        qwer-q queue create orders --keep-finished 7d --find-by order_id")]
    Create(create::CreateArgs),
    /// Change a queue's options; omitted options keep their values
    #[command(after_help = "Examples:\n  qwer-q queue update jobs --max-deliveries 10\n  \
        qwer-q queue update jobs --visibility-timeout 2m --on-failure drop")]
    Update(update::UpdateArgs),
    /// Show a queue's options, backlog and consumer groups, or the counts of a job router
    #[command(
        after_help = "Examples:\n  qwer-q queue info orders\n  qwer-q queue info orders --json | \
            jq .in_flight"
    )]
    Info(info::InfoArgs),
    /// Show which clients sent messages that a queue refused, and why
    #[command(
        after_help = "Examples:\n  qwer-q queue refusals orders\n  qwer-q queue refusals orders \
            --json | jq -r .client"
    )]
    Refusals(refusals::RefusalsArgs),
    /// Show backlog, longest wait and message rates over the last hour or week
    #[command(after_help = history::EXAMPLES)]
    History(history::HistoryArgs),
    /// Pause delivery to all groups. Publishing continues, and consumers keep their in-flight
    /// messages
    #[command(
        after_help = "Examples:\n  qwer-q queue pause orders\n  qwer-q queue pause orders --for \
            1h\n  qwer-q queue pause photos     # all job types of a router"
    )]
    Pause(pause::PauseArgs),
    /// Resume delivery for a queue. Groups and lanes that were paused separately stay paused
    #[command(after_help = "Examples:\n  qwer-q queue resume orders")]
    Resume(pause::ResumeArgs),
    /// Write all messages of a queue to stdout, for `queue load`; they stay in the queue
    #[command(after_help = dump::EXAMPLES)]
    Dump(dump::DumpArgs),
    /// Publish the messages of a `queue dump` from stdin, with their ids, headers, keys and times
    #[command(after_help = load::EXAMPLES)]
    Load(load::LoadArgs),
    /// Remove all or some messages of a queue, including delayed and in-flight ones; groups,
    /// options and contract are kept
    #[command(after_help = "Examples:\n  qwer-q queue purge orders\n  qwer-q queue purge orders \
            --yes      # in a script\n  qwer-q queue purge mails --lane acme --dry-run\n  qwer-q \
            queue purge orders --finished")]
    Purge(purge::PurgeArgs),
    /// Delete a queue with its messages, records, groups, schedules and contract; its dead letters
    /// stay in QUEUE.dlq
    #[command(
        after_help = "Examples:\n  qwer-q queue delete orders\n  qwer-q queue delete orders \
            --yes     # in a script\n  qwer-q queue delete orders --with-dead-letters"
    )]
    Delete(delete::DeleteArgs),
}

pub(crate) fn run(args: QueueArgs) -> Result<(), Failure> {
    broker::block_on(async {
        match args.command {
            QueueCommand::List(args) => list::run(args).await,
            QueueCommand::Create(args) => create::run(args).await,
            QueueCommand::Update(args) => update::run(args).await,
            QueueCommand::Info(args) => info::run(args).await,
            QueueCommand::Refusals(args) => refusals::run(args).await,
            QueueCommand::History(args) => history::run(args).await,
            QueueCommand::Pause(args) => pause::pause(args).await,
            QueueCommand::Resume(args) => pause::resume(args).await,
            QueueCommand::Dump(args) => dump::run(args).await,
            QueueCommand::Load(args) => load::run(args).await,
            QueueCommand::Purge(args) => purge::run(args).await,
            QueueCommand::Delete(args) => delete::run(args).await,
        }
    })
}

/// Formats a count as `1 message` or `2 messages`.
fn messages(count: u64) -> String {
    format!("{count} {}", if count == 1 { "message" } else { "messages" })
}

/// Warns that `--max-age` has no effect on a plain queue. `given` is whether the command sets it.
fn warn_of_age(queue: &QueueInfo, given: bool) {
    let is_stream = queue.options.as_ref().is_some_and(|options| options.mode() == "stream");
    if given && !is_stream {
        output::note(
            "warning: --max-age applies to streams only; --message-ttl sets the expiry of \
             messages in a queue",
        );
    }
}

/// Arguments shared by `purge` and `delete`.
#[derive(Debug, Args)]
struct DestroyArgs {
    #[command(flatten)]
    queue: QueueArg,
    #[command(flatten)]
    confirmation: ConfirmationArgs,
    #[command(flatten)]
    broker: BrokerArgs,
}
