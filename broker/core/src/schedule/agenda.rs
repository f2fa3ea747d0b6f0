//! [`Agenda`] tracks what each schedule is waiting for, and selects the runs to publish next.
//!
//! Like dispatch, it exists only in the leader's memory. A schedule waits in one of three ordered
//! sets: for a time, for the settlement of its previous message, or for another try at a queue that
//! has refused it. So a schedule that waits costs nothing, and no step visits them all. Only while its
//! previous message is failing does it also wake at each of its times, to have that tried again.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::RangeInclusive;

use super::{CATCH_UP_MAX, Key, Missed, Reason, Run, Times, entries_of_queue};
use crate::entry::{Applied, AttemptEnded, Origin};
use crate::group::Group;
use crate::ids::{Millis, QueueId, Seq};
use crate::options::Mode;
use crate::state::State;

/// The interval at which refused schedules retry, in logical time.
const RETRY_MS: Millis = 250;

/// The number of refused schedules that retry at once. They take turns.
const RETRIES_AT_ONCE: usize = 50;

/// The leader's volatile state of all schedules.
#[derive(Debug, Clone, Default)]
pub struct Agenda {
    slots: BTreeMap<Key, Slot>,
    /// The schedules that wait for a wall-clock time.
    times: BTreeSet<(Millis, Key)>,
    /// The schedules that wait for their previous message to be settled.
    unsettled: BTreeMap<(QueueId, Seq), Key>,
    /// The schedules whose message was refused, in order of refusal.
    refused: BTreeMap<u64, Key>,
    /// When the next refused schedules retry, in logical time.
    retry_at: Millis,
}

#[derive(Debug, Clone, Default)]
struct Slot {
    set: WaitSet,
    /// The most recent reason why the schedule was blocked since its last run.
    waiting: Option<Blocker>,
    /// The wall-clock time from which a further run is due behind the previous message. It is 0
    /// before the first such run, and `Millis::MAX` while that message has not failed.
    next_overtaken: Millis,
}

/// The set in which a schedule waits.
#[derive(Debug, Clone, Copy, Default)]
enum WaitSet {
    /// It is in no set, because it is paused or has no further times.
    #[default]
    Nowhere,
    Time(Millis),
    /// With the time of its next run, if it waits for that too.
    Unsettled(Seq, Option<Millis>),
    Refused(u64),
}

/// The reason why a due run is not published.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Blocker {
    /// No group has settled the previous message, which has this position.
    Unsettled(Seq),
    /// The queue refused the message with this error.
    Refused(Box<str>),
}

impl Blocker {
    /// Returns the reason to record for the runs that are missed meanwhile.
    #[must_use]
    pub fn reason(&self) -> Reason {
        match self {
            Blocker::Unsettled(_) => Reason::Unsettled,
            Blocker::Refused(_) => Reason::Refused,
        }
    }
}

impl Agenda {
    /// Creates the agenda of a new leader, with every schedule due for planning.
    #[must_use]
    pub fn new(state: &State) -> Agenda {
        let mut agenda = Agenda::default();
        for key in state.schedules().all.keys() {
            agenda.make_due(key);
        }
        agenda
    }

    /// Whether there is no schedule.
    #[must_use]
    #[inline]
    pub fn is_empty(&self) -> bool {
        self.slots.is_empty()
    }

    /// Returns the wall-clock time at which the next schedule is due.
    #[must_use]
    pub fn next_time(&self) -> Option<Millis> {
        self.times.first().map(|(time, _)| *time)
    }

    /// Returns the logical time at which refused schedules retry.
    #[must_use]
    pub fn next_retry(&self) -> Option<Millis> {
        (!self.refused.is_empty()).then_some(self.retry_at)
    }

    /// Returns the reason why a due schedule is blocked.
    #[must_use]
    pub fn waiting(&self, key: &Key) -> Option<&Blocker> {
        self.slots.get(key)?.waiting.as_ref()
    }

    /// Returns how many schedules a queue has, and how many of them are blocked.
    #[must_use]
    pub fn count(&self, queue: QueueId) -> (u64, u64) {
        entries_of_queue(&self.slots, queue, "").fold((0, 0), |(all, waiting), (_, slot)| {
            (all + 1, waiting + u64::from(slot.waiting.is_some()))
        })
    }

    /// Returns the refused schedules that retry at the logical time `now`. For each, call
    /// [`Agenda::make_due`] if its queue has capacity, and [`Agenda::refuse`] otherwise.
    pub fn retries(&mut self, now: Millis) -> Vec<Key> {
        if self.next_retry().is_none_or(|at| at > now) {
            return Vec::new();
        }
        self.retry_at = now + RETRY_MS;
        self.first_refused(RETRIES_AT_ONCE)
    }

    /// Takes a schedule that is due at the wall-clock time `wall`. It is in no set until it is
    /// [planned](Agenda::plan).
    pub fn take_due(&mut self, wall: Millis) -> Option<Key> {
        let key = self.times.first().filter(|(time, _)| *time <= wall)?.1.clone();
        self.put(&key, WaitSet::Nowhere);
        Some(key)
    }

    /// Returns up to `max` due runs of a schedule, and makes it wait for the following run.
    ///
    /// If a run is not proposed, skip the later ones, and call [`Agenda::refuse`] or
    /// [`Agenda::make_due`]. `takes` returns whether a group's filter matches the schedule's
    /// message.
    pub fn plan(
        &mut self,
        state: &State,
        key: &Key,
        times: &impl Times,
        wall: Millis,
        max: usize,
        takes: impl FnMut(&Group) -> bool,
    ) -> Vec<Run> {
        let mut runs = Vec::new();
        let Some(schedule) = state.schedules().get(key).filter(|schedule| !schedule.is_paused)
        else {
            return runs;
        };

        let mut after = schedule.progress.through;
        let missed = schedule.definition.missed;
        let jitter = schedule.definition.jitter;
        let due = times.count(after, jitter.due_through(wall));
        let previous = schedule
            .progress
            .last_run
            .map(|run| run.seq)
            .filter(|_| due > 0 && missed == Missed::Last);
        if let Some(seq) = previous.filter(|seq| is_unsettled(state, key.0, *seq, takes)) {
            self.put(key, WaitSet::Unsettled(seq, None)).waiting = Some(Blocker::Unsettled(seq));
            return runs;
        }

        if let Some(slot) = self.slots.get_mut(key) {
            slot.next_overtaken = 0;
            slot.waiting.take_if(|_| due == 0);
        }

        let reason = self.waiting(key).map_or(Reason::Down, Blocker::reason);
        let mut skip = due.saturating_sub(if missed == Missed::Last { 1 } else { CATCH_UP_MAX });
        while let Some(time) = times.next(after, skip) {
            if jitter.due_at(time) > wall || runs.len() == max {
                self.put(key, WaitSet::Time(jitter.due_at(time)));
                break;
            }
            runs.push(Run {
                key: key.clone(),
                after: Some(after),
                time,
                at: wall,
                missed: skip,
                reason,
            });
            after = time;
            skip = 0;
        }
        runs
    }

    /// Returns the failed message that a schedule waits for, if another run has just fallen due. Call
    /// it after [`Agenda::plan`]. While that message fails, the schedule is due at each of its times.
    pub fn overtaken_failure(
        &mut self,
        state: &State,
        key: &Key,
        times: &impl Times,
        wall: Millis,
    ) -> Option<Seq> {
        let WaitSet::Unsettled(seq, _) = self.slots.get(key)?.set else { return None };
        let groups = state.queue(key.0)?.groups().values();
        let mut attempts = groups.filter_map(|group| group.attempts().get(&seq));
        let has_failed = attempts.any(|attempt| attempt.ended > 0 && !attempt.snoozed);

        let jitter = state.schedules().get(key)?.definition.jitter;
        let next_run = || Some(jitter.due_at(times.next(jitter.due_through(wall), 0)?));
        let next = if has_failed { next_run().map(|time| time.max(wall + 1)) } else { None };
        let slot = self.put(key, WaitSet::Unsettled(seq, next));
        let due_at = std::mem::replace(&mut slot.next_overtaken, next.unwrap_or(Millis::MAX));
        (has_failed && due_at <= wall).then_some(seq)
    }

    /// Records that the queue refused a schedule's message with the error `why`. The schedule
    /// retries later.
    pub fn refuse(&mut self, key: &Key, why: &str) {
        let turn = self.refused.last_key_value().map_or(0, |(last, _)| last + 1);
        self.put(key, WaitSet::Refused(turn)).waiting = Some(Blocker::Refused(why.into()));
    }

    /// Makes a schedule due, so that it is planned again.
    pub fn make_due(&mut self, key: &Key) {
        self.put(key, WaitSet::Time(0));
    }

    /// Updates the agenda after an entry was applied.
    #[inline]
    pub fn applied(&mut self, state: &State, applied: &Applied) {
        if !self.is_empty() || matches!(applied, Applied::Schedule(_)) {
            self.follow(state, applied);
        }
    }

    fn follow(&mut self, state: &State, applied: &Applied) {
        // No `_` arm, so that each new variant must decide whether it can settle a message.
        match applied {
            Applied::Schedule(key) => match state.schedules().get(key) {
                Some(schedule) if schedule.is_paused => {
                    self.put(key, WaitSet::Nowhere).waiting = None
                }
                Some(_) => self.make_due(key),
                None => self.forget(key),
            },
            Applied::Queue(queue) if state.queue(*queue).is_none() => {
                let keys: Vec<_> =
                    entries_of_queue(&self.slots, *queue, "").map(|(key, _)| key.clone()).collect();
                for key in &keys {
                    self.forget(key);
                }
            }
            Applied::Settled(settle) | Applied::FilteredOut(settle) => {
                self.wake_among(state, settle.queue, &settle.seqs)
            }
            Applied::Removed { queue, seqs, .. } => self.wake_among(state, *queue, seqs),
            Applied::Moved { origin, .. } => match origin {
                Origin::Scheduled(run) if run.after.is_some() => self.ran(&run.key),
                // The operator's run is now the schedule's previous message.
                Origin::Scheduled(run) => self.make_due(&run.key),
                Origin::Failed { queue, seqs, .. } | Origin::Redriven { from: queue, seqs, .. } => {
                    self.wake_among(state, *queue, seqs)
                }
                Origin::Due { .. }
                | Origin::PartsFailed { .. }
                | Origin::Invalid { .. }
                | Origin::Reported { .. } => {}
            },
            Applied::Floored { queue, to, .. } => self.wake(state, *queue, 0..=*to),
            Applied::Sought(queue, _)
            | Applied::Group(queue, _)
            | Applied::FilterSet(queue, ..) => self.wake(state, *queue, 0..=Seq::MAX),
            Applied::Rerouted(rerouted) => {
                self.wake_among(state, rerouted.from.queue, &rerouted.from.seqs)
            }
            // Only streams have offsets, and they wait for no group.
            Applied::SettledThrough(..) => {}
            Applied::AttemptEnded(attempt) => self.watch_failures(attempt),
            Applied::Published { .. }
            | Applied::Queue(_)
            | Applied::Controlled(..)
            | Applied::Schema(_)
            | Applied::Cancelled { .. }
            | Applied::Released(..)
            | Applied::Token
            | Applied::Nothing => {}
        }
    }

    /// Updates a schedule that has published a run.
    fn ran(&mut self, key: &Key) {
        let Some(slot) =
            self.slots.get_mut(key).filter(|slot| !matches!(slot.set, WaitSet::Refused(_)))
        else {
            return;
        };
        if let Some(Blocker::Refused(_)) = slot.waiting.take() {
            // A queue has capacity again, so other refused schedules need not wait for their turns.
            for key in &self.first_refused(2) {
                self.make_due(key);
            }
        }
        // If the schedule was planned while this run was being written, it waits for a message that
        // is no longer the previous one.
        if self.slots.get(key).is_some_and(|slot| matches!(slot.set, WaitSet::Unsettled(..))) {
            self.make_due(key);
        }
    }

    /// Plans the schedules again that wait for one of these messages, and not for a time yet.
    fn watch_failures(&mut self, attempt: &AttemptEnded) {
        for ended in &attempt.ended {
            let Some(key) = self.unsettled.get(&(attempt.queue, ended.seq)) else { continue };
            if matches!(self.slots[key].set, WaitSet::Unsettled(_, None)) {
                self.make_due(&key.clone());
            }
        }
    }

    fn first_refused(&self, count: usize) -> Vec<Key> {
        self.refused.values().take(count).cloned().collect()
    }

    fn wake_among(&mut self, state: &State, queue: QueueId, seqs: &[Seq]) {
        if self.unsettled.range((queue, 0)..=(queue, Seq::MAX)).next().is_some() {
            for seq in seqs {
                self.wake(state, queue, *seq..=*seq);
            }
        }
    }

    /// Makes the schedules due that wait for one of these messages, if it may have been settled.
    fn wake(&mut self, state: &State, queue: QueueId, seqs: RangeInclusive<Seq>) {
        let waiting = self.unsettled.range((queue, *seqs.start())..=(queue, *seqs.end()));
        let keys: Vec<_> = waiting
            .filter(|((_, seq), _)| !is_unsettled(state, queue, *seq, |_| true))
            .map(|(_, key)| key.clone())
            .collect();
        for key in &keys {
            self.make_due(key);
        }
    }

    fn forget(&mut self, key: &Key) {
        self.put(key, WaitSet::Nowhere);
        self.slots.remove(key);
    }

    /// Moves a schedule from its set into another one.
    fn put(&mut self, key: &Key, set: WaitSet) -> &mut Slot {
        let slot = self.slots.entry(key.clone()).or_default();
        match std::mem::replace(&mut slot.set, set) {
            WaitSet::Nowhere => {}
            WaitSet::Time(time) => {
                self.times.remove(&(time, key.clone()));
            }
            WaitSet::Unsettled(seq, time) => {
                self.unsettled.remove(&(key.0, seq));
                if let Some(time) = time {
                    self.times.remove(&(time, key.clone()));
                }
            }
            WaitSet::Refused(turn) => {
                self.refused.remove(&turn);
            }
        }
        match set {
            WaitSet::Nowhere => {}
            WaitSet::Time(time) => {
                self.times.insert((time, key.clone()));
            }
            WaitSet::Unsettled(seq, time) => {
                self.unsettled.insert((key.0, seq), key.clone());
                self.times.extend(time.map(|time| (time, key.clone())));
            }
            WaitSet::Refused(turn) => {
                self.refused.insert(turn, key.clone());
            }
        }
        slot
    }
}

/// Whether a message is stored, and no matching group has settled it. Being filtered out does not
/// finish a run, until the message is a dead letter or is held back as one. A stream never waits for
/// a group.
fn is_unsettled(
    state: &State,
    queue: QueueId,
    seq: Seq,
    mut takes: impl FnMut(&Group) -> bool,
) -> bool {
    state.queue(queue).is_some_and(|queue| {
        queue.options.mode == Mode::Queue
            && queue.messages().get(seq).is_some()
            && !queue.is_held_back(seq)
            && !queue
                .groups()
                .values()
                .any(|group| group.is_settled(seq) && (group.filter().is_none() || takes(group)))
    })
}
