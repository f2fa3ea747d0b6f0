//! `qwer-q queue update`.

use clap::Args;
use qwerq::QueueOptions;
use qwerq_proto::queue_update;

use crate::broker::BrokerArgs;
use crate::failure::Failure;
use crate::input::queue_arg::QueueArg;
use crate::input::queue_option::QueueChangeArgs;
use crate::output::say;

#[derive(Debug, Args)]
pub(super) struct UpdateArgs {
    #[command(flatten)]
    queue: QueueArg,
    #[command(flatten)]
    changes: QueueChangeArgs,
    #[command(flatten)]
    broker: BrokerArgs,
}

pub(super) async fn run(args: UpdateArgs) -> Result<(), Failure> {
    let changes = *args.changes.0.0;
    if changes == QueueOptions::default() {
        return Err(
            Failure::usage("there is no option, so nothing would change").next_step("`qwer-q queue update --help` lists the options")
        );
    }
    let is_aged = changes.max_age_ms.is_some_and(|age| age > 0);
    let client = args.broker.connect().await?;
    let queue = client.update_queue(&args.queue, changes.clone()).await?;
    super::warn_of_age(&queue, is_aged);
    say(format!("queue {} is updated", queue.name))?;
    queue_update::notes(&changes, &queue).into_iter().try_for_each(say)
}
