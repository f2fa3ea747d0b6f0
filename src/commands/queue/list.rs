//! `qwer-q queue list`.

use clap::Args;
use qwerq_json::Queue;

use super::view;
use crate::broker::BrokerArgs;
use crate::failure::Failure;
use crate::output::Output;

#[derive(Debug, Args)]
pub(super) struct ListArgs {
    /// Print one JSON object per line
    #[arg(long)]
    json: bool,
    #[command(flatten)]
    broker: BrokerArgs,
}

pub(super) async fn run(args: ListArgs) -> Result<(), Failure> {
    let queues = args.broker.connect().await?.list_queues_with_controls().await?;
    let mut output = Output::stdout();
    if args.json {
        for (queue, controls) in queues {
            output.json(&Queue::new(queue, controls))?;
        }
    } else {
        view::table(&queues).print(&mut output)?;
    }
    output.flush()
}
