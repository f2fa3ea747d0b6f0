//! Formats the Rust client's messages as JSON lines, in the same format as the REST API.
//!
//! Each contract version is fetched once, and decodes the payloads that were published with it.

use std::collections::HashMap;
use std::collections::hash_map::Entry;

use bytes::Bytes;
use prost_reflect::MessageDescriptor;
use qwerq::{Client, Delivery, Headers, Peeked, StoredMessage};
use qwerq_json::{DelayedMessage, Message, TrackedMessage, local_version};
use qwerq_proto::{PRIORITY_DEFAULT, wire};
use serde::Serialize;

use crate::broker::contract::JsonContract;
use crate::failure::Failure;
use crate::input::time;

/// Formats a queue's messages as JSON, caching its contracts by version.
#[derive(Debug, Default)]
pub struct MessageLines {
    known: HashMap<u32, Option<JsonContract>>,
    results: HashMap<u32, Option<JsonContract>>,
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
    pub async fn delivery_line(
        &mut self,
        client: &Client,
        delivery: &Delivery,
    ) -> Result<String, Failure> {
        Ok(line(&self.delivery(client, delivery).await?))
    }

    /// Like [`Self::delivery_line`], but includes the lease id so that another client can settle
    /// the message.
    pub async fn leased_line(
        &mut self,
        client: &Client,
        delivery: &Delivery,
    ) -> Result<String, Failure> {
        let lease_id = delivery.lease_id().map(|lease| hex::encode(&lease[..]));
        Ok(line(&Message { lease_id, ..self.delivery(client, delivery).await? }))
    }

    /// Formats a peeked message of `queue` as a JSON line.
    pub async fn peeked_line(
        &mut self,
        client: &Client,
        queue: &str,
        message: &Peeked,
    ) -> Result<String, Failure> {
        let message = on_wire(message);
        Ok(line(&Message::new(
            queue,
            &message,
            self.descriptor(client, queue, local_version(queue, &message)).await?,
        )))
    }

    /// Formats a delayed message of `queue` as a JSON line.
    pub async fn delayed_line(
        &mut self,
        client: &Client,
        queue: &str,
        delayed: &StoredMessage,
    ) -> Result<String, Failure> {
        let descriptor = self.descriptor(client, queue, delayed.message.schema_version).await?;
        Ok(line(&delayed_object(queue, delayed, descriptor)))
    }

    /// Returns the JSON object for a message's state in one group, including its result.
    pub async fn tracked(
        &mut self,
        client: &Client,
        queue: &str,
        tracked: &wire::Tracked,
    ) -> Result<TrackedMessage, Failure> {
        let version = tracked.message.as_ref().map_or(0, |message| local_version(queue, message));
        let result_version = tracked.result_version;
        let message_type = self.descriptor(client, queue, version).await?.cloned();
        let result = match self.results.entry(result_version) {
            Entry::Occupied(known) => known.into_mut(),
            Entry::Vacant(unknown) if result_version == 0 => unknown.insert(None),
            Entry::Vacant(unknown) => {
                unknown.insert(JsonContract::fetch_result(client, queue, result_version).await?)
            }
        };
        Ok(TrackedMessage::new(
            queue,
            tracked,
            message_type.as_ref(),
            result.as_ref().map(JsonContract::descriptor),
        ))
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
            return Ok(line(&Message::head(queue, &message)));
        }
        Ok(line(&Message::new(
            queue,
            &message,
            self.descriptor(client, queue, local_version(queue, &message)).await?,
        )))
    }

    async fn delivery(&mut self, client: &Client, delivery: &Delivery) -> Result<Message, Failure> {
        let delivered = wire::Delivered { skipped: delivery.skipped, ..delivered!(delivery) };
        let version = local_version(delivery.queue(), &delivered);
        let descriptor = self.descriptor(client, delivery.queue(), version).await?;
        let attempt = Some(delivery.attempt).filter(|attempt| *attempt > 0);
        Ok(Message { attempt, ..Message::new(delivery.queue(), &delivered, descriptor) })
    }

    async fn descriptor(
        &mut self,
        client: &Client,
        queue: &str,
        version: u32,
    ) -> Result<Option<&MessageDescriptor>, Failure> {
        if version == 0 {
            return Ok(None);
        }
        let contract = match self.known.entry(version) {
            Entry::Occupied(known) => known.into_mut(),
            Entry::Vacant(unknown) => {
                unknown.insert(JsonContract::fetch(client, queue, Some(version)).await?)
            }
        };
        Ok(contract.as_ref().map(JsonContract::descriptor))
    }
}

/// Converts a peeked message to its wire form, from which the JSON objects are built.
pub fn on_wire(message: &Peeked) -> wire::Delivered {
    delivered!(message)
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

fn line(object: &impl Serialize) -> String {
    super::json_for_stdout(
        serde_json::to_string(object).expect("strings and numbers always serialise"),
    )
}

#[cfg(test)]
mod tests {
    use super::*;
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
        line(&Message::new("orders", &delivered, contract.map(JsonContract::descriptor)))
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
