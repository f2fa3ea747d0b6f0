//! Runs the validation of `apply` without a broker, for `contract breaking`.
//!
//! An earlier revision of the repository stands in for the broker: applying it to an empty one gives
//! the state against which the current files are planned. This module has no rules of its own.

use std::cell::RefCell;
use std::collections::BTreeSet;
use std::path::Path;

use qwerq_codegen::config::{Approvals, ContractBreaks};
use qwerq_codegen::diagnostic::{Diagnostic, Diagnostics};
use qwerq_codegen::lock::Lock;
use qwerq_core::QueueOptions;
use qwerq_core::options::Level;
use qwerq_proto::wire;

use super::define;
use super::force::Force;
use super::mistakes::Mistakes;
use super::plan::{DEFAULT_GROUPS, Plan, Run, on_wire};
use super::record::Table;
use super::registry::{Registry, Stored};
use super::wanted::{self, Given, Queue};
use crate::broker::setup::{Found, Group, Schedule, Setup};
use crate::commands::r#gen::inference::RequiredFields;
use crate::commands::r#gen::repository::{self, Repository};
use crate::failure::Failure;

/// The queues that one revision declares.
#[derive(Debug, Default)]
pub(crate) struct Declared {
    queues: Vec<Queue>,
    mistakes: Mistakes,
}

impl Declared {
    pub(crate) fn of(repository: &Repository) -> Declared {
        let mut mistakes = Mistakes::default();
        Declared { queues: wanted::queues(repository, &mut mistakes), mistakes }
    }

    /// Returns whether `queue` is a job type of a router.
    pub(crate) fn is_job(&self, queue: &str) -> bool {
        self.queues.iter().any(|it| it.name == queue && it.router.is_some())
    }

    /// Returns the approvals of `queue` and the breaks among its findings, if the file declares its
    /// contract.
    pub(crate) fn approvals(
        &self,
        queue: &str,
        findings: &[wire::SchemaFinding],
        level: Level,
    ) -> Option<(&Approvals, ContractBreaks)> {
        let queue = self.queues.iter().find(|it| it.name == queue)?;
        Some((&queue.approvals, queue.breaks(findings, level)?))
    }

    /// Returns the errors that `apply` would report on a broker that matches `base`, and a warning
    /// for each setting that cannot be checked. The lock in `folder` supplies foreign contracts.
    pub(crate) async fn check(
        mut self,
        mut base: Declared,
        folder: &Path,
        forced: &[String],
        prunes: bool,
    ) -> Result<Diagnostics, Failure> {
        if !self.mistakes.is_empty() {
            return Ok(self.mistakes.sorted());
        }
        let lock = Lock::of_earlier_run(folder);
        let mut warnings = undeclared_targets(&base.queues, &self.queues);
        for queue in &mut base.queues {
            add_locked_contract(queue, &lock);
            remove_unchecked(queue);
        }

        for queue in &mut self.queues {
            add_locked_contract(queue, &lock);
            if !base.queues.iter().any(|old| old.name == queue.name && old.contract.is_some()) {
                warnings.extend(remove_unchecked(queue));
            }
        }

        let mut found = mistakes(&base.queues, &mut self.queues, forced, prunes).await?;
        found.0.extend(warnings);
        Ok(found)
    }
}

/// Returns the mistakes that are evident from the file alone.
pub(super) async fn mistakes_of_file(mut queues: Vec<Queue>) -> Result<Diagnostics, Failure> {
    for queue in &mut queues {
        remove_unchecked(queue);
    }
    mistakes(&[], &mut queues, &[], false).await
}

async fn mistakes(
    base: &[Queue],
    queues: &mut [Queue],
    forced: &[String],
    prunes: bool,
) -> Result<Diagnostics, Failure> {
    let broker = RefCell::default();
    let required = RequiredFields::new();
    let run = Run { is_dry: true, ..Run::new(Registry::Offline(base, &broker), &required) };
    let mut found =
        Found { defaults: on_wire(&QueueOptions::for_new_queues()), ..Found::default() };
    found.defaults.groups = Some(DEFAULT_GROUPS.to_owned());

    let mut plans = Vec::new();
    for queue in base {
        plans.push(run.plan(queue, &found, &[]).await?);
    }
    // A queue with a mistake was never applied in this form.
    plans.retain(|plan| plan.mistakes.is_empty());
    for (index, verdict) in define::send(&run, &plans, &found, false).await?.unwrap_or_default() {
        let Some(queue) =
            base.iter().find(|it| it.name == plans[index].queue && verdict.mistakes.is_empty())
        else {
            continue;
        };
        let setup = state_after(queue, &plans[index]);
        if let Some(later) = queues.iter_mut().find(|later| later.name == queue.name) {
            later.recorded = Table::of(queue, &setup.options).settings;
        }
        found.schedules += setup.schedules.len();
        found.queues.insert(queue.name.clone(), setup);
    }

    // A queue that has left the file may be deleted or unlinked by now.
    broker.borrow_mut().retain(|name| queues.iter().any(|queue| queue.name == name));
    let run = Run { forced: Force(forced), prunes, ..run };
    let mut plans =
        run.plan_all(queues, &found, |_| {}).await?.expect("nobody else changes these queues");
    Ok(super::take_mistakes(&mut plans).sorted())
}

/// Returns the state that the plan of a new queue leads to.
fn state_after(queue: &Queue, plan: &Plan) -> Setup {
    let options = on_wire(&plan.options());
    let info = wire::QueueInfo {
        name: plan.queue.clone(),
        options: Some(options.clone()),
        contract: Stored::first_of(queue).map(|stored| stored.version),
        ..wire::QueueInfo::default()
    };
    let wire::QueueEdit { labels, groups, schedules, .. } = plan.edit.clone();
    let labels = labels.into_iter().map(|label| (label.name, label.value)).collect();
    let mut setup = Setup { info, options, labels, ..Setup::default() };
    for set in schedules.into_iter().filter_map(|schedule| schedule.set) {
        setup
            .schedules
            .insert(set.name.clone(), Schedule { set, is_paused: false, is_from_code: false });
    }
    for wire::GroupEdit { group, update, .. } in groups {
        let wire::OptionChanges { set, filter, .. } = update.unwrap_or_default();
        let (options, filter) = (set.unwrap_or_default(), filter.unwrap_or_default());
        setup.groups.insert(group, Group { options, filter, ..Group::default() });
    }
    setup
}

/// Gives a queue without a declared contract the one that `gen` fetched from the broker.
fn add_locked_contract(queue: &mut Queue, lock: &Lock) {
    let locked = lock.contracts().iter().find(|it| it.queue == queue.name && it.version > 0);
    if let (None, Some(locked)) = (&queue.contract, locked) {
        let value = (repository::registration(locked), locked.fingerprint);
        queue.contract = Some(Given { value, place: queue.place.clone() });
    }
}

/// If the queue's contract is unknown, removes the settings that depend on it and returns their
/// warnings. Another repository may have registered one.
fn remove_unchecked(queue: &mut Queue) -> Vec<Diagnostic> {
    if queue.contract.is_some() {
        return Vec::new();
    }
    queue.options.retain(|(option, _)| option.name != "schema_mode");
    let fields =
        queue.options.extract_if(.., |(option, _)| matches!(option.name, "lane_by" | "find_by"));
    let filters = queue
        .groups
        .iter_mut()
        .filter_map(|group| group.filter.take_if(|filter| !filter.value.is_empty()));
    let what = format!("not checked, because the contract of `{}` is unknown", queue.name);
    let warning = Diagnostic::warning(what)
        .help("declare it with `message`, or fetch it into qwerq.lock with `qwer-q gen`");
    let places = fields.map(|(_, given)| given.place).chain(filters.map(|filter| filter.place));
    places.map(|place| Diagnostic { place: Some(place), ..warning.clone() }).collect()
}

/// Returns a warning for each dead letter queue that `queues` neither declare nor inherit from the
/// earlier revision `base`. Only a broker can tell whether such a queue exists.
fn undeclared_targets(base: &[Queue], queues: &[Queue]) -> Vec<Diagnostic> {
    let declared = base.iter().chain(queues).map(|queue| queue.name.as_str());
    let known: BTreeSet<&str> = declared.chain(base.iter().filter_map(target_of)).collect();

    let warning = |queue: &Queue| {
        let target = target_of(queue).filter(|target| !known.contains(target))?;
        let place = queue.place_of("dead_letter_queue").unwrap_or(&queue.place);
        let warning = Diagnostic::warning(format!(
            "`{target}` is not declared here, so `apply` will fail unless the broker has that queue"
        ))
        .help("check the name, or declare the queue with `[[queue]]`");
        Some(Diagnostic { place: Some(place.clone()), ..warning })
    };
    queues.iter().filter_map(warning).collect()
}

/// Returns the dead letter queue that the file sets for a queue.
fn target_of(queue: &Queue) -> Option<&str> {
    let values = queue.options.iter().filter_map(|(_, given)| given.value.as_ref());
    values.map(|value| value.dead_letter_queue()).find(|target| !target.is_empty())
}
