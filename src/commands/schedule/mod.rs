//! `qwer-q schedule`: manages messages that the broker publishes at set times.
//!
//! `set.rs` has `create` and `update`, `control.rs` has the subcommands that take only a schedule's
//! name, and `view.rs` prints schedules. The broker validates cron expressions and time zones, and
//! computes the run times.

mod control;
mod info;
mod list;
mod set;
mod view;

use clap::{ArgGroup, Args, Subcommand};

use crate::broker::{self, BrokerArgs, valid_name};
use crate::failure::Failure;

/// Text that `--help` prints after the flags.
pub(super) const EXAMPLES: &str = "\
Examples:
  qwer-q schedule create nightly -q reports --cron '0 3 * * *' --body '{}'
  qwer-q schedule list
  qwer-q schedule info nightly -q reports";

const CREATE_EXAMPLES: &str = "\
Examples:
  qwer-q schedule create night -q jobs --cron '0 3 * * *' --body '{\"all\": true}'
  qwer-q schedule create day -q jobs --cron @daily --tz Asia/Tokyo --body '{}'
  qwer-q schedule create poll -q feeds --every 30s --body '{}'
  qwer-q schedule create bill -q jobs --cron @monthly --missed all --body '{}'";

const UPDATE_EXAMPLES: &str = "\
Examples:
  qwer-q schedule update nightly -q reports --cron '0 4 * * MON-FRI'
  qwer-q schedule update poll -q feeds --body '{\"full\": true}'
  qwer-q schedule update --all";

#[derive(Debug, Args)]
pub(crate) struct ScheduleArgs {
    #[command(subcommand)]
    command: ScheduleCommand,
}

#[derive(Debug, Subcommand)]
enum ScheduleCommand {
    /// Create a schedule. Creating the same one again changes nothing
    #[command(after_help = CREATE_EXAMPLES)]
    #[command(group(ArgGroup::new("needs_times").args(["cron", "every"]).required(true)))]
    #[command(group(ArgGroup::new("needs_message").args(["body", "hex", "raw"]).required(true)))]
    Create(Box<set::CreateArgs>),
    /// Change a schedule; omitted options keep their values. The schedule restarts if its timing
    /// changes or the broker's clock was set back
    #[command(after_help = UPDATE_EXAMPLES)]
    Update(Box<set::UpdateArgs>),
    /// List the schedules of a queue, or of all queues
    #[command(
        after_help = "Examples:\n  qwer-q schedule list\n  qwer-q schedule list reports --json | \
            jq -r .name"
    )]
    List(list::ListArgs),
    /// Show a schedule's upcoming runs, last run and missed runs
    #[command(
        after_help = "Examples:\n  qwer-q schedule info nightly -q reports\n  qwer-q schedule \
            info nightly -q reports --json | jq .next"
    )]
    Info(info::InfoArgs),
    /// Pause a schedule. Runs are skipped until it is resumed
    #[command(after_help = "Examples:\n  qwer-q schedule pause nightly -q reports")]
    Pause(NameArgs),
    /// Resume a paused schedule from its next run
    #[command(after_help = "Examples:\n  qwer-q schedule resume nightly -q reports")]
    Resume(NameArgs),
    /// Publish a schedule's message once, now. Scheduled runs are not affected
    #[command(after_help = "Examples:\n  qwer-q schedule run nightly -q reports")]
    Run(NameArgs),
    /// Delete a schedule. Messages it has already published are kept
    #[command(after_help = "Examples:\n  qwer-q schedule delete nightly -q reports")]
    Delete(control::DeleteArgs),
}

pub(crate) fn run(args: ScheduleArgs) -> Result<(), Failure> {
    broker::block_on(async {
        match args.command {
            ScheduleCommand::Create(args) => set::create(*args).await,
            ScheduleCommand::Update(args) => set::update(*args).await,
            ScheduleCommand::List(args) => list::run(args).await,
            ScheduleCommand::Info(args) => info::run(&args).await,
            ScheduleCommand::Pause(args) => control::pause(&args).await,
            ScheduleCommand::Resume(args) => control::resume(&args).await,
            ScheduleCommand::Run(args) => control::run(&args).await,
            ScheduleCommand::Delete(args) => control::delete(args).await,
        }
    })
}

/// The flags of every command that is about one schedule.
#[derive(Debug, Args)]
struct NameArgs {
    /// Name of the schedule
    #[arg(value_name = "SCHEDULE", value_parser = valid_name)]
    name: String,
    /// Queue or stream
    #[arg(short, long, value_name = "QUEUE", value_parser = valid_name)]
    queue: String,
    /// Print one JSON object
    #[arg(long)]
    json: bool,
    #[command(flatten)]
    broker: BrokerArgs,
}

impl NameArgs {
    fn failure(&self, error: qwerq::Error) -> Failure {
        broker::failure(error, Some(&self.queue))
    }
}
