//! `qwer-q schedule pause`, `resume`, `run` and `delete`.

use clap::Args;
use serde_json::json;

use super::{NameArgs, view};
use crate::failure::Failure;
use crate::input::confirmation::ConfirmationArgs;
use crate::output::Output;

#[derive(Debug, Args)]
#[command(mut_arg("yes", |flag| flag.help("Do not ask for confirmation")))]
pub(super) struct DeleteArgs {
    #[command(flatten)]
    confirmation: ConfirmationArgs,
    #[command(flatten)]
    schedule: NameArgs,
}

pub(super) async fn pause(args: &NameArgs) -> Result<(), Failure> {
    let info = args
        .broker
        .connect()
        .await?
        .pause_schedule(&args.queue, &args.name)
        .await
        .map_err(|error| args.failure(error))?;
    view::report(args.json, &info, "is paused")
}

pub(super) async fn resume(args: &NameArgs) -> Result<(), Failure> {
    let info = args
        .broker
        .connect()
        .await?
        .resume_schedule(&args.queue, &args.name)
        .await
        .map_err(|error| args.failure(error))?;
    view::report(args.json, &info, "is resumed")
}

pub(super) async fn run(args: &NameArgs) -> Result<(), Failure> {
    let info = args
        .broker
        .connect()
        .await?
        .run_schedule(&args.queue, &args.name)
        .await
        .map_err(|error| args.failure(error))?;
    view::report(
        args.json,
        &info,
        &format!(
            "has published its message at position {}",
            info.last_run.as_ref().map_or(0, |run| run.seq)
        ),
    )
}

pub(super) async fn delete(
    DeleteArgs { confirmation, schedule: args }: DeleteArgs,
) -> Result<(), Failure> {
    let queue = &args.queue;
    let name = &args.name;
    confirmation.ask_if_interactive(&format!("delete schedule {name} of {queue}"))?;
    args.broker
        .connect()
        .await?
        .delete_schedule(queue, name)
        .await
        .map_err(|error| args.failure(error))?;
    let mut output = Output::stdout();
    match args.json {
        true => output.json(&json!({ "name": name, "queue": queue, "deleted": true }))?,
        false => output.line(format!("schedule {name} of {queue} is deleted"))?,
    }
    output.flush()
}
