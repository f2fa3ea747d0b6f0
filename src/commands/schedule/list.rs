//! `qwer-q schedule list`.

use clap::Args;
use qwerq_json::Schedule;

use super::view;
use crate::broker::{self, BrokerArgs};
use crate::failure::Failure;
use crate::input::queue_arg::OptionalQueueArg;
use crate::output::Output;

#[derive(Debug, Args)]
pub(super) struct ListArgs {
    #[command(flatten)]
    queue: OptionalQueueArg,
    /// Print one JSON object per line
    #[arg(long)]
    json: bool,
    #[command(flatten)]
    broker: BrokerArgs,
}

pub(super) async fn run(args: ListArgs) -> Result<(), Failure> {
    let queue = args.queue.0.as_deref();
    let schedules = args
        .broker
        .connect()
        .await?
        .list_schedules(queue)
        .await
        .map_err(|error| broker::failure(error, queue))?;
    let mut output = Output::stdout();
    match args.json {
        true => {
            for schedule in schedules {
                output.json(&Schedule::new(schedule, None))?;
            }
        }
        false => view::table(&schedules).print(&mut output)?,
    }
    output.flush()
}
