//! Formats the Rust client's messages as JSON lines, in the same format as the REST API.
//!
//! Each contract version is fetched once, and decodes the payloads that were published with it.
//!
//! The commands' crate is not optimised, and would compile the async functions that it awaits. So
//! those that run for each message of `consume` or `peek` return a boxed future.

use bytes::Bytes;
use futures_util::future::LocalBoxFuture;
use prost_reflect::MessageDescriptor;
use qwerq::{Client, Delivery, Headers, Peeked, StoredMessage};
use qwerq_contracts::registry::Side;
use qwerq_json::{DelayedMessage, Message, TrackedMessage};
use qwerq_proto::{PRIORITY_DEFAULT, name, wire};
use serde::Serialize;

use crate::broker::contract::unreadable;
use crate::broker::stored_types::{StoredTypes, Version};
use crate::failure::Failure;
use crate::input::time;

/// Formats a queue's messages as JSON, caching its contracts by version.
#[derive(Debug, Default)]
pub struct MessageLines {
    types: StoredTypes,
}

/// Converts the fields that `Delivery` and `Peeked` share to their wire form.
macro_rules! delivered {
    ($message:expr) => {
        wire::Delivered {
            id: Bytes::copy_from_slice($message.id.as_bytes()),
            seq: $message.seq,
            published_at_ms: time::to_ms($message.published_at),
            headers: headers(&$message.headers),
            payload: $message.payload.clone(),
            schema_version: $message.schema_version,
            ordering_key: $message.ordering_key.clone().unwrap_or_default(),
            lane: $message.lane.clone().unwrap_or_default(),
            priority: ($message.priority != PRIORITY_DEFAULT).then_some($message.priority.into()),
            delay_key: $message.delay_key.clone().unwrap_or_default(),
            ..wire::Delivered::default()
        }
    };
}

impl MessageLines {
    /// Formats `delivery` as a JSON line, without a trailing newline.
    pub fn delivery_line<'a>(
        &'a mut self,
        client: &'a Client,
        delivery: &'a Delivery,
    ) -> LocalBoxFuture<'a, Result<String, Failure>> {
        Box::pin(async move { Ok(message_line(&self.delivery(client, delivery).await?)) })
    }

    /// Like [`Self::delivery_line`], but includes the lease id so that another client can settle
    /// the message.
    pub fn leased_line<'a>(
        &'a mut self,
        client: &'a Client,
        delivery: &'a Delivery,
    ) -> LocalBoxFuture<'a, Result<String, Failure>> {
        let lease_id = delivery.lease_id().map(|lease| hex::encode(&lease[..]));
        Box::pin(async move {
            Ok(message_line(&Message { lease_id, ..self.delivery(client, delivery).await? }))
        })
    }

    /// Formats a peeked message of `queue` as a JSON line.
    pub fn peeked_line<'a>(
        &'a mut self,
        client: &'a Client,
        queue: &'a str,
        message: &'a Peeked,
    ) -> LocalBoxFuture<'a, Result<String, Failure>> {
        Box::pin(
            async move { Ok(message_line(&self.message(client, queue, &on_wire(message)).await?)) },
        )
    }

    /// Formats a delayed message of `queue` as a JSON line.
    pub async fn delayed_line(
        &mut self,
        client: &Client,
        queue: &str,
        delayed: &StoredMessage,
    ) -> Result<String, Failure> {
        let descriptor = self.message_type(client, queue, &on_wire(&delayed.message)).await?;
        Ok(line(&delayed_object(queue, delayed, descriptor.as_ref())))
    }

    /// Returns the JSON object for a message's state in one group, including its result.
    pub async fn tracked(
        &mut self,
        client: &Client,
        queue: &str,
        tracked: &wire::Tracked,
    ) -> Result<TrackedMessage, Failure> {
        let mut message_type = None;
        let mut raw = None;
        if let Some(message) = &tracked.message {
            let version = self.types.written_version(client, queue, message).await?;
            message_type = self
                .descriptor(client, version.as_deref(), Side::Message, &message.payload)
                .await?;
            if is_foreign(version.as_deref(), queue) {
                raw = Some(&message.payload);
            }
        }
        let result_type =
            self.answer_type(client, queue, tracked.result_version, tracked.result()).await?;

        let mut object =
            TrackedMessage::new(queue, tracked, message_type.as_ref(), result_type.as_ref());
        if let Some(raw) = raw {
            object = object.with_raw_payload(raw);
        }
        Ok(object)
    }

    /// Returns the type of a reply or result that a version of `queue` has accepted.
    pub async fn answer_type(
        &mut self,
        client: &Client,
        queue: &str,
        version: u32,
        payload: &[u8],
    ) -> Result<Option<MessageDescriptor>, Failure> {
        let version = self.types.version(client, queue, version).await?;
        let version = version.filter(|version| version.answer_type().name().is_some());
        self.descriptor(client, version.as_deref(), Side::Reply, payload).await
    }

    /// Like [`Self::tracked`], but serialized as a line.
    pub async fn tracked_line(
        &mut self,
        client: &Client,
        queue: &str,
        tracked: &wire::Tracked,
    ) -> Result<String, Failure> {
        Ok(line(&self.tracked(client, queue, tracked).await?))
    }

    /// Formats the message in a record the way `peek` does. It has no payload if the record has
    /// none.
    pub async fn recorded_line(
        &mut self,
        client: &Client,
        queue: &str,
        record: &wire::Tracked,
    ) -> Result<String, Failure> {
        let message = record.message.clone().unwrap_or_default();
        if record.payload_left_out {
            return Ok(message_line(&Message::head(queue, &message)));
        }
        Ok(message_line(&self.message(client, queue, &message).await?))
    }

    async fn delivery(&mut self, client: &Client, delivery: &Delivery) -> Result<Message, Failure> {
        let delivered = wire::Delivered { skipped: delivery.skipped, ..delivered!(delivery) };
        let attempt = Some(delivery.attempt).filter(|attempt| *attempt > 0);
        Ok(Message { attempt, ..self.message(client, delivery.queue(), &delivered).await? })
    }

    async fn message(
        &mut self,
        client: &Client,
        queue: &str,
        stored: &wire::Delivered,
    ) -> Result<Message, Failure> {
        let version = self.types.written_version(client, queue, stored).await?;
        let descriptor =
            self.descriptor(client, version.as_deref(), Side::Message, &stored.payload).await?;
        let message = Message::new(queue, stored, descriptor.as_ref());
        if is_foreign(version.as_deref(), queue) {
            return Ok(message.with_raw_payload(&stored.payload));
        }
        Ok(message)
    }

    async fn message_type(
        &mut self,
        client: &Client,
        queue: &str,
        stored: &wire::Delivered,
    ) -> Result<Option<MessageDescriptor>, Failure> {
        let version = self.types.written_version(client, queue, stored).await?;
        self.descriptor(client, version.as_deref(), Side::Message, &stored.payload).await
    }

    async fn descriptor(
        &mut self,
        client: &Client,
        version: Option<&Version>,
        side: Side,
        payload: &[u8],
    ) -> Result<Option<MessageDescriptor>, Failure> {
        let Some(version) = version else { return Ok(None) };
        let contract = self.types.for_payload(client, version, side, payload).await?;
        let contract = contract.map_err(|why| unreadable(&version.schema.version.queue, &why))?;
        Ok(Some(contract.descriptor().clone()))
    }
}

/// Converts a peeked message to its wire form, from which the JSON objects are built.
pub fn on_wire(message: &Peeked) -> wire::Delivered {
    let unique_key = message.unique_key.clone().unwrap_or_default();
    wire::Delivered { unique_key, ..delivered!(message) }
}

/// Returns the JSON object for a delayed message of `queue`. `descriptor` is its type, if it has a
/// contract.
pub fn delayed_object(
    queue: &str,
    delayed: &StoredMessage,
    descriptor: Option<&MessageDescriptor>,
) -> DelayedMessage {
    let stored = wire::StoredMessage {
        message: Some(on_wire(&delayed.message)),
        due_at_ms: delayed.due_at.map(time::to_ms),
        latest_due_at_ms: delayed.latest_due_at.map(time::to_ms),
        parts: delayed.parts.clone(),
        part: delayed.part.clone(),
        ..wire::StoredMessage::default()
    };
    DelayedMessage::new(queue, stored, descriptor)
}

fn headers(headers: &Headers) -> Vec<wire::Header> {
    headers
        .iter()
        .map(|(name, value)| wire::Header { name: name.to_owned(), value: value.to_owned() })
        .collect()
}

fn message_line(message: &Message) -> String {
    super::json_for_stdout(message.to_json())
}

fn line(object: &impl Serialize) -> String {
    super::json_for_stdout(
        serde_json::to_string(object).expect("strings and numbers always serialise"),
    )
}

/// Returns whether a message of `queue` has another queue's contract. Its JSON then has the raw
/// payload beside the body.
fn is_foreign(version: Option<&Version>, queue: &str) -> bool {
    let source = queue.strip_suffix(name::DLQ_SUFFIX).unwrap_or(queue);
    version.is_some_and(|version| version.schema.version.queue != source)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::broker::contract::JsonContract;
    use crate::broker::contract::tests::contract;

    fn text(payload: &[u8], contract: Option<&JsonContract>) -> String {
        let headers = vec![wire::Header { name: "source".into(), value: "shop".into() }];
        let payload = Bytes::copy_from_slice(payload);
        let delivered = wire::Delivered {
            id: vec![0; 16].into(),
            seq: 7,
            headers,
            payload,
            ..wire::Delivered::default()
        };
        message_line(&Message::new("orders", &delivered, contract.map(JsonContract::descriptor)))
    }

    const START: &str = concat!(
        r#"{"id":"00000000000000000000000000","seq":7,"queue":"orders","#,
        r#""headers":{"source":"shop"},"published_at":"1970-01-01T00:00:00.000Z","#
    );

    #[test]
    fn an_untyped_payload_is_base64_and_also_text_if_utf_8() {
        assert_eq!(
            text(b"hi", None),
            format!(r#"{START}"payload_text":"hi","payload_base64":"aGk="}}"#)
        );
        assert_eq!(text(b"", None), format!(r#"{START}"payload_text":"","payload_base64":""}}"#));
        assert_eq!(text(b"\xff", None), format!(r#"{START}"payload_base64":"/w=="}}"#));
    }

    #[test]
    fn a_decoded_body_keeps_the_order_of_its_fields() {
        let contract =
            contract("syntax = \"proto3\"; message A { string z = 1; int32 a = 2; }", "A");
        let payload = contract.encode(r#"{"a": 5, "z": "x"}"#).expect("an A");
        assert_eq!(
            text(&payload, Some(&contract)),
            format!(r#"{START}"body":{{"z":"x","a":5}}}}"#)
        );
    }

    #[test]
    fn an_undecodable_body_falls_back_to_bytes_with_an_error() {
        let contract = contract(
            "syntax = \"proto3\"; import \"google/protobuf/any.proto\"; message A { \
             google.protobuf.Any any = 1; }",
            "A",
        );
        let text = text(b"\x0a\x05\x0a\x03x/Y", Some(&contract));
        assert!(text.contains("payload_base64") && text.contains("body_error"), "{text}");
    }
}
