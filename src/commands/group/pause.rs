//! `qwer-q group pause` and `qwer-q group resume`.

use clap::Args;

use super::GroupOfQueueArgs;
use crate::broker::BrokerArgs;
use crate::commands::control::{self, Change, ForArgs};
use crate::failure::Failure;

#[derive(Debug, Args)]
pub(super) struct PauseArgs {
    #[command(flatten)]
    name: GroupOfQueueArgs,
    #[command(flatten)]
    length: ForArgs,
    #[command(flatten)]
    broker: BrokerArgs,
}

#[derive(Debug, Args)]
pub(super) struct ResumeArgs {
    #[command(flatten)]
    name: GroupOfQueueArgs,
    #[command(flatten)]
    broker: BrokerArgs,
}

pub(super) async fn pause(args: PauseArgs) -> Result<(), Failure> {
    let (queue, group) = args.name.names();
    control::run(&args.broker, queue, Some(group), None, Change::Pause(args.length)).await
}

pub(super) async fn resume(args: ResumeArgs) -> Result<(), Failure> {
    let (queue, group) = args.name.names();
    control::run(&args.broker, queue, Some(group), None, Change::Resume).await
}
