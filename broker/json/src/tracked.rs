//! A message in one group, in any state from delayed to finished; the status of a message; and a
//! summary of a queue's records.

use std::collections::BTreeMap;

use prost_reflect::MessageDescriptor;
use qwerq_broker::timestamp::format_ms;
use qwerq_proto::tracked::state;
use qwerq_proto::wire;
use serde::Serialize;
use utoipa::ToSchema;

use crate::{FailedAttempt, Message, Payload, non_empty};

/// One message in one group: where it stands, or how it has ended.
#[derive(Debug, Serialize, ToSchema)]
pub struct TrackedMessage {
    /// The id of the message.
    #[schema(example = "01KBCS6XTW0000000000000001")]
    pub id: String,
    /// The name of the queue.
    pub queue: String,
    /// Its position in that queue; none while it is delayed.
    pub seq: Option<u64>,
    /// The consumer group.
    pub group: Option<String>,
    /// `delayed`, `waiting`, `in-flight`, `retrying`, `snoozed`, `dead-letter`, `finished`, or
    /// `stored` in a stream without groups.
    #[schema(example = "finished")]
    pub state: String,
    /// How it has ended: `acknowledged`, `dead-lettered`, `dropped` or `expired`.
    #[schema(example = "acknowledged")]
    pub outcome: Option<String>,
    /// The attempt that runs, or else the next one. Once the message has ended: how many it has
    /// had.
    pub attempt: u32,
    /// The client that holds it, or that held it last.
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
    /// When it falls due, or when its next attempt does.
    #[schema(format = DateTime)]
    pub due_at: Option<String>,
    /// Its failed attempts, the oldest first, as far as the broker knows them.
    pub failures: Vec<FailedAttempt>,
    /// Why it became a dead letter.
    pub reason: Option<String>,
    /// The error that ended it, or else that of its last failed attempt.
    pub error: Option<String>,
    /// What its handler has reported last, or how many of the parts that it waits for have ended.
    pub progress: Option<Progress>,
    /// The result of its ack.
    pub result: Option<Payload>,
    /// The number of its record.
    pub record: Option<u64>,
    /// The queue that has its dead letter.
    pub dead_letter_queue: Option<String>,
    /// Of a find: what has matched: `id`, `field` or `ordering-key`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub matched: Option<String>,
    /// The headers of the message.
    pub headers: BTreeMap<String, String>,
    /// Its ordering key.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub ordering_key: Option<String>,
    /// Absent: the unnamed lane.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub lane: Option<String>,
    /// Absent: 4.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub priority: Option<u32>,
    /// Its delay key.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub delay_key: Option<String>,
    /// The version of the contract that accepted it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub schema_version: Option<u32>,
    /// The size of its payload.
    pub payload_bytes: u64,
    /// The payload is not here, because it is larger than 16 KiB.
    pub payload_left_out: bool,
    /// Its payload.
    #[serde(flatten)]
    pub payload: Payload,
}

impl TrackedMessage {
    /// `message_type` and `result_type` are the types of its payload and of its result, if a
    /// contract has them.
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
}

/// How far a handler is.
#[derive(Debug, Serialize, ToSchema)]
pub struct Progress {
    /// 0 to 100.
    pub percent: u32,
    /// What the handler does now.
    pub text: Option<String>,
}

impl Progress {
    /// `None`: the handler has reported nothing.
    #[must_use]
    pub fn new(percent: Option<u32>, text: String) -> Option<Progress> {
        percent.map(|percent| Progress { percent, text: non_empty(text) })
    }

    /// `40%: rendering page 2`.
    #[must_use]
    pub fn words(&self) -> String {
        self.text.as_ref().map_or_else(
            || format!("{}%", self.percent),
            |text| format!("{}%: {text}", self.percent),
        )
    }
}

/// Where the newest message with an id stands in one group.
#[derive(Debug, Serialize, ToSchema)]
pub struct MessageStatus {
    /// As of a found message, or `unknown`: the queue has no such message, no dead letter and no
    /// record of it.
    #[schema(example = "in-flight")]
    pub state: String,
    /// How it has ended: `acknowledged`, `dead-lettered`, `dropped` or `expired`.
    pub outcome: Option<String>,
    /// The consumer group.
    pub group: Option<String>,
    /// The attempt that runs, or else the next one. Once the message has ended: how many it has
    /// had.
    pub attempt: u32,
    /// What its handler has reported last, or how many of the parts that it waits for have ended.
    pub progress: Option<Progress>,
    /// The result of its ack.
    pub result: Option<Payload>,
    /// Why it became a dead letter.
    pub reason: Option<String>,
    /// The error that ended it, or else that of its last failed attempt.
    pub error: Option<String>,
    /// The token has neither `call` nor `look`, so `result`, `reason` and `error` are null.
    pub withheld: bool,
    /// When it was published.
    #[schema(format = DateTime)]
    pub published_at: Option<String>,
    /// When it falls due, or when its next attempt does.
    #[schema(format = DateTime)]
    pub due_at: Option<String>,
    /// When it ended.
    #[schema(format = DateTime)]
    pub ended_at: Option<String>,
    /// A sentence for people. For `unknown` it says how far back the records reach, or how to
    /// switch them on.
    pub note: Option<String>,
}

impl MessageStatus {
    /// `result_type` is the type of its result, if a contract has one.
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

/// The records of a queue's finished messages, in sum.
#[derive(Debug, Serialize, ToSchema)]
pub struct Records {
    /// How many there are.
    pub count: u64,
    /// Their size.
    pub bytes: u64,
    /// How far back they reach: when the message of the oldest one ended.
    #[schema(format = DateTime)]
    pub oldest_at: Option<String>,
    /// Messages that ended without a record since the broker's start, because the disk was full or
    /// the message was damaged.
    pub missed: u64,
}

impl From<wire::RecordsInfo> for Records {
    fn from(wire::RecordsInfo { count, bytes, oldest_ms, missed }: wire::RecordsInfo) -> Records {
        Records { count, bytes, oldest_at: oldest_ms.map(format_ms), missed }
    }
}
