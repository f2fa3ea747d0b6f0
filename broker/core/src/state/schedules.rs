//! Applies the entries of [schedules](crate::schedule): an operator's change, and a run. A run is a
//! move, so `moves.rs` stores its message.

use super::State;
use crate::encoding::codec::{DecodeError, Decoder};
use crate::encoding::row::QueueRow;
use crate::entry::Applied;
use crate::ids::QueueId;
use crate::schedule::{Change, Key, LastRun, Progress, Run, Schedule, Schedules, Skip};

impl Progress {
    /// Advances the progress, and counts the dropped runs.
    fn skip(&mut self, skip: Skip) {
        self.through = skip.through;
        self.dropped += skip.dropped;
    }
}

impl State {
    /// Returns the schedules of all queues.
    #[must_use]
    pub fn schedules(&self) -> &Schedules {
        &self.schedules
    }

    /// Whether a run would store its message now. It does not if its time is not newer than the
    /// schedule's last time. Nor does it if the schedule has advanced since the run was planned,
    /// because missed runs would be counted twice.
    #[must_use]
    pub fn accepts_run(&self, run: &Run) -> bool {
        let is_next = |schedule: &Schedule, after| {
            !schedule.is_paused && schedule.progress.through == after && after < run.time
        };
        self.schedules
            .get(&run.key)
            .is_some_and(|schedule| run.after.is_none_or(|after| is_next(schedule, after)))
    }

    /// Advances the schedule of an accepted run. The caller must store the message next.
    pub(super) fn advance_schedule(&mut self, run: &Run) {
        let seq = self.queues[&run.key.0].next_seq;
        let progress = &mut self.schedules.get_mut(&run.key).expect("it accepts the run").progress;
        if run.after.is_some() {
            progress.through = run.time;
        }
        progress.last_run = Some(LastRun { time: run.time, at: run.at, seq });
        progress.runs += 1;
        progress.missed[run.reason as usize] += run.missed;
        self.dirty.schedule_progress.insert(run.key.clone());
    }

    /// Creates, updates, pauses, resumes or deletes a schedule.
    pub(super) fn schedule_changed(&mut self, key: Key, change: Change) -> Applied {
        let known = self.schedules.remove(&key);
        let changed = match (change, known) {
            (Change::Set { definition, begins: Some(skip) }, known)
                if self.queues.contains_key(&key.0) =>
            {
                let (is_paused, mut progress) =
                    known.map(|known| (known.is_paused, known.progress)).unwrap_or_default();
                progress.skip(skip);
                Some(Schedule { definition, start: skip.through, is_paused, progress })
            }
            (_, None) => return Applied::Nothing,
            (Change::Set { definition, .. }, Some(known)) => Some(Schedule { definition, ..known }),
            (Change::Pause, Some(known)) => Some(Schedule { is_paused: true, ..known }),
            (Change::Resume(skip), Some(mut known)) => {
                known.progress.skip(skip);
                Some(Schedule { is_paused: false, ..known })
            }
            (Change::Delete, Some(_)) => None,
        };
        if let Some(schedule) = changed {
            self.schedules.insert(key.clone(), schedule);
        }

        self.dirty.schedules.insert(key.clone());
        self.dirty.schedule_progress.insert(key.clone());
        Applied::Schedule(key)
    }

    /// Loads one of a schedule's two rows. The progress is ignored if the schedule's own row is
    /// lost.
    pub(crate) fn load_schedule(
        &mut self,
        queue: QueueId,
        part: QueueRow,
        name: &[u8],
        from: &mut Decoder<'_>,
    ) -> Result<(), DecodeError> {
        debug_assert!(part == QueueRow::Schedule || part == QueueRow::ScheduleProgress);
        let key = (queue, std::str::from_utf8(name).map_err(|_| DecodeError::Utf8)?.into());
        if part == QueueRow::Schedule {
            self.schedules.insert(key, Schedule::decode(from)?);
        } else if let (progress, Some(schedule)) =
            (Progress::decode(from)?, self.schedules.get_mut(&key))
        {
            schedule.progress = progress;
        }
        Ok(())
    }

    /// Restarts the schedules whose progress is lost from the state's last recorded time, so that
    /// they repeat no run.
    pub(super) fn repair_schedules(&mut self) {
        let wall = self
            .clock
            .saturating_add_signed(self.wall.steps().last().map_or(0, |(_, ahead)| *ahead));
        for (key, schedule) in self
            .schedules
            .iter_mut()
            .filter(|(_, schedule)| schedule.progress == Progress::default())
        {
            schedule.progress.through = schedule.start.max(wall);
            self.dirty.schedule_progress.insert(key.clone());
        }
    }
}
