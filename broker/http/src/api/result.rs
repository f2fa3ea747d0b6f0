//! Converts the result attached to an ack from JSON to bytes.

use bytes::Bytes;
use qwerq_proto::ErrorCode;
use qwerq_web::contracts::Typed;
use serde::Deserialize;
use serde_json::value::RawValue;
use utoipa::ToSchema;

use crate::problem::Problem;

use super::new_message::payload;

/// A handler's result, at most 64 KiB. Set one of the three fields.
#[derive(Debug, Default, Deserialize, ToSchema)]
#[serde(default, deny_unknown_fields)]
pub(crate) struct NewResult {
    /// The result as protobuf JSON, encoded with the contract's result type. Without such a type,
    /// the JSON text itself is the result.
    #[schema(value_type = Option<Value>)]
    body: Option<Box<RawValue>>,
    /// The result, as text.
    payload_text: Option<String>,
    /// The result, in base64.
    payload_base64: Option<String>,
}

impl NewResult {
    /// Encodes the result. `typed` is the queue's active contract version. Returns
    /// `schema-violation` if `body` does not match its result type.
    pub(crate) fn into_bytes(self, typed: Option<&Typed>) -> Result<Bytes, Problem> {
        let bytes = payload(
            self.body.as_deref(),
            self.payload_text.as_deref(),
            self.payload_base64.as_deref(),
            None,
        )?;
        let empty = || {
            Problem::new(
                ErrorCode::InvalidArgument,
                "the result is empty: put it into `body`, as in {\"body\": {\"pages\": 3}}",
            )
        };
        let bytes = bytes.ok_or_else(empty)?;
        match typed {
            Some(typed) if self.body.is_some() => Ok(typed.decode_result(&bytes)?.unwrap_or(bytes)),
            _ => Ok(bytes),
        }
    }
}
