//! `qwer-q token`: manages access tokens and their permissions.
//!
//! Each subcommand has its own file. Secrets are generated locally, and the broker receives only
//! the hash. `view.rs` formats the output.

mod create;
mod hash;
mod list;
mod permissions;
mod revoke;
mod rotate;
mod show;
mod view;

use clap::{Args, Subcommand};
use qwerq::{Client, Token};

use crate::broker;
use crate::failure::Failure;

/// Text that `--help` prints after the flags.
pub(super) const EXAMPLES: &str = "\
Examples:
  qwer-q token create ops --admin
  qwer-q token create billing --consume orders --publish 'invoices.*'
  qwer-q token list";

#[derive(Debug, Args)]
pub(crate) struct TokenArgs {
    #[command(subcommand)]
    command: TokenCommand,
}

#[derive(Debug, Subcommand)]
enum TokenCommand {
    /// Create a token and print its secret once
    #[command(after_help = create::EXAMPLES)]
    Create(Box<create::CreateArgs>),
    /// List all tokens
    #[command(
        after_help = "Examples:\n  qwer-q token list\n  qwer-q token list --json | jq -r .name"
    )]
    List(list::ListArgs),
    /// Show a token's permissions
    #[command(after_help = "Examples:\n  qwer-q token show billing")]
    Show(show::ShowArgs),
    /// Replace a token's secret and print the new one once
    #[command(
        after_help = "Examples:\n  qwer-q token rotate billing\n  qwer-q token rotate billing \
            --keep-former 1h"
    )]
    Rotate(rotate::RotateArgs),
    /// Create a secret and its hash, for a [[token]] table in the settings of `serve`
    #[command(after_help = hash::EXAMPLES)]
    Hash(hash::HashArgs),
    /// Revoke a token and close its connections immediately
    #[command(
        after_help = "Examples:\n  qwer-q token revoke billing\n  qwer-q token revoke billing \
            --yes    # in a script"
    )]
    Revoke(revoke::RevokeArgs),
}

pub(crate) fn run(args: TokenArgs) -> Result<(), Failure> {
    broker::block_on(async {
        match args.command {
            TokenCommand::Create(args) => create::run(*args).await,
            TokenCommand::List(args) => list::run(args).await,
            TokenCommand::Show(args) => show::run(args).await,
            TokenCommand::Rotate(args) => rotate::run(args).await,
            TokenCommand::Hash(args) => hash::run(args),
            TokenCommand::Revoke(args) => revoke::run(args).await,
        }
    })
}

/// One of the broker's tokens. The error does not quote the name, which may be a secret.
async fn named(client: &Client, name: &str) -> Result<Token, Failure> {
    let found = client.list_tokens().await?.tokens.into_iter().find(|token| token.name == name);
    found.ok_or_else(|| {
        Failure::failed("token-not-found: there is no token of this name")
            .next_step("`qwer-q token list` shows all tokens")
    })
}
