//! `qwer-q contract`: manages contracts and their versions, with one file per subcommand.
//!
//! `.proto` files are compiled locally by `qwerq-codegen`. The broker receives the descriptors, and
//! stores the source text beside them. Three modules are shared: `source` reads the candidate from
//! the command line, `finding` prints compatibility findings, and `version` prints versions.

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

pub(crate) use self::value_rules::now_ms;
pub(crate) use diff::file_diffs;
pub(crate) use finding::print as print_findings;
pub(crate) use service::contracts as service_contracts;

/// Text that `--help` prints after the flags.
pub(super) const EXAMPLES: &str = "\
`apply` registers the contracts that qwerq.toml names, and `apply --dry-run` checks them.

Examples:
  qwer-q contract list
  qwer-q contract get orders
  qwer-q contract clients orders
  qwer-q contract rollback orders --version 1";

#[derive(Debug, Args)]
pub(crate) struct ContractArgs {
    #[command(subcommand)]
    command: ContractCommand,
}

#[derive(Debug, Subcommand)]
enum ContractCommand {
    /// Register a message type as the contract of a queue, or a service with one queue per rpc
    #[command(after_help = "Examples:\n  qwer-q contract register orders -p shop.proto -m \
            shop.v1.Order\n  qwer-q contract register orders -p shop/v1/order.proto -m \
            shop.v1.Order -I .\n  qwer-q contract register quotes -p shop.proto -m shop.Ask \
            --reply shop.Quote\n  qwer-q contract register jobs -p shop.proto -m shop.Job \
            --result shop.Report\n  qwer-q contract register -p shop.proto --service shop.Pricing")]
    Register(register::RegisterArgs),
    /// Infer a .proto file from Rust types, a JSON Schema, or JSON samples in a queue or file,
    /// without registering it
    #[command(after_help = "Examples:\n  qwer-q contract infer -q orders -m shop.v1.Order > \
            order.proto\n  qwer-q contract infer orders.jsonl\n  jq -c .order events.jsonl | \
            qwer-q contract infer -m Order\n  qwer-q contract infer --rust src --out \
            proto/jobs.proto\n  qwer-q contract infer --json-schema job.json -q jobs --out \
            proto/jobs.proto")]
    Infer(infer::InferArgs),
    /// List the contracts of all queues, or all versions of one contract
    #[command(after_help = "Examples:\n  qwer-q contract list\n  qwer-q contract list orders\n  \
        qwer-q contract list --json | jq -r .message_type")]
    List(list::ListArgs),
    /// Print a queue's contract
    #[command(after_help = "Examples:\n  qwer-q contract get orders\n  \
        qwer-q contract get orders --version 2 --format json\n  \
        qwer-q contract get orders --format descriptor > orders.binpb\n  \
        qwer-q contract get orders --output proto/")]
    Get(get::GetArgs),
    /// List all versions of a queue's contract
    #[command(
        after_help = "Examples:\n  qwer-q contract history orders\n  qwer-q contract history \
            orders --json"
    )]
    History(history::HistoryArgs),
    /// Show what a new version would break, without registering it
    #[command(
        after_help = "Examples:\n  qwer-q contract check orders -p shop.proto -m shop.v1.Order\n  \
        qwer-q contract check orders -p shop.proto -m shop.v1.Order --last 1000\n  \
        qwer-q contract check orders -p shop.proto -m shop.v1.Order --json\n\n\
        Exit code: 0 allowed, 1 refused."
    )]
    Check(check::CheckArgs),
    /// Check this repository's contracts for breaking changes against a git ref, a directory or a
    /// lock file. Needs no broker
    #[command(after_help = "Exit code: 0 no breaking changes, 1 breaking changes or a qwerq.toml \
        that `apply` would refuse, 2 the comparison failed.\n\nExamples:\n  qwer-q contract \
        breaking --against main\n  qwer-q contract breaking --against HEAD^ --annotations \
        github\n  qwer-q contract breaking --against v1.4 --compatibility source\n  qwer-q \
        contract breaking --against old/qwerq.lock\n  qwer-q contract breaking --from proto \
        --against main")]
    Breaking(breaking::BreakingArgs),
    /// Check whether a queue would accept a message, without publishing it
    #[command(after_help = "Examples:\n  qwer-q contract validate orders '{\"id\":\"o-1\"}'\n  \
        qwer-q contract validate orders --hex 0a036f2d31\n  qwer-q contract validate orders --raw \
        message.bin\n\nExit code: 0 accepted, 1 refused.")]
    Validate(validate::ValidateArgs),
    /// Show what changed between two versions
    #[command(
        after_help = "Examples:\n  qwer-q contract diff orders --from 1 --to 2\n  qwer-q contract \
            diff orders --from 1"
    )]
    Diff(diff::DiffArgs),
    /// Make an earlier version the active one again
    #[command(after_help = "Examples:\n  qwer-q contract rollback orders --version 1")]
    Rollback(rollback::RollbackArgs),
    /// Retire a version, so that the broker refuses publishers that still use it
    #[command(after_help = "Examples:\n  qwer-q contract retire orders --version 1\n\n\
        To use a retired version again, roll back to it or register it again.")]
    Retire(retire::RetireArgs),
    /// Delete all versions of a queue's contract; its messages are kept
    #[command(
        after_help = "Examples:\n  qwer-q contract delete orders\n  qwer-q contract delete orders \
        --yes    # in a script"
    )]
    Delete(delete::DeleteArgs),
    /// Show which clients use a queue, a router or all queues, and their versions
    #[command(after_help = clients::EXAMPLES)]
    Clients(clients::ClientsArgs),
}

pub(crate) fn run(args: ContractArgs) -> Result<(), Failure> {
    broker::block_on(async {
        match args.command {
            ContractCommand::Register(args) => register::run(args).await,
            ContractCommand::Infer(args) => infer::run(args).await,
            ContractCommand::List(args) => list::run(args).await,
            ContractCommand::Get(args) => get::run(args).await,
            ContractCommand::History(args) => history::run(args).await,
            ContractCommand::Check(args) => check::run(args).await,
            ContractCommand::Breaking(args) => breaking::run(&args).await,
            ContractCommand::Validate(args) => validate::run(args).await,
            ContractCommand::Diff(args) => diff::run(args).await,
            ContractCommand::Rollback(args) => rollback::run(args).await,
            ContractCommand::Retire(args) => retire::run(args).await,
            ContractCommand::Delete(args) => delete::run(args).await,
            ContractCommand::Clients(args) => clients::run(args).await,
        }
    })
}
