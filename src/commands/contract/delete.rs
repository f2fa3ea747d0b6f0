//! `qwer-q contract delete`.

use clap::Args;

use crate::broker::{self, BrokerArgs};
use crate::failure::Failure;
use crate::input::confirmation::ConfirmationArgs;
use crate::input::queue_arg::QueueArg;
use crate::output::say;

#[derive(Debug, Args)]
pub(super) struct DeleteArgs {
    #[command(flatten)]
    queue: QueueArg,
    #[command(flatten)]
    confirmation: ConfirmationArgs,
    #[command(flatten)]
    broker: BrokerArgs,
}

pub(super) async fn run(args: DeleteArgs) -> Result<(), Failure> {
    args.confirmation
        .ask(&format!("delete all versions of the contract of queue {}", args.queue))?;
    let client = args.broker.connect().await?;
    client
        .delete_schema(&args.queue)
        .await
        .map_err(|error| broker::failure(error, Some(&args.queue)))?;
    say(format!("{}: the contract is deleted", args.queue))
}
