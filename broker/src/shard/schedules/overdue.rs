//! Finds the schedules of a queue that do not publish, for `status` and the metrics. It changes
//! nothing.

use qwerq_core::schedule::{Agenda, Key, Schedule, Times};
use qwerq_core::{Millis, QueueId, State};

use crate::calendar::Calendar;

/// The most waiting schedules of a queue whose times are computed.
const LOOKED_AT_MAX: usize = 10;

/// The wall-clock time that the schedule has not published yet, and the schedule.
pub(in crate::shard) fn overdue_schedule<'a>(
    state: &'a State,
    agenda: &Agenda,
    queue: QueueId,
) -> Option<(Millis, &'a Key, &'a Schedule)> {
    let waiting = state
        .schedules()
        .of(queue, "")
        .filter(|(key, schedule)| !schedule.is_paused && agenda.waiting(key).is_some());
    let due = |Schedule { definition, start, progress, .. }: &Schedule| {
        Some(
            definition
                .jitter
                .due_at(Calendar::of(definition, *start).ok()?.next(progress.through, 0)?),
        )
    };
    waiting
        .take(LOOKED_AT_MAX)
        .filter_map(|(key, schedule)| Some((due(schedule)?, key, schedule)))
        .min_by_key(|(due, ..)| *due)
}

/// The schedules that rest because the wall clock was set back, each with the time until the clock
/// reaches its last time.
pub(in crate::shard) fn schedules_ahead(
    state: &State,
    queue: QueueId,
    wall: Millis,
) -> impl Iterator<Item = (Millis, &Key)> {
    let ahead = state
        .schedules()
        .of(queue, "")
        .filter(move |(_, schedule)| !schedule.is_paused && schedule.is_clock_set_back(wall));
    ahead.map(move |(key, schedule)| (schedule.progress.through - wall, key))
}
