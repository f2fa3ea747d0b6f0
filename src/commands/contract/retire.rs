//! `qwer-q contract retire`.

use clap::Args;

use crate::broker::{self, BrokerArgs};
use crate::failure::Failure;
use crate::input::queue_arg::QueueArg;
use crate::output::say;

#[derive(Debug, Args)]
pub(super) struct RetireArgs {
    #[command(flatten)]
    queue: QueueArg,
    /// Version to retire
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u32).range(1..))]
    version: u32,
    #[command(flatten)]
    broker: BrokerArgs,
}

pub(super) async fn run(args: RetireArgs) -> Result<(), Failure> {
    let client = args.broker.connect().await?;
    let retired = client
        .retire_schema(&args.queue, args.version)
        .await
        .map_err(|error| broker::failure(error, Some(&args.queue)))?;
    say(format!(
        "{}: version {} is retired; its publishers are refused",
        retired.version.queue, retired.version.version
    ))
}
