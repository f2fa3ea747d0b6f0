//! `qwer-q contract history`.

use clap::Args;
use qwerq::{Client, ErrorCode};
use qwerq_proto::wire::SchemaCounts;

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
    let counts = match args.broker.visible_queue(&client, &args.queue).await {
        Some(_) => stored_counts(&client, &args.queue).await?,
        None => None,
    };
    version::print(&versions, counts.as_ref(), args.json)
}

/// Counts a queue's messages by version. Returns `None` if the token may not look at the queue.
async fn stored_counts(client: &Client, queue: &str) -> Result<Option<SchemaCounts>, qwerq::Error> {
    match client.schema_counts(queue).await {
        Err(error) if error.code() == Some(ErrorCode::Forbidden) => Ok(None),
        counts => counts.map(Some),
    }
}
