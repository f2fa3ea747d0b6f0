//! GetQueueAttributes and SetQueueAttributes. `settings.rs` defines the settable attributes.

use qwerq_broker::front_end::{QueueChange, QueueView};
use qwerq_broker::token::Right;
use qwerq_proto::{Opcode, op, wire};
use serde::{Deserialize, Serialize};

use super::Call;
use crate::error::Error;
use crate::names::{FIFO, QueueName};
use crate::parameter::{Map, Scalar, invalid, missing};
use crate::settings::{self, Attributes, REDRIVE_POLICY, Settings, Wanted};

const ALL: &str = "All";
const ARN: &str = "QueueArn";
const TIMES: [&str; 2] = ["CreatedTimestamp", "LastModifiedTimestamp"];
const COUNTS: [&str; 3] = [
    "ApproximateNumberOfMessages",
    "ApproximateNumberOfMessagesNotVisible",
    "ApproximateNumberOfMessagesDelayed",
];

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
pub(super) struct Request {
    queue_url: Option<String>,
    attribute_names: Option<Vec<String>>,
    attributes: Option<Map<Scalar>>,
}

#[derive(Serialize)]
#[serde(rename_all = "PascalCase")]
pub(super) struct Found {
    #[serde(skip_serializing_if = "Attributes::is_empty")]
    attributes: Attributes,
}

pub(super) async fn get(call: &Call<'_>, request: Request) -> Result<Found, Error> {
    let (name, view) = call.to_read(request.queue_url.as_deref()).await?;
    let wanted = request.attribute_names.unwrap_or_default();
    let is_known = |name: &str| {
        matches!(name, ALL | ARN)
            || TIMES.contains(&name)
            || COUNTS.contains(&name)
            || settings::is_known(name)
    };
    if let Some(unknown) = wanted.iter().find(|name| !is_known(name)) {
        return Err(settings::unknown(unknown));
    }

    let is_wanted = |name: &str| wanted.iter().any(|wanted| wanted == ALL || wanted == name);
    let mut attributes = Settings(&view).all(call.location());
    attributes.insert(ARN.to_owned(), call.location().arn(&name));
    if COUNTS.into_iter().any(is_wanted) {
        let counts = counts(call, &name).await?;
        attributes.extend(
            COUNTS
                .into_iter()
                .zip(counts)
                .map(|(name, count)| (name.to_owned(), count.to_string())),
        );
    }
    attributes.retain(|name, _| is_wanted(name));
    Ok(Found { attributes })
}

/// Returns a group's numbers of visible, hidden and delayed messages. A group that does not exist
/// yet counts all stored messages, since it would receive them.
pub(super) async fn counts(call: &Call<'_>, name: &QueueName) -> Result<[u64; 3], Error> {
    let info =
        call.session.ask(op::QueueInfo, &wire::QueueName { name: name.queue.clone() }).await?;
    let (unsettled, hidden) = match info.groups.iter().find(|group| group.name == name.group()) {
        Some(group) => (group.lag, group.in_flight + group.backing_off),
        None => (info.depth.saturating_sub(info.delayed), 0),
    };
    Ok([unsettled.saturating_sub(hidden), hidden, info.delayed])
}

pub(super) async fn set(call: &Call<'_>, request: Request) -> Result<(), Error> {
    let view = call.to_update(request.queue_url.as_deref()).await?;
    update(call, &view, request.attributes.ok_or_else(|| missing("Attributes"))?.into_texts()).await
}

/// Validates attributes and applies them atomically.
pub(super) async fn update(
    call: &Call<'_>,
    view: &QueueView,
    attributes: Attributes,
) -> Result<(), Error> {
    let wanted = Wanted::check(attributes, view.name.ends_with(FIFO))?;
    let mut change = QueueChange { name: view.name.to_string(), ..QueueChange::default() };
    wanted.apply(&mut change, Some(Settings(view)), call.now_ms())?;
    check_dead_letter_queue(call, Opcode::QueueUpdate, &view.name, &wanted).await?;
    Ok(call.session.update_queue(change).await?)
}

/// Checks the SQS rules for the target of a redrive policy. The broker applies further rules of its
/// own.
pub(super) async fn check_dead_letter_queue(
    call: &Call<'_>,
    opcode: Opcode,
    source: &str,
    wanted: &Wanted,
) -> Result<(), Error> {
    let Some(policy) = wanted
        .redrive_policy()
        .filter(|policy| policy.queue != settings::own_dead_letter_queue(source))
    else {
        return Ok(());
    };

    call.session.demand(opcode, Right::Publish, &policy.queue)?;
    let reason = match call.find(&policy.queue).await? {
        None => "No queue has this ARN. Create the dead letter queue first.",
        Some(_) if source.ends_with(FIFO) != policy.queue.ends_with(FIFO) => {
            "Both queues must be FIFO queues, or both standard queues."
        }
        Some(target) if !Settings(&target).takes_dead_letters_of(source) => {
            "The RedriveAllowPolicy of the target does not allow this queue."
        }
        Some(_) => return Ok(()),
    };
    Err(invalid(REDRIVE_POLICY, &policy.arn, reason))
}
