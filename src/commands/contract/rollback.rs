//! `qwer-q contract rollback`.

use clap::Args;

use super::protected::{self, ProtectedArgs};
use super::{finding, value_rules};
use crate::broker::{self, BrokerArgs};
use crate::failure::Failure;
use crate::input::queue_arg::QueueArg;
use crate::output::Output;

#[derive(Debug, Args)]
pub(super) struct RollbackArgs {
    #[command(flatten)]
    queue: QueueArg,
    /// Version to activate
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u32).range(1..))]
    version: u32,
    /// Roll back even if this breaks the compatibility rule, or harms known clients, stored messages
    /// or schedules
    #[arg(long)]
    force: bool,
    #[command(flatten)]
    protected: ProtectedArgs,
    #[command(flatten)]
    broker: BrokerArgs,
}

pub(super) async fn run(args: RollbackArgs) -> Result<(), Failure> {
    let client = args.broker.connect().await?;
    let active = args
        .protected
        .activate(&client, &args.queue, args.version, args.force)
        .await
        .map_err(|error| broker::failure(error, Some(&args.queue)))?;
    let mut output = Output::stdout();
    output
        .line(format!("{}: version {} is active", active.version.queue, active.version.version))?;
    finding::print_verdict(&active, &mut output)?;
    protected::print(&active, &mut output)?;
    value_rules::print(&active, &mut output)?;
    output.flush()
}
