//! `qwer-q group update`.

use clap::Args;

use super::NameArgs;
use crate::broker::BrokerArgs;
use crate::commands::control::{self, Change};
use crate::failure::Failure;
use crate::input::own_options::OwnOptionArgs;

#[derive(Debug, Args)]
pub(super) struct UpdateArgs {
    #[command(flatten)]
    name: NameArgs,
    #[command(flatten)]
    options: OwnOptionArgs<false>,
    #[command(flatten)]
    broker: BrokerArgs,
}

pub(super) async fn run(args: UpdateArgs) -> Result<(), Failure> {
    let (queue, group) = args.name.names();
    control::run(&args.broker, queue, Some(group), None, Change::Update(Box::new(args.options.required()?))).await
}
