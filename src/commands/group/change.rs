//! Code shared by `group delete` and `group seek`: `--dry-run`, message counts, and the
//! confirmation of a change that loses messages.

use clap::Args;
use qwerq::{GroupChange, GroupEffect};
use qwerq_text::quantity::counted;

use super::GroupOfQueueArgs;
use crate::broker::{self, BrokerArgs};
use crate::failure::Failure;
use crate::input::confirmation::ConfirmationArgs;
use crate::output::{note, say};

#[derive(Debug, Args)]
pub(super) struct ChangeArgs {
    /// Report how many messages would be affected, without changing anything
    #[arg(long)]
    dry_run: bool,
    #[command(flatten)]
    confirmation: ConfirmationArgs,
    #[command(flatten)]
    broker: BrokerArgs,
}

pub(super) async fn run(
    name: &GroupOfQueueArgs,
    change: GroupChange,
    args: ChangeArgs,
) -> Result<(), Failure> {
    let (queue, group) = name.names();
    let client = args.broker.connect().await?;
    let request = async |dry_run| {
        let done = client.request_group_change(queue, group, change, dry_run).await;
        done.map_err(|error| broker::failure(error, Some(queue)))
    };
    if !args.dry_run
        && let Some(effect) = GroupEffect::of(&request(true).await?)
        && let Some(loss) = loss(change, effect)
    {
        args.confirmation.ask(&format!("{loss} of group {group} of {queue}"))?;
    }

    let done = request(args.dry_run).await?;
    let outcome = match (change, args.dry_run) {
        (GroupChange::Delete, false) => "is deleted",
        (GroupChange::Delete, true) => "would be deleted",
        (_, false) => "continues from there",
        (_, true) => "would continue from there",
    };
    say(format!("group {group} of {queue} {outcome}"))?;
    if let Some(effect) = GroupEffect::of(&done) {
        say(counts(effect, args.dry_run))?;
    }
    for warning in &done.warnings {
        note(format!("warning: {warning}"));
    }
    Ok(())
}

/// Describes what a change loses for good. A seek that removes no message can be undone by another.
fn loss(change: GroupChange, effect: GroupEffect) -> Option<String> {
    let (verb, count) = match change {
        GroupChange::Delete => ("drop", effect.dropped.max(effect.removed)),
        _ => ("remove", effect.removed),
    };
    (count > 0).then(|| format!("{verb} {}", counted(count, "message", "messages")))
}

fn counts(effect: GroupEffect, dry_run: bool) -> String {
    let messages = |count| counted(count, "message", "messages");
    let [drops, removes, gets] = if dry_run {
        ["would drop", "would remove", "would get"]
    } else {
        ["drops", "removes", "gets"]
    };
    let mut text = format!("it {drops} {} that it has not settled", messages(effect.dropped));
    if effect.repeated > 0 {
        text.push_str(&format!(", and {gets} {} again", messages(effect.repeated)));
    }
    if effect.dropped > 0 || effect.removed > 0 {
        text.push_str(&format!("; the queue {removes} {}", messages(effect.removed)));
    }
    text
}
