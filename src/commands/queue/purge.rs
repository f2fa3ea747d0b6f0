//! `qwer-q queue purge`.

use super::{DestroyArgs, messages};
use crate::failure::Failure;
use crate::output::{progress, say};

pub(super) async fn run(args: DestroyArgs) -> Result<(), Failure> {
    let name = &*args.queue;
    args.confirmation.ask(&format!("remove all messages of queue {name}"))?;
    let client = args.broker.connect().await?;
    let progress = progress::spinner("{spinner} removing ({elapsed})");
    let removed = client.purge_queue(name).await?;
    progress.finish_and_clear();
    say(format!("removed {} from queue {name}", messages(removed)))
}
