//! `qwer-q dlq peek`.

use clap::Args;

use super::choice::{ChoiceArgs, DeadLetters};
use super::sources::Sources;
use crate::broker::{BrokerArgs, RevealArg};
use crate::commands::router::RouterArgs;
use crate::failure::Failure;
use crate::output::Output;
use crate::output::message_json::MessageLines;

#[derive(Debug, Args)]
pub(super) struct PeekArgs {
    /// Print one JSON object per message; this is the default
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

pub(super) async fn run(mut args: PeekArgs) -> Result<(), Failure> {
    let client = args.broker.connect_with(args.reveal).await?;
    let mut sources = Sources::resolve(&client, &mut args.choice, &args.router).await?;
    let mut output = Output::until_closed();
    while let Some(choice) = sources.next_choice() {
        let mut contracts = MessageLines::default();
        let queue = choice.dead_letter_queue();
        let mut dead_letters = DeadLetters::new(&choice);
        while let Some(page) = dead_letters.next_page(&client).await? {
            sources.count(page.len() as u64);
            let mut lines = Vec::new();
            for dead_letter in &page {
                lines.push(contracts.peeked_line(&client, &queue, &dead_letter.message).await?);
            }
            dead_letters.print(&mut output, &lines)?;
        }
    }
    Ok(())
}
