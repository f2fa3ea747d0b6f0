//! `qwer-q outbox`: relays messages from committed PostgreSQL transactions to a broker.
//! docs/adr/clients/0066 explains the design.
//!
//! - `tables.sql` creates the tables, and `insert.sql` is the statement that generated clients use
//!   to fill them.
//! - `database/` connects to PostgreSQL.
//! - `binding.rs` binds an outbox to its broker.
//! - `sql.rs`, `relay/`, `status.rs` and `retry.rs` are the commands, each with its statements.
//!
//! This crate reaches the broker through the Rust client. The broker does not depend on it.

// `output` keeps text from clients from acting on the terminal, and `println!` would bypass it.
#![warn(clippy::print_stdout, clippy::print_stderr)]

mod binding;
mod database;
mod relay;
mod retry;
mod sql;
mod status;

use clap::{Args, Subcommand};
use qwerq_cli_support::broker::block_on;
use qwerq_cli_support::failure::Failure;

/// The statements that create the tables.
pub const TABLES: &str = include_str!("tables.sql");

/// Text that `--help` prints after the flags.
pub const EXAMPLES: &str = "\
A program inserts a message into the table qwerq_outbox, in the same transaction as its data. The relay publishes it after the commit.

Examples:
  qwer-q outbox sql | psql \"$DATABASE_URL\"
  qwer-q outbox relay
  qwer-q outbox status";

/// The arguments of `qwer-q outbox`.
#[derive(Debug, Args)]
pub struct OutboxArgs {
    #[command(subcommand)]
    command: OutboxCommand,
}

#[derive(Debug, Subcommand)]
enum OutboxCommand {
    /// Print the SQL that creates the tables
    #[command(after_help = sql::EXAMPLES)]
    Sql(sql::SqlArgs),
    /// Move committed rows to the broker, until Ctrl-C
    #[command(after_help = relay::EXAMPLES)]
    Relay(Box<relay::RelayArgs>),
    /// Show pending rows, refused rows, and the active relay
    #[command(after_help = status::EXAMPLES)]
    Status(status::StatusArgs),
    /// Send refused rows again
    #[command(after_help = retry::EXAMPLES)]
    Retry(retry::RetryArgs),
}

/// Runs an `outbox` subcommand.
///
/// # Errors
/// Returns the subcommand's failure, for the caller to print.
pub fn run(args: OutboxArgs) -> Result<(), Failure> {
    match args.command {
        OutboxCommand::Sql(args) => sql::run(&args),
        OutboxCommand::Relay(args) => relay::run(&args),
        OutboxCommand::Status(args) => block_on(status::run(&args)),
        OutboxCommand::Retry(args) => block_on(retry::run(&args)),
    }
}
