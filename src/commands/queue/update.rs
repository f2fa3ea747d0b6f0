//! `qwer-q queue update`.

use clap::Args;
use qwerq::{Client, QueueOptions};
use qwerq_proto::{queue_update, wire};

use crate::broker::BrokerArgs;
use crate::commands::harm;
use crate::failure::Failure;
use crate::input::confirmation::ConfirmationArgs;
use crate::input::queue_arg::QueueArg;
use crate::input::queue_option::QueueChangeArgs;
use crate::output::{note, say};

#[derive(Debug, Args)]
pub(super) struct UpdateArgs {
    #[command(flatten)]
    queue: QueueArg,
    #[command(flatten)]
    changes: QueueChangeArgs,
    /// Report the harms, and how many messages groups would lose, without changing anything
    #[arg(long)]
    dry_run: bool,
    #[command(flatten)]
    confirmation: ConfirmationArgs,
    #[command(flatten)]
    broker: BrokerArgs,
}

pub(super) async fn run(args: UpdateArgs) -> Result<(), Failure> {
    let changes = *args.changes.0.0;
    if changes == QueueOptions::default() {
        return Err(Failure::usage("no option was specified, so nothing would change")
            .next_step("`qwer-q queue update --help` lists the options"));
    }

    let is_aged = changes.max_age_ms.is_some_and(|age| age > 0);
    let client = args.broker.connect().await?;
    let change = wire::ChangePreview {
        queue: args.queue.to_string(),
        options: Some(changes.clone()),
        ..wire::ChangePreview::default()
    };
    if args.dry_run {
        return harm::dry_run(&client, &format!("queue {}", change.queue), change).await;
    }

    let send = async |client: &Client| client.update_queue(&args.queue, changes.clone()).await;
    let (queue, harms) = harm::confirmed(&client, args.confirmation, change, send).await?;
    super::warn_of_age(&queue, is_aged);
    if changes.group_expiry_ms() > 0 {
        // The update has succeeded, even if this request fails.
        let controls = client.controls(&args.queue).await.unwrap_or_default();
        if let Some(warning) = queue_update::expiry_warning(&changes, &queue, &controls) {
            note(warning);
        }
    }
    say(format!("queue {} is updated", queue.name))?;
    harms.into_iter().chain(queue_update::notes(&changes, &queue)).try_for_each(say)
}
