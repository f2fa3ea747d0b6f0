//! A schedule, and the message that it publishes.

use std::collections::BTreeMap;

use prost_reflect::MessageDescriptor;
use qwerq_proto::{PRIORITY_DEFAULT, wire};
use serde::Serialize;
use utoipa::ToSchema;

use crate::non_empty;
use crate::{Payload, headers};

/// The current state of a schedule. Times use the UTC offset of its time zone.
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
    /// Which missed runs are published late: `last` or `all`.
    pub missed: String,
    /// The maximum jitter, or 0 for none. Every run is delayed by a fixed amount below this value,
    /// which `next` includes.
    pub jitter_ms: u64,
    /// Whether the schedule is paused. It then publishes nothing until it is resumed.
    pub paused: bool,
    /// The next five run times, or only the first in list responses. Empty for a paused schedule.
    pub next: Vec<String>,
    /// The most recent run.
    pub last_run: Option<ScheduleRun>,
    /// How many messages it has published.
    pub runs: u64,
    /// Scheduled runs that published no message.
    pub missed_times: MissedTimes,
    /// Runs that were dropped by a pause or an update.
    pub dropped: u64,
    /// Runs that are due but not yet published.
    pub waiting: u64,
    /// Why the schedule is not publishing: `unsettled`, `refused`, `clock-set-back` or
    /// `unknown-times`.
    pub cause: Option<String>,
    /// A human-readable description of `cause`.
    pub cause_text: Option<String>,
    /// Present if other schedulers interpret this cron expression differently. It describes the
    /// difference.
    pub warning: Option<String>,
    /// The message to publish. Omitted in list responses.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub message: Option<ScheduleMessage>,
}

/// The most recent run of a schedule.
#[derive(Debug, Serialize, ToSchema)]
pub struct ScheduleRun {
    /// The time that the run was scheduled for.
    #[schema(format = DateTime)]
    pub scheduled_for: String,
    /// When it was published.
    #[schema(format = DateTime)]
    pub published_at: String,
    /// The position of the message.
    pub seq: u64,
}

/// Counts of missed runs, by cause.
#[derive(Debug, Serialize, ToSchema)]
pub struct MissedTimes {
    /// The sum of the other fields.
    pub total: u64,
    /// The broker was down, or the clock jumped forward.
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
    /// The lane, or null for the unnamed lane.
    pub lane: Option<String>,
    /// The priority, from 0 to 9. Higher priorities are delivered first.
    pub priority: u32,
    /// The message expires this long after its scheduled time.
    pub ttl_ms: Option<u64>,
    /// Its payload.
    #[serde(flatten)]
    pub payload: Payload,
}

impl Schedule {
    /// Converts a schedule. `descriptor` is the message type, if the queue has a contract.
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
