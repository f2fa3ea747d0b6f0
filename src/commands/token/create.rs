//! `qwer-q token create`.

use std::time::Duration;

use clap::Args;
use qwerq_broker::token;
use qwerq_proto::duration;

use super::permissions::PermissionArgs;
use super::view;
use crate::broker::BrokerArgs;
use crate::failure::Failure;
use crate::input::confirmation::ConfirmationArgs;
use crate::output;

/// Text that `--help` prints after the flags.
pub(super) const EXAMPLES: &str = "The first token must be an admin token. From then on the \
    broker refuses all clients
without a token.

Examples:
  qwer-q token create ops --admin
  qwer-q token create billing --consume orders --publish 'invoices.*'
  qwer-q token create mailer --consume orders:mailer
  qwer-q token create ci --contract '*' --expires 90d
  qwer-q token create ci --check '*'
  qwer-q token create prometheus --monitor '*' --json | jq -r .secret";

#[derive(Debug, Args)]
pub(super) struct CreateArgs {
    /// Name shown in errors, lists and logs, typically that of the service that uses the token
    name: String,
    /// Time after which the token expires
    #[arg(long, value_name = "DURATION", value_parser = length)]
    expires: Option<Duration>,
    /// Print one JSON object: name and secret
    #[arg(long)]
    json: bool,
    #[command(flatten)]
    rights: PermissionArgs,
    #[command(flatten)]
    confirmation: ConfirmationArgs,
    #[command(flatten)]
    broker: BrokerArgs,
}

/// A value parser for a validity period.
pub(super) fn length(text: &str) -> Result<Duration, String> {
    duration::parse(text).and_then(|length| {
        if length.is_zero() { Err("it must be longer than 0".to_owned()) } else { Ok(length) }
    })
}

pub(super) async fn run(args: CreateArgs) -> Result<(), Failure> {
    let rights = args.rights.rights();
    if rights.is_empty() {
        return Err(Failure::usage("the token would have no permissions")
            .next_step("grant a permission, such as --consume orders, or --admin"));
    }

    let client = args.broker.connect().await?;
    let is_first = client.list_tokens().await?.open;
    if is_first && rights.iter().any(|right| right.right == "admin") {
        args.confirmation.ask("refuse all clients without a token, and close their connections")?;
    }

    let secret = token::new_secret(&args.name);
    client.create_token(&args.name, rights, token::hash_of(secret.expose()), args.expires).await?;
    if is_first && args.expires.is_some() {
        output::note(
            "note: this is the only admin token. Create another one before it expires; after that \
             nobody can manage the broker",
        );
    }
    view::say_secret(&args.name, &secret, args.json)
}
