//! `qwer-q message`: lists, shows and changes individual messages in any state.
//!
//! `change.rs` has the three subcommands that change a message, and `view.rs` prints its state.
//! `retrying.rs` counts and retries all failed messages of a queue or a router.

mod change;
mod list;
mod release;
mod retrying;
mod show;
pub(super) mod view;

use clap::{ArgGroup, Args, Subcommand};
use qwerq::{Client, ErrorCode, MessageId, MessageInfo};

use crate::broker;
use crate::commands::control;
use crate::failure::Failure;
use crate::input::queue_arg::{QueueAndGroupArgs, group_help};

/// Text that `--help` prints after the flags.
pub(super) const EXAMPLES: &str = "\
Examples:
  qwer-q message list orders -g billing --state retrying
  qwer-q message show orders -g billing --seq 1200
  qwer-q message reject orders -g billing --seq 1200
  qwer-q message retry orders -g billing --all";

#[derive(Debug, Args)]
pub(crate) struct MessageArgs {
    #[command(subcommand)]
    command: MessageCommand,
}

#[derive(Debug, Subcommand)]
enum MessageCommand {
    /// List the messages in a state: delayed, waiting, in flight, retrying, snoozed, dead or
    /// finished
    #[command(
        after_help = "Times are in UTC.\n\nExamples:\n  qwer-q message list orders -g billing \
            --state in-flight\n  qwer-q message list orders --state retrying --by-error\n  \
            qwer-q message list orders --state waiting -n 20\n  qwer-q \
            message list orders --state dead\n  qwer-q message list orders --state finished \
            --where 'total_cents > 10000'\n  qwer-q message list orders --state retrying --json | \
            jq -r .last_error"
    )]
    List(list::ListArgs),
    /// Show one message in any state, with its payload, its failed attempts, its last stack trace
    /// and its result
    #[command(after_help = "Examples:\n  qwer-q message show orders -g billing --seq 1200\n  \
        qwer-q message show orders --id 01KBM2Q8ZC3F8H4T0V5W6X7Y8Z --json | jq .body\n  \
        qwer-q message show reminders --delay-key order-17")]
    Show(show::ShowArgs),
    /// Retry a message now, or all messages that are in backoff, or run a delayed message now
    #[command(
        after_help = "A message remains first in line for its ordering key. Retrying one message \
            aborts its attempt in progress, which counts as an attempt; the broker cannot stop its \
            handler. --all leaves running attempts and snoozed messages alone.\n\nExamples:\n  \
            qwer-q message retry orders -g billing --seq 1200\n  qwer-q message retry orders \
            --all\n  qwer-q message retry reminders --delay-key order-17"
    )]
    Retry(change::RetryArgs),
    /// Dead-letter a message for one group. This unblocks the next message with its ordering key
    #[command(after_help = "Examples:\n  qwer-q message reject orders -g billing --seq 1200\n  \
        qwer-q message reject orders -g billing --seq 7 --reason 'no such customer'")]
    Reject(change::RejectArgs),
    /// Skip a message for one group without handling it. This unblocks the next message with its
    /// ordering key
    #[command(after_help = "`message reject` keeps the message as a dead letter instead.\n\n\
        Examples:\n  qwer-q message drop orders -g billing --seq 1200")]
    Drop(change::DropArgs),
    /// Release a fan-in message that is waiting for its parts, as if its deadline had passed
    #[command(
        after_help = "Unfinished parts count as missing. If a part is missing or has failed, the \
            message becomes a dead letter, unless it accepts failures.\n\n\
            Examples:\n  qwer-q message release reports --delay-key may"
    )]
    Release(release::ReleaseArgs),
}

pub(crate) fn run(args: MessageArgs) -> Result<(), Failure> {
    broker::block_on(async {
        match args.command {
            MessageCommand::List(args) => list::run(args).await,
            MessageCommand::Show(args) => show::run(args).await,
            MessageCommand::Retry(args) => change::retry(args).await,
            MessageCommand::Reject(args) => change::reject(args).await,
            MessageCommand::Drop(args) => change::drop(args).await,
            MessageCommand::Release(args) => release::run(args).await,
        }
    })
}

/// The flags that identify one message.
#[derive(Debug, Args)]
#[command(group(ArgGroup::new("message").required(true)))]
#[command(mut_arg(
    "group",
    group_help("Consumer group; required for changes if the queue has several groups")
))]
struct NameArgs {
    #[command(flatten)]
    target: QueueAndGroupArgs,
    /// The message at this position
    #[arg(long, value_name = "POSITION", group = "message")]
    seq: Option<u64>,
    /// The message with this id. The broker searches for it, so a position is faster
    #[arg(long, value_name = "ID", group = "message")]
    id: Option<MessageId>,
}

impl NameArgs {
    /// The stored message, with its state in the group or in all groups.
    async fn get(&self, client: &Client) -> Result<MessageInfo, qwerq::Error> {
        let queue = &self.target.queue;
        let group = self.target.group.as_deref();
        match self.id {
            Some(id) => client.message_by_id(queue, group, id).await,
            None => {
                client.message(queue, group, self.seq.expect("clap demands it or the id")).await
            }
        }
    }
}

/// Converts a request's error to a failure, and suggests similar names for a missing group.
async fn explained<T>(
    outcome: Result<T, qwerq::Error>,
    client: &Client,
    target: &QueueAndGroupArgs,
) -> Result<T, Failure> {
    let queue = target.queue.as_str();
    let group = target.group.as_deref();
    match outcome {
        Ok(done) => Ok(done),
        Err(error) if error.code() == Some(ErrorCode::GroupNotFound) => {
            Err(control::failure(client, error, queue, group).await)
        }
        Err(error) => Err(broker::failure(error, Some(queue))),
    }
}
