//! `qwer-q group delete`.

use clap::Args;
use qwerq::GroupChange;

use super::GroupOfQueueArgs;
use super::change::{self, ChangeArgs};
use crate::failure::Failure;

#[derive(Debug, Args)]
pub(super) struct DeleteArgs {
    #[command(flatten)]
    name: GroupOfQueueArgs,
    #[command(flatten)]
    change: ChangeArgs,
}

pub(super) async fn run(args: DeleteArgs) -> Result<(), Failure> {
    change::run(&args.name, GroupChange::Delete, args.change).await
}
