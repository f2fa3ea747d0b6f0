//! `qwer-q group info`.

use clap::Args;
use qwerq_json::Group;

use super::{GroupOfQueueArgs, queue_with_controls, view};
use crate::broker::{BrokerArgs, suggestion};
use crate::failure::Failure;
use crate::output::Output;

#[derive(Debug, Args)]
pub(super) struct InfoArgs {
    #[command(flatten)]
    name: GroupOfQueueArgs,
    /// Print one JSON object
    #[arg(long)]
    json: bool,
    #[command(flatten)]
    broker: BrokerArgs,
}

pub(super) async fn run(args: InfoArgs) -> Result<(), Failure> {
    let (queue, name) = args.name.names();
    let client = args.broker.connect().await?;
    let (info, controls) = queue_with_controls(&client, queue).await?;
    let Some(at) = info.groups.iter().position(|group| group.name == name) else {
        return Err(suggestion::no_group(queue, name, &info.groups));
    };
    let mut output = Output::stdout();
    match args.json {
        true => output.json(&Group::all(&info, &controls)[at])?,
        false => view::print(&view::all(&info, &controls)[at], &mut output)?,
    }
    output.flush()
}
