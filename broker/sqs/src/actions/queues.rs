//! CreateQueue, GetQueueUrl, PurgeQueue and DeleteQueue.

use qwerq_broker::front_end::QueueChange;
use qwerq_broker::token::Right;
use qwerq_proto::{ErrorCode, Opcode, op, wire};
use serde::{Deserialize, Serialize};

use super::{Call, OfQueue, queue_attributes, tags};
use crate::error::{Error, Kind, does_not_exist};
use crate::names::{FIFO, QueueName};
use crate::parameter::{Map, Scalar, invalid, is_word, required};
use crate::settings::{self, FIFO_QUEUE, Settings, Wanted};

const NAME_RULE: &str = "A new name has 1 to 80 letters, digits, hyphens and underscores, and \
    begins with a letter or a digit. That of a FIFO queue ends in .fifo.";

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
pub(super) struct Request {
    queue_name: Option<String>,
    attributes: Option<Map<Scalar>>,
    #[serde(alias = "tags")]
    tags: Option<Map<String>>,
}

#[derive(Serialize)]
#[serde(rename_all = "PascalCase")]
pub(super) struct Url {
    queue_url: String,
}

/// Creates a queue. An existing queue is left unchanged, and its name need not follow the SQS
/// naming rules. `orders~billing` creates a group of an existing queue.
pub(super) async fn create(call: &Call<'_>, request: Request) -> Result<Url, Error> {
    let text = required("QueueName", request.queue_name)?;
    let name = QueueName::parse(&text).ok_or_else(|| invalid("QueueName", &text, NAME_RULE))?;
    call.session.demand(Opcode::QueueCreate, Right::Manage, &name.queue)?;
    let mut attributes = request.attributes.unwrap_or_default().into_texts();
    let says_fifo = attributes.get(FIFO_QUEUE).map(|value| value.eq_ignore_ascii_case("true"));
    if attributes.get(FIFO_QUEUE).is_some_and(|value| value.eq_ignore_ascii_case("false")) {
        attributes.remove(FIFO_QUEUE);
    }

    let existing = call.find(&name.queue).await?;
    if says_fifo.unwrap_or(existing.is_some() && name.is_fifo()) != name.is_fifo() {
        return Err(invalid(
            "QueueName",
            &text,
            "A FIFO queue needs both the .fifo suffix and the attribute FifoQueue=true.",
        ));
    }

    let wanted = Wanted::check(attributes, name.is_fifo())?;
    let url = Url { queue_url: call.location().url(&name) };
    let existing = match existing {
        Some(existing) => existing,
        None if text.len() > 80 || !is_word(text.strip_suffix(FIFO).unwrap_or(&text)) => {
            return Err(invalid("QueueName", &text, NAME_RULE));
        }
        None => {
            let labels = tags::labels(request.tags.unwrap_or_default().0, None)?;
            let mut change =
                QueueChange { name: text, options: settings::default_options(), labels };
            wanted.apply(&mut change, None, call.now_ms())?;
            queue_attributes::check_dead_letter_queue(
                call,
                Opcode::QueueCreate,
                &name.queue,
                &wanted,
            )
            .await?;
            match call.session.create_queue(change).await {
                // Another client created the queue first.
                Err(error) if error.known_code() == Some(ErrorCode::QueueExists) => {
                    call.existing(&name.queue).await?
                }
                created => return created.map(|()| url).map_err(Error::from),
            }
        }
    };
    if let Some(attribute) = Settings(&existing).first_difference(&wanted, call.location()) {
        return Err(Kind::QueueNameExists.with(format!(
            "This name belongs to a queue whose {attribute} differs. SetQueueAttributes changes it."
        )));
    }

    let QueueName { queue, group: Some(group) } = name else { return Ok(url) };
    match call
        .session
        .ask(op::GroupCreate, &wire::GroupRequest { queue, group, start_at: None })
        .await
    {
        Err(error) if error.known_code() != Some(ErrorCode::GroupExists) => Err(error.into()),
        _ => Ok(url),
    }
}

pub(super) async fn url(call: &Call<'_>, request: Request) -> Result<Url, Error> {
    let text = required("QueueName", request.queue_name)?;
    let name = QueueName::parse(&text).ok_or_else(|| does_not_exist(&text))?;
    call.session.demand_any(Opcode::QueueInfo, &name.queue)?;
    call.existing(&name.queue).await?;
    Ok(Url { queue_url: call.location().url(&name) })
}

/// Purges a queue. Given a group's URL, only that group skips its messages.
pub(super) async fn purge(call: &Call<'_>, request: OfQueue) -> Result<(), Error> {
    let end = wire::StartAt { at: Some(wire::start_at::At::End(true)) };
    let purged = match call.name(request.queue_url.as_deref())? {
        QueueName { queue, group: None } => {
            let purge = wire::QueuePurge { name: queue, ..wire::QueuePurge::default() };
            call.session.ask(op::QueuePurge, &purge).await.map(drop)
        }
        QueueName { queue, group: Some(group) } => call
            .session
            .ask(op::Seek, &wire::GroupRequest { queue, group, start_at: Some(end) })
            .await
            .map(drop),
    };
    purged.map_err(Error::from)
}

/// Deletes a queue. Given a group's URL, it deletes only that group.
pub(super) async fn delete(call: &Call<'_>, request: OfQueue) -> Result<(), Error> {
    match call.name(request.queue_url.as_deref())? {
        QueueName { queue, group: None } => {
            call.session.ask(op::QueueDelete, &wire::QueueName { name: queue.clone() }).await?;
            call.endpoint.move_tasks.forget(&queue);
        }
        QueueName { queue, group: Some(group) } => {
            call.session
                .ask(op::GroupDelete, &wire::GroupRequest { queue, group, start_at: None })
                .await?;
        }
    }
    Ok(())
}
