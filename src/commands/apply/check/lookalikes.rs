//! Finds the changes that mean one thing as an edit of a recorded file, and another in a second
//! file. The broker cannot tell which it is, so the run asks for `--force`, or warns.

use qwerq_codegen::diagnostic::Place;
use qwerq_definition::harm;
use qwerq_text::quantity::counted;

use super::Check;
use super::departures::replays;
use super::harm::{Harm, Origin};
use crate::commands::apply::history::{Departure, Subject};
use crate::commands::apply::plan::{Action, Kind, Plan, Undeclared};
use crate::commands::apply::record::Setting;
use crate::commands::apply::wanted::{Extent, Queue};

impl Check<'_> {
    /// `plans` are those of the file's queues, and receive the warnings.
    pub(super) fn lookalike_harms(&self, plans: &mut [Plan]) -> Vec<Harm> {
        let may_be_emptied = self.history.may_be_emptied();
        let mut harms = Vec::new();
        for (queue, plan) in self.queues.iter().zip(plans) {
            let foreign = self.foreign_settings(queue, plan);
            harms.extend(foreign.or_else(|| self.foreign_schedules(queue, plan)));
            let emptied = may_be_emptied.then(|| self.emptied_table(queue, plan)).flatten();
            let warnings = emptied.into_iter().chain(self.renamed_group(queue));
            plan.warnings.extend(warnings.map(|text| (queue.place.clone(), text)));
        }
        harms
    }

    /// Finds the rpcs that the run would remove, although a file of another name has declared them.
    pub(super) fn foreign_rpcs(&self, departures: &[Departure], place: &Place) -> Vec<Harm> {
        let rpcs = departures.iter().filter(|it| it.subject == Subject::Rpc && !it.is_guess);
        rpcs.filter_map(|it| self.other_file_harm(&it.queue, place, "the rpc")).collect()
    }

    /// Finds the removal of a setting that a file of another name has declared.
    fn foreign_settings(&self, queue: &Queue, plan: &Plan) -> Option<Harm> {
        let mut harm = self.other_file_harm(&queue.name, &queue.place, "settings")?;
        let changes =
            |kind, name: &str| plan.changes.iter().any(|it| it.kind == kind && it.name == name);
        let is_removed = |setting: &Setting| match setting {
            // A queue keeps its mode and its groups.
            Setting::Option { name, .. } => name != "mode" && changes(Kind::Queue, ""),
            Setting::Group(_) => false,
            Setting::SqsAttribute(_) | Setting::SqsTag(_) => changes(Kind::Queue, ""),
            Setting::Schedule(name) | Setting::ScheduleKey { schedule: name, .. } => {
                changes(Kind::Schedule, name)
            }
            Setting::Filter { group, .. } | Setting::GroupOption { group, .. } => {
                changes(Kind::Group, group)
            }
        };
        harm.found.schedules = plan.schedules(Action::Delete).map(|it| it.name.clone()).collect();
        self.history.lacking(&queue.name).iter().any(is_removed).then_some(harm)
    }

    fn other_file_harm(&self, queue: &str, place: &Place, subject: &str) -> Option<Harm> {
        let other = self.history.other_file_name(queue).filter(|_| !self.run.prunes)?;
        let cause = harm::new(
            "other-file",
            queue,
            format!("this removes {subject} that {other} has declared"),
            format!("declare the queue in one file; force it only if this file replaces {other}"),
        );
        Some(Harm::new(Origin::OtherFile, queue, place, cause))
    }

    fn foreign_schedules(&self, queue: &Queue, plan: &Plan) -> Option<Harm> {
        if self.run.prunes || !self.history.is_stranger(queue) {
            return None;
        }
        let cause = harm::new(
            "schedule-removed",
            &queue.name,
            "this deletes a schedule that another file seems to have declared".to_owned(),
            "if the queue is that file's, keep only its name and your groups in this table"
                .to_owned(),
        );
        let mut harm = Harm::new(Origin::OtherFile, &queue.name, &queue.place, cause);
        harm.found.schedules = plan.schedules(Action::Delete).map(|it| it.name.clone()).collect();
        harm.affects_anything().then_some(harm)
    }

    fn emptied_table(&self, queue: &Queue, plan: &Plan) -> Option<String> {
        let mode = self.found.any(&queue.name)?.options.mode();
        plan.undeclared.iter().any(Undeclared::can_be_pruned).then(|| {
            format!(
                "a table with only a name and groups removes no setting of {}; if you have deleted \
                 them from this file, add `mode = \"{mode}\"` to the table",
                queue.name
            )
        })
    }

    fn renamed_group(&self, queue: &Queue) -> Option<String> {
        let setup = self.found.any(&queue.name).filter(|_| queue.extent != Extent::Queue)?;
        let is_missing = |name: &&String| queue.groups.iter().all(|it| it.name != **name);
        let mut others = self.history.groups_of_lookalikes(&queue.name).filter(is_missing);
        others.find_map(|name| {
            let old = setup.info.groups.iter().find(|group| group.name == *name)?;
            let new = queue.groups.iter().find(|new| replays(setup, old, new))?;
            Some(format!(
                "if group {0} of {1} is a new name for {name}, it handles up to {2} again; keep \
                 the old name, and give the file an `owner`, so that `apply` refuses such a rename",
                new.name,
                queue.name,
                counted(old.ack_floor - setup.info.first_seq, "event", "events")
            ))
        })
    }
}
