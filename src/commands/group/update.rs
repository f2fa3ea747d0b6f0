//! `qwer-q group update`.

use clap::Args;
use qwerq::{Client, Reveal};
use qwerq_proto::controls::named;
use qwerq_proto::wire;
use qwerq_text::quantity::counted;

use super::GroupOfQueueArgs;
use crate::broker::{BrokerArgs, RevealArg};
use crate::commands::control::{self, Change};
use crate::commands::preview;
use crate::failure::Failure;
use crate::input::confirmation::ConfirmationArgs;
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
    // The confirmation needs the number of lost messages, also for a filter on a masked field.
    let reveal = if args.dry_run { args.reveal.into() } else { Reveal::IfPermitted };
    let client = args.broker.connect_with(reveal).await?;
    let change = preview::of_group(queue, group, changes.clone(), None);
    if args.dry_run {
        return preview::dry_run(&client, &named(queue, group, None), change).await;
    }

    let mut effect = wire::ChangeEffect::default();
    if !changes.filter().is_empty() {
        effect = match client.preview_change(change).await {
            Ok(effect) => effect,
            Err(error) => return Err(control::failure(&client, error, queue, Some(group)).await),
        };
    }
    let lost = lost_messages(&client, queue, &effect).await?;
    if lost > 0 {
        let messages = counted(lost, "waiting message", "waiting messages");
        args.confirmation.ask(&format!("drop {messages} of group {group} of {queue}"))?;
    }

    let change = Change::Update(Box::new(changes));
    control::run_with(&client, queue, Some(group), None, change, &preview::sentences(&effect)).await
}

/// Counts the messages that a new filter takes from the group for good. Unmatched messages become
/// dead letters, and a stream keeps its messages for a seek.
async fn lost_messages(
    client: &Client,
    queue: &str,
    effect: &wire::ChangeEffect,
) -> Result<u64, Failure> {
    let filtered: u64 = effect.losses.iter().map(|loss| loss.filtered).sum();
    let lost = filtered.saturating_sub(effect.unmatched);
    if lost == 0 {
        return Ok(0);
    }
    let options = client.queue_info(queue).await?.options.unwrap_or_default();
    Ok(if options.mode() == "stream" { 0 } else { lost })
}
