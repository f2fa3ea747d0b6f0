//! `qwer-q group seek`.

use clap::Args;
use qwerq::{GroupChange, StartAt};

use super::GroupOfQueueArgs;
use super::change::{self, ChangeArgs};
use crate::failure::Failure;
use crate::input::start_at;

#[derive(Debug, Args)]
pub(super) struct SeekArgs {
    #[command(flatten)]
    name: GroupOfQueueArgs,
    /// New position of the group
    #[arg(long, value_name = start_at::FORMS, value_parser = start_at::parse)]
    from: StartAt,
    #[command(flatten)]
    change: ChangeArgs,
}

pub(super) async fn run(args: SeekArgs) -> Result<(), Failure> {
    change::run(&args.name, GroupChange::Seek(args.from), args.change).await
}
