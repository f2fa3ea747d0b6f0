//! `qwer-q schema`: contracts and their versions, one file a verb.
//!
//! `.proto` files are compiled here, by `qwerq-codegen`; the broker gets descriptors and keeps the text beside them. What is shared:
//! `source` is the candidate on the command line, `finding` what a compatibility check found, `version` how versions are shown.

mod breaking;
mod check;
mod clients;
mod delete;
mod diff;
mod finding;
mod get;
mod history;
mod infer;
mod list;
mod protected;
mod register;
mod retire;
mod rollback;
mod service;
mod shadow;
mod source;
mod validate;
mod value_rules;
mod version;

use clap::{Args, Subcommand};

use crate::broker;
use crate::failure::Failure;

pub(crate) use breaking::repository_top;
pub(crate) use diff::file_diffs;
pub(crate) use finding::print as print_findings;
pub(crate) use service::contracts as service_contracts;

/// What `--help` says below the flags.
pub(super) const EXAMPLES: &str = "\
Examples:
  qwer-q schema register orders -p shop.proto -m shop.v1.Order
  qwer-q schema check orders -p shop.proto -m shop.v1.Order
  qwer-q schema history orders";

#[derive(Debug, Args)]
pub(crate) struct SchemaArgs {
    #[command(subcommand)]
    command: SchemaCommand,
}

#[derive(Debug, Subcommand)]
enum SchemaCommand {
    /// Register a message type as the contract of a queue, or a service with one queue per rpc
    #[command(after_help = "Examples:\n  qwer-q schema register orders -p shop.proto -m shop.v1.Order\n  \
        qwer-q schema register orders -p shop/v1/order.proto -m shop.v1.Order -I .\n  \
        qwer-q schema register quotes -p shop.proto -m shop.Ask --reply shop.Quote\n  \
        qwer-q schema register -p shop.proto --service shop.Pricing")]
    Register(register::RegisterArgs),
    /// Print a .proto that takes samples of JSON, from a queue or a file; nothing is registered
    #[command(after_help = "Examples:\n  qwer-q schema infer -q orders -m shop.v1.Order > order.proto\n  \
        qwer-q schema infer orders.jsonl\n  jq -c .order events.jsonl | qwer-q schema infer -m Order")]
    Infer(infer::InferArgs),
    /// List the contracts of all queues, or all versions of one contract
    #[command(after_help = "Examples:\n  qwer-q schema list\n  qwer-q schema list orders\n  \
        qwer-q schema list --json | jq -r .message_type")]
    List(list::ListArgs),
    /// Print a queue's contract
    #[command(after_help = "Examples:\n  qwer-q schema get orders\n  \
        qwer-q schema get orders --version 2 --format json\n  \
        qwer-q schema get orders --format descriptor > orders.binpb\n  \
        qwer-q schema get orders --output proto/")]
    Get(get::GetArgs),
    /// List all versions of a queue's contract
    #[command(after_help = "Examples:\n  qwer-q schema history orders\n  qwer-q schema history orders --json")]
    History(history::HistoryArgs),
    /// Show what a new version would break, without registering it
    #[command(after_help = "Examples:\n  qwer-q schema check orders -p shop.proto -m shop.v1.Order\n  \
        qwer-q schema check orders -p shop.proto -m shop.v1.Order --last 1000\n  \
        qwer-q schema check orders -p shop.proto -m shop.v1.Order --json\n\n\
        Exit code: 0 allowed, 1 refused.")]
    Check(check::CheckArgs),
    /// Show what the contracts of this repository break, compared with a git ref, a folder or a lock. This needs no broker
    #[command(after_help = "Exit code: 0 nothing breaks, 1 something does, 2 they cannot be compared.\n\n\
        Examples:\n  qwer-q schema breaking --against main\n  qwer-q schema breaking --against HEAD^ --annotations github\n  \
        qwer-q schema breaking --against v1.4 --compatibility source\n  \
        qwer-q schema breaking --against old/qwerq.lock\n  qwer-q schema breaking --from proto --against main")]
    Breaking(breaking::BreakingArgs),
    /// Check whether a queue would accept a message, without publishing it
    #[command(after_help = "Examples:\n  qwer-q schema validate orders '{\"id\":\"o-1\"}'\n  \
        qwer-q schema validate orders --hex 0a036f2d31\n  qwer-q schema validate orders --raw message.bin\n\n\
        Exit code: 0 accepted, 1 refused.")]
    Validate(validate::ValidateArgs),
    /// Show what changed between two versions
    #[command(after_help = "Examples:\n  qwer-q schema diff orders --from 1 --to 2\n  qwer-q schema diff orders --from 1")]
    Diff(diff::DiffArgs),
    /// Make an earlier version the active one again
    #[command(after_help = "Examples:\n  qwer-q schema rollback orders --version 1")]
    Rollback(rollback::RollbackArgs),
    /// Refuse the publishers of a version from now on
    #[command(after_help = "Examples:\n  qwer-q schema retire orders --version 1\n\n\
        To use a retired version again, roll back to it or register it again.")]
    Retire(retire::RetireArgs),
    /// Delete all versions of a queue's contract; its messages stay
    #[command(after_help = "Examples:\n  qwer-q schema delete orders")]
    Delete(delete::DeleteArgs),
    /// Show which clients publish to a queue and consume from it, and their versions
    #[command(after_help = "Examples:\n  qwer-q schema clients orders\n  qwer-q schema clients orders --json")]
    Clients(clients::ClientsArgs),
}

pub(crate) fn run(args: SchemaArgs) -> Result<(), Failure> {
    broker::block_on(async {
        match args.command {
            SchemaCommand::Register(args) => register::run(args).await,
            SchemaCommand::Infer(args) => infer::run(args).await,
            SchemaCommand::List(args) => list::run(args).await,
            SchemaCommand::Get(args) => get::run(args).await,
            SchemaCommand::History(args) => history::run(args).await,
            SchemaCommand::Check(args) => check::run(args).await,
            SchemaCommand::Breaking(args) => breaking::run(&args),
            SchemaCommand::Validate(args) => validate::run(args).await,
            SchemaCommand::Diff(args) => diff::run(args).await,
            SchemaCommand::Rollback(args) => rollback::run(args).await,
            SchemaCommand::Retire(args) => retire::run(args).await,
            SchemaCommand::Delete(args) => delete::run(args).await,
            SchemaCommand::Clients(args) => clients::run(args).await,
        }
    })
}
