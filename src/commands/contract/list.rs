//! `qwer-q contract list`.

use clap::Args;

use super::version;
use crate::broker::BrokerArgs;
use crate::failure::Failure;
use crate::input::queue_arg::OptionalQueueArg;

#[derive(Debug, Args)]
pub(super) struct ListArgs {
    #[command(flatten)]
    queue: OptionalQueueArg,
    /// Print one JSON object per line
    #[arg(long)]
    json: bool,
    #[command(flatten)]
    broker: BrokerArgs,
}

pub(super) async fn run(args: ListArgs) -> Result<(), Failure> {
    let client = args.broker.connect().await?;
    let versions = match &args.queue.0 {
        Some(queue) => client.schema_versions(queue).await?,
        None => client.list_schemas().await?,
    };
    version::print(&versions, None, args.json)
}
