//! `qwer-q queue create`.

use clap::Args;

use crate::broker::BrokerArgs;
use crate::commands::new_queue::NewQueue;
use crate::failure::Failure;
use crate::input::queue_arg::QueueArg;
use crate::input::queue_option::QueueOptionArgs;
use crate::output::say;

#[derive(Debug, Args)]
pub(super) struct CreateArgs {
    #[command(flatten)]
    queue: QueueArg,
    #[command(flatten)]
    options: QueueOptionArgs,
    #[command(flatten)]
    broker: BrokerArgs,
}

pub(super) async fn run(args: CreateArgs) -> Result<(), Failure> {
    let client = args.broker.connect().await?;
    let is_aged = args.options.0.max_age_ms.is_some_and(|age| age > 0);
    let new_queue = NewQueue::lookup_router(&client, &args.queue).await;
    let queue = client.create_queue(&args.queue, *args.options.0).await?;
    if let Some(new_queue) = new_queue {
        new_queue.warn_if_router();
    }
    super::warn_of_age(&queue, is_aged);
    let name = &queue.name;
    say(format!("queue {name} is ready"))?;
    match queue.options.as_ref().and_then(|options| options.lane_by.as_deref()) {
        Some(path) if path != "none" && queue.contract.is_none() => say(format!(
            "it takes messages when it has a contract with the field {path}: qwer-q contract \
             register -q {name} -p FILE -m TYPE"
        )),
        _ => Ok(()),
    }
}
