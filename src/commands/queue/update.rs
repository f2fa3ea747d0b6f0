//! `qwer-q queue update`.

use clap::Args;
use qwerq::QueueOptions;
use qwerq_proto::{change_effect, queue_update, wire};
use qwerq_text::quantity::counted;

use crate::broker::BrokerArgs;
use crate::commands::preview;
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
    /// Report how many messages groups would lose and which records would be erased, without
    /// changing anything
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
        return preview::dry_run(&client, &format!("queue {}", change.queue), change).await;
    }

    let erased = preview::erased_records(&client, &change).await;
    let mut effect = wire::ChangeEffect::default();
    if change_effect::may_remove(&changes) {
        effect = client.preview_change(change).await?;
    }
    let removed =
        (effect.removed > 0).then(|| counted(effect.removed, "stored message", "stored messages"));
    let records = (!erased.is_empty()).then(|| "records of finished messages".to_owned());
    let mut lost: Vec<String> = removed.into_iter().chain(records).collect();
    if changes.group_expiry_ms() > 0 {
        let queue = client.queue_info(&args.queue).await?;
        lost.extend(preview::expiring_groups(&client, &queue, changes.group_expiry_ms()).await?);
    }
    let mut harms = Vec::new();
    if !lost.is_empty() {
        harms.push(format!("remove {} of queue {}", lost.join(" and "), args.queue));
    }
    if let Some(backlog) = change_effect::of_backlog(&effect) {
        harms.push(format!("fill stream {} ({backlog})", args.queue));
    }
    if !harms.is_empty() {
        args.confirmation.ask(&harms.join(", and "))?;
    }

    let counts = change_effect::of_limits(&effect);
    let queue = client.update_queue(&args.queue, changes.clone()).await?;
    super::warn_of_age(&queue, is_aged);
    if changes.group_expiry_ms() > 0 {
        // The update has succeeded, even if this request fails.
        let controls = client.controls(&args.queue).await.unwrap_or_default();
        if let Some(warning) = queue_update::expiry_warning(&changes, &queue, &controls) {
            note(warning);
        }
    }
    say(format!("queue {} is updated", queue.name))?;
    counts.into_iter().chain(erased).chain(queue_update::notes(&changes, &queue)).try_for_each(say)
}
