//! SendMessage and SendMessageBatch. Each is one PUBLISH.

use bytes::Bytes;
use prost::Message as _;
use qwerq_broker::metrics::{self, Refusal};
use qwerq_broker::token::{Principal, Right};
use qwerq_proto::{Opcode, wire};
use qwerq_web::contracts::Typed;
use serde::{Deserialize, Serialize};
use sha2::{Digest, Sha256};

use super::Call;
use super::batch::{self, Outcome};
use crate::error::{Error, Kind};
use crate::message::attributes::{Attributes, Given};
use crate::message::{Attachment, md5, number_of, uuid};
use crate::names::QueueName;
use crate::parameter::{
    DELAY_S_MAX, Integer, MESSAGE_BYTES_MAX, Text, check_id, invalid, is_text, missing, ms,
    required, within,
};
use crate::settings::{CONTENT_BASED, PER_GROUP, SCOPE, Settings};

/// The only system attribute that a sender can set.
pub(super) const TRACE_HEADER: &str = "AWSTraceHeader";

/// Maximum length of a trace header, in bytes. It does not count toward the message size.
const TRACE_HEADER_BYTES_MAX: usize = 4 << 10;

/// A SendMessage, or an entry of a batch.
#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
pub(super) struct NewMessage {
    queue_url: Option<String>,
    id: Option<String>,
    message_body: Option<Text>,
    delay_seconds: Option<Integer>,
    message_attributes: Option<Given>,
    message_system_attributes: Option<Given>,
    message_group_id: Option<String>,
    message_deduplication_id: Option<String>,
}

impl NewMessage {
    /// Returns the message size as SQS counts it.
    fn bytes(&self) -> u64 {
        let attributes = self
            .message_attributes
            .iter()
            .flat_map(|given| &given.0)
            .map(|(name, attribute)| attribute.bytes(name));
        (self.message_body.as_ref().map_or(0, |body| body.0.len()) + attributes.sum::<usize>())
            as u64
    }
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
pub(super) struct Batch {
    queue_url: Option<String>,
    entries: Option<Vec<NewMessage>>,
}

#[derive(Serialize)]
#[serde(rename_all = "PascalCase")]
pub(super) struct Sent {
    message_id: String,
    #[serde(rename = "MD5OfMessageBody")]
    md5_of_body: String,
    #[serde(rename = "MD5OfMessageAttributes", skip_serializing_if = "Option::is_none")]
    md5_of_attributes: Option<String>,
    #[serde(rename = "MD5OfMessageSystemAttributes", skip_serializing_if = "Option::is_none")]
    md5_of_system_attributes: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    sequence_number: Option<String>,
}

pub(super) async fn one(call: &Call<'_>, message: NewMessage) -> Result<Sent, Error> {
    let name = call.name(message.queue_url.as_deref())?;
    call.session.demand(Opcode::Publish, Right::Publish, &name.queue)?;
    let view = call.existing(&name.queue).await?;
    batch::only(publish(call, name, Settings(&view), vec![message]).await?)
}

pub(super) async fn batch(call: &Call<'_>, request: Batch) -> Result<Outcome<Sent>, Error> {
    let name = call.name(request.queue_url.as_deref())?;
    call.session.demand(Opcode::Publish, Right::Publish, &name.queue)?;
    let view = call.existing(&name.queue).await?;
    let messages = request.entries.unwrap_or_default();
    let ids = batch::ids(messages.iter().map(|message| &message.id))?;
    let bytes: u64 = messages.iter().map(NewMessage::bytes).sum();
    if bytes > u64::from(MESSAGE_BYTES_MAX) {
        let text = format!(
            "The messages of the batch have {bytes} bytes together. Send at most \
             {MESSAGE_BYTES_MAX}."
        );
        return Err(Kind::BatchRequestTooLong.with(text));
    }

    // SQS refuses the whole batch if an entry lacks its FIFO ids.
    for message in messages.iter().filter(|_| name.is_fifo()) {
        check_fifo_ids(message, Settings(&view))
            .map_err(|error| Kind::InvalidParameterValue.with(error.message))?;
    }
    Ok(Outcome::of(ids, publish(call, name, Settings(&view), messages).await?))
}

/// Publishes the valid messages. Returns a result for each message.
async fn publish(
    call: &Call<'_>,
    name: QueueName,
    settings: Settings<'_>,
    messages: Vec<NewMessage>,
) -> Result<Vec<Result<Sent, Error>>, Error> {
    let typed = call.endpoint.contracts.active(&call.session, Opcode::Publish, &name.queue).await?;
    let target = Target { call, name: &name, settings, typed: typed.as_ref() };
    let mut items = Vec::with_capacity(messages.len());
    let mut results = Vec::with_capacity(messages.len());
    let mut violations = Vec::new();
    for message in messages {
        results.push(target.prepare(message).map(
            |Prepared { item, attachment, violation, sent }| {
                violations.extend(violation.map(|violation| (items.len(), violation)));
                items.push(wire::PublishItem {
                    attachment: Bytes::from(attachment.encode_to_vec()),
                    ..item
                });
                sent
            },
        ));
    }

    if items.is_empty() {
        return Ok(results);
    }
    let is_fifo = name.is_fifo();
    let contract = typed.as_ref().map(Typed::fingerprint).unwrap_or_default();
    let ack = call
        .session
        .publish_existing(
            wire::Publish {
                queue: name.queue,
                items,
                atomic: false,
                contract,
                ..wire::Publish::default()
            },
            violations,
        )
        .await?;
    let mut stored = ack.results.into_iter();
    let complete = |sent: Sent, result: Option<wire::PublishResult>| match result
        .ok_or_else(batch::unanswered)?
    {
        wire::PublishResult { error: Some(error), dead_lettered: false, .. } => Err(error.into()),
        wire::PublishResult { id, .. } => {
            let id = number_of(&id);
            Ok(Sent {
                message_id: uuid(id),
                sequence_number: is_fifo.then(|| id.to_string()),
                ..sent
            })
        }
    };
    Ok(results.into_iter().map(|result| complete(result?, stored.next())).collect())
}

fn check_fifo_ids(message: &NewMessage, settings: Settings<'_>) -> Result<(), Error> {
    if message.message_group_id.is_none() {
        return Err(missing("MessageGroupId"));
    }
    if message.message_deduplication_id.is_none() && settings.stored(CONTENT_BASED) != "true" {
        return Err(Kind::InvalidParameterValue.with(format!(
            "Send a MessageDeduplicationId, or set the queue's attribute {CONTENT_BASED}."
        )));
    }
    Ok(())
}

/// A validated message, ready to publish.
struct Prepared {
    item: wire::PublishItem,
    attachment: Attachment,
    /// The contract violation, if the queue keeps invalid messages as dead letters.
    violation: Option<wire::Error>,
    /// The result to return, still without the message id.
    sent: Sent,
}

/// The queue that messages are sent to.
struct Target<'a> {
    call: &'a Call<'a>,
    name: &'a QueueName,
    settings: Settings<'a>,
    typed: Option<&'a Typed>,
}

impl Target<'_> {
    fn prepare(&self, mut message: NewMessage) -> Result<Prepared, Error> {
        let bytes = message.bytes();
        let bytes_max = self.settings.message_bytes_max();
        let body = required("MessageBody", message.message_body.take().map(|body| body.0))?;
        if bytes > bytes_max {
            // Applications look for the first sentence, because the error's code is a general one.
            let text = format!(
                "Message must be shorter than {bytes_max} bytes. With its attributes it has \
                 {bytes} bytes."
            );
            return Err(Kind::InvalidParameterValue.with(text));
        }

        if !is_text(&body) {
            return Err(Kind::InvalidMessageContents.with(
                "The body has a character that XML does not allow. Send binary data in base64.",
            ));
        }

        let attributes =
            Attributes::of_request(message.message_attributes.take().unwrap_or_default())?;
        let system_attributes =
            Attributes::of_request(message.message_system_attributes.take().unwrap_or_default())?;
        let sent = Sent {
            message_id: String::new(),
            md5_of_body: md5(body.as_bytes()),
            md5_of_attributes: attributes.md5(),
            md5_of_system_attributes: system_attributes.md5(),
            sequence_number: None,
        };
        let (mut item, mut attachment) = self.order(message, &body)?;
        (item.headers, attachment.attributes) = attributes.into_stored();
        attachment.trace_header = self.trace_header(&system_attributes)?;
        if let principal @ Principal::Token(_) = &self.call.session.caller().principal {
            attachment.sender = principal.to_string();
        }

        let mut violation = None;
        match self.typed.map(|typed| typed.decode(body.as_bytes())) {
            None => item.payload = body.into(),
            Some(Ok(payload)) => {
                item.payload = payload;
                attachment.text = body;
            }
            Some(Err(error)) if self.settings.0.dead_letters_invalid() => {
                item.payload = body.clone().into();
                attachment.text = body;
                violation = Some(error);
            }
            Some(Err(error)) => return Err(self.refuse(error, &body)),
        }
        Ok(Prepared { item, attachment, violation, sent })
    }

    /// Validates and converts the fields that control delivery: the delay, group id and
    /// deduplication id.
    fn order(
        &self,
        message: NewMessage,
        body: &str,
    ) -> Result<(wire::PublishItem, Attachment), Error> {
        let not_for = |queues| format!("Leave it out when you send to a {queues} queue.");
        let delay_s = within("DelaySeconds", message.delay_seconds, 0..=DELAY_S_MAX)?;
        check_id("MessageGroupId", message.message_group_id.as_deref())?;
        check_id("MessageDeduplicationId", message.message_deduplication_id.as_deref())?;
        if !self.name.is_fifo() {
            if let Some(id) = &message.message_deduplication_id {
                return Err(invalid("MessageDeduplicationId", id, &not_for("standard")));
            }
            let group_id = message.message_group_id.unwrap_or_default();
            let item = wire::PublishItem {
                delay_ms: delay_s.map(ms),
                lane: group_id.clone(),
                ..wire::PublishItem::default()
            };
            return Ok((item, Attachment { group_id, ..Attachment::default() }));
        }

        check_fifo_ids(&message, self.settings)?;
        if let Some(delay_s @ 1..) = delay_s {
            return Err(invalid("DelaySeconds", &delay_s.to_string(), &not_for("FIFO")));
        }
        let ordering_key = message.message_group_id.unwrap_or_default();
        let deduplication_id =
            message.message_deduplication_id.unwrap_or_else(|| hex::encode(Sha256::digest(body)));

        // Neither id can contain a space, so the key is unambiguous.
        let idempotency_key = match self.settings.stored(SCOPE) {
            PER_GROUP => format!("{ordering_key} {deduplication_id}"),
            _ => deduplication_id.clone(),
        };
        Ok((
            wire::PublishItem { ordering_key, idempotency_key, ..wire::PublishItem::default() },
            Attachment { deduplication_id, ..Attachment::default() },
        ))
    }

    fn trace_header(&self, system_attributes: &Attributes) -> Result<String, Error> {
        let fits = |header: &&str| header.len() <= TRACE_HEADER_BYTES_MAX;
        match (system_attributes.len(), system_attributes.text(TRACE_HEADER).filter(fits)) {
            (0, _) => Ok(self.call.trace_id.filter(fits).unwrap_or_default().to_owned()),
            (1, Some(header)) => Ok(header.to_owned()),
            _ => Err(Kind::InvalidParameterValue.with(format!(
                "The only system attribute is {TRACE_HEADER}, a String of at most \
                    {TRACE_HEADER_BYTES_MAX} bytes."
            ))),
        }
    }

    /// Records a contract violation in the queue's refusals. This must happen here, because the
    /// invalid body is never published.
    fn refuse(&self, error: wire::Error, body: &str) -> Error {
        let refusal = Refusal::of(metrics::Outcome::Refused, &error, body.as_bytes());
        self.call.session.note_refusals(Right::Publish, &self.name.queue, [refusal]);
        Error { kind: Kind::InvalidMessageContents, ..error.into() }
    }
}
