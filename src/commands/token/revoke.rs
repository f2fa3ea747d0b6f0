//! `qwer-q token revoke`.

use clap::Args;

use crate::broker::BrokerArgs;
use crate::failure::Failure;
use crate::input::confirmation::ConfirmationArgs;
use crate::output::say;

#[derive(Debug, Args)]
pub(super) struct RevokeArgs {
    /// Name of the token
    name: String,
    #[command(flatten)]
    confirmation: ConfirmationArgs,
    #[command(flatten)]
    broker: BrokerArgs,
}

pub(super) async fn run(args: RevokeArgs) -> Result<(), Failure> {
    args.confirmation.ask(&format!("revoke the token {} and close its connections", args.name))?;
    args.broker.connect().await?.revoke_token(&args.name).await?;
    say(format!("the token {} is revoked", args.name))
}
