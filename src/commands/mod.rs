//! The command line: every command, one file each. `queue create` is in `queue/create.rs`,
//! `publish` in `publish/mod.rs`.
//!
//! A command's file contains its flags, examples and implementation. A parent module such as
//! `queue` lists its subcommands and holds their private support code.

mod apply;
mod audit;
mod backup;
mod call;
mod cancel;
mod cert;
mod cluster;
mod compact;
mod completions;
mod consume;
mod contract;
mod control;
mod dev;
mod dlq;
mod doctor;
mod explain;
mod export;
mod find;
mod r#gen;
mod group;
mod harm;
mod health;
mod help;
mod init;
mod lane;
mod man;
mod message;
mod new_queue;
mod peek;
pub(crate) mod project_file;
mod publish;
mod queue;
mod restore;
mod router;
mod schedule;
mod serve;
mod status;
#[cfg(test)]
mod tests;
mod token;
mod toml_keys;

use clap::{Parser, Subcommand};

use crate::failure::Failure;

pub(crate) use help::command_line;

const EXIT_CODES: &str = "`qwer-q COMMAND --help` shows the flags and examples of a command.

Exit codes: 0 done, 1 failed or refused, 2 usage error, 3 cannot reach the broker; `status \
    --check`, `outbox status --check` and `apply --dry-run` add 4, `gen verify` 4 and 5

Examples:
  qwer-q serve
  qwer-q apply     # the queues and contracts of qwerq.toml
  qwer-q gen       # typed clients for them
  qwer-q publish orders '{\"id\": \"o-1\"}'
  qwer-q consume orders -n 1";

/// The typed, docker-first message queue: broker, contracts, compiler and tools.
#[derive(Debug, Parser)]
#[command(name = "qwer-q", version, max_term_width = 120, after_help = EXIT_CODES)]
pub(crate) struct Arguments {
    #[command(subcommand)]
    pub(crate) command: Command,
}

/// The top-level subcommands.
#[derive(Debug, Subcommand)]
pub(crate) enum Command {
    /// Create a project with a contract, a publisher and a worker
    #[command(after_help = init::EXAMPLES)]
    Init(init::InitArgs),
    /// Run a local broker; apply and regenerate on every save
    #[command(after_help = dev::EXAMPLES)]
    Dev(dev::DevArgs),
    /// Run the broker
    #[command(after_help = serve::EXAMPLES)]
    Serve(serve::ServeArgs),
    /// Run a demo broker with traffic from a sample shop
    #[command(after_help = qwerq_demo::EXAMPLES)]
    Demo(qwerq_demo::DemoArgs),
    /// Make a broker's queues and contracts match qwerq.toml
    #[command(after_help = apply::EXAMPLES)]
    Apply(apply::ApplyArgs),
    /// Export a broker's setup as qwerq.toml and .proto files
    #[command(after_help = export::EXAMPLES)]
    Export(export::ExportArgs),
    /// List, create, change, show, pause, purge and delete queues
    #[command(after_help = queue::EXAMPLES)]
    Queue(queue::QueueArgs),
    /// Show, check and roll back contracts (alias: `schema`)
    #[command(visible_alias = "schema", after_help = contract::EXAMPLES)]
    Contract(contract::ContractArgs),
    /// Publish messages: JSON lines from stdin, text, or bytes
    #[command(after_help = publish::EXAMPLES)]
    Publish(publish::PublishArgs),
    /// Consume messages, and print each as a line of JSON
    #[command(after_help = consume::EXAMPLES)]
    Consume(consume::ConsumeArgs),
    /// Print or search stored messages without consuming them
    #[command(after_help = peek::EXAMPLES)]
    Peek(peek::PeekArgs),
    /// Remove a delayed message before it is due
    #[command(after_help = cancel::EXAMPLES)]
    Cancel(cancel::CancelArgs),
    /// List, create, limit, pause, move and delete consumer groups
    #[command(after_help = group::EXAMPLES)]
    Group(group::GroupArgs),
    /// List, limit and pause the lanes of a queue
    #[command(after_help = lane::EXAMPLES)]
    Lane(lane::LaneArgs),
    /// List messages by state; show, retry, reject or drop one
    #[command(after_help = message::EXAMPLES)]
    Message(message::MessageArgs),
    /// List, redrive and purge dead letters
    #[command(after_help = dlq::EXAMPLES)]
    Dlq(dlq::DlqArgs),
    /// Publish messages on a cron schedule or at an interval
    #[command(after_help = schedule::EXAMPLES)]
    Schedule(schedule::ScheduleArgs),
    /// Publish messages when a PostgreSQL transaction commits
    #[command(after_help = qwerq_outbox::EXAMPLES)]
    Outbox(qwerq_outbox::OutboxArgs),
    /// Send a request to a queue and print the reply
    #[command(after_help = call::EXAMPLES)]
    Call(call::CallArgs),
    /// Show current problems, their causes, and how to fix them
    #[command(after_help = status::EXAMPLES)]
    Status(status::StatusArgs),
    /// Explain why a message, an ordering key or a group is waiting
    #[command(after_help = explain::EXAMPLES)]
    Explain(explain::ExplainArgs),
    /// Find a message in any queue or state and show its history
    #[command(after_help = find::EXAMPLES)]
    Find(find::FindArgs),
    /// Show, add and remove nodes, and choose the leader
    #[command(after_help = cluster::EXAMPLES)]
    Cluster(cluster::ClusterArgs),
    /// Create, list, rotate and revoke access tokens
    #[command(after_help = token::EXAMPLES)]
    Token(token::TokenArgs),
    /// Show the audit log of changes and denied requests
    #[command(after_help = audit::EXAMPLES)]
    Audit(audit::AuditArgs),
    /// Generate typed clients from contracts
    #[command(after_help = r#gen::EXAMPLES)]
    Gen(r#gen::GenArgs),
    /// Create TLS certificates for brokers, and a CA to sign them
    #[command(after_help = cert::EXAMPLES)]
    Cert(cert::CertArgs),
    /// Benchmark a broker against the limits of its machine
    #[command(after_help = qwerq_bench::EXAMPLES)]
    Bench(qwerq_bench::BenchArgs),
    /// Check whether a broker is ready
    #[command(after_help = health::EXAMPLES)]
    Health(health::HealthArgs),
    /// Back up a running broker or cluster to a file
    #[command(after_help = backup::EXAMPLES)]
    Backup(backup::BackupArgs),
    /// Verify a backup, or restore it into a data directory
    #[command(after_help = restore::EXAMPLES)]
    Restore(restore::RestoreArgs),
    /// Find and repair damage in the data of a stopped broker
    #[command(after_help = doctor::EXAMPLES)]
    Doctor(doctor::DoctorArgs),
    /// Reclaim the unused disk space of a stopped broker
    #[command(after_help = compact::EXAMPLES)]
    Compact(compact::CompactArgs),
    /// Print a shell completion script
    #[command(after_help = completions::EXAMPLES)]
    Completions(completions::CompletionsArgs),
    /// Print the man page of a command
    #[command(after_help = man::EXAMPLES)]
    Man(man::ManArgs),
}

impl Command {
    /// Runs the command.
    pub(crate) fn run(self) -> Result<(), Failure> {
        match self {
            Command::Init(args) => init::run(&args),
            Command::Dev(args) => dev::run(args),
            Command::Serve(args) => serve::run(args),
            Command::Demo(args) => qwerq_demo::run(&args, serve::SERVER),
            Command::Apply(args) => apply::run(&args),
            Command::Export(args) => export::run(&args),
            Command::Queue(args) => queue::run(args),
            Command::Contract(args) => contract::run(args),
            Command::Publish(args) => publish::run(args),
            Command::Consume(args) => consume::run(args),
            Command::Peek(args) => peek::run(args),
            Command::Cancel(args) => cancel::run(args),
            Command::Group(args) => group::run(args),
            Command::Lane(args) => lane::run(args),
            Command::Message(args) => message::run(args),
            Command::Dlq(args) => dlq::run(args),
            Command::Schedule(args) => schedule::run(args),
            Command::Outbox(args) => qwerq_outbox::run(args),
            Command::Call(args) => call::run(args),
            Command::Status(args) => status::run(args),
            Command::Explain(args) => explain::run(args),
            Command::Find(args) => find::run(args),
            Command::Cluster(args) => cluster::run(args),
            Command::Token(args) => token::run(args),
            Command::Audit(args) => audit::run(args),
            Command::Gen(args) => r#gen::run(args),
            Command::Cert(args) => cert::run(args),
            Command::Bench(args) => qwerq_bench::run(args, serve::SERVER),
            Command::Health(args) => health::run(args),
            Command::Backup(args) => backup::run(args),
            Command::Restore(args) => restore::run(args),
            Command::Doctor(args) => doctor::run(args),
            Command::Compact(args) => compact::run(&args),
            Command::Completions(args) => completions::run(args),
            Command::Man(args) => man::run(args),
        }
    }
}
