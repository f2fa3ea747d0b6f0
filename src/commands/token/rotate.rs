//! `qwer-q token rotate`.

use std::time::Duration;

use clap::Args;
use qwerq_broker::token;

use super::{create, view};
use crate::broker::BrokerArgs;
use crate::failure::Failure;

#[derive(Debug, Args)]
pub(super) struct RotateArgs {
    /// Name of the token
    name: String,
    /// How long the old secret stays valid; without this flag its connections are closed
    /// immediately
    #[arg(long, value_name = "DURATION", value_parser = create::length)]
    keep_former: Option<Duration>,
    /// Print one JSON object: name and secret
    #[arg(long)]
    json: bool,
    #[command(flatten)]
    broker: BrokerArgs,
}

pub(super) async fn run(args: RotateArgs) -> Result<(), Failure> {
    let client = args.broker.connect().await?;
    let secret = token::new_secret(&args.name);
    client.rotate_token(&args.name, token::hash_of(secret.expose()), args.keep_former).await?;
    view::say_secret(&args.name, &secret, args.json)
}
