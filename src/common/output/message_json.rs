//! A message as one JSON object, as REST gives it: `body` where its contract decodes it, otherwise `payload_base64`, and `payload_text` if it is
//! text.
//!
//! Contracts are fetched by the version that the message was accepted under, once each.

use std::collections::hash_map::Entry;
use std::collections::{BTreeMap, HashMap};

use base64::Engine;
use qwerq::{Client, Delivery, Peeked, StoredMessage};
use qwerq_contracts::json::Json;
use qwerq_proto::PRIORITY_DEFAULT;
use serde::Serialize;

use crate::broker::contract::JsonContract;
use crate::failure::Failure;
use crate::input::time;

/// The line of a message, in the order of its keys.
#[derive(Debug, Serialize)]
pub struct MessageLine {
    id: String,
    /// None while it is delayed.
    #[serde(skip_serializing_if = "Option::is_none")]
    seq: Option<u64>,
    queue: String,
    /// Of a delivery.
    #[serde(skip_serializing_if = "Option::is_none")]
    attempt: Option<u32>,
    headers: BTreeMap<String, String>,
    published_at: String,
    /// Of a delayed message.
    #[serde(skip_serializing_if = "Option::is_none")]
    due_at: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    ordering_key: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    lane: Option<String>,
    /// Unless it is the default.
    #[serde(skip_serializing_if = "Option::is_none")]
    priority: Option<u8>,
    #[serde(skip_serializing_if = "Option::is_none")]
    delay_key: Option<String>,
    /// Messages before this one that the group never saw, if there are any.
    #[serde(skip_serializing_if = "Option::is_none")]
    skipped: Option<u64>,
    /// In hexadecimal, where the lease outlives this process.
    #[serde(skip_serializing_if = "Option::is_none")]
    lease_id: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    body: Option<Json>,
    #[serde(skip_serializing_if = "Option::is_none")]
    payload_text: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    payload_base64: Option<String>,
}

/// The contracts of one queue, by version.
#[derive(Debug, Default)]
pub struct MessageLines {
    known: HashMap<u32, Option<JsonContract>>,
}

impl MessageLines {
    /// The line of `delivery`, as text without its line end.
    pub async fn delivery_line(&mut self, client: &Client, delivery: &Delivery) -> Result<String, Failure> {
        let line = MessageLine::delivered(delivery);
        self.text(client, line, delivery.schema_version, &delivery.payload).await
    }

    /// The same with the lease's id, for a lease that is left to others.
    pub async fn leased_line(&mut self, client: &Client, delivery: &Delivery) -> Result<String, Failure> {
        let lease_id = delivery.lease_id().map(|lease| lease.iter().map(|byte| format!("{byte:02x}")).collect());
        let line = MessageLine { lease_id, ..MessageLine::delivered(delivery) };
        self.text(client, line, delivery.schema_version, &delivery.payload).await
    }

    /// The line of a message of `queue` that nobody leased.
    pub async fn peeked_line(&mut self, client: &Client, queue: &str, message: &Peeked) -> Result<String, Failure> {
        let line = MessageLine::peeked(queue, message);
        self.text(client, line, message.schema_version, &message.payload).await
    }

    /// The line of a delayed message of `queue`.
    pub async fn delayed_line(&mut self, client: &Client, queue: &str, delayed: &StoredMessage) -> Result<String, Failure> {
        let line = MessageLine { seq: None, due_at: delayed.due_at.map(time::format), ..MessageLine::peeked(queue, &delayed.message) };
        self.text(client, line, delayed.message.schema_version, &delayed.message.payload).await
    }

    async fn text(&mut self, client: &Client, mut line: MessageLine, version: u32, payload: &[u8]) -> Result<String, Failure> {
        let contract = self.version(client, &line.queue, version).await?;
        // What JSON cannot hold (an Any of an unknown type, say) is shown as it is.
        line.body = contract.and_then(|contract| contract.decode(payload).ok());
        Ok(super::json_for_stdout(text(line, payload)))
    }

    async fn version(&mut self, client: &Client, queue: &str, version: u32) -> Result<Option<&JsonContract>, Failure> {
        if version == 0 {
            return Ok(None);
        }
        let contract = match self.known.entry(version) {
            Entry::Occupied(known) => known.into_mut(),
            Entry::Vacant(unknown) => unknown.insert(JsonContract::fetch(client, queue, Some(version)).await?),
        };
        Ok(contract.as_ref())
    }
}

impl MessageLine {
    fn delivered(delivery: &Delivery) -> MessageLine {
        MessageLine {
            id: delivery.id.to_string(),
            seq: Some(delivery.seq),
            due_at: None,
            queue: delivery.queue().to_owned(),
            attempt: Some(delivery.attempt).filter(|attempt| *attempt > 0),
            headers: owned(delivery.headers.iter()),
            published_at: time::format(delivery.published_at),
            ordering_key: delivery.ordering_key.clone(),
            lane: delivery.lane.clone(),
            priority: Some(delivery.priority).filter(|priority| *priority != PRIORITY_DEFAULT),
            delay_key: delivery.delay_key.clone(),
            skipped: Some(delivery.skipped).filter(|skipped| *skipped > 0),
            lease_id: None,
            body: None,
            payload_text: None,
            payload_base64: None,
        }
    }

    fn peeked(queue: &str, message: &Peeked) -> MessageLine {
        MessageLine {
            id: message.id.to_string(),
            seq: Some(message.seq),
            due_at: None,
            queue: queue.to_owned(),
            attempt: None,
            headers: owned(message.headers.iter()),
            published_at: time::format(message.published_at),
            ordering_key: message.ordering_key.clone(),
            lane: message.lane.clone(),
            priority: Some(message.priority).filter(|priority| *priority != PRIORITY_DEFAULT),
            delay_key: message.delay_key.clone(),
            skipped: None,
            lease_id: None,
            body: None,
            payload_text: None,
            payload_base64: None,
        }
    }
}

/// With the body if there is one, else with the bytes.
fn text(mut line: MessageLine, payload: &[u8]) -> String {
    if line.body.is_none() {
        let (text, base64) = text_and_base64(payload);
        (line.payload_text, line.payload_base64) = (text, Some(base64));
    }
    serde_json::to_string(&line).expect("strings and numbers always serialise")
}

/// `payload_text`, if the payload is text, and `payload_base64`.
pub fn text_and_base64(payload: &[u8]) -> (Option<String>, String) {
    let text = std::str::from_utf8(payload).ok().map(str::to_owned);
    (text, base64::engine::general_purpose::STANDARD.encode(payload))
}

fn owned<'a>(headers: impl Iterator<Item = (&'a str, &'a str)>) -> BTreeMap<String, String> {
    headers.map(|(name, value)| (name.to_owned(), value.to_owned())).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::broker::contract::tests::contract;

    fn line(body: Option<Json>) -> MessageLine {
        MessageLine {
            id: "01J".into(),
            seq: Some(7),
            due_at: None,
            queue: "orders".into(),
            attempt: Some(1),
            headers: owned([("source", "shop")].into_iter()),
            published_at: time::format(std::time::UNIX_EPOCH),
            ordering_key: None,
            lane: None,
            priority: None,
            delay_key: None,
            skipped: None,
            lease_id: None,
            body,
            payload_text: None,
            payload_base64: None,
        }
    }

    const START: &str =
        r#"{"id":"01J","seq":7,"queue":"orders","attempt":1,"headers":{"source":"shop"},"published_at":"1970-01-01T00:00:00.000Z","#;

    #[test]
    fn a_payload_without_a_contract_is_base64_and_text_if_it_is_some() {
        assert_eq!(text(line(None), b"hi"), format!(r#"{START}"payload_text":"hi","payload_base64":"aGk="}}"#));
        assert_eq!(text(line(None), b""), format!(r#"{START}"payload_text":"","payload_base64":""}}"#));
        assert_eq!(text(line(None), b"\xff"), format!(r#"{START}"payload_base64":"/w=="}}"#));
    }

    #[test]
    fn a_decoded_body_keeps_the_order_of_its_fields() {
        let contract = contract("syntax = \"proto3\"; message A { string z = 1; int32 a = 2; }", "A");
        let payload = contract.encode(r#"{"a": 5, "z": "x"}"#).expect("an A");
        let body = contract.decode(&payload).expect("an A");
        assert_eq!(text(line(Some(body)), &payload), format!(r#"{START}"body":{{"z":"x","a":5}}}}"#));
    }

    #[test]
    fn a_body_that_json_cannot_hold_falls_back_to_bytes() {
        let contract = contract(
            "syntax = \"proto3\"; import \"google/protobuf/any.proto\"; \
             message A { google.protobuf.Any any = 1; }",
            "A",
        );
        let payload = b"\x0a\x05\x0a\x03x/Y";
        assert!(text(line(contract.decode(payload).ok()), payload).contains("payload_base64"));
    }
}
