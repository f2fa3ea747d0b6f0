//! Messages that a queue has refused.

use base64::Engine;
use base64::engine::general_purpose::STANDARD as BASE64;
use qwerq_proto::report_text::text_of_payload;
use qwerq_proto::wire;
use qwerq_text::timestamp::format_ms;
use serde::Serialize;
use utoipa::ToSchema;

use crate::non_empty;

/// Messages from one client that failed with the same error at the same field.
#[derive(Debug, Serialize, ToSchema)]
pub struct Refusal {
    /// The name that the client reports. Over HTTP it is the User-Agent.
    pub client: String,
    /// The client's most recent address. Null if the messages came from a schedule.
    pub from: Option<String>,
    /// `refused`, `dead-lettered`, or `accepted` if the broker only warns.
    #[schema(example = "refused")]
    pub outcome: String,
    /// The name of the error.
    #[schema(example = "schema-violation")]
    pub code: String,
    /// The path of the field, without indexes and map keys.
    pub field: Option<String>,
    /// The id of the value rule.
    pub rule: Option<String>,
    /// The text of the last error.
    pub message: String,
    /// How many messages had this error.
    pub count: u64,
    /// When the first one arrived.
    #[schema(format = DateTime)]
    pub first_at: String,
    /// When the last one arrived.
    #[schema(format = DateTime)]
    pub last_at: String,
    /// The first 256 bytes of one payload, if they are text.
    pub payload_text: Option<String>,
    /// The same bytes in base64.
    pub payload_base64: String,
    /// The full size of that payload.
    pub payload_bytes: u64,
}

impl From<wire::Refusal> for Refusal {
    fn from(refusal: wire::Refusal) -> Refusal {
        Refusal {
            payload_text: text_of_payload(&refusal).map(str::to_owned),
            payload_base64: BASE64.encode(&refusal.payload),
            payload_bytes: refusal.payload_bytes,
            client: refusal.client,
            from: non_empty(refusal.from),
            outcome: refusal.outcome,
            code: refusal.code,
            field: non_empty(refusal.field),
            rule: non_empty(refusal.rule),
            message: refusal.message,
            count: refusal.count,
            first_at: format_ms(refusal.first_ms),
            last_at: format_ms(refusal.last_ms),
        }
    }
}
