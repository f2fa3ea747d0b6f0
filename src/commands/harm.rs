//! Sends a change of options or filters, and lets the user accept the harms that the broker finds.
//!
//! The verdict is the broker's: nothing here predicts it.

use std::time::SystemTime;

use qwerq::{Client, ErrorCode};
use qwerq_definition::harm;
use qwerq_proto::wire;

use super::contract::now_ms;
use super::control;
use crate::failure::Failure;
use crate::input::confirmation::ConfirmationArgs;
use crate::output::{Output, say};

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

/// Makes the change that `change` describes and `send` requests. If the broker refuses it as harmful,
/// asks the user, and sends it again. Returns the reply, and the lines that describe the accepted harms.
pub(super) async fn confirmed<T>(
    client: &Client,
    confirmation: ConfirmationArgs,
    change: wire::ChangePreview,
    send: impl AsyncFn(&Client) -> Result<T, qwerq::Error>,
) -> Result<(T, Vec<String>), Failure> {
    if !confirmation.is_given() {
        let error = match send(client).await {
            Ok(reply) => return Ok((reply, Vec::new())),
            Err(error) => error,
        };
        match error.refusal() {
            Some(refusal) if refusal.known() == Some(ErrorCode::HarmfulChange) => {
                confirmation.accept(refusal)?;
            }
            _ => return Err(failure(client, error, &change).await),
        }
    }

    // If the preview fails because the change is invalid, the change itself reports that.
    let effect = client.preview_change(change.clone()).await.unwrap_or_default();
    match send(&client.accepting_harm()).await {
        Ok(reply) => Ok((reply, lines(&effect))),
        Err(error) => Err(failure(client, error, &change).await),
    }
}

/// Implements `--dry-run`. `subject` names the queue or group to update.
pub(super) async fn dry_run(
    client: &Client,
    subject: &str,
    change: wire::ChangePreview,
) -> Result<(), Failure> {
    let effect = match client.preview_change(change.clone()).await {
        Ok(effect) => effect,
        Err(error) => return Err(failure(client, error, &change).await),
    };
    if effect.harms.is_empty() {
        say(format!("{subject} would be updated"))?;
        say("no group loses a message")?;
    } else {
        say(format!("{subject} would be updated with --yes"))?;
    }
    lines(&effect).iter().chain(&effect.notes).try_for_each(say)
}

/// Prints the harms of a change of `queue`, each with the clients and messages that it affects.
pub(super) fn print(harms: &[wire::Harm], queue: &str, output: &mut Output) -> Result<(), Failure> {
    let now_ms = now_ms(SystemTime::now());
    for it in harms {
        output.lines(&format!("harm: {}", harm::describe(it, queue, now_ms)))?;
    }
    Ok(())
}

fn lines(effect: &wire::ChangeEffect) -> Vec<String> {
    effect.harms.iter().map(|it| format!("harm: {}", harm::summary(it))).collect()
}

async fn failure(client: &Client, error: qwerq::Error, change: &wire::ChangePreview) -> Failure {
    let group = change.groups.first().map(|update| update.group.as_str());
    control::failure(client, error, &change.queue, group).await
}
