//! Finds the paused schedules that a rename would set running: a new schedule starts unpaused.
//! A new schedule with other times is a replacement, and may run.

use qwerq_definition::harm;
use qwerq_proto::wire;

use super::Check;
use super::harm::{Harm, Origin};
use crate::commands::apply::history::Departure;
use crate::commands::apply::plan::{Action, Change, Plan};

impl Check<'_> {
    /// `plans` starts with those of the file's queues.
    pub(super) fn pause_harms(&self, departures: &[Departure], plans: &[Plan]) -> Vec<Harm> {
        let own = &plans[..self.queues.len()];
        let mut harms = Vec::new();
        for plan in own {
            for old in plan.schedules(Action::Delete) {
                harms.extend(self.pause_harm(&plan.queue, &old.name, created(plan)));
            }
        }

        // The schedules of a renamed queue reappear in another one.
        for departure in departures {
            for name in &departure.schedules {
                harms.extend(self.pause_harm(&departure.queue, name, own.iter().flat_map(created)));
            }
        }
        harms
    }

    fn pause_harm<'a>(
        &self,
        queue: &str,
        name: &str,
        mut candidates: impl Iterator<Item = (&'a Change, &'a wire::ScheduleSet)>,
    ) -> Option<Harm> {
        let old = &self.found.any(queue)?.schedules.get(name).filter(|it| it.is_paused)?.set;
        let (new, _) =
            candidates.find(|(_, set)| set.cron == old.cron && set.every_ms == old.every_ms)?;

        let cause = harm::new(
            "pause-lost",
            queue,
            format!("a paused schedule is removed, and the new schedule {} would run", new.name),
            format!(
                "rename it after the pause, or first run `qwer-q schedule delete {name} -q {queue}`"
            ),
        );
        let mut harm = Harm::new(Origin::Pause, queue, &new.place, cause);
        harm.found.schedules.push(name.to_owned());
        Some(harm)
    }
}

/// Returns the new schedules of a plan, each with the request that creates it.
fn created(plan: &Plan) -> impl Iterator<Item = (&Change, &wire::ScheduleSet)> {
    plan.edit.schedules.iter().filter_map(|schedule| {
        let set = schedule.set.as_ref()?;
        let change = plan.schedules(Action::Create).find(|change| change.name == set.name)?;
        Some((change, set))
    })
}
