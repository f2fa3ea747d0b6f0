//! Finds the schedules of a queue that are not publishing, for `status` and the metrics.

use qwerq_core::schedule::{Agenda, Key, Schedule, Times};
use qwerq_core::{Millis, QueueId, State};

use crate::calendar::Calendar;

/// The maximum number of waiting schedules per queue whose times are computed.
const EXAMINED_MAX: usize = 10;

/// Returns the most overdue schedule of a queue, with the wall-clock time of its pending run.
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
        match Calendar::of(definition, *start) {
            Ok(calendar) => Some(definition.jitter.due_at(calendar.next(progress.through, 0)?)),
            // Its times are unknown, so it may have been due ever since its last run.
            Err(_) => Some(progress.through),
        }
    };
    waiting
        .take(EXAMINED_MAX)
        .filter_map(|(key, schedule)| Some((due(schedule)?, key, schedule)))
        .min_by_key(|(due, ..)| *due)
}

/// Returns the schedules that are idle because the wall clock was set back, each with the time
/// until the clock reaches its last run.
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
