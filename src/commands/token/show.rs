//! `qwer-q token show`.

use clap::Args;

use super::{named, view};
use crate::broker::BrokerArgs;
use crate::failure::Failure;
use crate::output::Output;

#[derive(Debug, Args)]
pub(super) struct ShowArgs {
    /// Name of the token
    name: String,
    /// Print one JSON object
    #[arg(long)]
    json: bool,
    #[command(flatten)]
    broker: BrokerArgs,
}

pub(super) async fn run(args: ShowArgs) -> Result<(), Failure> {
    let token = named(&args.broker.connect().await?, &args.name).await?;
    let mut output = Output::stdout();
    match args.json {
        true => output.json(&qwerq_json::Token::from(token.clone()))?,
        false => view::facts(&token).print(&mut output)?,
    }
    output.flush()
}
