//! Runs schedules: when one is due by the wall clock, the leader adds its message to the batch.
//!
//! `crate::calendar` computes the times, the core's `Agenda` selects those to publish, and
//! `publish/scheduled.rs` builds the message. `admin/schedules/` handles requests.

pub(super) mod encodings;
#[cfg(test)]
mod failure_tests;
mod overdue;
#[cfg(test)]
mod tests;

use std::time::Duration;

use qwerq_core::dispatch::GroupKey;
use qwerq_core::schedule::{Key, Run};
use qwerq_core::{Format, Millis, QueueId, Seq};
use qwerq_proto::{Excerpt, wire};

use super::Shard;
use super::monitoring::recent_outcomes::is_failing;
use crate::calendar::Calendar;
use crate::limits::{MOVED_BYTES, SCHEDULED_BYTES_MAX};
use crate::metrics::Outcome;
use crate::runtime;

pub(super) use overdue::{overdue_schedule, schedules_ahead};

/// The maximum number of schedules that one turn examines, and of messages that it publishes for
/// them. Clients are served between turns.
const RUNS_PER_TURN: usize = 256;

/// How long one turn works on schedules.
const TURN_TIME: Duration = Duration::from_millis(10);

impl Shard {
    /// The logical time at which a schedule needs a turn.
    pub(super) fn next_schedule(&self) -> Option<Millis> {
        self.leader
            .agenda
            .next_time()
            .map(|wall| self.clock.when(wall))
            .into_iter()
            .chain(self.leader.agenda.next_retry())
            .min()
    }

    /// Publishes the runs that are due, up to the limits of a turn.
    pub(super) fn run_schedules(&mut self) {
        if self.leader.agenda.is_empty() {
            return;
        }
        // An idle broker receives no command that would make it check the wall clock.
        self.follow_wall_clock();
        let now = self.clock.now();
        let wall = self.clock.wall_at(now);
        let began = runtime::now();
        let bytes_max = self.log.bytes() + MOVED_BYTES;

        // Only a schedule whose queue accepts messages again needs its calendar.
        for key in self.leader.agenda.retries(now) {
            // Value rules can make each retry slow. The loop below enforces the turn's time limit.
            if runtime::since(began) >= TURN_TIME {
                self.leader.agenda.make_due(&key);
                continue;
            }
            match self.admit_run(&Run::manual(key.clone(), wall)) {
                Ok(_) => self.leader.agenda.make_due(&key),
                Err(error) => self.refuse_run(&key, &error),
            }
        }

        let mut left = RUNS_PER_TURN;
        while left > 0
            && let Some(key) = self.leader.agenda.take_due(wall)
        {
            let runs = self.plan_runs(&key, wall, left);
            left -= runs.len().max(1);
            for (done, run) in runs.into_iter().enumerate() {
                let is_late = done > 0 && runtime::since(began) >= TURN_TIME;
                if is_late
                    || self.log.bytes() >= bytes_max
                    || !self.log.has_room(SCHEDULED_BYTES_MAX)
                {
                    return self.leader.agenda.make_due(&key);
                }
                if let Err(error) = self.publish_run(run) {
                    self.refuse_run(&key, &error);
                    break;
                }
            }

            if runtime::since(began) >= TURN_TIME {
                return;
            }
        }
    }

    fn plan_runs(&mut self, key: &Key, wall: Millis, max: usize) -> Vec<Run> {
        let Some(schedule) = self.state.schedules().get(key) else { return Vec::new() };
        match Calendar::of(&schedule.definition, schedule.start) {
            Ok(calendar) => {
                let queue = self.state.queue(key.0).expect("a schedule has its queue");
                let payload = &schedule.definition.message.payload;
                let takes = |group: &_| {
                    self.leader.filters.groups.takes(&self.deps, &self.state, queue, group, payload)
                };
                let agenda = &mut self.leader.agenda;
                let runs = agenda.plan(&self.state, key, &calendar, wall, max, takes);
                if let Some(seq) = agenda.overtaken_failure(&self.state, key, &calendar, wall) {
                    self.try_again(key.0, seq);
                }
                runs
            }
            Err(why) => {
                // Another version has stored the schedule. It counts as blocked, so that `status`
                // reports it.
                if self.leader.agenda.waiting(key).is_none() {
                    self.warn_of_schedule(key, &why);
                }
                self.leader.agenda.refuse(key, &why);
                Vec::new()
            }
        }
    }

    /// Gives the failed message of a schedule an extra try, in each group whose backoff it waits for.
    /// A wait that its handler has chosen stays.
    fn try_again(&mut self, id: QueueId, seq: Seq) {
        if self.state.format() < Format::EXTRA_TRIES {
            return;
        }
        let queue = self.state.queue(id).expect("a schedule has its queue");
        for group in queue.groups().values() {
            let attempt = group.attempts().get(&seq).filter(|attempt| is_failing(attempt));
            if attempt.is_some_and(|attempt| self.view().is_backoff(queue, group, seq, attempt)) {
                self.leader.dispatch.try_early(GroupKey { queue: id, group: group.id }, seq);
            }
        }
    }

    fn refuse_run(&mut self, key: &Key, error: &wire::Error) {
        let why = &*Excerpt::<512>::from(error.message.as_str());
        // Report only the first refusal, because retries concern the same message.
        if self.leader.agenda.waiting(key).is_none() {
            self.note_run(key, Outcome::Refused, error);
            // The text can quote the payload.
            let queue = self.state.queue(key.0).map_or("", |queue| &*queue.name);
            let has_masks = self.deps.registry.with_masks(queue).is_some();
            self.warn_of_schedule(key, if has_masks { &error.name } else { why });
        }
        self.leader.agenda.refuse(key, why);
    }

    fn warn_of_schedule(&self, (queue, name): &Key, why: &str) {
        let queue = self.state.queue(*queue).map(|queue| &*queue.name);
        tracing::warn!(
            queue,
            schedule = &**name,
            why,
            "a schedule cannot publish; see `qwer-q schedule info`"
        );
    }
}
