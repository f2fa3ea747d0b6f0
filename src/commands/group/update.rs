//! `qwer-q group update`.

use clap::Args;
use qwerq_proto::controls::named;

use super::GroupOfQueueArgs;
use crate::broker::BrokerArgs;
use crate::commands::control::{self, Change};
use crate::commands::preview;
use crate::failure::Failure;
use crate::input::filter;
use crate::input::own_options::OwnOptionArgs;

#[derive(Debug, Args)]
pub(super) struct UpdateArgs {
    #[command(flatten)]
    name: GroupOfQueueArgs,
    /// Deliver only messages whose payload matches this CEL expression. Also applies to the
    /// existing backlog; `none` removes the filter
    #[arg(long = "where", value_name = "EXPRESSION|none", value_parser = filter::parse_change)]
    filter: Option<String>,
    #[command(flatten)]
    options: OwnOptionArgs<false>,
    /// Report how many messages groups would lose, without changing anything
    #[arg(long)]
    dry_run: bool,
    #[command(flatten)]
    broker: BrokerArgs,
}

pub(super) async fn run(mut args: UpdateArgs) -> Result<(), Failure> {
    args.options.0.filter = args.filter;
    let (queue, group) = args.name.names();
    let changes = args.options.required()?;
    if args.dry_run {
        let change = preview::of_group(queue, group, changes, None);
        return preview::dry_run(&args.broker.connect().await?, &named(queue, group, None), change)
            .await;
    }
    control::run(&args.broker, queue, Some(group), None, Change::Update(Box::new(changes))).await
}
