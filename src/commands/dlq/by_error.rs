//! `qwer-q dlq list --by-error`: a line for each kind of error, and the command that redrives its
//! dead letters.

use qwerq::{Client, DeadLetterKind};
use qwerq_core::dispatch::Reason;
use qwerq_json::LetterKind;
use qwerq_proto::error_kind::Tally;

use super::choice::ChoiceArgs;
use super::sources::Sources;
use crate::broker::{self, BrokerArgs};
use crate::failure::Failure;
use crate::input::time;
use crate::output::search::SearchReport;
use crate::output::{self, Output, progress, with_field};

/// Maximum number of error kinds in the text output.
const SHOWN_MAX: usize = 20;

pub(super) async fn run(
    client: &Client,
    choice: &ChoiceArgs,
    mut sources: Sources,
    broker_args: &BrokerArgs,
    json: bool,
) -> Result<(), Failure> {
    let (kinds, others) = count(client, &mut sources).await?;
    if kinds.is_empty() && !json && !sources.is_router {
        choice.note_source(client, "list").await;
    }

    let mut output = Output::stdout();
    let (shown, rest) = kinds.split_at(if json { kinds.len() } else { kinds.len().min(SHOWN_MAX) });
    let flag = if sources.is_router { " --router" } else { "" };
    for kind in shown {
        let arguments = choice.arguments_for(kind);
        let command = broker_args.for_same_broker(&format!("qwer-q dlq redrive {arguments}{flag}"));
        if json {
            output.json(&with_field(&LetterKind::from(kind.clone()), "command", command))?;
        } else {
            output.line(sentence(kind))?;
            if kind.reason == Reason::Incompatible.word() {
                output
                    .line("  Convert these, or roll the consumer back before you redrive them:")?;
            }
            output.line(format!("    {command}"))?;
        }
    }

    let more = others + rest.iter().map(|kind| kind.count).sum::<u64>();
    match (json, more) {
        (true, 0) => {}
        (true, _) => output::note(format!(
            "{more} more dead letters have rarer errors; narrow the selection to see them"
        )),
        (false, _) if kinds.is_empty() => output.line("no dead letters")?,
        (false, 0) if sources.is_router => {
            output.line("`dlq list` and `peek` take the same flags.")?
        }
        (false, 0) => output.line("`dlq list`, `peek` and `purge` take the same flags.")?,
        (false, _) => {
            output.line(format!("{more} more have rarer errors; --json lists more kinds."))?
        }
    }
    output.flush()
}

/// Returns the kinds of errors in all sources, and the number of dead letters with rarer ones.
async fn count(
    client: &Client,
    sources: &mut Sources,
) -> Result<(Vec<DeadLetterKind>, u64), Failure> {
    let report = SearchReport::on(progress::spinner("{spinner} counting ({elapsed}){msg}"));
    let watcher = |step: &_| report.step(step);
    let mut tally = Tally::default();
    let mut others = 0;
    while let Some(choice) = sources.next_choice() {
        let counted = choice.select(client, choice.filter()).watch(&watcher).by_error().await;
        let counted = counted.map_err(|error| broker::failure(error, Some(choice.queue())))?;
        others += counted.others;
        sources.count(counted.others);
        for kind in counted.kinds {
            sources.count(kind.count);
            tally.add(kind);
        }
    }

    let (kinds, dropped) = tally.finish();
    Ok((kinds, others + dropped))
}

/// Formats a kind of error, such as `212 x partner answered 502, 15:59 to 17:54 UTC`.
fn sentence(kind: &DeadLetterKind) -> String {
    let error = if kind.error.is_empty() { "(no error)" } else { &kind.error };
    let first = time::to_the_minute(kind.first_ms);
    let last = time::to_the_minute(kind.last_ms);
    format!("{} x {error}, {first} to {last} UTC", kind.count)
}
