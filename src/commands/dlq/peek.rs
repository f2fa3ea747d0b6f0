//! `qwer-q dlq peek`.

use clap::Args;

use super::choice::{ChoiceArgs, DeadLetters};
use crate::broker::BrokerArgs;
use crate::failure::Failure;
use crate::output::Output;
use crate::output::message_json::MessageLines;

#[derive(Debug, Args)]
pub(super) struct PeekArgs {
    /// Print one JSON object per message; this is the default
    #[arg(long)]
    json: bool,
    #[command(flatten)]
    choice: ChoiceArgs,
    #[command(flatten)]
    broker: BrokerArgs,
}

pub(super) async fn run(mut args: PeekArgs) -> Result<(), Failure> {
    let client = args.broker.connect().await?;
    args.choice.resolve(&client).await;
    let mut output = Output::until_closed();
    let mut contracts = MessageLines::default();
    let queue = args.choice.dead_letter_queue();
    let mut dead_letters = DeadLetters::new(&args.choice);
    while let Some(page) = dead_letters.next_page(&client).await? {
        let mut lines = Vec::new();
        for dead_letter in &page {
            lines.push(contracts.peeked_line(&client, &queue, &dead_letter.message).await?);
        }
        dead_letters.print(&mut output, &lines)?;
    }
    Ok(())
}
