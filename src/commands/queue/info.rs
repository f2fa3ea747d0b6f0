//! `qwer-q queue info`.

use clap::Args;
use qwerq_json::Queue;

use super::view;
use crate::broker::BrokerArgs;
use crate::failure::Failure;
use crate::input::queue_arg::QueueArg;
use crate::output::Output;

#[derive(Debug, Args)]
pub(super) struct InfoArgs {
    #[command(flatten)]
    queue: QueueArg,
    /// Print one JSON object
    #[arg(long)]
    json: bool,
    #[command(flatten)]
    broker: BrokerArgs,
}

pub(super) async fn run(args: InfoArgs) -> Result<(), Failure> {
    let client = args.broker.connect().await?;
    let (queue, controls) =
        (client.queue_info(&args.queue).await?, client.controls(&args.queue).await?);
    let mut output = Output::stdout();
    if args.json {
        output.json(&Queue::new(queue, controls))?;
    } else {
        view::print(&queue, &controls, &mut output)?;
    }
    output.flush()
}
