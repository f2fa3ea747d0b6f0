//! `qwer-q lane update`.

use clap::Args;

use super::NameArgs;
use crate::broker::BrokerArgs;
use crate::commands::control::Change;
use crate::failure::Failure;
use crate::input::own_options::OwnOptionArgs;

#[derive(Debug, Args)]
pub(super) struct UpdateArgs {
    #[command(flatten)]
    name: NameArgs,
    #[command(flatten)]
    options: OwnOptionArgs<true>,
    #[command(flatten)]
    broker: BrokerArgs,
}

pub(super) async fn run(args: UpdateArgs) -> Result<(), Failure> {
    args.name.change(&args.broker, Change::Update(Box::new(args.options.required()?))).await
}
