//! A message to publish: JSON, or raw bytes with the other fields in the header `qwerq-message`.

use axum::http::HeaderMap;
use base64::Engine;
use base64::engine::general_purpose::STANDARD as BASE64;
use bytes::Bytes;
use qwerq_broker::timestamp;
use qwerq_proto::{ErrorCode, wire};
use qwerq_web::contracts::Typed;
use serde::de::Error as _;
use serde::{Deserialize, Deserializer, Serialize};
use serde_json::value::RawValue;
use utoipa::ToSchema;

use crate::extract;
use crate::problem::Problem;

use super::message::{MESSAGE_HEADER, parse_id};
use super::new_headers::NewHeaders;

/// A message to publish. One of `body`, `payload_text` and `payload_base64` is its payload.
#[derive(Debug, Default, Deserialize, ToSchema)]
#[serde(default, deny_unknown_fields)]
pub(crate) struct NewMessage {
    /// The message as protobuf JSON, encoded with the queue's contract. If the queue has no
    /// contract, the JSON text itself is the payload.
    #[schema(value_type = Option<Value>)]
    body: Option<Box<RawValue>>,
    /// The payload, as text.
    payload_text: Option<String>,
    /// The payload, in base64.
    #[schema(example = "CgNvLTE=")]
    payload_base64: Option<String>,
    #[schema(value_type = BTreeMap<String, String>)]
    headers: NewHeaders,
    /// Messages with the same key are delivered in order, with at most one in flight per group.
    #[schema(example = "customer-7")]
    ordering_key: Option<String>,
    /// A message that repeats this key within the queue's `dedup_window` is not stored again.
    #[schema(example = "order-4711")]
    idempotency_key: Option<String>,
    /// The lane, such as a tenant. Lanes take turns. At most 128 bytes. The queue's `lane_by`
    /// overrides it.
    #[schema(example = "acme")]
    lane: Option<String>,
    /// The priority, from 0 to 9. Higher priorities are delivered first. The default is 4.
    #[schema(maximum = 9, example = 9)]
    #[serde(deserialize_with = "priority")]
    priority: Option<u32>,
    /// A key for a delayed message. It replaces any delayed message with the same key. At most 256
    /// bytes.
    delay_key: Option<String>,
    /// Deliver it after this number of milliseconds.
    delay_ms: Option<u64>,
    /// Deliver it at this time.
    #[schema(format = DateTime)]
    deliver_at: Option<String>,
    /// With a `delay_key`: the maximum delay, in milliseconds. Messages that replace this one
    /// inherit the resulting deadline.
    max_delay_ms: Option<u64>,
    /// The message is a duplicate while another one holds this key: until that one has started or
    /// finished, as the queue's `unique_until` says. At most 1,024 bytes.
    unique_key: Option<String>,
    /// Makes this a fan-in message that waits for parts. It needs a `delay_key`, and its delay is
    /// the deadline.
    parts: Option<NewParts>,
    /// Makes this a part of a fan-in message. The token also needs the `publish` permission for
    /// that message's queue.
    part: Option<NewPart>,
    /// The message expires this many milliseconds after it is due.
    ttl_ms: Option<u64>,
    /// A message id chosen by the publisher, written as a ULID.
    #[schema(example = "01KBCS6XTW0000000000000001")]
    id: Option<String>,
}

/// The parts that a message waits for.
#[derive(Debug, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub(crate) struct NewParts {
    /// The number of parts.
    #[schema(maximum = 100_000, example = 100)]
    count: u32,
    /// The consumer group whose settlement ends a part. The default is the oldest group of the
    /// part's queue.
    group: Option<String>,
    /// Deliver the message only if all parts are acknowledged, and otherwise make it a dead letter.
    /// The default is true; false accepts failed and missing parts.
    require_success: Option<bool>,
}

/// The message that waits for a part.
#[derive(Debug, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub(crate) struct NewPart {
    /// The queue of the waiting message. The default is the part's own queue.
    queue: Option<String>,
    /// Its delay key.
    delay_key: String,
    /// The zero-based index of the part in its set.
    index: u32,
    /// The id of the waiting message. If that message is no longer waiting, the part is stored as
    /// `late`. Without the id, such a part is refused.
    id: Option<String>,
}

impl NewPart {
    fn into_wire(self) -> Result<Box<wire::Part>, Problem> {
        let id = self.id.as_deref().map(parse_id).transpose()?.unwrap_or_default();
        Ok(Box::new(wire::Part {
            queue: self.queue.unwrap_or_default(),
            delay_key: self.delay_key,
            index: self.index,
            id,
        }))
    }
}

/// A PUBLISH item, and the contract violation in its JSON, if any.
pub(crate) struct Converted {
    pub(crate) item: wire::PublishItem,
    pub(crate) violation: Option<wire::Error>,
}

impl From<wire::PublishItem> for Converted {
    fn from(item: wire::PublishItem) -> Converted {
        Converted { item, violation: None }
    }
}

/// Parses a priority. The broker checks its range.
fn priority<'de, D: Deserializer<'de>>(value: D) -> Result<Option<u32>, D::Error> {
    Option::deserialize(value).map_err(|_| {
        D::Error::custom("priority must be a whole number from 0 to 9, where 9 is the highest")
    })
}

impl NewMessage {
    /// Reads the fields of a raw message from its header.
    pub(crate) fn of_raw(headers: &HeaderMap) -> Result<NewMessage, Problem> {
        let Some(value) = headers.get(MESSAGE_HEADER) else {
            return Ok(NewMessage::default());
        };
        let message: NewMessage = extract::parse(value.as_bytes())?;
        let has_payload = message.body.is_some()
            || message.payload_text.is_some()
            || message.payload_base64.is_some();
        match has_payload {
            false => Ok(message),
            true => Err(Problem::new(
                ErrorCode::InvalidArgument,
                format!(
                    "{MESSAGE_HEADER} must not contain a payload, because the request body is \
                    the payload"
                ),
            )),
        }
    }

    /// Converts it into an item of a PUBLISH, with its own payload.
    pub(crate) fn into_item(self, typed: Option<&Typed>) -> Result<wire::PublishItem, Problem> {
        let payload = payload(
            self.body.as_deref(),
            self.payload_text.as_deref(),
            self.payload_base64.as_deref(),
            typed,
        )?;
        let payload = payload.ok_or_else(no_payload)?;
        self.item_with(payload)
    }

    /// Like [`NewMessage::into_item`], for a queue that keeps invalid messages as dead letters. A
    /// `body` that breaks the contract becomes the payload unchanged, and is returned with its
    /// violation.
    pub(crate) fn into_item_or_invalid(self, typed: Option<&Typed>) -> Result<Converted, Problem> {
        match (
            payload(
                self.body.as_deref(),
                self.payload_text.as_deref(),
                self.payload_base64.as_deref(),
                typed,
            ),
            &self.body,
        ) {
            (Err(problem), Some(body)) if problem.code() == ErrorCode::SchemaViolation.name() => {
                let text = Bytes::copy_from_slice(body.get().as_bytes());
                Ok(Converted { item: self.item_with(text)?, violation: Some(problem.to_wire()) })
            }
            (payload, _) => self.item_with(payload?.ok_or_else(no_payload)?).map(Converted::from),
        }
    }

    /// Converts it into an item of a PUBLISH, with this payload.
    pub(crate) fn item_with(self, payload: Bytes) -> Result<wire::PublishItem, Problem> {
        let deliver_at = self.deliver_at.map(|text| timestamp::parse_ms(&text)).transpose();
        Ok(wire::PublishItem {
            payload,
            headers: self.headers.into_wire(),
            ordering_key: self.ordering_key.unwrap_or_default(),
            idempotency_key: self.idempotency_key.unwrap_or_default(),
            delay_ms: self.delay_ms,
            deliver_at_ms: deliver_at.map_err(|why| {
                Problem::new(ErrorCode::InvalidArgument, format!("deliver_at: {why}"))
            })?,
            ttl_ms: self.ttl_ms,
            id: self.id.as_deref().map(parse_id).transpose()?.unwrap_or_default(),
            lane: self.lane.unwrap_or_default(),
            priority: self.priority,
            delay_key: self.delay_key.unwrap_or_default(),
            attachment: Bytes::new(),
            was_stored: false,
            max_delay_ms: self.max_delay_ms,
            unique_key: self.unique_key.unwrap_or_default(),
            parts: self.parts.map(|NewParts { count, group, require_success }| {
                Box::new(wire::Parts {
                    count,
                    group: group.unwrap_or_default(),
                    ended: Bytes::new(),
                    require_success: require_success.unwrap_or(true),
                })
            }),
            part: self.part.map(NewPart::into_wire).transpose()?,
            contract: Bytes::new(),
        })
    }
}

/// Returns the payload from whichever of the three fields is set, or `None` if none is.
pub(crate) fn payload(
    body: Option<&RawValue>,
    text: Option<&str>,
    base64: Option<&str>,
    typed: Option<&Typed>,
) -> Result<Option<Bytes>, Problem> {
    let payload = match (body, text, base64, typed) {
        (None, None, None, _) => return Ok(None),
        (Some(body), None, None, Some(typed)) => {
            typed.decode(body.get().as_bytes()).map_err(Problem::from)
        }
        (Some(body), None, None, None) => Ok(Bytes::copy_from_slice(body.get().as_bytes())),
        (None, Some(text), None, _) => Ok(Bytes::copy_from_slice(text.as_bytes())),
        (None, None, Some(base64), _) => {
            let bytes = BASE64.decode(base64);
            bytes.map(Bytes::from).map_err(|error| {
                Problem::new(ErrorCode::InvalidArgument, format!("payload_base64: {error}"))
            })
        }
        _ => Err(Problem::new(
            ErrorCode::InvalidArgument,
            "set only one of body, payload_text and payload_base64",
        )),
    };
    payload.map(Some)
}

/// The error for a message without a payload. The client has probably forgotten `body`: an empty
/// payload must be given explicitly.
pub(crate) fn no_payload() -> Problem {
    let text = "there is no payload: put the message into `body`, as in {\"body\": {\"id\": \
        \"A-1\"}}; an empty payload is \"payload_text\": \"\"";
    Problem::new(ErrorCode::InvalidArgument, text)
}
