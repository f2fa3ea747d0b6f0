//! Removes the declarations that `serve --apply` must skip, because `apply` would refuse them or
//! they undo an `apply`. The caller then plans the rest again.

use qwerq_broker::problems::Skipped;
use qwerq_codegen::diagnostic::Place;

use super::check::Review;
use super::check::harm::{Harm, Loss, Origin};
use super::history::History;
use super::plan::{Action, Kind, Plan, on_wire};
use super::record::{self, Settings};
use super::wanted::{Group, Queue, Schedule};
use crate::input::setting::Setting;

/// The subject reported when a whole queue is skipped.
const WHOLE_QUEUE: &str = "all of its settings";

/// The subject reported for what has left the file.
const REMOVAL: &str = "the removal of what the file no longer has";

/// What to skip of one queue.
enum Conflict {
    Whole,
    /// The declarations at these places.
    At(Vec<Place>),
    /// Only what has left the file.
    Removal,
}

/// Removes the cause of each queue's first conflict, and appends it to `skipped`. Later conflicts
/// may only be its consequences. The caller removes nothing from a queue in `skipped`.
pub(super) fn skip_conflicts(
    queues: &mut Vec<Queue>,
    review: &Review,
    history: &History<'_>,
    skipped: &mut Vec<Skipped>,
) {
    let harms = || review.refused.iter().chain(&review.accepted);
    let harm_of = |queue: &str| harms().find(|harm| harm.queue == queue);
    let (own, former) = review.plans.split_at(queues.len());
    let mut kept_schedules = Vec::new();
    for plan in former {
        if let Some(harm) = harm_of(&plan.queue) {
            let schedules =
                harms().filter(|it| it.queue == plan.queue).flat_map(|it| &it.found.schedules);
            kept_schedules.extend(schedules.map(|name| (&plan.queue, name)));
            let subject = REMOVAL.to_owned();
            skipped.push(Skipped { queue: plan.queue.clone(), subject, reason: harm.summary() });
        }
    }

    let mut plans = own.iter();
    queues.retain_mut(|queue| {
        let plan = plans.next().expect("each queue has a plan");
        let conflict = second_schedule(plan, &kept_schedules)
            .or_else(|| first_conflict(queue, plan, harm_of(&queue.name), history));
        let Some((conflict, reason)) = conflict else { return true };
        let is_first = skipped.iter().all(|earlier| earlier.queue != queue.name);
        let removed = match conflict {
            Conflict::At(places) => remove(queue, &places),
            Conflict::Removal if is_first => vec![REMOVAL.to_owned()],
            Conflict::Removal | Conflict::Whole => Vec::new(),
        };
        let subject = if removed.is_empty() { WHOLE_QUEUE.to_owned() } else { removed.join(", ") };
        skipped.push(Skipped { queue: queue.name.clone(), subject, reason });
        !removed.is_empty()
    });
}

/// Finds a new schedule that may run beside the one that a renamed queue keeps. `kept` has the queue
/// and the name of each such schedule.
fn second_schedule(plan: &Plan, kept: &[(&String, &String)]) -> Option<(Conflict, String)> {
    let (change, (former, name)) = plan.schedules(Action::Create).next().zip(kept.first())?;
    let reason = format!("schedule {name} still exists on {former}");
    Some((Conflict::At(vec![change.place.clone()]), reason))
}

/// Returns what cannot be applied, and the reason.
fn first_conflict(
    queue: &Queue,
    plan: &Plan,
    harm: Option<&Harm>,
    history: &History<'_>,
) -> Option<(Conflict, String)> {
    let contract = queue.contract.as_ref().map(|contract| contract.place.clone());
    if let Some((active, older)) = plan.rolls_back {
        let reason = format!("the file has version {older}, and version {active} is active");
        return Some((Conflict::At(Vec::from_iter(contract)), reason));
    }
    if history.is_rollback && history.has_changed(&queue.name) && !plan.changes.is_empty() {
        return Some((Conflict::Whole, "the file would undo the last `apply`".to_owned()));
    }
    if let Some(place) = first_place(&history.withdrawn(&queue.name), queue, plan) {
        let reason = "`apply` has since removed or changed it".to_owned();
        return Some((Conflict::At(vec![place]), reason));
    }
    if let Some(mistake) = plan.mistakes.iter().min_by_key(|mistake| mistake.place != contract) {
        let places = Vec::from_iter(mistake.place.clone());
        return Some((Conflict::At(places), mistake.message.clone()));
    }

    let harm = harm?;
    let places: Vec<Place> = match harm.origin {
        Origin::Contract => Vec::from_iter(contract),
        Origin::Setting(Loss::Filters) => {
            let groups = plan.changes.iter().filter(|change| {
                change.kind == Kind::Group && change.values.iter().any(|value| value.key == "where")
            });
            groups.map(|change| change.place.clone()).collect()
        }
        Origin::Setting(loss) => {
            loss.options().iter().filter_map(|name| queue.place_of(name)).cloned().collect()
        }
        Origin::Queue | Origin::Table => Vec::new(),
        Origin::Pause => plan.schedules(Action::Create).map(|it| it.place.clone()).collect(),
        // A new group may be the old one under another name.
        Origin::Group => {
            let new = (plan.changes.iter())
                .filter(|change| change.kind == Kind::Group && change.action == Action::Create);
            new.map(|change| change.place.clone()).collect()
        }
    };
    let conflict = if places.is_empty() { Conflict::Removal } else { Conflict::At(places) };
    Some((conflict, harm.summary()))
}

/// Returns the place of a declaration with which the plan would bring back one of `settings`.
fn first_place(settings: &Settings, queue: &Queue, plan: &Plan) -> Option<Place> {
    let changes =
        |kind: Kind, name: &str| plan.changes.iter().any(|it| it.kind == kind && it.name == name);
    let declared = record::Table::of(queue, &on_wire(&plan.options())).settings;
    let place_of = |setting: &record::Setting| match setting {
        record::Setting::Option { name, .. } => {
            queue.place_of(name).filter(|_| changes(Kind::Queue, ""))
        }
        record::Setting::SqsAttribute(_) | record::Setting::SqsTag(_) => {
            queue.sqs.as_ref().map(|sqs| &sqs.place).filter(|_| changes(Kind::Queue, ""))
        }
        record::Setting::Schedule(name) | record::Setting::ScheduleKey { schedule: name, .. } => {
            let schedule = queue.schedules.iter().find(|it| it.name == *name)?;
            changes(Kind::Schedule, name).then_some(&schedule.place)
        }
        record::Setting::Group(name)
        | record::Setting::Filter { group: name, .. }
        | record::Setting::GroupOption { group: name, .. } => {
            let group = queue.groups.iter().find(|it| it.name == *name)?;
            changes(Kind::Group, name).then_some(&group.place)
        }
    };
    declared.intersection(settings).find_map(place_of).cloned()
}

/// Removes the declarations at `places`, and returns their names. A group or schedule is removed as
/// a whole, so that it is never created with only some of its keys.
fn remove(queue: &mut Queue, places: &[Place]) -> Vec<String> {
    let is_hit = |place: &Place| places.contains(place);
    let mut removed = Vec::new();
    if queue.contract.take_if(|contract| is_hit(&contract.place)).is_some() {
        removed.push("the contract".to_owned());
    }

    if queue.sqs.take_if(|sqs| is_hit(&sqs.place)).is_some() {
        removed.push("the SQS attributes and tags".to_owned());
    }
    let options = queue.options.extract_if(.., |(_, given)| is_hit(&given.place));
    removed.extend(options.map(|(option, _)| option.key()));
    removed.extend(
        queue
            .groups
            .extract_if(.., |group| group_is_at(group, places))
            .map(|it| format!("group {}", it.name)),
    );
    let schedules = queue.schedules.extract_if(.., |schedule| schedule_is_at(schedule, places));
    removed.extend(schedules.map(|it| format!("schedule {}", it.name)));
    removed
}

/// Returns whether a group or one of its keys is declared at one of `places`.
fn group_is_at(group: &Group, places: &[Place]) -> bool {
    places.contains(&group.place)
        || group.filter.iter().any(|filter| places.contains(&filter.place))
        || group.options.iter().any(|(_, given)| places.contains(&given.place))
}

/// Returns whether a schedule or one of its keys is declared at one of `places`.
fn schedule_is_at(schedule: &Schedule, places: &[Place]) -> bool {
    places.contains(&schedule.place) || schedule.keys.iter().any(|key| places.contains(&key.place))
}
