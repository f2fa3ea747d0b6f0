//! `qwer-q queue pause` and `qwer-q queue resume`.

use clap::Args;

use crate::broker::BrokerArgs;
use crate::commands::control::{self, Change, ForArgs};
use crate::commands::router::{self, RouterArgs};
use crate::failure::Failure;
use crate::input::queue_arg::QueueArg;

#[derive(Debug, Args)]
pub(super) struct PauseArgs {
    #[command(flatten)]
    queue: QueueArg,
    #[command(flatten)]
    length: ForArgs,
    #[command(flatten)]
    router: RouterArgs,
    #[command(flatten)]
    broker: BrokerArgs,
}

#[derive(Debug, Args)]
pub(super) struct ResumeArgs {
    #[command(flatten)]
    queue: QueueArg,
    #[command(flatten)]
    router: RouterArgs,
    #[command(flatten)]
    broker: BrokerArgs,
}

pub(super) async fn pause(args: PauseArgs) -> Result<(), Failure> {
    run(&args.broker, &args.queue, &args.router, Change::Pause(args.length)).await
}

pub(super) async fn resume(args: ResumeArgs) -> Result<(), Failure> {
    run(&args.broker, &args.queue, &args.router, Change::Resume).await
}

async fn run(
    broker: &BrokerArgs,
    name: &str,
    args: &RouterArgs,
    change: Change,
) -> Result<(), Failure> {
    if !args.is_router {
        return control::run(broker, name, None, None, change).await;
    }
    let client = broker.connect().await?;
    let jobs = router::jobs(&client, name).await?;
    control::run_on_router(&client, name, &jobs, None, None, &change).await
}
