//! Messages and their payloads: `body` where a contract decodes the payload, and `payload_base64`
//! otherwise.
//!
//! Each fetched message passes through these functions. They are `#[inline]`, so that the optimised
//! crate of the caller compiles them.

use std::collections::BTreeMap;

use base64::Engine;
use base64::engine::general_purpose::STANDARD as BASE64;
use prost_reflect::MessageDescriptor;
use qwerq_contracts::json;
use qwerq_core::MessageId;
use qwerq_proto::wire;
use qwerq_text::timestamp::format_ms;
use serde::Serialize;
use utoipa::ToSchema;

use crate::non_empty;
use crate::{Body, NestedError, Part, Parts, ProblemBody};

/// A stored message, or a delivery of one.
#[derive(Debug, Serialize, ToSchema)]
pub struct Message {
    /// A ULID, unless its publisher chose another.
    #[schema(example = "01KBCS6XTW0000000000000001")]
    pub id: String,
    /// Its position in the queue or stream.
    pub seq: u64,
    /// The name of the queue.
    pub queue: String,
    /// For a delivery, the attempt number, starting at 1.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub attempt: Option<u32>,
    /// The headers of the message.
    pub headers: BTreeMap<String, String>,
    /// When it was published.
    #[schema(format = DateTime)]
    pub published_at: String,
    /// Its ordering key.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub ordering_key: Option<String>,
    /// The lane. Absent for the unnamed lane.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub lane: Option<String>,
    /// The priority, from 0 to 9. Higher priorities are delivered first. Absent for the default of
    /// 4.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub priority: Option<u32>,
    /// The key that identifies the message while it is delayed.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub delay_key: Option<String>,
    /// The unique key that it was published with.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub unique_key: Option<String>,
    /// The version of the contract that accepted it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub schema_version: Option<u32>,
    /// For a delivery from a stream, the number of earlier messages that retention removed before
    /// the group received them.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub skipped: Option<u64>,
    /// For a delivery, the lease id in hexadecimal. An ack must present it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub lease_id: Option<String>,
    /// For a delivery, the duration of the lease.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub lease_ms: Option<u64>,
    /// The payload as protobuf JSON, if the contract can decode it.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(value_type = Option<Value>)]
    pub body: Option<Body>,
    /// Why the contract could not decode the payload.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub body_error: Option<String>,
    /// The payload as text, if it is UTF-8 and there is no `body`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub payload_text: Option<String>,
    /// The payload in base64, if there is no `body`, or if that has another queue's contract.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub payload_base64: Option<String>,
}

impl Message {
    /// Converts a message, leaving out its payload.
    #[inline]
    #[must_use]
    pub fn head(queue: &str, delivered: &wire::Delivered) -> Message {
        let leased = !delivered.lease_id.is_empty();
        Message {
            id: id_text(&delivered.id),
            seq: delivered.seq,
            queue: queue.to_owned(),
            attempt: leased.then_some(delivered.attempt),
            headers: headers(&delivered.headers),
            published_at: format_ms(delivered.published_at_ms),
            ordering_key: non_empty(delivered.ordering_key.clone()),
            lane: non_empty(delivered.lane.clone()),
            priority: delivered.priority,
            delay_key: non_empty(delivered.delay_key.clone()),
            unique_key: non_empty(delivered.unique_key.clone()),
            schema_version: Some(delivered.schema_version).filter(|version| *version > 0),
            skipped: Some(delivered.skipped).filter(|skipped| *skipped > 0),
            lease_id: leased.then(|| hex::encode(&delivered.lease_id)),
            lease_ms: leased.then_some(delivered.lease_ms),
            body: None,
            body_error: None,
            payload_text: None,
            payload_base64: None,
        }
    }

    /// Converts a message and its payload. `descriptor` is the message type, if the queue has a
    /// contract.
    #[inline]
    #[must_use]
    pub fn new(
        queue: &str,
        delivered: &wire::Delivered,
        descriptor: Option<&MessageDescriptor>,
    ) -> Message {
        let Payload { body, body_error, payload_text, payload_base64 } =
            Payload::new(&delivered.payload, descriptor);
        Message {
            body,
            body_error,
            payload_text,
            payload_base64,
            ..Message::head(queue, delivered)
        }
    }

    /// Returns the message as compact JSON. Unlike a generic function, this one is optimised even
    /// if the caller's crate is not.
    #[must_use]
    pub fn to_json(&self) -> String {
        serde_json::to_string(self).expect("strings and numbers always serialise")
    }

    /// Adds the raw payload beside the body. A message with another queue's contract has both,
    /// because a reader without a permission for that queue gets no body.
    #[must_use]
    pub fn with_raw_payload(self, payload: &[u8]) -> Message {
        let Payload { payload_text, payload_base64, .. } = Payload::new(payload, None);
        Message { payload_text, payload_base64, ..self }
    }
}

/// A message that is not due yet. It has no position.
#[derive(Debug, Serialize, ToSchema)]
pub struct DelayedMessage {
    /// The id of the message.
    #[schema(example = "01KBCS6XTW0000000000000001")]
    pub id: String,
    /// The name of the queue.
    pub queue: String,
    /// The headers of the message.
    pub headers: BTreeMap<String, String>,
    /// When it was published.
    #[schema(format = DateTime)]
    pub published_at: String,
    /// When it becomes due.
    #[schema(format = DateTime)]
    pub due_at: String,
    /// The deadline set by `max_delay_ms`. Neither this message nor a replacement can be due later.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(format = DateTime)]
    pub latest_due_at: Option<String>,
    /// The parts that the message waits for. It becomes due when all of them have ended, or at
    /// `due_at` at the latest.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub parts: Option<Parts>,
    /// If this message is a part, the fan-in message that waits for it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub part: Option<Part>,
    /// Its ordering key.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub ordering_key: Option<String>,
    /// The lane. Absent for the unnamed lane.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub lane: Option<String>,
    /// The priority. Absent for the default of 4.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub priority: Option<u32>,
    /// Its delay key.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub delay_key: Option<String>,
    /// The unique key that it was published with.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub unique_key: Option<String>,
    /// The version of the contract that accepted it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub schema_version: Option<u32>,
    /// Its payload.
    #[serde(flatten)]
    pub payload: Payload,
}

impl DelayedMessage {
    /// Converts a stored message. `descriptor` is the message type, if the queue has a contract.
    #[must_use]
    pub fn new(
        queue: &str,
        stored: wire::StoredMessage,
        descriptor: Option<&MessageDescriptor>,
    ) -> DelayedMessage {
        let due_at_ms = stored.due_at_ms();
        let message = &stored.message.unwrap_or_default();
        let parts = stored.parts.as_ref().map(Parts::from);
        let part = stored.part.as_ref().map(Part::from);
        let latest_due_at = stored.latest_due_at_ms.map(format_ms);
        let Message {
            id,
            queue,
            headers,
            published_at,
            ordering_key,
            lane,
            priority,
            delay_key,
            unique_key,
            schema_version,
            ..
        } = Message::head(queue, message);
        let due_at = format_ms(due_at_ms);
        let payload = Payload::new(&message.payload, descriptor);
        DelayedMessage {
            id,
            queue,
            headers,
            published_at,
            due_at,
            latest_due_at,
            parts,
            part,
            ordering_key,
            lane,
            priority,
            delay_key,
            unique_key,
            schema_version,
            payload,
        }
    }
}

/// A payload in JSON.
#[derive(Debug, Default, Serialize, ToSchema)]
pub struct Payload {
    /// The payload as protobuf JSON, if the contract can decode it.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(value_type = Option<Value>)]
    pub body: Option<Body>,
    /// Why the contract could not decode the payload.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub body_error: Option<String>,
    /// The payload as text, if it is UTF-8 and there is no `body`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub payload_text: Option<String>,
    /// The payload in base64, if there is no `body`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub payload_base64: Option<String>,
}

impl Payload {
    /// Converts a payload. `descriptor` is its type, if the queue has a contract.
    #[inline]
    #[must_use]
    pub fn new(payload: &[u8], descriptor: Option<&MessageDescriptor>) -> Payload {
        let raw = |body_error: Option<String>| Payload {
            body: None,
            body_error,
            payload_text: std::str::from_utf8(payload).ok().map(str::to_owned),
            payload_base64: Some(BASE64.encode(payload)),
        };
        match descriptor.map(|descriptor| json::encode(descriptor, payload)) {
            Some(Ok(body)) => Payload { body: Some(Body::Tree(body)), ..Payload::default() },
            Some(Err(error)) => raw(Some(error.to_string())),
            None => raw(None),
        }
    }

    /// Returns the payload for display: as JSON if possible, then as text, and otherwise in base64.
    #[must_use]
    pub fn words(&self) -> String {
        let json = self.body.as_ref().and_then(|body| serde_json::to_string(body).ok());
        json.or_else(|| self.payload_text.clone())
            .or_else(|| self.payload_base64.clone())
            .unwrap_or_default()
    }
}

/// The result of a publish.
#[derive(Debug, Serialize, ToSchema)]
pub struct Published {
    /// The id of the message.
    #[schema(example = "01KBCS6XTW0000000000000001")]
    pub id: String,
    /// The message's position, or null while it is delayed.
    pub seq: Option<u64>,
    /// Whether the idempotency key, unique key or set of parts was already known. If so, `id` and
    /// `seq` are those of the original message.
    pub duplicate: bool,
    /// True if the message replaced a delayed message with the same `delay_key`. Absent otherwise.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub replaced: Option<bool>,
    /// True if this part was stored, but its fan-in message is no longer waiting. Absent otherwise.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub late: Option<bool>,
    /// The durability of the write: `fsync`, `interval` or `none`.
    #[schema(example = "fsync")]
    pub durability: &'static str,
    /// The version of the contract that checked it.
    pub version: Option<u32>,
    /// The contract violation, if the message was moved to the dead letter queue because of it.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(value_type = Option<ProblemBody>)]
    pub dead_lettered: Option<NestedError>,
}

/// The name of a durability.
#[must_use]
pub fn durability_word(durability: wire::Durability) -> &'static str {
    match durability {
        wire::Durability::Unspecified => "unspecified",
        wire::Durability::Fsync => "fsync",
        wire::Durability::Interval => "interval",
        wire::Durability::None => "none",
        wire::Durability::Quorum => "quorum",
    }
}

/// The result of cancelling a delayed message.
#[derive(Debug, Serialize, ToSchema)]
pub struct Cancelled {
    /// Whether the message was removed and will not be delivered. False if the queue has no such
    /// message, or if it is already due.
    pub removed: bool,
}

/// The reply to a call.
#[derive(Debug, Serialize, ToSchema)]
pub struct CallAnswer {
    /// Its payload.
    #[serde(flatten)]
    pub payload: Payload,
    /// The headers of the message.
    pub headers: BTreeMap<String, String>,
    /// The version of the contract that checked it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub schema_version: Option<u32>,
}

/// Converts headers to a map.
#[inline]
#[must_use]
pub fn headers(headers: &[wire::Header]) -> BTreeMap<String, String> {
    headers.iter().map(|header| (header.name.clone(), header.value.clone())).collect()
}

/// Formats a message id.
#[inline]
#[must_use]
pub fn id_text(bytes: &[u8]) -> String {
    <[u8; 16]>::try_from(bytes)
        .map_or_else(|_| hex::encode(bytes), |bytes| MessageId(bytes).to_string())
}
