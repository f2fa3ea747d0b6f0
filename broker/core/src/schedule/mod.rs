//! Schedules, which publish a message to a queue at set times.
//!
//! This module has no clock and no calendar: the times come from [`Times`], and all of them are
//! wall-clock times. `agenda.rs` decides which times are published, `state/schedules.rs` applies
//! the entries, and `stored.rs` defines their encoding.

mod agenda;
mod stored;

use std::collections::BTreeMap;
use std::ops::Bound;
use std::sync::Arc;

use crate::ids::{Millis, QueueId, Seq};
use crate::messages::properties::Priority;
use crate::stored::key_hash;

pub use agenda::{Agenda, Blocker};

/// The maximum number of missed runs that [`Missed::All`] publishes.
pub const CATCH_UP_MAX: u64 = 1_000;

/// The clocks of two nodes may differ by this much. A clock that is further behind a schedule's
/// last time was set back.
const CLOCK_TOLERANCE_MS: Millis = 1_000;

/// A schedule's queue and name.
pub type Key = (QueueId, Arc<str>);

/// The scheduled times of one schedule, in order.
pub trait Times {
    /// Counts the times that are later than `after` and not later than `through`.
    fn count(&self, after: Millis, through: Millis) -> u64;

    /// Returns the first time after `after`, skipping `skip` such times, or `None` if there is
    /// none.
    fn next(&self, after: Millis, skip: u64) -> Option<Millis>;
}

/// When a schedule runs.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Timing {
    /// At the local times of this cron expression.
    Cron(String),
    /// At this interval, counted from [`Schedule::start`].
    Every(Millis),
}

/// The policy for runs that could not be published when they were due.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Missed {
    /// Publish one message for the newest time, once a group has settled the previous message.
    Last,
    /// Publish one message for each time, up to the newest [`CATCH_UP_MAX`].
    All,
}

impl Missed {
    /// Returns the value as users write it.
    #[must_use]
    pub fn word(self) -> &'static str {
        match self {
            Missed::Last => "last",
            Missed::All => "all",
        }
    }
}

/// The message of a schedule, with the options of a publish.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Template {
    /// The payload.
    pub payload: Arc<[u8]>,
    /// The headers, as pairs of name and value.
    pub headers: Vec<(String, String)>,
    /// The ordering key, or an empty string.
    pub ordering_key: String,
    /// The lane's name, or an empty string for the unnamed lane.
    pub lane: String,
    /// The priority.
    pub priority: Priority,
    /// The time to live, counted from the scheduled time. `None` uses the queue's default.
    pub ttl_ms: Option<u64>,
}

impl Template {
    /// Returns the total size of its payload, headers, ordering key and lane.
    #[must_use]
    pub fn bytes(&self) -> usize {
        let headers: usize =
            self.headers.iter().map(|(name, value)| name.len() + value.len()).sum();
        self.payload.len() + headers + self.ordering_key.len() + self.lane.len()
    }
}

/// A fixed delay of all runs of one schedule. It spreads out schedules that have the same times.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Jitter {
    /// The configured maximum, or 0 for no delay.
    pub max_ms: u64,
    /// The actual delay, which is below `max_ms`. It is stored, so that no later version changes
    /// it.
    pub delay_ms: u64,
}

impl Jitter {
    /// Derives the jitter from the names of the queue and the schedule, so it is the same on every
    /// broker.
    #[must_use]
    pub fn new(max_ms: u64, queue: &str, name: &str) -> Jitter {
        Jitter {
            max_ms,
            delay_ms: key_hash(&format!("{queue}/{name}")).checked_rem(max_ms).unwrap_or(0),
        }
    }

    /// Returns the latest scheduled time that is due at the wall-clock time `wall`.
    #[must_use]
    pub fn due_through(self, wall: Millis) -> Millis {
        wall.saturating_sub(self.delay_ms)
    }

    /// Returns when a scheduled time is due.
    #[must_use]
    pub fn due_at(self, time: Millis) -> Millis {
        time.saturating_add(self.delay_ms)
    }
}

/// The user's definition of a schedule. The core stores the expression and the zone as text, so a
/// schedule loads even if they cannot be parsed.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Definition {
    /// When it runs.
    pub timing: Timing,
    /// The name of its time zone.
    pub zone: String,
    /// The policy for missed runs.
    pub missed: Missed,
    /// The delay after each scheduled time.
    pub jitter: Jitter,
    /// The message to publish.
    pub message: Template,
    /// Whether an application manages it, so that `apply --prune` keeps it.
    pub is_from_code: bool,
}

/// The reason why runs were missed.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Reason {
    /// The broker was down, or the clock was set forward.
    Down,
    /// The queue refused the message.
    Refused,
    /// No group had settled the previous message.
    Unsettled,
}

impl Reason {
    /// All reasons, in the order of their stored numbers.
    pub const ALL: [Reason; 3] = [Reason::Down, Reason::Refused, Reason::Unsettled];

    /// Returns its stable name.
    #[must_use]
    pub fn word(self) -> &'static str {
        match self {
            Reason::Down => "down",
            Reason::Refused => "refused",
            Reason::Unsettled => "unsettled",
        }
    }
}

/// One message of a schedule. Its entry stores the message and advances the schedule, or does
/// neither.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Run {
    /// The schedule.
    pub key: Key,
    /// The schedule's last time, from which `missed` was counted. It is `None` for a manual run,
    /// which does not advance the schedule.
    pub after: Option<Millis>,
    /// The scheduled time.
    pub time: Millis,
    /// When it is published.
    pub at: Millis,
    /// The number of scheduled times between `after` and `time`, which get no message.
    pub missed: u64,
    /// Why they were missed.
    pub reason: Reason,
}

impl Run {
    /// Creates a manual run at the time `wall`.
    #[must_use]
    pub fn manual(key: Key, wall: Millis) -> Run {
        Run { key, after: None, time: wall, at: wall, missed: 0, reason: Reason::Down }
    }
}

/// The newest message of a schedule.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct LastRun {
    /// Its scheduled time.
    pub time: Millis,
    /// When it was published.
    pub at: Millis,
    /// Its position.
    pub seq: Seq,
}

/// The progress of a schedule.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Progress {
    /// Its last time. Every scheduled time up to this one was published, missed or dropped.
    pub through: Millis,
    /// Its newest message.
    pub last_run: Option<LastRun>,
    /// The number of messages that it has published.
    pub runs: u64,
    /// The number of missed runs for each reason, in the order of [`Reason::ALL`].
    pub missed: [u64; 3],
    /// The number of runs that were dropped by a pause or a change of times.
    pub dropped: u64,
}

/// Advances a schedule to a time, and drops the runs before it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Skip {
    /// Its new last time.
    pub through: Millis,
    /// The number of dropped runs.
    pub dropped: u64,
}

/// An operator's change to a schedule.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Change {
    /// It is created or updated.
    Set {
        /// The new definition.
        definition: Arc<Definition>,
        /// Where it restarts, or `None` if it keeps its progress.
        begins: Option<Skip>,
    },
    /// It is paused.
    Pause,
    /// It is resumed.
    Resume(Skip),
    /// It is deleted. Its messages are kept.
    Delete,
}

impl Change {
    /// Returns the change that creates a schedule at the time `wall`.
    #[must_use]
    pub fn create(definition: Definition, wall: Millis) -> Change {
        Change::Set {
            definition: Arc::new(definition),
            begins: Some(Skip { through: wall, dropped: 0 }),
        }
    }
}

/// A schedule.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Schedule {
    /// The user's definition.
    pub definition: Arc<Definition>,
    /// When it was created, or restarted. An interval counts from here.
    pub start: Millis,
    /// Whether an operator has paused it.
    pub is_paused: bool,
    /// Its progress. This has a separate row, so that a run does not rewrite the message.
    pub progress: Progress,
}

impl Schedule {
    /// Whether it waits because the wall clock was set back.
    #[must_use]
    pub fn is_clock_set_back(&self, wall: Millis) -> bool {
        self.progress.through > wall.saturating_add(CLOCK_TOLERANCE_MS)
    }

    /// Returns where it restarts under a new definition: it does if its times change, or if the
    /// clock was set back. `times` are its current times, if they are known.
    #[must_use]
    pub fn restart(
        &self,
        definition: &Definition,
        times: Option<&impl Times>,
        wall: Millis,
    ) -> Option<Skip> {
        let has_new_times = match (&self.definition.timing, &definition.timing) {
            (Timing::Every(before), Timing::Every(after)) => before != after,
            (before, after) => before != after || self.definition.zone != definition.zone,
        };
        match self.is_clock_set_back(wall) {
            true => Some(Skip { through: wall, dropped: 0 }),
            false => has_new_times.then(|| self.skip(times, wall)),
        }
    }

    /// Returns the change that resumes it.
    #[must_use]
    pub fn resume(&self, times: Option<&impl Times>, wall: Millis) -> Change {
        Change::Resume(self.skip(times, self.definition.jitter.due_through(wall)))
    }

    fn skip(&self, times: Option<&impl Times>, wall: Millis) -> Skip {
        let through = self.progress.through;
        Skip {
            through: through.max(wall),
            dropped: times.map_or(0, |times| times.count(through, wall)),
        }
    }
}

/// The schedules of all queues.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Schedules {
    all: BTreeMap<Key, Schedule>,
    /// The sum of their messages' bytes.
    bytes: usize,
}

impl Schedules {
    /// Looks up a schedule.
    #[must_use]
    pub fn get(&self, key: &Key) -> Option<&Schedule> {
        self.all.get(key)
    }

    /// Returns the number of schedules.
    #[must_use]
    pub fn count(&self) -> usize {
        self.all.len()
    }

    /// Returns the total size of their messages.
    #[must_use]
    pub fn bytes(&self) -> usize {
        self.bytes
    }

    /// Returns a queue's schedules whose names sort after `after`, in order.
    pub fn of<'a>(
        &'a self,
        queue: QueueId,
        after: &str,
    ) -> impl Iterator<Item = (&'a Key, &'a Schedule)> + use<'a> {
        entries_of_queue(&self.all, queue, after)
    }

    pub(crate) fn iter_mut(&mut self) -> impl Iterator<Item = (&Key, &mut Schedule)> {
        self.all.iter_mut()
    }

    pub(crate) fn get_mut(&mut self, key: &Key) -> Option<&mut Schedule> {
        self.all.get_mut(key)
    }

    /// Adds a schedule, whose key must be new.
    pub(crate) fn insert(&mut self, key: Key, schedule: Schedule) {
        self.bytes += schedule.definition.message.bytes();
        self.all.insert(key, schedule);
    }

    pub(crate) fn remove(&mut self, key: &Key) -> Option<Schedule> {
        let schedule = self.all.remove(key)?;
        self.bytes -= schedule.definition.message.bytes();
        Some(schedule)
    }

    pub(crate) fn remove_queue(&mut self, queue: QueueId) {
        for key in self.of(queue, "").map(|(key, _)| key.clone()).collect::<Vec<_>>() {
            self.remove(&key);
        }
    }
}

/// Returns a queue's entries whose names sort after `after`.
fn entries_of_queue<'a, T>(
    map: &'a BTreeMap<Key, T>,
    queue: QueueId,
    after: &str,
) -> impl Iterator<Item = (&'a Key, &'a T)> + use<'a, T> {
    let from = (!map.is_empty())
        .then(|| map.range((Bound::Excluded((queue, Arc::<str>::from(after))), Bound::Unbounded)));
    from.into_iter().flatten().take_while(move |(key, _)| key.0 == queue)
}
