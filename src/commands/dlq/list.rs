//! `qwer-q dlq list`.

use clap::Args;

use super::by_error;
use super::choice::{ChoiceArgs, DeadLetters};
use super::dead_letter::{self, DeadLetter};
use super::sources::Sources;
use crate::broker::{BrokerArgs, RevealArg};
use crate::commands::router::RouterArgs;
use crate::failure::Failure;
use crate::output::Output;

#[derive(Debug, Args)]
pub(super) struct ListArgs {
    /// Count dead letters by error, ignoring numbers and ids, and print a redrive command for each
    /// kind
    #[arg(long)]
    by_error: bool,
    /// Print one JSON object per line
    #[arg(long)]
    json: bool,
    #[command(flatten)]
    router: RouterArgs,
    #[command(flatten)]
    choice: ChoiceArgs,
    #[command(flatten)]
    reveal: RevealArg,
    #[command(flatten)]
    broker: BrokerArgs,
}

pub(super) async fn run(mut args: ListArgs) -> Result<(), Failure> {
    let client = args.broker.connect_with(args.reveal).await?;
    let mut sources = Sources::resolve(&client, &mut args.choice, &args.router).await?;
    if args.by_error {
        return by_error::run(&client, &args.choice, sources, &args.broker, args.json).await;
    }

    let mut output = Output::until_closed();
    let mut rows = Vec::new();
    while let Some(choice) = sources.next_choice() {
        let mut dead_letters = DeadLetters::new(&choice);
        while let Some(page) = dead_letters.next_page(&client).await? {
            sources.count(page.len() as u64);
            let letters = page.iter().map(DeadLetter::letter);
            if args.json {
                let lines: Vec<_> =
                    letters.map(|letter| dead_letter::json(&letter).to_string()).collect();
                dead_letters.print(&mut output, &lines)?;
            } else {
                let queue = sources.is_router.then(|| choice.queue());
                rows.extend(letters.map(|letter| dead_letter::row(letter, queue)));
            }
        }
    }

    if !args.json {
        if rows.is_empty() && !sources.is_router {
            args.choice.note_source(&client, "list").await;
        }
        dead_letter::table(rows).print(&mut output)?;
    }
    output.flush()
}
