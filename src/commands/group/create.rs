//! `qwer-q group create`.

use clap::Args;
use qwerq::{Client, Reveal, StartAt};
use qwerq_proto::wire;

use super::GroupOfQueueArgs;
use crate::broker::BrokerArgs;
use crate::commands::harm;
use crate::failure::Failure;
use crate::input::confirmation::ConfirmationArgs;
use crate::input::own_options::OwnOptionArgs;
use crate::input::{filter, start_at};
use crate::output::{note, say};

#[derive(Debug, Args)]
pub(super) struct CreateArgs {
    #[command(flatten)]
    name: GroupOfQueueArgs,
    /// Start position of the group
    #[arg(long, value_name = start_at::FORMS, value_parser = start_at::parse, default_value = "beginning")]
    from: StartAt,
    /// Deliver only messages whose payload matches this CEL expression; the group skips all others
    #[arg(long = "where", value_name = "EXPRESSION", value_parser = filter::parse)]
    filter: Option<String>,
    #[command(flatten)]
    options: OwnOptionArgs<false>,
    #[command(flatten)]
    confirmation: ConfirmationArgs,
    #[command(flatten)]
    broker: BrokerArgs,
}

pub(super) async fn run(args: CreateArgs) -> Result<(), Failure> {
    let (queue, group) = args.name.names();
    // A filter on a masked field needs the real values for its counts.
    let client = args.broker.connect_with(Reveal::IfPermitted).await?;
    let changes = wire::OptionChanges { filter: args.filter.clone(), ..*args.options.0.clone() };
    let change = harm::of_group(queue, group, changes, Some(args.from.into()));

    let send = async |client: &Client| match (&args.filter, args.options.0.set.clone()) {
        (None, None) => client.create_group(queue, group, args.from).await.map(|()| Vec::new()),
        (None, Some(options)) => {
            client.create_group_with(queue, group, args.from, options).await.map(|()| Vec::new())
        }
        (Some(filter), options) => client
            .create_group_where(queue, group, filter, args.from, options.unwrap_or_default())
            .await
            .map(|reply| reply.notes),
    };
    let (notes, harms) = harm::confirmed(&client, args.confirmation, change, send).await?;
    say(format!("group {group} of {queue} is ready"))?;
    harms.iter().chain(&notes).for_each(note);
    Ok(())
}
