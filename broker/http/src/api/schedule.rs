//! A schedule in JSON: what a request sets of it, and what a response shows.

use std::collections::BTreeMap;

use qwerq_proto::{PRIORITY_DEFAULT, wire};
use qwerq_web::contracts::Typed;
use serde::{Deserialize, Serialize};
use serde_json::value::RawValue;
use utoipa::ToSchema;

use crate::problem::Problem;

use super::message::{Payload, headers};
use super::new_headers::NewHeaders;
use super::new_message::payload;

/// The times and the message of a schedule. An absent field has its default in a new schedule, and keeps its value in an update.
#[derive(Debug, Default, Deserialize, ToSchema)]
#[serde(default, deny_unknown_fields)]
pub(crate) struct ScheduleSettings {
    /// A cron expression with five fields, or a name such as `@daily`. Give this or `every_ms`.
    #[schema(example = "0 3 * * *")]
    cron: Option<String>,
    /// An interval of at least 1,000 milliseconds.
    every_ms: Option<u64>,
    /// The time zone. Default: `UTC`.
    #[schema(example = "Europe/Berlin")]
    tz: Option<String>,
    /// `last` (default): one message goes for the newest of several times that have waited. `all`: one goes for each, at most 1,000.
    #[schema(example = "last")]
    missed: Option<String>,
    /// The message in protobuf's JSON, by the queue's contract. On a queue without one the JSON itself is the payload.
    #[schema(value_type = Option<Value>)]
    body: Option<Box<RawValue>>,
    /// The payload, as text.
    payload_text: Option<String>,
    /// The payload, in base64.
    #[schema(example = "CgNvLTE=")]
    payload_base64: Option<String>,
    /// They replace all former headers.
    #[schema(value_type = Option<BTreeMap<String, String>>)]
    headers: Option<NewHeaders>,
    /// Default: the name of the schedule. Empty: none.
    ordering_key: Option<String>,
    lane: Option<String>,
    /// 0 to 9; a higher priority goes first. Default: 4.
    priority: Option<u32>,
    /// The message expires so many milliseconds after its scheduled time. Default: the queue's `message_ttl`.
    ttl_ms: Option<u64>,
}

impl ScheduleSettings {
    /// The request. `typed` is the queue's contract.
    pub(crate) fn into_wire(self, queue: String, name: String, typed: Option<&Typed>) -> Result<wire::ScheduleSet, Problem> {
        let ScheduleSettings {
            cron,
            every_ms,
            tz,
            missed,
            body,
            payload_text,
            payload_base64,
            headers,
            ordering_key,
            lane,
            priority,
            ttl_ms,
        } = self;
        let payload = payload(body.as_deref(), payload_text.as_deref(), payload_base64.as_deref(), typed)?;
        let (replaces_headers, headers) = (headers.is_some(), headers.unwrap_or_default().into_wire());
        Ok(wire::ScheduleSet {
            queue,
            name,
            cron,
            every_ms,
            tz,
            missed,
            payload,
            headers,
            replaces_headers,
            ordering_key,
            lane,
            priority,
            ttl_ms,
        })
    }
}

/// A schedule as it is now. Its times have the offset of its zone.
#[derive(Debug, Serialize, ToSchema)]
pub(crate) struct Schedule {
    #[schema(example = "nightly")]
    name: String,
    queue: String,
    cron: Option<String>,
    every_ms: Option<u64>,
    tz: String,
    /// `last` or `all`.
    missed: String,
    paused: bool,
    /// Its next five times; in a list only one. A paused schedule has none.
    next: Vec<String>,
    last_run: Option<ScheduleRun>,
    /// How many messages it has published.
    runs: u64,
    missed_times: MissedTimes,
    /// Times that a pause or an update has dropped.
    dropped: u64,
    /// Times that are due and wait.
    waiting: u64,
    /// Why it does not publish: `unsettled`, `refused`, `clock-set-back` or `unknown-times`.
    cause: Option<String>,
    /// The same in a sentence.
    cause_text: Option<String>,
    /// Other schedulers read its cron expression differently. The sentence says how.
    warning: Option<String>,
    /// Only when one schedule is read.
    #[serde(skip_serializing_if = "Option::is_none")]
    message: Option<ScheduleMessage>,
}

/// The newest message of a schedule.
#[derive(Debug, Serialize, ToSchema)]
pub(crate) struct ScheduleRun {
    #[schema(format = DateTime)]
    scheduled_for: String,
    #[schema(format = DateTime)]
    published_at: String,
    seq: u64,
}

/// Times that got no message, by the reason.
#[derive(Debug, Serialize, ToSchema)]
pub(crate) struct MissedTimes {
    total: u64,
    /// No broker ran, or the clock was set forward.
    down: u64,
    /// The queue refused the message.
    refused: u64,
    /// No group had settled the previous message.
    unsettled: u64,
}

/// The message that a schedule publishes.
#[derive(Debug, Serialize, ToSchema)]
pub(crate) struct ScheduleMessage {
    headers: BTreeMap<String, String>,
    ordering_key: Option<String>,
    lane: Option<String>,
    priority: u32,
    ttl_ms: Option<u64>,
    #[serde(flatten)]
    payload: Payload,
}

impl Schedule {
    /// `typed` is the queue's contract, for the message.
    pub(crate) fn new(info: wire::ScheduleInfo, typed: Option<&Typed>) -> Schedule {
        let text = |text: String| Some(text).filter(|text| !text.is_empty());
        let local = |time: Option<wire::ScheduleTime>| time.unwrap_or_default().local;
        let (down, refused, unsettled) = (info.missed_down, info.missed_refused, info.missed_unsettled);
        Schedule {
            name: info.name,
            queue: info.queue,
            cron: text(info.cron),
            every_ms: Some(info.every_ms).filter(|interval| *interval > 0),
            tz: info.tz,
            missed: info.missed,
            paused: info.paused,
            next: info.next.into_iter().map(|time| time.local).collect(),
            last_run: info.last_run.map(|run| ScheduleRun {
                scheduled_for: local(run.scheduled_for),
                published_at: local(run.published_at),
                seq: run.seq,
            }),
            runs: info.runs,
            missed_times: MissedTimes { total: down + refused + unsettled, down, refused, unsettled },
            dropped: info.dropped,
            waiting: info.waiting,
            cause: text(info.cause),
            cause_text: text(info.cause_text),
            warning: text(info.warning),
            message: info.message.map(|message| ScheduleMessage {
                headers: headers(&message.headers),
                ordering_key: text(message.ordering_key),
                lane: text(message.lane),
                priority: message.priority.unwrap_or(PRIORITY_DEFAULT.into()),
                ttl_ms: message.ttl_ms,
                payload: Payload::new(&message.payload, typed.map(|typed| &typed.types.message)),
            }),
        }
    }
}
