//! `qwer-q dlq list --by-error`: a line for each kind of error, and the command that redrives its
//! dead letters.

use qwerq::{Client, DeadLetterKind, DeadLetterKinds};
use qwerq_json::LetterKind;

use super::choice::ChoiceArgs;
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
    broker_args: &BrokerArgs,
    json: bool,
) -> Result<(), Failure> {
    let report = SearchReport::on(progress::spinner("{spinner} counting ({elapsed}){msg}"));
    let watcher = |step: &_| report.step(step);
    let counted = choice.select(client, choice.filter()).watch(&watcher).by_error().await;
    let DeadLetterKinds { kinds, others, .. } =
        counted.map_err(|error| broker::failure(error, Some(choice.queue())))?;
    report.end();
    if kinds.is_empty() && !json {
        choice.note_source(client, "list").await;
    }

    let mut output = Output::stdout();
    let (shown, rest) = kinds.split_at(if json { kinds.len() } else { kinds.len().min(SHOWN_MAX) });
    for kind in shown {
        let command = broker_args
            .for_same_broker(&format!("qwer-q dlq redrive {}", choice.arguments_for(kind)));
        if json {
            output.json(&with_field(&LetterKind::from(kind.clone()), "command", command))?;
        } else {
            output.line(sentence(kind))?;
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
        (false, 0) => output.line("`dlq list`, `peek` and `purge` take the same flags.")?,
        (false, _) => {
            output.line(format!("{more} more have rarer errors; --json lists more kinds."))?
        }
    }
    output.flush()
}

/// Formats a kind of error, such as `212 x partner answered 502, 15:59 to 17:54 UTC`.
fn sentence(kind: &DeadLetterKind) -> String {
    let error = if kind.error.is_empty() { "(no error)" } else { &kind.error };
    let first = time::to_the_minute(kind.first_ms);
    let last = time::to_the_minute(kind.last_ms);
    format!("{} x {error}, {first} to {last} UTC", kind.count)
}
