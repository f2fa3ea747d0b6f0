//! Removes the declarations that `serve --apply` must skip because the broker has changed since the
//! file was written. The caller then plans the rest again.

use qwerq_broker::problems::Skipped;
use qwerq_codegen::diagnostic::Place;

use super::plan::{Kind, Loss, Plan};
use super::wanted::{Group, Queue, Schedule};
use crate::input::setting::Setting;

/// The subject reported when a whole queue is skipped.
const WHOLE_QUEUE: &str = "all of its settings";

/// Removes the cause of each plan's first conflict, and appends it to `skipped`. Later conflicts
/// may only be its consequences. `plans` has one plan for each of `queues`.
pub(super) fn skip_conflicts(queues: &mut Vec<Queue>, plans: &[Plan], skipped: &mut Vec<Skipped>) {
    let mut plans = plans.iter();
    queues.retain_mut(|queue| {
        let Some((places, reason)) = plans.next().and_then(|plan| first_conflict(queue, plan))
        else {
            return true;
        };
        let removed = remove(queue, &places);
        let subject = if removed.is_empty() { WHOLE_QUEUE.to_owned() } else { removed.join(", ") };
        skipped.push(Skipped { queue: queue.name.clone(), subject, reason });
        !removed.is_empty()
    });
}

/// Returns the places of the declarations that cannot be applied, and the reason.
fn first_conflict(queue: &Queue, plan: &Plan) -> Option<(Vec<Place>, String)> {
    let contract = queue.contract.as_ref().map(|contract| contract.place.clone());
    if let Some((active, older)) = plan.rolls_back {
        let reason = format!("the file has version {older}, and version {active} is active");
        return Some((Vec::from_iter(contract), reason));
    }
    if let Some(mistake) = plan.mistakes.iter().min_by_key(|mistake| mistake.place != contract) {
        return Some((Vec::from_iter(mistake.place.clone()), mistake.message.clone()));
    }

    let (loss, reason) = plan.losses.first()?;
    let options =
        |names: &[&str]| names.iter().filter_map(|name| queue.place_of(name)).cloned().collect();
    let places = match loss {
        Loss::Limits => options(&["max_messages", "max_bytes", "max_age_ms", "on_full"]),
        Loss::Records => options(&["keep_finished_ms", "keep_finished_bytes"]),
        Loss::Filters => {
            let groups = plan.changes.iter().filter(|change| {
                change.kind == Kind::Group && change.values.iter().any(|value| value.key == "where")
            });
            groups.map(|change| change.place.clone()).collect()
        }
    };
    Some((places, reason.clone()))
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
