//! `qwer-q group list`.

use clap::Args;
use qwerq_json::Group;

use super::{queue_with_controls, view};
use crate::broker::BrokerArgs;
use crate::failure::Failure;
use crate::input::queue_arg::QueueArg;
use crate::output::Output;

#[derive(Debug, Args)]
pub(super) struct ListArgs {
    #[command(flatten)]
    queue: QueueArg,
    /// Print one JSON object per line
    #[arg(long)]
    json: bool,
    #[command(flatten)]
    broker: BrokerArgs,
}

pub(super) async fn run(args: ListArgs) -> Result<(), Failure> {
    let client = args.broker.connect().await?;
    let (queue, controls) = queue_with_controls(&client, &args.queue).await?;
    let mut output = Output::stdout();
    if args.json {
        for group in &Group::all(&queue, &controls) {
            output.json(group)?;
        }
    } else {
        view::table(&view::all(&queue, &controls)).print(&mut output)?;
    }
    output.flush()
}
