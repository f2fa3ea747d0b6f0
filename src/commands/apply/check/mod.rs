//! The check that precedes every change: whether the file can be applied and its code deployed,
//! without harm to the clients and messages that the broker knows. `apply --check` stops after it.
//!
//! The broker judges the change of each queue. `departures` and `pauses` add the harms of what has
//! left the file, which only its history shows.

mod departures;
pub(super) mod harm;
mod pauses;

use std::collections::{BTreeMap, BTreeSet};

use qwerq::Client;
use qwerq_text::quantity::counted;

use self::harm::{Harm, Loss, Origin};
use super::history::{Departure, History};
use super::plan::{self, Plan, Run};
use super::report::Report;
use super::{conversion, wanted};
use crate::broker::setup::Found;
use crate::failure::Failure;

/// What a check compares.
pub(super) struct Check<'a> {
    pub(super) client: &'a Client,
    pub(super) run: &'a Run<'a>,
    /// The file's queues, with their recorded settings.
    pub(super) queues: &'a [wanted::Queue],
    pub(super) found: &'a Found,
    pub(super) history: &'a History<'a>,
}

/// The result of a check.
#[derive(Default)]
pub(super) struct Review {
    /// The plans of the file's queues in its order, followed by those of its former queues.
    pub(super) plans: Vec<Plan>,
    /// The harms that stop the run.
    pub(super) refused: Vec<Harm>,
    /// The harms that are forced, approved, or part of a rollback.
    pub(super) accepted: Vec<Harm>,
    /// The queues with a forced or approved break.
    pub(super) forced: BTreeSet<String>,
}

impl Check<'_> {
    /// Returns `None` if another client has changed one of the queues since they were read.
    pub(super) async fn review(&self, departures: &[Departure]) -> Result<Option<Review>, Failure> {
        let Some(place) = self.queues.first().map(|first| &first.place) else {
            return Ok(Some(Review::default()));
        };
        let add_departures = |plans: &mut Vec<Plan>| {
            plan::departures::plan(self.history, departures, self.found, place, plans);
        };
        let Some(mut plans) = self.run.plan_all(self.queues, self.found, add_departures).await?
        else {
            return Ok(None);
        };

        let mut harms: Vec<Harm> = plans.iter_mut().flat_map(|plan| plan.harms.drain(..)).collect();
        harms.sort_by_key(|harm| harm.origin != Origin::Contract);
        harms.extend(self.reduced_table_harms(&plans));
        harms.extend(self.departure_harms(departures, place, &mut plans).await?);
        harms.extend(self.pause_harms(departures, &plans));
        Ok(Some(self.judge(plans, harms)))
    }

    /// Decides which harms stop the run.
    fn judge(&self, plans: Vec<Plan>, harms: Vec<Harm>) -> Review {
        let forced = plans.iter().filter(|plan| plan.forces_break).map(|plan| plan.queue.clone());
        let mut review = Review { forced: forced.collect(), ..Review::default() };
        let by_queue: BTreeMap<&str, &Plan> = plans.iter().map(|it| (&*it.queue, it)).collect();
        for harm in harms {
            let plan = by_queue[harm.queue.as_str()];
            let is_approved = plan.approved_breaks.iter().any(|it| harm.follows_from(it));
            let strips = || self.history.strips(&harm.queue);
            let stops_rollback = match harm.origin {
                Origin::Pause | Origin::Setting(Loss::Publishes) => true,
                Origin::Table => !strips(),
                _ => false,
            };
            // Neither a wildcard nor every rollback may delete the schedules of another file, and
            // they must not keep running beside those of a renamed queue either.
            let is_dropped = matches!(harm.origin, Origin::Queue | Origin::Table);
            if is_dropped && !harm.found.schedules.is_empty() && !strips() {
                review.refused.push(harm);
            } else if self.history.is_undone_by(plan) && !harm.deletes_messages() && !stops_rollback
            {
                review.accepted.push(harm);
            } else if is_approved || self.run.forced.includes(&harm.queue) {
                review.forced.insert(harm.queue.clone());
                review.accepted.push(harm);
            } else {
                review.refused.push(harm);
            }
        }
        Review { plans, ..review }
    }

    /// Reviews the file, and fails with a report if it must not be applied. The message of a run
    /// that would change the broker ends in `consequence`. Returns `None` as [`Check::review`] does.
    pub(super) async fn pass(
        &self,
        report: &mut Report,
        consequence: &str,
    ) -> Result<Option<Review>, Failure> {
        let run = self.run;
        let Some(mut review) = self.review(&self.history.departures()).await? else {
            return Ok(None);
        };
        let mistakes = super::take_mistakes(&mut review.plans);
        if !mistakes.is_empty() {
            report.breaks(&review.plans)?;
            report.harms(&review.refused)?;
            let failure = Failure::failed(if run.is_check {
                "`qwer-q apply` would refuse this".to_owned()
            } else {
                format!("the broker would refuse this; {consequence}")
            });
            let failure = report.mistakes(&mistakes.sorted(), failure);
            let instructions = (report.broker.as_ref())
                .and_then(|it| conversion::instructions(&review.plans, run, &report.config, it));
            return Err(match instructions {
                Some(text) => failure.excerpt(text),
                None => failure,
            });
        }

        if !review.refused.is_empty() {
            report.plans(&review.plans)?;
            report.harms(&review.refused)?;
            let breaks = counted(review.refused.len() as u64, "break", "breaks");
            let ending = if run.is_check { String::new() } else { format!("; {consequence}") };
            let failure = Failure::failed(format!("this is not safe to deploy: {breaks}{ending}"));
            let flags = run.forced.flags_with(review.refused.iter().map(|it| &it.queue).collect());
            return Err(failure.next_step(format!(
                "follow the `instead` suggestion, or accept the breaks with `{flags}`"
            )));
        }
        Ok(Some(review))
    }
}
