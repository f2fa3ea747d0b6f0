//! `qwer-q group update`.

use clap::Args;
use qwerq::{Client, Reveal, Target};

use super::GroupOfQueueArgs;
use crate::broker::{BrokerArgs, RevealArg};
use crate::commands::harm;
use crate::failure::Failure;
use crate::input::confirmation::ConfirmationArgs;
use crate::input::filter;
use crate::input::own_options::OwnOptionArgs;
use crate::output::say;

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
    /// Report the harms, and how many messages groups would lose, without changing anything
    #[arg(long)]
    dry_run: bool,
    #[command(flatten)]
    confirmation: ConfirmationArgs,
    #[command(flatten)]
    reveal: RevealArg,
    #[command(flatten)]
    broker: BrokerArgs,
}

pub(super) async fn run(mut args: UpdateArgs) -> Result<(), Failure> {
    args.options.0.filter = args.filter;
    let (queue, group) = args.name.names();
    let changes = args.options.required()?;
    // An accepted change reports its counts, also for a filter on a masked field.
    let reveal = if args.dry_run { args.reveal.into() } else { Reveal::IfPermitted };
    let client = args.broker.connect_with(reveal).await?;
    let target = Target::queue(queue).group(group);
    let change = harm::of_group(queue, group, changes.clone(), None);
    if args.dry_run {
        return harm::dry_run(&client, &target.to_string(), change).await;
    }

    let send = async |client: &Client| client.update_own_options(&target, changes.clone()).await;
    let (reply, harms) = harm::confirmed(&client, args.confirmation, change, send).await?;
    say(format!("{target} is updated"))?;
    harms.iter().chain(&reply.notes).try_for_each(say)
}
