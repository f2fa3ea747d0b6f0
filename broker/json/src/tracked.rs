//! A message in one group, in any state from delayed to finished; the status of a message; and a
//! summary of a queue's records.

use std::collections::BTreeMap;

use prost_reflect::MessageDescriptor;
use qwerq_proto::tracked::state;
use qwerq_proto::wire;
use qwerq_text::timestamp::format_ms;
use serde::Serialize;
use utoipa::ToSchema;

use crate::{FailedAttempt, Message, Payload, non_empty};

/// The current state or final outcome of one message in one group.
#[derive(Debug, Serialize, ToSchema)]
pub struct TrackedMessage {
    /// The id of the message.
    #[schema(example = "01KBCS6XTW0000000000000001")]
    pub id: String,
    /// The name of the queue.
    pub queue: String,
    /// The message's position in the queue, or null while it is delayed.
    pub seq: Option<u64>,
    /// The consumer group.
    pub group: Option<String>,
    /// `delayed`, `waiting`, `in-flight`, `retrying`, `snoozed`, `dead-letter`, `finished`, or
    /// `stored` in a stream without groups.
    #[schema(example = "finished")]
    pub state: String,
    /// The final outcome: `acknowledged`, `dead-lettered`, `dropped` or `expired`.
    #[schema(example = "acknowledged")]
    pub outcome: Option<String>,
    /// The number of the running attempt, or else of the next one. Once the message has ended, the
    /// total number of attempts.
    pub attempt: u32,
    /// The client that holds the lease, or that held it last.
    pub consumer: Option<String>,
    /// When it was published.
    #[schema(format = DateTime)]
    pub published_at: String,
    /// When it was last delivered.
    #[schema(format = DateTime)]
    pub delivered_at: Option<String>,
    /// When it ended.
    #[schema(format = DateTime)]
    pub ended_at: Option<String>,
    /// When the message, or its next attempt, is due.
    #[schema(format = DateTime)]
    pub due_at: Option<String>,
    /// The failed attempts that the broker knows of, oldest first.
    pub failures: Vec<FailedAttempt>,
    /// Why it became a dead letter.
    pub reason: Option<String>,
    /// The error that ended the message, or else the error of its last failed attempt.
    pub error: Option<String>,
    /// The handler's latest progress report. For a fan-in message, the share of parts that have
    /// ended.
    pub progress: Option<Progress>,
    /// The result of its ack.
    pub result: Option<Payload>,
    /// The number of its record.
    pub record: Option<u64>,
    /// The queue that holds its dead letter.
    pub dead_letter_queue: Option<String>,
    /// In search results, the property that matched: `id`, `field` or `ordering-key`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub matched: Option<String>,
    /// The headers of the message.
    pub headers: BTreeMap<String, String>,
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
    /// The size of its payload.
    pub payload_bytes: u64,
    /// Whether the payload is omitted because it is larger than 16 KiB.
    pub payload_left_out: bool,
    /// Its payload.
    #[serde(flatten)]
    pub payload: Payload,
}

impl TrackedMessage {
    /// Converts a tracked message. `message_type` and `result_type` are the types of its payload
    /// and result, if the contract defines them.
    #[must_use]
    pub fn new(
        queue: &str,
        tracked: &wire::Tracked,
        message_type: Option<&MessageDescriptor>,
        result_type: Option<&MessageDescriptor>,
    ) -> TrackedMessage {
        let tracked = tracked.clone();
        let message = tracked.message.unwrap_or_default();
        let Message {
            id,
            queue,
            seq,
            headers,
            published_at,
            ordering_key,
            lane,
            priority,
            delay_key,
            unique_key,
            schema_version,
            ..
        } = Message::head(queue, &message);
        TrackedMessage {
            id,
            queue,
            seq: (tracked.state != state::DELAYED).then_some(seq),
            group: non_empty(tracked.group),
            state: tracked.state,
            outcome: non_empty(tracked.outcome),
            attempt: tracked.attempt,
            consumer: non_empty(tracked.consumer),
            published_at,
            delivered_at: tracked.delivered_at_ms.map(format_ms),
            ended_at: tracked.ended_at_ms.map(format_ms),
            due_at: tracked.due_at_ms.map(format_ms),
            failures: tracked.failures.into_iter().map(FailedAttempt::from).collect(),
            reason: non_empty(tracked.reason),
            error: non_empty(tracked.error),
            progress: Progress::new(tracked.percent, tracked.progress_text),
            result: tracked.result.map(|result| Payload::new(&result, result_type)),
            record: tracked.record,
            dead_letter_queue: non_empty(tracked.dead_letter_queue),
            matched: non_empty(tracked.matched),
            headers,
            ordering_key,
            lane,
            priority,
            delay_key,
            unique_key,
            schema_version,
            payload_bytes: tracked.payload_bytes,
            payload_left_out: tracked.payload_left_out,
            payload: if tracked.payload_left_out {
                Payload::default()
            } else {
                Payload::new(&message.payload, message_type)
            },
        }
    }

    /// Adds the raw payload beside the decoded body, as [`Message::with_raw_payload`] does. It adds
    /// nothing if the broker did not send the payload.
    #[must_use]
    pub fn with_raw_payload(mut self, payload: &[u8]) -> TrackedMessage {
        if !self.payload_left_out {
            let raw = Payload::new(payload, None);
            self.payload.payload_text = raw.payload_text;
            self.payload.payload_base64 = raw.payload_base64;
        }
        self
    }
}

/// A handler's progress report.
#[derive(Debug, Serialize, ToSchema)]
pub struct Progress {
    /// The percentage completed, from 0 to 100.
    pub percent: u32,
    /// A description of the handler's current step.
    pub text: Option<String>,
}

impl Progress {
    /// Returns `None` if the handler has reported no progress.
    #[must_use]
    pub fn new(percent: Option<u32>, text: String) -> Option<Progress> {
        percent.map(|percent| Progress { percent, text: non_empty(text) })
    }

    /// Formats the progress for display, such as `40%: rendering page 2`.
    #[must_use]
    pub fn words(&self) -> String {
        self.text.as_ref().map_or_else(
            || format!("{}%", self.percent),
            |text| format!("{}%: {text}", self.percent),
        )
    }
}

/// The status, in one group, of the newest message with a given id.
#[derive(Debug, Serialize, ToSchema)]
pub struct MessageStatus {
    /// One of the states of a `TrackedMessage`, or `unknown` if the queue has no such message, dead
    /// letter or record.
    #[schema(example = "in-flight")]
    pub state: String,
    /// The final outcome: `acknowledged`, `dead-lettered`, `dropped` or `expired`.
    pub outcome: Option<String>,
    /// The consumer group.
    pub group: Option<String>,
    /// The number of the running attempt, or else of the next one. Once the message has ended, the
    /// total number of attempts.
    pub attempt: u32,
    /// The handler's latest progress report. For a fan-in message, the share of parts that have
    /// ended.
    pub progress: Option<Progress>,
    /// The result of its ack.
    pub result: Option<Payload>,
    /// Why it became a dead letter.
    pub reason: Option<String>,
    /// The error that ended the message, or else the error of its last failed attempt.
    pub error: Option<String>,
    /// Whether `result`, `reason` and `error` are null because the token has neither `call` nor
    /// `look`.
    pub withheld: bool,
    /// When it was published.
    #[schema(format = DateTime)]
    pub published_at: Option<String>,
    /// When the message, or its next attempt, is due.
    #[schema(format = DateTime)]
    pub due_at: Option<String>,
    /// When it ended.
    #[schema(format = DateTime)]
    pub ended_at: Option<String>,
    /// A human-readable note. For `unknown`, it explains how far back the records reach, or how to
    /// enable them.
    pub note: Option<String>,
}

impl MessageStatus {
    /// Converts a status reply. `result_type` is the type of the result, if the contract defines
    /// one.
    #[must_use]
    pub fn new(
        status: wire::MessageStatusResponse,
        result_type: Option<&MessageDescriptor>,
    ) -> MessageStatus {
        MessageStatus {
            state: status.state,
            outcome: non_empty(status.outcome),
            group: non_empty(status.group),
            attempt: status.attempt,
            progress: Progress::new(status.percent, status.progress_text),
            result: status.result.map(|result| Payload::new(&result, result_type)),
            reason: non_empty(status.reason),
            error: non_empty(status.error),
            withheld: status.withheld,
            published_at: Some(status.published_at_ms).filter(|ms| *ms > 0).map(format_ms),
            due_at: status.due_at_ms.map(format_ms),
            ended_at: status.ended_at_ms.map(format_ms),
            note: non_empty(status.note),
        }
    }
}

/// A summary of a queue's records of finished messages.
#[derive(Debug, Serialize, ToSchema)]
pub struct Records {
    /// The number of records.
    pub count: u64,
    /// Their total size.
    pub bytes: u64,
    /// When the message of the oldest record ended.
    #[schema(format = DateTime)]
    pub oldest_at: Option<String>,
    /// Messages that ended without a record since the broker started, because the disk was full or
    /// the message was damaged.
    pub missed: u64,
    /// The number that the next record will get.
    pub next_record: u64,
}

impl From<wire::RecordsInfo> for Records {
    fn from(info: wire::RecordsInfo) -> Records {
        let wire::RecordsInfo { count, bytes, oldest_ms, missed, next_record } = info;
        Records { count, bytes, oldest_at: oldest_ms.map(format_ms), missed, next_record }
    }
}
