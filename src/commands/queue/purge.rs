//! `qwer-q queue purge`.

use clap::Args;
use qwerq_broker::quantity::counted;

use super::{DestroyArgs, messages};
use crate::failure::Failure;
use crate::output::{progress, say};

#[derive(Debug, Args)]
pub(super) struct PurgeArgs {
    /// Erase the records of its finished messages instead, with their results
    #[arg(long)]
    finished: bool,
    #[command(flatten)]
    destroy: DestroyArgs,
}

pub(super) async fn run(args: PurgeArgs) -> Result<(), Failure> {
    if args.finished {
        return records(&args.destroy).await;
    }
    let name = &*args.destroy.queue;
    args.destroy.confirmation.ask(&format!("remove all messages of queue {name}"))?;
    let client = args.destroy.broker.connect().await?;
    let progress = progress::spinner("{spinner} removing ({elapsed})");
    let removed = client.purge_queue(name).await?;
    progress.finish_and_clear();
    say(format!("removed {} from queue {name}", messages(removed)))
}

async fn records(args: &DestroyArgs) -> Result<(), Failure> {
    let name = &*args.queue;
    args.confirmation.ask(&format!("erase all records of finished messages of queue {name}"))?;
    let erased = args.broker.connect().await?.purge_records(name).await?;
    say(format!("erased {} of queue {name}", counted(erased, "record", "records")))
}
