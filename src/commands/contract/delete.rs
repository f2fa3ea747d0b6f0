//! `qwer-q contract delete`.

use clap::Args;

use crate::broker::{self, BrokerArgs};
use crate::failure::Failure;
use crate::input::queue_arg::QueueArg;
use crate::output::say;

#[derive(Debug, Args)]
pub(super) struct DeleteArgs {
    #[command(flatten)]
    queue: QueueArg,
    #[command(flatten)]
    broker: BrokerArgs,
}

pub(super) async fn run(args: DeleteArgs) -> Result<(), Failure> {
    let client = args.broker.connect().await?;
    client
        .delete_schema(&args.queue)
        .await
        .map_err(|error| broker::failure(error, Some(&args.queue)))?;
    say(format!("{}: the contract is deleted", args.queue))
}
