//! Changes made to restored data: the next offsets of streams, schedule adjustments, and an audit
//! record.

use prost::Message;
use qwerq_core::schedule::{CATCH_UP_MAX, Change, Key, Missed, Schedule, Times};
use qwerq_core::{Audited, Body, Entry, Millis, RowChange, State};
use qwerq_proto::{excerpt, wire};
use serde::Serialize;

use crate::backup::Manifest;
use crate::calendar::times_of;
use crate::clock::logical_now;
use crate::stream_offsets;
use crate::timestamp::format_ms;

/// How to treat the runs of schedules that became due after the backup. The old broker may already
/// have published them.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Schedules {
    /// They count as missed, so the broker publishes them.
    CatchUp,
    /// All schedules are paused. Resuming them skips these runs.
    Pause,
    /// They are skipped, and the schedules continue with their next run.
    FromNow,
}

impl Schedules {
    /// Returns the name that users select it by.
    #[must_use]
    pub fn word(self) -> &'static str {
        match self {
            Schedules::CatchUp => "catch-up",
            Schedules::Pause => "pause",
            Schedules::FromNow => "from-now",
        }
    }
}

/// A schedule that has been due since the backup.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct DueSchedule {
    /// Its queue.
    pub queue: String,
    /// Its name.
    pub name: String,
    /// How often it has been due.
    pub times: u64,
    /// How many messages it publishes if it catches up.
    pub messages: u64,
}

fn running(state: &State) -> impl Iterator<Item = (&Key, &Schedule)> {
    state
        .queues()
        .flat_map(|queue| state.schedules().of(queue.id, ""))
        .filter(|(_, schedule)| !schedule.is_paused)
}

/// Lists the unpaused schedules that became due between their last run and `wall`.
pub(super) fn due(state: &State, wall: Millis) -> Vec<DueSchedule> {
    let due = |((queue, name), schedule): (&Key, &Schedule)| {
        let times = Some(
            times_of(schedule)?
                .count(schedule.progress.through, schedule.definition.jitter.due_through(wall)),
        )
        .filter(|times| *times > 0)?;
        let messages =
            if schedule.definition.missed == Missed::All { times.min(CATCH_UP_MAX) } else { 1 };
        Some(DueSchedule {
            queue: state.queue(*queue)?.name.to_string(),
            name: name.to_string(),
            times,
            messages,
        })
    };
    running(state).filter_map(due).collect()
}

/// Applies the amendments, and returns the changed rows. `state` must hold all rows of the backup.
pub(super) fn rows(
    mut state: State,
    manifest: &Manifest,
    schedules: Schedules,
    wall: Millis,
) -> Vec<RowChange> {
    state.loaded();
    for (id, next_seq) in state.stream_ends() {
        state.continue_stream_at(
            id,
            stream_offsets::after_restore(next_seq, manifest.created_at_ms, wall),
        );
    }

    let change = |(key, schedule): (&Key, &Schedule)| {
        let change = match schedules {
            Schedules::CatchUp => return None,
            Schedules::Pause => Change::Pause,
            Schedules::FromNow => schedule.resume(times_of(schedule).as_ref(), wall),
        };
        Some(Body::Schedule { key: key.clone(), change })
    };
    let mut bodies: Vec<Body> = running(&state).filter_map(change).collect();
    let record = record(manifest, schedules, wall).encode_to_vec();
    bodies.push(Body::Audited { what: Audited::Change, number: state.next_audited(), record });
    let now = logical_now(&state);
    for body in bodies {
        state.apply(Entry { now, body });
    }
    state.take_changes().rows
}

fn record(manifest: &Manifest, schedules: Schedules, wall: Millis) -> wire::AuditRecord {
    let values = [
        ("backup_created_at", Some(format_ms(manifest.created_at_ms))),
        ("backup_cluster", manifest.cluster_id.clone()),
        ("messages", Some(manifest.messages.to_string())),
        ("schedules", Some(schedules.word().to_owned())),
    ];
    let value = |(name, after): (&str, Option<String>)| {
        Some(wire::AuditValue {
            name: name.to_owned(),
            before: String::new(),
            after: excerpt(&after?).into(),
        })
    };
    wire::AuditRecord {
        at_ms: wall,
        who: "broker".to_owned(),
        client: "qwer-q restore".to_owned(),
        action: "backup.restore".to_owned(),
        values: values.into_iter().filter_map(value).collect(),
        outcome: "done".to_owned(),
        ..wire::AuditRecord::default()
    }
}
