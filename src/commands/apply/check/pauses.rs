//! Finds the paused schedules that a rename would set running: a new schedule starts unpaused.

use super::Check;
use super::harm::{Cause, Harm, Origin};
use crate::commands::apply::history::Departure;
use crate::commands::apply::plan::{Action, Change, Plan};

impl Check<'_> {
    /// `plans` starts with those of the file's queues.
    pub(super) fn pause_harms(&self, departures: &[Departure], plans: &[Plan]) -> Vec<Harm> {
        let own = &plans[..self.queues.len()];
        let mut harms = Vec::new();
        for plan in own {
            let Some(new) = plan.schedules(Action::Create).next() else { continue };
            let deleted = plan.schedules(Action::Delete);
            harms.extend(deleted.filter_map(|old| self.pause_harm(&plan.queue, &old.name, new)));
        }

        // The schedules of a renamed queue reappear under their own names.
        for departure in departures {
            for name in &departure.schedules {
                let mut created = own.iter().flat_map(|plan| plan.schedules(Action::Create));
                let new = created.find(|new| new.name == *name);
                harms.extend(new.and_then(|new| self.pause_harm(&departure.queue, name, new)));
            }
        }
        harms
    }

    fn pause_harm(&self, queue: &str, name: &str, new: &Change) -> Option<Harm> {
        if !self.found.any(queue)?.schedules.get(name)?.is_paused {
            return None;
        }

        let cause = Cause {
            rule: "pause-lost".to_owned(),
            path: queue.to_owned(),
            what: format!(
                "a paused schedule is removed, and the new schedule {} would run",
                new.name
            ),
            instead: format!(
                "rename it after the pause, or first run `qwer-q schedule delete {name} -q {queue}`"
            ),
        };
        let mut harm = Harm::new(queue, &new.place, cause);
        harm.origin = Origin::Pause;
        harm.schedules.push(name.to_owned());
        Some(harm)
    }
}
