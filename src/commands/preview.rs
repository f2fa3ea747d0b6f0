//! Counts the messages that groups would lose through `group create`, `group update` or
//! `queue update`.

use std::time::SystemTime;

use qwerq::Client;
use qwerq_cli_support::group_expiry;
use qwerq_proto::{change_effect, wire};

use super::contract::now_ms;
use super::control;
use crate::failure::Failure;
use crate::output::say;

/// Builds a preview request for one group. With `create_at`, the group is new.
pub(super) fn of_group(
    queue: &str,
    group: &str,
    changes: wire::OptionChanges,
    create_at: Option<wire::StartAt>,
) -> wire::ChangePreview {
    let groups =
        vec![wire::GroupUpdate { group: group.to_owned(), update: Some(changes), create_at }];
    wire::ChangePreview { queue: queue.to_owned(), groups, ..wire::ChangePreview::default() }
}

/// Describes the messages that a change affects, one sentence for each count.
pub(super) fn sentences(effect: &wire::ChangeEffect) -> Vec<String> {
    [change_effect::of_filters(effect), change_effect::of_limits(effect)].concat()
}

/// Describes the messages that a change would remove. Returns nothing if the broker would refuse
/// the change.
pub(super) async fn counts(client: &Client, change: wire::ChangePreview) -> Vec<String> {
    client.preview_change(change).await.map(|effect| sentences(&effect)).unwrap_or_default()
}

/// Describes the records that a change of options would erase. Returns nothing if the queue cannot
/// be read.
pub(super) async fn erased_records(client: &Client, change: &wire::ChangePreview) -> Vec<String> {
    let Some(changes) =
        change.options.as_ref().filter(|changes| change_effect::may_erase_records(changes))
    else {
        return Vec::new();
    };
    client
        .queue_info(&change.queue)
        .await
        .map(|queue| change_effect::of_records(changes, &queue, SystemTime::now()))
        .unwrap_or_default()
}

/// Describes the groups with a backlog that this `group_expiry` would delete at once.
pub(super) async fn expiring_groups(
    client: &Client,
    queue: &wire::QueueInfo,
    expiry_ms: u64,
) -> Result<Vec<String>, qwerq::Error> {
    let clients = client.schema_clients(&queue.name).await?;
    let expiring = group_expiry::expiring(queue, &clients, expiry_ms, now_ms(SystemTime::now()));
    Ok(expiring.into_iter().map(group_expiry::describe).collect())
}

/// Implements `--dry-run`. `subject` names the queue or group to update.
pub(super) async fn dry_run(
    client: &Client,
    subject: &str,
    change: wire::ChangePreview,
) -> Result<(), Failure> {
    let queue = change.queue.clone();
    let group = change.groups.first().map(|group| group.group.clone());
    let erased = erased_records(client, &change).await;
    let effect = match client.preview_change(change).await {
        Ok(effect) => effect,
        Err(error) => return Err(control::failure(client, error, &queue, group.as_deref()).await),
    };
    say(format!("{subject} would be updated"))?;
    let counts = Some(sentences(&effect))
        .filter(|counts| !counts.is_empty())
        .unwrap_or_else(|| vec!["no group loses a message".to_owned()]);
    let backlog = change_effect::of_backlog(&effect);
    counts.iter().chain(&backlog).chain(&erased).chain(&effect.notes).try_for_each(say)
}
