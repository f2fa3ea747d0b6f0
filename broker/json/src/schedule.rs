//! A schedule, and the message that it publishes.

use std::collections::BTreeMap;

use prost_reflect::MessageDescriptor;
use qwerq_proto::{PRIORITY_DEFAULT, wire};
use serde::Serialize;
use utoipa::ToSchema;

use crate::non_empty;
use crate::{Payload, headers};

/// A schedule as it is now. Its times have the offset of its zone.
#[derive(Debug, Serialize, ToSchema)]
pub struct Schedule {
    /// Its name.
    #[schema(example = "nightly")]
    pub name: String,
    /// The name of the queue.
    pub queue: String,
    /// Its cron expression, unless it has an interval.
    pub cron: Option<String>,
    /// Its interval, unless it has a cron expression.
    pub every_ms: Option<u64>,
    /// Its time zone.
    pub tz: String,
    /// `last` or `all`.
    pub missed: String,
    /// Each time is published later by a fixed delay below this one. The next times include it. 0:
    /// none.
    pub jitter_ms: u64,
    /// It publishes nothing until it is resumed.
    pub paused: bool,
    /// Its next five times; in a list only one. A paused schedule has none.
    pub next: Vec<String>,
    /// Its newest message.
    pub last_run: Option<ScheduleRun>,
    /// How many messages it has published.
    pub runs: u64,
    /// Times that got no message.
    pub missed_times: MissedTimes,
    /// Times that a pause or an update has dropped.
    pub dropped: u64,
    /// Times that are due and wait.
    pub waiting: u64,
    /// Why it does not publish: `unsettled`, `refused`, `clock-set-back` or `unknown-times`.
    pub cause: Option<String>,
    /// The same in a sentence.
    pub cause_text: Option<String>,
    /// Other schedulers read its cron expression differently. The sentence says how.
    pub warning: Option<String>,
    /// Only when one schedule is read.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub message: Option<ScheduleMessage>,
}

/// The newest message of a schedule.
#[derive(Debug, Serialize, ToSchema)]
pub struct ScheduleRun {
    /// The time that the message is for.
    #[schema(format = DateTime)]
    pub scheduled_for: String,
    /// When it was published.
    #[schema(format = DateTime)]
    pub published_at: String,
    /// The position of the message.
    pub seq: u64,
}

/// Times that got no message, by the reason.
#[derive(Debug, Serialize, ToSchema)]
pub struct MissedTimes {
    /// The sum of the other fields.
    pub total: u64,
    /// No broker ran, or the clock was set forward.
    pub down: u64,
    /// The queue refused the message.
    pub refused: u64,
    /// No group had settled the previous message.
    pub unsettled: u64,
}

/// The message that a schedule publishes.
#[derive(Debug, Serialize, ToSchema)]
pub struct ScheduleMessage {
    /// The headers of the message.
    pub headers: BTreeMap<String, String>,
    /// Its ordering key.
    pub ordering_key: Option<String>,
    /// Its lane. Null: the unnamed lane.
    pub lane: Option<String>,
    /// 0 to 9; a higher priority goes first.
    pub priority: u32,
    /// It expires this long after its scheduled time.
    pub ttl_ms: Option<u64>,
    /// Its payload.
    #[serde(flatten)]
    pub payload: Payload,
}

impl Schedule {
    /// `descriptor` is the type of its message, if the queue has a contract.
    #[must_use]
    pub fn new(info: wire::ScheduleInfo, descriptor: Option<&MessageDescriptor>) -> Schedule {
        let local = |time: Option<wire::ScheduleTime>| time.unwrap_or_default().local;
        let down = info.missed_down;
        let refused = info.missed_refused;
        let unsettled = info.missed_unsettled;
        Schedule {
            name: info.name,
            queue: info.queue,
            cron: non_empty(info.cron),
            every_ms: Some(info.every_ms).filter(|interval| *interval > 0),
            tz: info.tz,
            missed: info.missed,
            jitter_ms: info.jitter_ms,
            paused: info.paused,
            next: info.next.into_iter().map(|time| time.local).collect(),
            last_run: info.last_run.map(|run| ScheduleRun {
                scheduled_for: local(run.scheduled_for),
                published_at: local(run.published_at),
                seq: run.seq,
            }),
            runs: info.runs,
            missed_times: MissedTimes {
                total: down + refused + unsettled,
                down,
                refused,
                unsettled,
            },
            dropped: info.dropped,
            waiting: info.waiting,
            cause: non_empty(info.cause),
            cause_text: non_empty(info.cause_text),
            warning: non_empty(info.warning),
            message: info.message.map(|message| ScheduleMessage {
                headers: headers(&message.headers),
                ordering_key: non_empty(message.ordering_key),
                lane: non_empty(message.lane),
                priority: message.priority.unwrap_or(PRIORITY_DEFAULT.into()),
                ttl_ms: message.ttl_ms,
                payload: Payload::new(&message.payload, descriptor),
            }),
        }
    }
}
