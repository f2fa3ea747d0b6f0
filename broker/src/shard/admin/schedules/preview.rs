//! Exposes the schedule and filter checks that need no broker state, so that `qwer-q apply` can run
//! them before its first change.

use qwerq_core::schedule::Timing;
use qwerq_proto::wire;

use super::definition::definition_of;
use crate::calendar::expression::warning_of;
use crate::limits;
use crate::metrics::now_ms;
use crate::shard::publish::scheduled::{item_of, size_of_run};

/// The maximum total size of the filters of one queue's groups.
pub const GROUP_FILTERS_BYTES_MAX: usize = limits::GROUP_FILTERS_BYTES_MAX;

/// The maximum number of entries of a list in one request.
pub const LIST_ENTRIES_MAX: usize = limits::LIST_ENTRIES_MAX;

/// The maximum number of schedules per broker.
pub const SCHEDULES_MAX: usize = limits::SCHEDULES_MAX;

/// The maximum total size of the messages of all schedules.
pub const SCHEDULES_BYTES_MAX: usize = limits::SCHEDULES_BYTES_MAX;

/// A schedule as the broker would store it.
#[derive(Debug, Clone, PartialEq)]
pub struct Schedule {
    /// The request that sets every field. Equal schedules have equal requests.
    pub set: wire::ScheduleSet,
    /// The bytes that count toward [`SCHEDULES_BYTES_MAX`].
    pub stored_bytes: usize,
    /// The bytes that count toward the queue's `max_message_bytes`.
    pub message_bytes: u64,
    /// A warning if other schedulers interpret its expression differently.
    pub warning: Option<String>,
}

/// Returns the schedule that SCHEDULE_CREATE would create for a request.
///
/// # Errors
/// The error that the broker would return.
pub fn schedule(set: &wire::ScheduleSet) -> Result<Schedule, wire::Error> {
    let definition = definition_of(set, None, now_ms())?;
    let mut item = item_of(&definition.message);
    item.headers.sort_by(|a, b| a.name.cmp(&b.name));
    let (cron, every_ms) = match definition.timing {
        Timing::Cron(expression) => (Some(expression), None),
        Timing::Every(interval) => (None, Some(interval)),
    };
    let message_bytes = size_of_run(&item);
    let warning = cron.as_deref().and_then(warning_of);
    let set = wire::ScheduleSet {
        queue: set.queue.clone(),
        name: set.name.clone(),
        cron,
        every_ms,
        tz: Some(definition.zone),
        missed: Some(definition.missed.word().to_owned()),
        payload: Some(item.payload),
        headers: item.headers,
        replaces_headers: true,
        ordering_key: Some(item.ordering_key),
        lane: Some(item.lane),
        priority: Some(definition.message.priority.number().into()),
        ttl_ms: item.ttl_ms,
        jitter_ms: Some(definition.jitter.max_ms),
        from_code: set.from_code,
    };
    Ok(Schedule { set, stored_bytes: definition.message.bytes(), message_bytes, warning })
}
