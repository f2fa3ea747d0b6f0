//! The check that precedes every change: whether the file can be applied and its code deployed,
//! without harm to the clients and messages that the broker knows. `apply --check` stops after it.
//!
//! It plans the run, and then looks for harms in `clients`, `stored`, `departures`, `pauses` and
//! `lookalikes`. Every comparison runs locally, so the verdict is the same for each token that may
//! look.

mod clients;
mod departures;
pub(super) mod harm;
mod lookalikes;
mod pauses;
mod scan;
mod stored;

use std::collections::{BTreeMap, BTreeSet};

use qwerq::Client;
use qwerq_contracts::compatibility::{REUSED_NUMBER_RULE, is_break};
use qwerq_text::quantity::counted;

use self::harm::{Harm, Harms, Origin};
use super::history::{Departure, History};
use super::plan::{self, Loss, Plan, Run};
use super::report::Report;
use super::{conversion, steps, wanted};
use crate::broker::{self, setup::Found};
use crate::commands::r#gen::inference::RequiredFields;
use crate::failure::Failure;

/// What a check compares.
pub(super) struct Check<'a> {
    pub(super) client: &'a Client,
    pub(super) run: &'a Run<'a>,
    /// The file's queues, with their recorded settings.
    pub(super) queues: &'a [wanted::Queue],
    pub(super) required: &'a RequiredFields,
    pub(super) found: &'a Found,
    pub(super) history: &'a History<'a>,
    /// Whether the plans keep the warnings that a harm repeats. Scripts read those in the JSON.
    pub(super) keeps_warnings: bool,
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
    pub(super) async fn review(&self, departures: &[Departure]) -> Result<Review, Failure> {
        let mut plans = super::plan_all(self.run, self.queues, self.found).await?;
        let mut harms = self.contract_harms(&mut plans).await?;
        for (queue, plan) in self.queues.iter().zip(&plans) {
            harms.extend(plan.losses.iter().map(|(loss, what)| Harm::of_loss(queue, *loss, what)));
        }

        harms.extend(self.lookalike_harms(&mut plans));

        if let Some(first) = self.queues.first() {
            let (place, forced) = (&first.place, self.run.forced);
            plan::departures::plan(self.history, departures, self.found, forced, place, &mut plans);
            harms.extend(self.departure_harms(departures, place, &mut plans).await?);
            harms.extend(self.foreign_rpcs(departures, place));
            harms.extend(self.pause_harms(departures, &plans));
        }
        Ok(self.judge(plans, harms))
    }

    /// Decides which harms stop the run.
    fn judge(&self, plans: Vec<Plan>, harms: Vec<Harm>) -> Review {
        let forced = plans.iter().filter(|plan| plan.forces_break).map(|plan| plan.queue.clone());
        let mut review = Review { forced: forced.collect(), ..Review::default() };
        let by_queue: BTreeMap<&str, &Plan> = plans.iter().map(|it| (&*it.queue, it)).collect();
        for harm in harms {
            let plan = by_queue[harm.queue.as_str()];
            let is_approved = plan.approved_breaks.iter().any(|it| harm.follows_from(it));
            let stops_rollback = match harm.origin {
                Origin::OtherFile | Origin::Pause | Origin::Setting(Loss::Publishes) => true,
                Origin::Queue => !harm.schedules.is_empty() && !self.history.undoes_addition(),
                _ => false,
            };
            if harm.origin == Origin::SimilarFile && !self.run.is_development {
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

    /// Finds the harms of the new contracts, and removes the plans' warnings that they replace.
    async fn contract_harms(&self, plans: &mut [Plan]) -> Result<Vec<Harm>, Failure> {
        let found = self.found;
        let mut all = Vec::new();
        for (wanted, plan) in self.queues.iter().zip(plans) {
            let (Some(contract), Some(candidate)) = (&wanted.contract, &plan.new_contract) else {
                continue;
            };

            let mut harms = Harms::new(&wanted.name, &contract.place, &candidate.contract);
            let refused = |error| broker::failure(error, Some(&wanted.name));
            if let Some(usage) = &plan.usage {
                clients::find(wanted, plan, usage, self.required, &mut harms)?;
                self.stored_harms(plan, usage, &mut harms).await.map_err(refused)?;
            } else if found.queues.get(&wanted.name).is_some_and(|it| it.info.contract.is_none()) {
                self.untyped_harms(&wanted.name, candidate, &mut harms).await.map_err(refused)?;
            }

            let harms = harms.into_list();
            for change in plan.changes.iter_mut().filter(|_| !self.keeps_warnings) {
                change.findings.retain(|finding| {
                    let is_repeated = harms.iter().any(|harm| harm.path == finding.path);
                    !is_repeated || is_break(finding) && finding.rule != REUSED_NUMBER_RULE
                });
            }
            all.extend(harms);
        }
        Ok(all)
    }

    /// Reviews the file, and fails with a report if it must not be applied. The message of a run
    /// that would change the broker ends in `consequence`.
    pub(super) async fn pass(
        &self,
        report: &mut Report,
        consequence: &str,
    ) -> Result<Review, Failure> {
        let run = self.run;
        let mut review = self.review(&self.history.departures()).await?;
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
            let forceable = review.refused.iter().filter(|it| it.origin != Origin::SimilarFile);
            let queues: BTreeSet<_> = forceable.map(|harm| &harm.queue).collect();
            let force = if queues.is_empty() {
                String::new()
            } else {
                format!(", or accept the breaks with `{}`", run.forced.flags_with(queues))
            };
            return Err(failure.next_step(format!("follow the `instead` suggestion{force}")));
        }

        // Planning has checked the permissions for the file's own queues.
        for plan in review.plans.iter().skip(self.queues.len()).filter(|_| !run.is_dry) {
            let allowed = steps::check_permissions(self.client, &plan.queue, &plan.steps).await;
            allowed.map_err(|it| broker::failure(it, Some(&plan.queue)).context(consequence))?;
        }
        Ok(review)
    }
}
