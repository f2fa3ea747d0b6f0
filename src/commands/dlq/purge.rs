//! `qwer-q dlq purge`.

use clap::Args;
use qwerq_json::Purged;

use super::choice::ChoiceArgs;
use crate::broker::{self, BrokerArgs, RevealArg};
use crate::failure::Failure;
use crate::input::confirmation::ConfirmationArgs;
use crate::output::search::SearchReport;
use crate::output::{Output, progress};

#[derive(Debug, Args)]
pub(super) struct PurgeArgs {
    #[command(flatten)]
    confirmation: ConfirmationArgs,
    /// Print one JSON object: purged, kept (if any remain in QUEUE.dlq), unevaluated (with --where)
    #[arg(long)]
    json: bool,
    #[command(flatten)]
    choice: ChoiceArgs,
    #[command(flatten)]
    reveal: RevealArg,
    #[command(flatten)]
    broker: BrokerArgs,
}

pub(super) async fn run(mut args: PurgeArgs) -> Result<(), Failure> {
    let queue = &args.choice.queue().to_owned();
    args.confirmation
        .ask(&format!("permanently remove {} of queue {queue}", args.choice.words()))?;
    let client = args.broker.connect_with(args.reveal).await?;
    args.choice.resolve(&client).await;
    let report = SearchReport::on(progress::spinner("{spinner} removing ({elapsed}){msg}"));
    let watcher = |step: &_| report.step(step);
    let selection = args.choice.select(&client, args.choice.filter()).watch(&watcher);
    let purged = selection.purge().await.map_err(|error| broker::failure(error, Some(queue)))?;
    let searched = report.end();
    if purged == 0 && !args.json {
        args.choice.note_source(&client, "purge").await;
    }

    let noun = |count: u64| if count == 1 { "dead letter" } else { "dead letters" };
    let kept = args.choice.kept_in_own_dlq(&client).await;
    let mut output = Output::stdout();
    match args.json {
        true => output.json(
            &args
                .choice
                .json(&Purged { purged, kept, searched: searched.clone() }, searched.as_ref()),
        )?,
        false => output.line(format!("removed {purged} {} of {queue}", noun(purged)))?,
    }

    if let Some(kept) = kept.filter(|_| !args.json) {
        let own = args.choice.dead_letter_queue();
        output.line(format!(
            "kept {kept} {} in {own}; to empty that queue too, run `qwer-q dlq purge {own}`",
            noun(kept)
        ))?;
    }
    output.flush()
}
