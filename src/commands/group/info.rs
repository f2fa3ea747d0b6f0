//! `qwer-q group info`.

use clap::Args;

use super::{NameArgs, groups, view};
use crate::broker::{BrokerArgs, suggestion};
use crate::failure::Failure;
use crate::output::Output;

#[derive(Debug, Args)]
pub(super) struct InfoArgs {
    #[command(flatten)]
    name: NameArgs,
    /// Print one JSON object
    #[arg(long)]
    json: bool,
    #[command(flatten)]
    broker: BrokerArgs,
}

pub(super) async fn run(args: InfoArgs) -> Result<(), Failure> {
    let (queue, name) = args.name.names();
    let client = args.broker.connect().await?;
    let groups = groups(&client, queue).await?;
    let Some(group) = groups.iter().find(|group| group.info.name == name) else {
        let failure = Failure::failed(format!("group-not-found: the queue {queue} has no consumer group {name}"))
            .next_step(format!("`qwer-q group list -q {queue}` shows those that it has"));
        return Err(suggestion::of_group(failure, name, &groups.into_iter().map(|group| group.info).collect::<Vec<_>>()));
    };
    let mut output = Output::stdout();
    match args.json {
        true => output.json(&view::json(group))?,
        false => view::print(group, &mut output)?,
    }
    output.flush()
}
