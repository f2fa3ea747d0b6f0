//! `qwer-q contract history`.

use clap::Args;

use super::version;
use crate::broker::{self, BrokerArgs};
use crate::failure::Failure;
use crate::input::queue_arg::QueueArg;

#[derive(Debug, Args)]
pub(super) struct HistoryArgs {
    #[command(flatten)]
    queue: QueueArg,
    /// Print one JSON object per line
    #[arg(long)]
    json: bool,
    #[command(flatten)]
    broker: BrokerArgs,
}

/// Prints the versions. Unlike in `contract list`, a queue without a contract is an error.
pub(super) async fn run(args: HistoryArgs) -> Result<(), Failure> {
    let client = args.broker.connect().await?;
    let versions = client.schema_versions(&args.queue).await?;
    if versions.is_empty() {
        client
            .schema(&args.queue, None)
            .await
            .map_err(|error| broker::failure(error, Some(&args.queue)))?;
    }
    version::print(&versions, args.json)
}
