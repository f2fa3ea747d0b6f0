//! Converts between JSON and payloads with a queue's contract.
//!
//! This module neither validates payloads (the broker does) nor compiles .proto files
//! (`qwerq-codegen` does).

use std::sync::{Arc, OnceLock};

use prost_reflect::{DescriptorPool, MessageDescriptor};
use qwerq::Client;
use qwerq_contracts::Unknown;
use qwerq_contracts::json::{self, Json, JsonError, Transcoder};
use qwerq_contracts::{PoolError, descriptor_pool};
use qwerq_proto::{ErrorCode, name};

use crate::failure::Failure;

/// One version of a queue's contract.
#[derive(Debug, Clone)]
pub struct JsonContract {
    message: MessageDescriptor,
    /// How its queue treats unknown fields.
    unknown: Unknown,
    removed_fields: Vec<qwerq_proto::wire::RemovedField>,
    /// It is built for the first JSON that is encoded.
    transcoder: Arc<OnceLock<Transcoder>>,
}

impl JsonContract {
    /// Returns whether the message type is represented as a JSON array.
    pub fn takes_arrays(&self) -> bool {
        matches!(self.message.full_name(), "google.protobuf.ListValue" | "google.protobuf.Value")
    }

    /// Fetches a contract version, by default the active one. Returns `None` if the queue does not
    /// exist or has no contract.
    pub async fn fetch(
        client: &Client,
        queue: &str,
        version: Option<u32>,
    ) -> Result<Option<JsonContract>, Failure> {
        // A publish to a dead letter queue is refused by the broker, not for its JSON.
        let queue = queue.strip_suffix(name::DLQ_SUFFIX).unwrap_or(queue);
        match client.schema(queue, version).await {
            Ok(schema) => {
                JsonContract::of(&schema).map(Some).map_err(|why| unreadable(queue, &why))
            }
            Err(error) => match error.code() {
                Some(ErrorCode::SchemaNotFound | ErrorCode::QueueNotFound) => Ok(None),
                _ => Err(error.into()),
            },
        }
    }

    /// Returns the message type of a version that was looked up, with its queue's `schema_mode`.
    pub fn of(schema: &qwerq::Schema) -> Result<JsonContract, String> {
        let unknown =
            if schema.schema_mode == "strict" { Unknown::Refuse } else { Unknown::Accept };
        let contract = JsonContract::new(&schema.descriptor_set, &schema.version.message_type)?;
        Ok(JsonContract { unknown, removed_fields: schema.removed_fields.clone(), ..contract })
    }

    /// Returns a type that refuses every unknown key, also a reserved one.
    pub fn new(descriptor_set: &[u8], message_type: &str) -> Result<JsonContract, String> {
        let pool = descriptor_pool(descriptor_set).map_err(|error| error.to_string())?;
        JsonContract::in_pool(&pool, message_type)
    }

    /// Like [`JsonContract::new`], for a pool that is already built.
    pub(crate) fn in_pool(
        pool: &DescriptorPool,
        message_type: &str,
    ) -> Result<JsonContract, String> {
        let message = pool
            .get_message_by_name(message_type)
            .ok_or_else(|| PoolError::NoMessage(message_type.to_owned()).to_string())?;
        Ok(JsonContract {
            message,
            unknown: Unknown::Refuse,
            removed_fields: Vec::new(),
            transcoder: Arc::default(),
        })
    }

    pub fn descriptor(&self) -> &MessageDescriptor {
        &self.message
    }

    /// The full name of the message type.
    pub fn message_type(&self) -> &str {
        self.message.full_name()
    }

    /// Encodes protobuf JSON as a payload. Unknown fields are errors, because they would be lost.
    /// A permissive queue ignores those that the type reserves.
    pub fn encode(&self, text: &str) -> Result<Vec<u8>, String> {
        let transcoder = self.transcoder.get_or_init(|| Transcoder::new(&self.message));
        if let Some(payload) = transcoder.try_decode(text.as_bytes()) {
            return Ok(payload.into());
        }
        let removed = || self.removed_fields.clone();
        let payload = json::decode_for(&self.message, text.as_bytes(), self.unknown, &removed);
        payload.map(Vec::from).map_err(|error| format!("not a {}: {error}", self.message_type()))
    }

    /// Decodes a payload as protobuf JSON.
    pub fn decode(&self, payload: &[u8]) -> Result<Json, JsonError> {
        json::encode(&self.message, payload)
    }
}

/// Returns the failure for a contract whose types cannot be built.
pub(crate) fn unreadable(queue: &str, why: &str) -> Failure {
    Failure::failed(format!("cannot read the contract of {queue}: {why}"))
        .next_step("publish raw bytes with --hex or --raw")
}

#[cfg(test)]
pub(crate) mod tests {
    use super::*;
    use std::io::Write;

    /// A contract from .proto text.
    pub(crate) fn contract(text: &str, message_type: &str) -> JsonContract {
        let mut file = tempfile::Builder::new().suffix(".proto").tempfile().expect("a file");
        file.write_all(text.as_bytes()).expect("written text");
        let compiled = qwerq_codegen::compile::compile(file.path(), &[]).expect("good text");
        JsonContract::new(&compiled.descriptor_set, message_type).expect("a message of that name")
    }

    const ORDER: &str = "syntax = \"proto3\"; package shop.v1; \
        message Order { string id = 1; uint64 quantity = 2; repeated string tags = 3; }";

    #[test]
    fn json_round_trips_through_a_payload() {
        let contract = contract(ORDER, "shop.v1.Order");
        let payload = contract.encode(r#"{"id":"o-1","quantity":"2"}"#).expect("an order");
        assert_eq!(payload, b"\x0a\x03o-1\x10\x02");
        let body = contract.decode(&payload).expect("an order");
        let json = serde_json::to_string(&body).expect("a body that JSON can hold");
        assert_eq!(json, r#"{"id":"o-1","quantity":"2"}"#);
        assert_eq!(contract.encode("{}"), Ok(Vec::new()));
    }

    #[test]
    fn invalid_json_is_refused_with_its_cause() {
        let contract = contract(ORDER, "shop.v1.Order");
        for (json, part) in [
            (r#"{"idd":"o-1"}"#, "idd"),
            (r#"{"quantity":"many"}"#, "shop.v1.Order"),
            (r#"{"id":"o-1"} {"id":"o-2"}"#, "trailing"),
            ("[]", "shop.v1.Order"),
            ("{", "EOF"),
        ] {
            let why = contract.encode(json).expect_err(json);
            assert!(why.contains(part), "{why}");
        }
    }

    #[test]
    fn descriptors_in_editions_are_read_and_broken_ones_refused() {
        // File `a`, edition 2023, message `A` with the int32 field `n`.
        let set = b"\x0a\x1e\x0a\x01a\x22\x0c\x0a\x01A\x12\x07\x0a\x01n\x18\x01\x28\x05\x62\x08editions\x70\xe8\x07";
        let contract = JsonContract::new(set, "A").expect("a message of edition 2023");
        assert_eq!(contract.encode(r#"{"n":7}"#).as_deref(), Ok(&b"\x08\x07"[..]));
        assert!(JsonContract::new(b"\xff", "A").is_err());
    }
}
