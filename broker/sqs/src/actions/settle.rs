//! DeleteMessage, ChangeMessageVisibility and their batches: the actions that take a receipt
//! handle.

use bytes::Bytes;
use qwerq_broker::front_end::{Redeem, Redeemed, Redemption};
use qwerq_proto::{Opcode, excerpt};
use serde::Deserialize;

use super::Call;
use super::batch::{self, Outcome};
use crate::error::{Error, Kind};
use crate::message::handle::{self, Handle};
use crate::names::QueueName;
use crate::parameter::{Integer, VISIBILITY_S_MAX, invalid, missing, ms, within};

/// The libraries squiss-ts and ecs-watchbot look for this text to ignore the error for a message
/// that is already deleted.
const NOT_AVAILABLE: &str =
    "Message does not exist or is not available for visibility timeout change.";

/// The library squiss-ts looks for the first sentence.
const EXPIRED: &str = "The receipt handle has expired. Receive the message again.";

/// A request for one message, or an entry of a batch.
#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
pub(super) struct Entry {
    queue_url: Option<String>,
    id: Option<String>,
    receipt_handle: Option<String>,
    visibility_timeout: Option<Integer>,
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
pub(super) struct Batch {
    queue_url: Option<String>,
    entries: Option<Vec<Entry>>,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Action {
    Delete,
    /// Holds the error kind for a deleted message. SQS uses a different kind in batches.
    ChangeVisibility(Kind),
}

pub(super) async fn delete(call: &Call<'_>, entry: Entry) -> Result<(), Error> {
    one(call, Action::Delete, entry).await
}

pub(super) async fn delete_batch(call: &Call<'_>, batch: Batch) -> Result<Outcome<()>, Error> {
    several(call, Action::Delete, batch).await
}

pub(super) async fn change_visibility(call: &Call<'_>, entry: Entry) -> Result<(), Error> {
    one(call, Action::ChangeVisibility(Kind::InvalidParameterValue), entry).await
}

pub(super) async fn change_visibility_batch(
    call: &Call<'_>,
    batch: Batch,
) -> Result<Outcome<()>, Error> {
    several(call, Action::ChangeVisibility(Kind::ReceiptHandleIsInvalid), batch).await
}

async fn one(call: &Call<'_>, action: Action, entry: Entry) -> Result<(), Error> {
    let name = queue(call, action, entry.queue_url.as_deref()).await?;
    batch::only(redeem(call, name, action, &[entry]).await?)
}

async fn several(call: &Call<'_>, action: Action, batch: Batch) -> Result<Outcome<()>, Error> {
    let name = queue(call, action, batch.queue_url.as_deref()).await?;
    let entries = batch.entries.unwrap_or_default();
    let ids = batch::ids(entries.iter().map(|entry| &entry.id))?;
    Ok(Outcome::of(ids, redeem(call, name, action, &entries).await?))
}

async fn queue(
    call: &Call<'_>,
    action: Action,
    queue_url: Option<&str>,
) -> Result<QueueName, Error> {
    let name = call.name(queue_url)?;
    call.session.demand_consume(
        if action == Action::Delete { Opcode::Ack } else { Opcode::ExtendVisibility },
        &name.queue,
    )?;
    call.existing(&name.queue).await?;
    Ok(name)
}

/// Sends the receipts of the valid entries to the broker. Returns a result for each entry.
async fn redeem(
    call: &Call<'_>,
    name: QueueName,
    action: Action,
    entries: &[Entry],
) -> Result<Vec<Result<(), Error>>, Error> {
    let now_ms = call.now_ms();
    let mut receipts = Vec::with_capacity(entries.len());
    let checked: Vec<_> = entries
        .iter()
        .map(|entry| receipt(entry, action, now_ms).map(|receipt| receipts.push(receipt)))
        .collect();
    if receipts.is_empty() {
        return Ok(checked);
    }

    if name.is_fifo() {
        call.endpoint.attempts.forget(receipts.iter().map(|(receipt, _)| receipt));
    }
    let is_fifo = name.is_fifo();
    let refuse_late = is_fifo && action == Action::Delete;
    let redeem =
        Redeem { group: name.group().to_owned(), queue: name.queue, refuse_late, receipts };
    let mut redeemed = call.session.redeem(redeem).await?.into_iter();
    let result = |(entry, checked): (&Entry, Result<(), Error>)| {
        checked?;
        let handle = entry.receipt_handle.as_deref().unwrap_or_default();
        match (redeemed.next().ok_or_else(batch::unanswered)?, action) {
            (Redeemed::Invalid, _) => Err(handle::invalid(handle)),
            (Redeemed::Late | Redeemed::Superseded, _) if refuse_late => {
                Err(stale(Kind::InvalidParameterValue, handle, EXPIRED))
            }
            (Redeemed::Done, _) | (_, Action::Delete) => Ok(()),
            // The later receive keeps its timeout.
            (Redeemed::Superseded, _) if !is_fifo => Ok(()),
            (_, Action::ChangeVisibility(kind)) => Err(stale(kind, handle, NOT_AVAILABLE)),
        }
    };
    Ok(entries.iter().zip(checked).map(result).collect())
}

/// Returns the error for a handle that no longer holds its message. It has Amazon's wording, because
/// programs also look for the words before `reason`.
fn stale(kind: Kind, handle: &str, reason: &str) -> Error {
    let handle = excerpt(handle);
    kind.with(format!("Value {handle} for parameter ReceiptHandle is invalid. Reason: {reason}"))
}

fn receipt(entry: &Entry, action: Action, now_ms: u64) -> Result<(Bytes, Redemption), Error> {
    let handle = entry
        .receipt_handle
        .as_deref()
        .filter(|handle| !handle.is_empty())
        .ok_or_else(|| missing("ReceiptHandle"))?;
    let Handle { receipt, received_at_ms } = Handle::read(handle)?;
    if action == Action::Delete {
        return Ok((receipt, Redemption::Settle));
    }

    let seconds = within("VisibilityTimeout", entry.visibility_timeout, 0..=VISIBILITY_S_MAX)?
        .ok_or_else(|| missing("VisibilityTimeout"))?;
    let left_s =
        u64::from(VISIBILITY_S_MAX).saturating_sub(now_ms.saturating_sub(received_at_ms) / 1_000);
    if u64::from(seconds) > left_s {
        let reason = format!(
            "A receive hides a message for at most {VISIBILITY_S_MAX} seconds in total, and \
             {left_s} are left."
        );
        return Err(invalid("VisibilityTimeout", &seconds.to_string(), &reason));
    }
    Ok((receipt, Redemption::Hide { for_ms: ms(seconds) }))
}
