//! Code shared by `group delete` and `group seek`: `--dry-run` and message counts. Neither prompts,
//! because scripts use them.

use clap::Args;
use qwerq::{GroupChange, GroupEffect};

use super::GroupOfQueueArgs;
use crate::broker::{self, BrokerArgs};
use crate::failure::Failure;
use crate::output::{note, say};

#[derive(Debug, Args)]
pub(super) struct ChangeArgs {
    /// Report how many messages would be affected, without changing anything
    #[arg(long)]
    dry_run: bool,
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
    let done = client.request_group_change(queue, group, change, args.dry_run).await;
    let done = done.map_err(|error| broker::failure(error, Some(queue)))?;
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

fn counts(effect: GroupEffect, dry_run: bool) -> String {
    let messages =
        |count: u64| if count == 1 { "1 message".to_owned() } else { format!("{count} messages") };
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
