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

use crate::encoding::format::Format;
use crate::ids::{Millis, QueueId, Seq};
use crate::messages::properties::Priority;
use crate::stored::key_hash;

pub use agenda::{Agenda, Blocker};

/// With [`Missed::All`], the most times that are published late.
pub const CATCH_UP_MAX: u64 = 1_000;

/// The clocks of two nodes may differ by this much. A clock that is further behind a schedule's
/// last time was set back.
const CLOCK_TOLERANCE_MS: Millis = 1_000;

/// A schedule's queue and name.
pub type Key = (QueueId, Arc<str>);

/// The times of one schedule, in order.
pub trait Times {
    /// How many times are later than `after` and not later than `through`.
    fn count(&self, after: Millis, through: Millis) -> u64;

    /// The first time that is later than `after`, once `skip` such times are passed over. `None`:
    /// there is none.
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

/// What becomes of times that could not be published when they were due.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Missed {
    /// One message goes for the newest time. It waits until a group has settled the previous
    /// message.
    Last,
    /// One message goes for each time, at most for the newest [`CATCH_UP_MAX`].
    All,
}

impl Missed {
    /// The word that users set it by.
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
    /// Names and values.
    pub headers: Vec<(String, String)>,
    /// Empty: none.
    pub ordering_key: String,
    /// Empty: the unnamed lane.
    pub lane: String,
    /// How urgent it is.
    pub priority: Priority,
    /// Its time to live, from its scheduled time. `None`: the queue's.
    pub ttl_ms: Option<u64>,
}

impl Template {
    /// The bytes of its payload and texts.
    #[must_use]
    pub fn bytes(&self) -> usize {
        let headers: usize =
            self.headers.iter().map(|(name, value)| name.len() + value.len()).sum();
        self.payload.len() + headers + self.ordering_key.len() + self.lane.len()
    }
}

/// A fixed delay of all times of one schedule. It spreads schedules that have the same times.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Jitter {
    /// What users set. 0: there is no delay.
    pub max_ms: u64,
    /// The delay, which is below that. It is stored, so that no later version moves it.
    pub delay_ms: u64,
}

impl Jitter {
    /// The jitter of the schedule with these names. It is the same on every broker.
    #[must_use]
    pub fn new(max_ms: u64, queue: &str, name: &str) -> Jitter {
        Jitter {
            max_ms,
            delay_ms: key_hash(&format!("{queue}/{name}")).checked_rem(max_ms).unwrap_or(0),
        }
    }

    /// The newest time of its schedule that is due when the wall clock shows `wall`.
    #[must_use]
    pub fn due_through(self, wall: Millis) -> Millis {
        wall.saturating_sub(self.delay_ms)
    }

    /// When a time of its schedule is due.
    #[must_use]
    pub fn due_at(self, time: Millis) -> Millis {
        time.saturating_add(self.delay_ms)
    }
}

/// What users set of a schedule. The core stores the expression and the zone as text, so a schedule
/// loads whatever they mean.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Definition {
    /// When it runs.
    pub timing: Timing,
    /// The name of its time zone.
    pub zone: String,
    /// What becomes of missed times.
    pub missed: Missed,
    /// How long after each time it publishes.
    pub jitter: Jitter,
    /// What it publishes.
    pub message: Template,
    /// Whether an application manages it, so that `apply --prune` keeps it.
    pub is_from_code: bool,
}

impl Definition {
    /// The oldest format that can store it.
    #[must_use]
    pub fn format(&self) -> Format {
        if self.is_from_code {
            Format::V0_1_2
        } else if self.jitter.max_ms > 0 {
            Format::V0_1_1
        } else {
            Format::FLOW_CONTROL
        }
    }
}

/// Why times were missed.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Reason {
    /// No broker ran, or the clock was set forward.
    Down,
    /// The queue refused the message.
    Refused,
    /// No group had settled the previous message.
    Unsettled,
}

impl Reason {
    /// All reasons, in the order of their stored numbers.
    pub const ALL: [Reason; 3] = [Reason::Down, Reason::Refused, Reason::Unsettled];

    /// Its name for programs.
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
    /// Which schedule.
    pub key: Key,
    /// The schedule's last time, from which `missed` was counted. `None`: an operator asked for the
    /// run, and it advances nothing.
    pub after: Option<Millis>,
    /// The time that it is for.
    pub time: Millis,
    /// When it is published.
    pub at: Millis,
    /// The times between `after` and `time`, which get no message.
    pub missed: u64,
    /// Why they get none.
    pub reason: Reason,
}

impl Run {
    /// The run that an operator asks for at the time `wall`.
    #[must_use]
    pub fn by_hand(key: Key, wall: Millis) -> Run {
        Run { key, after: None, time: wall, at: wall, missed: 0, reason: Reason::Down }
    }
}

/// The newest message of a schedule.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct LastRun {
    /// The time that it was for.
    pub time: Millis,
    /// When it was published.
    pub at: Millis,
    /// Its position.
    pub seq: Seq,
}

/// The progress of a schedule.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Progress {
    /// Its last time: each time up to this one is published, missed or dropped.
    pub through: Millis,
    /// Its newest message.
    pub last_run: Option<LastRun>,
    /// How many messages it has published.
    pub runs: u64,
    /// How many times it has missed, in the order of [`Reason::ALL`].
    pub missed: [u64; 3],
    /// How many times a pause or new times have dropped.
    pub dropped: u64,
}

/// A schedule resumes at a time, and drops the times before.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Skip {
    /// Its last time from now on.
    pub through: Millis,
    /// How many times that drops.
    pub dropped: u64,
}

/// What an operator does to a schedule.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Change {
    /// It is created or updated.
    Set {
        /// What it is from now on.
        definition: Arc<Definition>,
        /// Where it restarts. `None`: it continues.
        begins: Option<Skip>,
    },
    /// It is paused.
    Pause,
    /// It is resumed.
    Resume(Skip),
    /// It is deleted. Its messages stay.
    Delete,
}

impl Change {
    /// The change that creates a schedule at the time `wall`.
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
    /// What users have set.
    pub definition: Arc<Definition>,
    /// When it was created, or restarted. An interval counts from here.
    pub start: Millis,
    /// Whether an operator has paused it.
    pub is_paused: bool,
    /// How far it has come. This has a row of its own, so that a run does not write the message
    /// again.
    pub progress: Progress,
}

impl Schedule {
    /// Whether it waits because the wall clock was set back.
    #[must_use]
    pub fn is_clock_set_back(&self, wall: Millis) -> bool {
        self.progress.through > wall.saturating_add(CLOCK_TOLERANCE_MS)
    }

    /// The change that gives it a definition. It restarts if its times change, or if the clock was
    /// set back. `times` are those that it has now; `None`: they are not known.
    #[must_use]
    pub fn update(
        &self,
        definition: Definition,
        times: Option<&impl Times>,
        wall: Millis,
    ) -> Change {
        let has_new_times = match (&self.definition.timing, &definition.timing) {
            (Timing::Every(before), Timing::Every(after)) => before != after,
            (before, after) => before != after || self.definition.zone != definition.zone,
        };
        let begins = match self.is_clock_set_back(wall) {
            true => Some(Skip { through: wall, dropped: 0 }),
            false => has_new_times.then(|| self.skip(times, wall)),
        };
        Change::Set { definition: Arc::new(definition), begins }
    }

    /// The change that ends its pause.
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
    /// One schedule.
    #[must_use]
    pub fn get(&self, key: &Key) -> Option<&Schedule> {
        self.all.get(key)
    }

    /// How many there are.
    #[must_use]
    pub fn count(&self) -> usize {
        self.all.len()
    }

    /// The bytes of all their messages.
    #[must_use]
    pub fn bytes(&self) -> usize {
        self.bytes
    }

    /// The schedules of a queue whose names are behind `after`, in the order of their names.
    pub fn of<'a>(
        &'a self,
        queue: QueueId,
        after: &str,
    ) -> impl Iterator<Item = (&'a Key, &'a Schedule)> + use<'a> {
        of_queue(&self.all, queue, after)
    }

    pub(crate) fn iter_mut(&mut self) -> impl Iterator<Item = (&Key, &mut Schedule)> {
        self.all.iter_mut()
    }

    pub(crate) fn get_mut(&mut self, key: &Key) -> Option<&mut Schedule> {
        self.all.get_mut(key)
    }

    /// Adds a schedule that is not there.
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

/// The values of a queue whose names are behind `after`.
fn of_queue<'a, T>(
    map: &'a BTreeMap<Key, T>,
    queue: QueueId,
    after: &str,
) -> impl Iterator<Item = (&'a Key, &'a T)> + use<'a, T> {
    let from = (!map.is_empty())
        .then(|| map.range((Bound::Excluded((queue, Arc::<str>::from(after))), Bound::Unbounded)));
    from.into_iter().flatten().take_while(move |(key, _)| key.0 == queue)
}
