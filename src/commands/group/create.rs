//! `qwer-q group create`.

use clap::Args;
use qwerq::StartAt;

use super::NameArgs;
use crate::broker::BrokerArgs;
use crate::commands::control;
use crate::failure::Failure;
use crate::input::own_options::OwnOptionArgs;
use crate::input::start_at;
use crate::output::say;

#[derive(Debug, Args)]
pub(super) struct CreateArgs {
    #[command(flatten)]
    name: NameArgs,
    /// Where it begins
    #[arg(long, value_name = start_at::FORMS, value_parser = start_at::parse, default_value = "beginning")]
    from: StartAt,
    #[command(flatten)]
    options: OwnOptionArgs<false>,
    #[command(flatten)]
    broker: BrokerArgs,
}

pub(super) async fn run(args: CreateArgs) -> Result<(), Failure> {
    let (queue, group) = args.name.names();
    let client = args.broker.connect().await?;
    // Brokers of every version create a group without options.
    let created = match args.options.0.set {
        None => client.create_group(queue, group, args.from).await,
        Some(options) => client.create_group_with(queue, group, args.from, options).await,
    };
    if let Err(error) = created {
        return Err(control::failure(&client, error, queue, None).await);
    }
    say(format!("group {group} of {queue} is ready"))
}
