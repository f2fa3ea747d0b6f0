//! Lets `qwer-q apply` check a schedule before it makes its first change.

use qwerq_core::schedule::Timing;
use qwerq_proto::wire;

use super::definition::definition_of;
use super::message::{item_of, size_of_run};
use crate::calendar::expression::warning_of;
use crate::metrics::now_ms;

/// A schedule as the broker would store it.
#[derive(Debug, Clone, PartialEq)]
pub struct Schedule {
    /// The request that sets every field. Equal schedules have equal requests.
    pub set: wire::ScheduleSet,
    /// The bytes that count toward [`crate::SCHEDULES_BYTES_MAX`].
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
        ..wire::ScheduleSet::default()
    };
    Ok(Schedule { set, stored_bytes: definition.message.bytes(), message_bytes, warning })
}
