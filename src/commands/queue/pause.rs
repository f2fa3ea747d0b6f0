//! `qwer-q queue pause` and `qwer-q queue resume`.

use clap::Args;

use crate::broker::BrokerArgs;
use crate::commands::control::{self, Change, ForArgs};
use crate::failure::Failure;
use crate::input::queue_arg::QueueArg;

#[derive(Debug, Args)]
pub(super) struct PauseArgs {
    #[command(flatten)]
    queue: QueueArg,
    #[command(flatten)]
    length: ForArgs,
    #[command(flatten)]
    broker: BrokerArgs,
}

#[derive(Debug, Args)]
pub(super) struct ResumeArgs {
    #[command(flatten)]
    queue: QueueArg,
    #[command(flatten)]
    broker: BrokerArgs,
}

pub(super) async fn pause(args: PauseArgs) -> Result<(), Failure> {
    control::run(&args.broker, &args.queue, None, None, Change::Pause(args.length)).await
}

pub(super) async fn resume(args: ResumeArgs) -> Result<(), Failure> {
    control::run(&args.broker, &args.queue, None, None, Change::Resume).await
}
