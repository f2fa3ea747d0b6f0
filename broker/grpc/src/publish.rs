//! The methods Publish and PublishBatch.

use bytes::Bytes;
use prost_types::Timestamp;
use qwerq_broker::front_end::LocalSession;
use qwerq_broker::metrics::{Outcome, Refusal};
use qwerq_broker::token::Right;
use qwerq_core::MessageId;
use qwerq_json::id_text;
use qwerq_proto::{ErrorCode, Opcode, wire};
use qwerq_web::contracts::Typed;
use qwerq_web::idempotency_key::IdempotencyKey;
use qwerq_web::peer::request_trace;

use crate::call::QueueCall;
use crate::rpc::{self, published_batch};
use crate::status::invalid;

type Published = Result<rpc::Published, wire::Error>;

pub(crate) async fn one(call: &QueueCall<'_>, message: rpc::QueueMessage) -> Published {
    let mut results = publish(call, vec![message], false).await?;
    results.pop().expect("each message has a result")
}

pub(crate) async fn batch(
    call: &QueueCall<'_>,
    rpc::QueueBatch { messages, atomic }: rpc::QueueBatch,
) -> Result<rpc::PublishedBatch, wire::Error> {
    let mut results = Vec::with_capacity(messages.len());
    for (index, result) in publish(call, messages, atomic).await?.into_iter().enumerate() {
        let outcome = match result {
            Ok(published) => published_batch::result::Outcome::Published(published),
            Err(error) if atomic && error.known_code() != Some(ErrorCode::AtomicRefused) => {
                let message = format!("messages[{index}]: {}", error.message);
                return Err(wire::Error { message, ..error });
            }
            Err(error) => published_batch::result::Outcome::Refused(error.into()),
        };
        results.push(published_batch::Result { outcome: Some(outcome) });
    }
    Ok(rpc::PublishedBatch { results })
}

/// Publishes messages, and returns the result of each.
async fn publish(
    call: &QueueCall<'_>,
    messages: Vec<rpc::QueueMessage>,
    atomic: bool,
) -> Result<Vec<Published>, wire::Error> {
    let options = messages.first().and_then(|first| first.options.as_ref());
    let session = call.session(options.map_or("", |options| &options.client));
    session.demand(Opcode::Publish, Right::Publish, &call.queue)?;
    if call.has_secrets {
        check_can_mask(call, &session, messages.len())?;
    }
    let key = IdempotencyKey::of(call.context.headers())?;
    let converter = match call.is_json() {
        true => Some(Box::pin(Converter::new(call, &session, atomic)).await?),
        false => None,
    };

    let mut publish = wire::Publish {
        queue: call.queue.clone(),
        items: Vec::with_capacity(messages.len()),
        atomic,
        contract: call.contract.clone(),
        ..wire::Publish::default()
    };
    if let Some(converter) = converter.as_ref().filter(|_| call.contract.is_empty()) {
        publish.contract = converter.typed.fingerprint();
    }
    let mut violations = Vec::new();
    let mut refusals = Vec::with_capacity(messages.len());
    for (index, message) in messages.into_iter().enumerate() {
        let body = message.body.clone().unwrap_or_default();
        match item_of(message, converter.as_ref()) {
            Ok((mut item, violation)) => {
                key.add_to(&mut item, index);
                violations.extend(violation.map(|violation| (publish.items.len(), violation)));
                publish.items.push(item);
                refusals.push(None);
            }
            Err(error) => {
                let refusal = Refusal::of(Outcome::Refused, &error, &body);
                session.note_refusals(Right::Publish, &call.queue, [refusal]);
                refusals.push(Some(error));
            }
        }
    }

    let mut results = Vec::new().into_iter();
    if !publish.items.is_empty() && (!atomic || publish.items.len() == refusals.len()) {
        request_trace(call.context.headers()).add_to_publish(session.broker(), &mut publish);
        results = session.publish_existing(publish, violations).await?.results.into_iter();
    }
    let unsent = || Err(ErrorCode::AtomicRefused.with("another message of the batch is invalid"));
    let result_of = |refusal: Option<wire::Error>| match refusal {
        Some(error) => Err(error),
        None => results.next().map_or_else(unsent, published),
    };
    Ok(refusals.into_iter().map(result_of).collect())
}

/// Refuses a publish whose secret fields the queue would show unmasked.
///
/// Call it before converting JSON. If that conversion failed first, `qwer-q queue refusals` would
/// show the message, including its secrets.
fn check_can_mask(
    call: &QueueCall<'_>,
    session: &LocalSession,
    messages: usize,
) -> Result<(), wire::Error> {
    let checked = session.broker().contracts().check_takes_secrets(&call.queue, &call.contract);
    if let Err(error) = &checked {
        let messages = messages as u64;
        let refusal = Refusal { outcome: Outcome::Refused, error, payload: &[], messages };
        session.note_refusals(Right::Publish, &call.queue, [refusal]);
    }
    checked
}

/// Converts the JSON of messages to payloads.
struct Converter {
    typed: Typed,
    /// Whether the queue keeps a message that breaks its contract as a dead letter.
    keeps_invalid: bool,
}

impl Converter {
    async fn new(
        call: &QueueCall<'_>,
        session: &LocalSession,
        atomic: bool,
    ) -> Result<Converter, wire::Error> {
        let typed = call.version_for_json(session, Opcode::Publish).await?;
        let view = session.broker().queue(&call.queue).await;
        let keeps_invalid = !atomic && view.is_some_and(|view| view.dead_letters_invalid());
        Ok(Converter { typed, keeps_invalid })
    }

    /// Returns the payload. A text that the queue keeps as a dead letter is returned unchanged, with
    /// its violation.
    fn convert(&self, text: Bytes) -> Result<(Bytes, Option<wire::Error>), wire::Error> {
        match self.typed.decode(&text) {
            Ok(payload) => Ok((payload, None)),
            Err(error)
                if self.keeps_invalid && error.known_code() == Some(ErrorCode::SchemaViolation) =>
            {
                Ok((text, Some(error)))
            }
            Err(error) => Err(error),
        }
    }
}

/// Converts a message. Also returns the violation in its JSON, if the queue keeps such messages.
fn item_of(
    rpc::QueueMessage { body, options }: rpc::QueueMessage,
    converter: Option<&Converter>,
) -> Result<(wire::PublishItem, Option<wire::Error>), wire::Error> {
    let body = body.ok_or_else(|| invalid("body", "it is not set; put the message there"))?;
    let (payload, violation) = match converter {
        Some(converter) => converter.convert(body)?,
        None => (body, None),
    };
    let item = match options {
        Some(options) => with_options(payload, *options)?,
        None => wire::PublishItem { payload, ..wire::PublishItem::default() },
    };
    Ok((item, violation))
}

fn with_options(
    payload: Bytes,
    options: rpc::PublishOptions,
) -> Result<wire::PublishItem, wire::Error> {
    let header = |(name, value)| wire::Header { name, value };
    let parts = |rpc::Parts { count, group, require_success }| wire::Parts {
        count,
        group,
        ended: Bytes::new(),
        require_success: require_success.unwrap_or(true),
    };
    let part = |rpc::Part { queue, delay_key, index, id }| {
        parse_id("part.id", &id).map(|id| Box::new(wire::Part { queue, delay_key, index, id }))
    };
    Ok(wire::PublishItem {
        payload,
        headers: options.headers.into_iter().map(header).collect(),
        ordering_key: options.ordering_key,
        idempotency_key: options.idempotency_key,
        delay_ms: options.delay_ms,
        deliver_at_ms: options.deliver_at.map(milliseconds).transpose()?,
        ttl_ms: options.ttl_ms,
        id: parse_id("id", &options.id)?,
        lane: options.lane,
        priority: options.priority,
        delay_key: options.delay_key,
        max_delay_ms: options.max_delay_ms,
        unique_key: options.unique_key,
        parts: options.parts.map(parts).map(Box::new),
        part: options.part.map(part).transpose()?,
        attachment: Bytes::new(),
        contract: Bytes::new(),
        was_stored: false,
    })
}

/// Parses an id, which may be empty.
fn parse_id(field: &str, text: &str) -> Result<Bytes, wire::Error> {
    if text.is_empty() {
        return Ok(Bytes::new());
    }
    let id: MessageId = text.parse().map_err(|error| invalid(field, error))?;
    Ok(Bytes::copy_from_slice(&id.0))
}

/// Converts a time to milliseconds since 1970. It rounds up, so that no message is early.
fn milliseconds(Timestamp { seconds, nanos }: Timestamp) -> Result<u64, wire::Error> {
    let convert = || {
        let nanos = u64::try_from(nanos).ok().filter(|nanos| *nanos < 1_000_000_000)?;
        u64::try_from(seconds).ok()?.checked_mul(1_000)?.checked_add(nanos.div_ceil(1_000_000))
    };
    convert().ok_or_else(|| invalid("deliver_at", "it must be a valid time from 1970 on"))
}

fn published(result: wire::PublishResult) -> Published {
    let dead_lettered = match (result.error, result.dead_lettered) {
        (Some(error), false) => return Err(error),
        (violation, _) => violation.map(rpc::Refusal::from),
    };
    Ok(rpc::Published {
        id: id_text(&result.id),
        duplicate: result.duplicate && !result.resent,
        seq: result.seq,
        replaced: result.replaced,
        late: result.late,
        dead_lettered,
    })
}
