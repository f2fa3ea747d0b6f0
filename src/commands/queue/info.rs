//! `qwer-q queue info`.

use clap::Args;
use qwerq_json::Queue;

use super::{router_info, view};
use crate::broker::BrokerArgs;
use crate::commands::router::{self, RouterArgs};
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
    router: RouterArgs,
    #[command(flatten)]
    broker: BrokerArgs,
}

pub(super) async fn run(args: InfoArgs) -> Result<(), Failure> {
    let client = args.broker.connect().await?;
    if args.router.is_router {
        let jobs = router::jobs(&client, &args.queue).await?;
        return router_info::print(&client, &args.queue, &jobs, args.json).await;
    }

    let queue = match client.queue_info(&args.queue).await {
        Ok(queue) => queue,
        Err(error) => {
            let jobs = router::instead_of_queue(&client, &args.queue, &error).await.ok_or(error)?;
            return router_info::print(&client, &args.queue, &jobs, args.json).await;
        }
    };
    router::warn_if_hidden(&client, &args.queue).await;

    let controls = client.controls(&args.queue).await?;
    let mut output = Output::stdout();
    if args.json {
        output.json(&Queue::new(queue, controls))?;
    } else {
        view::print(&queue, &controls, &mut output)?;
    }
    output.flush()
}
