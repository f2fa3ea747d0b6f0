//! `qwer-q dlq redrive`.

use clap::Args;
use qwerq::{RedriveTo, Redriven};
use qwerq_json::{self as json, NestedError};
use qwerq_proto::rate;

use super::choice::ChoiceArgs;
use crate::broker::{self, BrokerArgs, valid_name};
use crate::failure::Failure;
use crate::output::search::SearchReport;
use crate::output::{Output, note, progress};

#[derive(Debug, Args)]
pub(super) struct RedriveArgs {
    /// Send them to this queue instead, for all of its groups
    #[arg(long, value_name = "QUEUE", conflicts_with = "all_groups", value_parser = valid_name)]
    to: Option<String>,
    /// Send them to all groups of their queue, as new messages
    #[arg(long)]
    all_groups: bool,
    /// Rate limit, such as 10/s or 500/m. The command runs until all are sent
    #[arg(long, value_name = "RATE", value_parser = |text: &str| rate::parse(text).map(|_| text.to_owned()))]
    rate: Option<String>,
    /// Print one JSON object: redriven, refused, refusal, unevaluated (with --where)
    #[arg(long)]
    json: bool,
    #[command(flatten)]
    choice: ChoiceArgs,
    #[command(flatten)]
    broker: BrokerArgs,
}

pub(super) async fn run(mut args: RedriveArgs) -> Result<(), Failure> {
    let to = match (&args.to, args.all_groups) {
        (Some(queue), _) => RedriveTo::Queue(queue.clone()),
        (None, true) => RedriveTo::AllGroups,
        (None, false) => RedriveTo::Group,
    };
    let client = args.broker.connect().await?;
    args.choice.resolve(&client).await;
    let queue = args.choice.queue();
    let report = SearchReport::on(progress::spinner("{spinner} redriving ({elapsed}){msg}"));
    let watcher = |step: &_| report.step(step);
    let selection = args.choice.select(&client, args.choice.filter()).watch(&watcher);
    let done = match &args.rate {
        Some(rate) => selection.redrive_at(&to, rate).await,
        None => selection.redrive(&to).await,
    };
    let done = done.map_err(|error| broker::failure(error, Some(queue)))?;
    let searched = report.end();
    if done.redriven + done.refused == 0 && !args.json {
        args.choice.note_source(&client, "redrive").await;
    }

    let mut output = Output::stdout();
    match args.json {
        true => {
            let refusal =
                done.refusal.as_ref().map(|refusal| NestedError::Text(refusal.to_string()));
            let redriven = done.redriven;
            let refused = done.refused;
            let outcome = json::Redriven {
                redriven,
                refused,
                refusal,
                warnings: done.warnings.clone(),
                next: None,
                wait_ms: None,
                searched,
            };
            output.json(&args.choice.json(&outcome, outcome.searched.as_ref()))?;
        }
        false => output.line(redriven_words(&done, queue, &to))?,
    }
    output.flush()?;
    for warning in &done.warnings {
        note(format!("warning: {warning}"));
    }
    refused(&done, queue)
}

fn redriven_words(done: &Redriven, queue: &str, to: &RedriveTo) -> String {
    let noun = if done.redriven == 1 { "dead letter" } else { "dead letters" };
    let place = match to {
        RedriveTo::Group => "the original group".to_owned(),
        RedriveTo::AllGroups => format!("all groups of {queue}"),
        RedriveTo::Queue(to) => format!("queue {to}"),
    };
    format!("redrove {} {noun} of {queue} to {place}", done.redriven)
}

/// Fails if any dead letters were refused, with the first refusal as context.
fn refused(done: &Redriven, queue: &str) -> Result<(), Failure> {
    if done.refused == 0 {
        return Ok(());
    }
    let noun = if done.refused == 1 { "dead letter stays" } else { "dead letters stay" };
    let failure =
        Failure::failed(format!("{} {noun}, because the broker refused the redrive", done.refused));
    let failure = match &done.refusal {
        Some(refusal) => failure.context(format!("the first: {refusal}")),
        None => failure,
    };
    Err(failure.next_step(format!(
        "`qwer-q dlq peek -q {queue}` shows them; purge them, or redrive them --to another queue"
    )))
}
