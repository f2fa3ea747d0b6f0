//! `qwer-q token list`.

use clap::Args;

use super::view;
use crate::broker::BrokerArgs;
use crate::failure::Failure;
use crate::output::{self, Output};

#[derive(Debug, Args)]
pub(super) struct ListArgs {
    /// Print one JSON object per line
    #[arg(long)]
    json: bool,
    #[command(flatten)]
    broker: BrokerArgs,
}

pub(super) async fn run(args: ListArgs) -> Result<(), Failure> {
    let list = args.broker.connect().await?.list_tokens().await?;
    let mut output = Output::stdout();
    if args.json {
        for token in &list.tokens {
            output.json(&qwerq_json::Token::from(token.clone()))?;
        }
    } else {
        view::table(&list.tokens).print(&mut output)?;
    }

    output.flush()?;
    if list.open {
        output::note(
            "note: the broker has no token, so every client has full access; `qwer-q token create \
             NAME --admin` changes that",
        );
    }
    Ok(())
}
