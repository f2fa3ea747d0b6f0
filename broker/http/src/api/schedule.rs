//! The body of a request that creates or changes a schedule.

use qwerq_proto::wire;
use qwerq_web::contracts::Typed;
use serde::Deserialize;
use serde_json::value::RawValue;
use utoipa::ToSchema;

use crate::problem::Problem;

use super::new_headers::NewHeaders;
use super::new_message::payload;

/// The timing and message of a schedule. An omitted field gets its default in a new schedule, and
/// keeps its value in an update.
#[derive(Debug, Default, Deserialize, ToSchema)]
#[serde(default, deny_unknown_fields)]
pub(crate) struct ScheduleSettings {
    /// A cron expression with five fields, or a name such as `@daily`. Set either this or
    /// `every_ms`.
    #[schema(example = "0 3 * * *")]
    cron: Option<String>,
    /// An interval of at least 1,000 milliseconds.
    every_ms: Option<u64>,
    /// The time zone. Default: `UTC`.
    #[schema(example = "Europe/Berlin")]
    tz: Option<String>,
    /// How to catch up on missed runs. `last` (the default) publishes one message, for the newest
    /// run. `all` publishes one per run, up to 1,000.
    #[schema(example = "last")]
    missed: Option<String>,
    /// Delays every run by a fixed amount below this many milliseconds. The amount is derived from
    /// the names of the queue and the schedule.
    jitter_ms: Option<u64>,
    /// The message as protobuf JSON, encoded with the queue's contract. If the queue has no
    /// contract, the JSON text itself is the payload.
    #[schema(value_type = Option<Value>)]
    body: Option<Box<RawValue>>,
    /// The payload, as text.
    payload_text: Option<String>,
    /// The payload, in base64.
    #[schema(example = "CgNvLTE=")]
    payload_base64: Option<String>,
    /// The message's headers. In an update, they replace all existing headers.
    #[schema(value_type = Option<std::collections::BTreeMap<String, String>>)]
    headers: Option<NewHeaders>,
    /// The ordering key, which defaults to the name of the schedule. An empty string means no key.
    ordering_key: Option<String>,
    lane: Option<String>,
    /// The priority, from 0 to 9. Higher priorities are delivered first. Default: 4.
    priority: Option<u32>,
    /// The message expires this many milliseconds after its scheduled time. Default: the queue's
    /// `message_ttl`.
    ttl_ms: Option<u64>,
}

impl ScheduleSettings {
    /// Converts the settings to a protocol request. `typed` is the queue's contract.
    pub(crate) fn into_wire(
        self,
        queue: String,
        name: String,
        typed: Option<&Typed>,
    ) -> Result<wire::ScheduleSet, Problem> {
        let ScheduleSettings {
            cron,
            every_ms,
            tz,
            missed,
            jitter_ms,
            body,
            payload_text,
            payload_base64,
            headers,
            ordering_key,
            lane,
            priority,
            ttl_ms,
        } = self;
        let payload =
            payload(body.as_deref(), payload_text.as_deref(), payload_base64.as_deref(), typed)?;
        let replaces_headers = headers.is_some();
        let headers = headers.unwrap_or_default().into_wire();
        Ok(wire::ScheduleSet {
            from_code: false,
            queue,
            name,
            cron,
            every_ms,
            tz,
            missed,
            jitter_ms,
            payload,
            headers,
            replaces_headers,
            ordering_key,
            lane,
            priority,
            ttl_ms,
            ..wire::ScheduleSet::default()
        })
    }
}
