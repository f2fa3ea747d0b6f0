//! Finds the job types whose rpcs were removed or renamed. Their queues leave the router, and keep
//! all messages, groups and schedules.

use qwerq_codegen::diagnostic::Place;
use qwerq_proto::name::DLQ_SUFFIX;
use qwerq_proto::router::{self, FORMER_LABEL, LABEL};
use qwerq_text::quantity::counted;

use super::owners::{is_another_owner, keyless_warning};
use super::{Action, Kind, Plan, Run};
use crate::broker::setup::{Found, Setup};
use crate::commands::apply::wanted;

/// The work that remains in the queue of a removed rpc.
#[derive(Debug)]
pub(in crate::commands::apply) struct Leftover {
    /// The location of the router's table in the file.
    pub(in crate::commands::apply) place: Place,
    /// Unfinished jobs, including delayed and running ones.
    pub(in crate::commands::apply) waiting: u64,
    pub(in crate::commands::apply) dead: u64,
    /// The names of the schedules that still publish to the queue.
    pub(in crate::commands::apply) schedules: Vec<String>,
}

impl Leftover {
    /// Describes the remaining work and what to do about it.
    pub(in crate::commands::apply) fn describe(&self, queue: &str) -> String {
        let counts = [
            (self.waiting, "waiting job", "waiting jobs"),
            (self.dead, "dead letter", "dead letters"),
            (self.schedules.len() as u64, "active schedule", "active schedules"),
        ];
        let counts = counts.into_iter().filter(|(count, ..)| *count > 0);
        let parts: Vec<_> = counts.map(|(count, one, many)| counted(count, one, many)).collect();

        // After a rename, the old schedule would run the job a second time at every tick.
        let delete = |name| format!("`qwer-q schedule delete {name} -q {queue}`");
        let deletions: Vec<_> = self.schedules.iter().map(delete).collect();
        let stop = match deletions.len() {
            0 => String::new(),
            1 => format!("stop the schedule with {}, ", deletions[0]),
            _ => format!("stop the schedules with {}, ", deletions.join(" and ")),
        };
        format!(
            "{queue} has no rpc any more, but still has {}; {stop}keep an old worker running until \
             it is empty, then stop the old workers and run `qwer-q queue delete {queue}`",
            parts.join(" and ")
        )
    }
}

/// Returns the declared job types that have the same router prefix as `queue`.
pub(in crate::commands::apply) fn siblings<'a>(
    queues: &'a [wanted::Queue],
    queue: &'a str,
) -> impl Iterator<Item = &'a wanted::Queue> {
    let prefix = |queue: &'a str| router::split(queue).map(|(prefix, _)| prefix);
    queues.iter().filter(move |job| job.router.is_some() && prefix(&job.name) == prefix(queue))
}

/// Extends `plans` by the removed job types. They leave their routers only if `detaches` is set.
/// Returns the queues that were still in their router.
pub(in crate::commands::apply) fn plan<'a>(
    run: &Run<'_>,
    queues: &[wanted::Queue],
    found: &'a Found,
    plans: &mut Vec<Plan>,
    detaches: bool,
) -> Vec<&'a str> {
    let mut attached = Vec::new();
    let our_owner = queues.first().and_then(|queue| queue.owner.as_deref());
    for (name, setup) in &found.queues {
        let Some(place) = former_router(queues, found, setup) else { continue };
        let owner = &setup.info.owner;
        let is_foreign = is_another_owner(owner, our_owner) && !run.take_over.includes(name, true);
        if is_foreign && our_owner.is_some() {
            continue;
        }

        let index = plans.iter().position(|plan| plan.queue == *name).unwrap_or_else(|| {
            plans.push(Plan { queue: name.clone(), ..Plan::default() });
            plans.len() - 1
        });
        let plan = &mut plans[index];

        if let Some(service) = setup.labels.get(LABEL) {
            attached.push(name.as_str());
            if detaches {
                plan.leave_router(place, service);
                let warning = is_foreign.then(|| keyless_warning(&format!("queue {name}"), owner));
                plan.warnings.extend(warning.map(|warning| (place.clone(), warning)));
            }
        }

        // With a contract of its own in the file, the queue is still in use.
        if !queues.iter().any(|queue| queue.name == *name && queue.contract.is_some()) {
            plan.leftover = leftover(place, setup, found, plan);
        }
    }
    attached
}

/// Returns the location of the declared router that no longer has this queue's rpc.
pub(super) fn former_router<'a>(
    queues: &'a [wanted::Queue],
    found: &Found,
    setup: &'a Setup,
) -> Option<&'a Place> {
    let name = &setup.info.name;
    let label = setup.labels.get(LABEL);
    let was_job = label.is_some() || setup.labels.contains_key(FORMER_LABEL);
    if !was_job || siblings(queues, name).any(|job| job.name == *name) {
        return None;
    }
    // Another repository's service may have the same prefix. A service that has moved to another
    // package is recognized by the labels of its remaining jobs.
    let is_same_service = |job: &&wanted::Queue| {
        let stored = found.queues.get(&job.name).and_then(|job| job.labels.get(LABEL));
        label.is_none() || label == job.router.as_ref() || label == stored
    };
    siblings(queues, name).find(is_same_service).map(|job| &job.place)
}

fn leftover(place: &Place, setup: &Setup, found: &Found, plan: &Plan) -> Option<Leftover> {
    let is_pruned = |name: &str| {
        let mut deleted = plan.changes.iter().filter(|change| change.action == Action::Delete);
        deleted.any(|change| change.kind == Kind::Schedule && change.name == name)
    };
    let active = setup.schedules.iter().filter(|(name, it)| !it.is_paused && !is_pruned(name));
    let schedules: Vec<_> = active.map(|(name, _)| name.clone()).collect();
    let dead_letters = found.queues.get(&format!("{}{DLQ_SUFFIX}", setup.info.name));
    let dead = dead_letters.map_or(0, |queue| queue.info.depth);
    let waiting = setup.info.depth;
    (waiting + dead > 0 || !schedules.is_empty()).then(|| Leftover {
        place: place.clone(),
        waiting,
        dead,
        schedules,
    })
}
