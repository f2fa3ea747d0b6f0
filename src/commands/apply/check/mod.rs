//! `apply --check`: whether the file can be applied and its code deployed, without harm to the
//! clients and messages that the broker knows.
//!
//! It plans like a dry run, and then looks for harms in `clients`, `stored` and `rpcs`. Every
//! comparison runs locally, so the verdict is the same for each token that may look.

mod clients;
pub(super) mod harm;
mod rpcs;
mod scan;
mod stored;

use qwerq::Client;
use qwerq_contracts::compatibility::{REUSED_NUMBER_RULE, is_break};
use qwerq_text::quantity::counted;

use self::harm::Harms;
use super::plan::{FORGOTTEN_CLIENTS, Plan, Run, callers, removed_jobs};
use super::report::Report;
use super::wanted;
use crate::broker::{self, setup::Found};
use crate::commands::apply::force::ForceArgs;
use crate::commands::r#gen::inference::RequiredFields;
use crate::failure::Failure;

/// What a check compares.
pub(super) struct Check<'a> {
    pub(super) client: &'a Client,
    pub(super) run: &'a Run<'a>,
    pub(super) queues: &'a [wanted::Queue],
    pub(super) required: &'a RequiredFields,
}

impl Check<'_> {
    pub(super) async fn run(&self, force: &ForceArgs, report: &mut Report) -> Result<(), Failure> {
        let found = super::read_broker(self.client, self.queues).await?;
        let typed = self.queues.iter().filter(|queue| queue.contract.is_some());
        let rpcs = callers::undeclared_rpcs(self.queues, &found);
        force.check(typed.map(|it| &it.name).chain(rpcs.iter().map(|(it, _)| &it.name)))?;

        let mut plans = super::plan_all(self.run, self.queues, &found).await?;
        let mistakes = super::take_mistakes(&mut plans);
        removed_jobs::plan(self.run, self.queues, &found, &mut plans, true);
        let mut harms = self.contract_harms(&found, &mut plans).await?;
        harms.extend(self.rpc_harms(&found, &plans).await?);

        if mistakes.is_empty() {
            // The plan names the callers of the rpcs that may be another team's.
            report.callers = callers::find(self.client, self.queues, &found).await;
            report.callers.retain(|queue, _| harms.iter().all(|harm| harm.queue != *queue));
            report.plans(&plans, &found)?;
        } else {
            report.breaks(&plans)?;
        }
        report.harms(&harms)?;
        if let Some(queue) = self.queue_with_forgotten_clients(&found).await {
            report.warning(&queue.place, "qwer-q apply", FORGOTTEN_CLIENTS)?;
        }

        if !mistakes.is_empty() {
            let failure = Failure::failed("`qwer-q apply` would refuse this");
            return Err(report.mistakes(&mistakes.sorted(), failure));
        }
        if let Some(first) = harms.first() {
            let breaks = counted(harms.len() as u64, "break", "breaks");
            let failure = Failure::failed(format!("this is not safe to deploy: {breaks}"));
            return Err(failure.next_step(format!(
                "follow the `instead` suggestion, or accept the breaks with `--force {}`",
                first.queue
            )));
        }

        let changes = plans.iter().map(|plan| plan.changes.len() as u64).sum();
        let except = if force.queues.is_empty() { "" } else { ", apart from the forced queues" };
        report.summary(&format!(
            "{}; nothing that the broker knows would break{except}",
            counted(changes, "change", "changes")
        ))
    }

    /// Finds the harms of the new contracts, and removes the plans' warnings that they replace.
    async fn contract_harms(
        &self,
        found: &Found,
        plans: &mut [Plan],
    ) -> Result<Vec<harm::Harm>, Failure> {
        let mut all = Vec::new();
        for (wanted, plan) in self.queues.iter().zip(plans) {
            let (Some(contract), Some(candidate)) = (&wanted.contract, &plan.new_contract) else {
                continue;
            };
            if self.run.forced.contains(&wanted.name) {
                continue;
            }

            let mut harms = Harms::new(&wanted.name, &contract.place, &candidate.contract);
            let refused = |error| broker::failure(error, Some(&wanted.name));
            if let Some(usage) = &plan.usage {
                clients::find(wanted, plan, usage, self.required, &mut harms)?;
                self.stored_harms(plan, usage, &mut harms).await.map_err(refused)?;
            } else if found.queues.get(&wanted.name).is_some_and(|it| it.info.contract.is_none()) {
                self.untyped_harms(&wanted.name, candidate, &mut harms).await.map_err(refused)?;
            }

            let harms = harms.into_list();
            for change in &mut plan.changes {
                change.findings.retain(|finding| {
                    let is_repeated = harms.iter().any(|harm| harm.path == finding.path);
                    !is_repeated || is_break(finding) && finding.rule != REUSED_NUMBER_RULE
                });
            }
            all.extend(harms);
        }
        Ok(all)
    }

    /// Returns a declared queue if the broker had to forget clients. That holds for all its queues.
    async fn queue_with_forgotten_clients(&self, found: &Found) -> Option<&wanted::Queue> {
        let queue = self.queues.iter().find(|queue| found.queues.contains_key(&queue.name))?;
        let known = self.client.known_clients(&queue.name).await.ok()?;
        known.forgot_clients.then_some(queue)
    }
}
