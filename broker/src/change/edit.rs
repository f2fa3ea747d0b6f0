//! Applies an edit to a definition. This parses the values of the request, and checks that what it
//! names exists. Whether the result is valid is left to `qwerq_definition::validate`.

use std::collections::BTreeSet;
use std::sync::Arc;

use qwerq_core::options::Labels;
use qwerq_core::wire_options::merged;
use qwerq_core::{Millis, QueueOptions, schedule};
use qwerq_definition::{Change, Definition, Mistake, Schedule, ScheduleBody};
use qwerq_proto::controls::named;
use qwerq_proto::queue_option::Scope;
use qwerq_proto::wire::{self, DefinitionPart};
use qwerq_proto::{ErrorCode, excerpt, name};

use super::backoff::with_both_ends;
use super::own_options;
use crate::limits::{LABEL_BYTES_MAX, LABELS_MAX};
use crate::schedule::definition::definition_of;
use crate::schedule::message::{item_of, size_of_run};

/// Applies `edit` to the definition after `change`, except for its contract. Returns the mistakes
/// of the parts that it could not apply.
///
/// # Errors
/// Fails if a group, a schedule or an owner is not as the edit expects.
pub(crate) fn apply(
    change: &mut Change,
    edit: &wire::QueueEdit,
    wall: Millis,
) -> Result<Vec<Mistake>, wire::Error> {
    let after = &mut change.after;
    let mut mistakes = Vec::new();
    let mut note = |part, name: &str, outcome: Result<(), wire::Error>| {
        mistakes.extend(outcome.err().map(|error| Mistake::new(part, name, error)));
    };
    note(DefinitionPart::Queue, "", edit_options(after, edit, change.is_new));
    if change.is_new {
        after.options.is_placeholder = edit.is_placeholder;
    }
    if after.contract.is_some() || edit.options.is_some() && !change.is_new {
        after.options.is_placeholder = false;
    }
    if let Some(owner) = &edit.owner {
        check_owner(&after.name, "", &after.owner, owner)?;
        note(DefinitionPart::Owner, "", set_owner(&mut after.owner, owner));
    }

    let mut names = BTreeSet::new();
    for group in &edit.groups {
        let name = &group.group;
        if !names.insert(name) {
            let text =
                format!("the request names the group `{}` twice; name it once", excerpt(name));
            return Err(ErrorCode::InvalidArgument.with(text));
        }
        match check_name("group", name) {
            Ok(()) => check_group(after, group)?,
            Err(invalid) => {
                note(DefinitionPart::Group, &excerpt(name), Err(invalid));
                continue;
            }
        }
        note(DefinitionPart::Group, name, edit_group(after, group));
    }

    for name in &edit.removed_schedules {
        after.schedules.remove(name).ok_or_else(|| schedule_not_found(&after.name, name))?;
    }
    for schedule in &edit.schedules {
        let Some(set) = &schedule.set else { continue };
        match (after.schedules.contains_key(&set.name), schedule.creates) {
            (false, false) => return Err(schedule_not_found(&after.name, &set.name)),
            (true, true) if !set.from_code => {
                let text = format!("queue `{}` has a schedule `{}` already", after.name, set.name);
                return Err(ErrorCode::ScheduleExists.with(text).detail("queue", &after.name));
            }
            _ => {}
        }
        note(
            DefinitionPart::Schedule,
            &excerpt(&set.name),
            edit_schedule(after, schedule, set, wall),
        );
    }
    Ok(mistakes)
}

fn edit_options(
    queue: &mut Definition,
    edit: &wire::QueueEdit,
    is_new: bool,
) -> Result<(), wire::Error> {
    if let Some(given) = &edit.options {
        let is_for_sources = given.on_failure.is_some()
            || given.message_ttl_ms.is_some()
            || given.delay_ms.is_some();
        if is_for_sources && name::is_dlq(&queue.name) {
            return Err(ErrorCode::InvalidArgument.with(
                "a dead letter queue retries forever and keeps its letters: on_failure, \
                 message_ttl and delay do not apply to it",
            ));
        }
        queue.options = options(&queue.options, given, is_new)?;
    }
    for name in &edit.removed_labels {
        queue.options.labels.remove(name);
    }
    queue
        .options
        .labels
        .extend(edit.labels.iter().map(|label| (label.name.clone(), label.value.clone())));
    check_labels(&queue.options.labels)
}

/// Returns `base` with the options of a request, which may set only one end of the backoff.
pub(crate) fn options(
    base: &QueueOptions,
    given: &wire::QueueOptions,
    is_new: bool,
) -> Result<QueueOptions, wire::Error> {
    let stored_ms = (base.retry_backoff_first_ms, base.retry_backoff_max_ms);
    merged(base, &with_both_ends(given, stored_ms), is_new)
}

/// Checks the number and the total size of a queue's labels.
pub(crate) fn check_labels(labels: &Labels) -> Result<(), wire::Error> {
    let count = labels.len();
    let bytes = labels.iter().map(|(name, value)| name.len() + value.len()).sum::<usize>();
    if count <= LABELS_MAX && bytes <= LABEL_BYTES_MAX {
        return Ok(());
    }
    let text = format!(
        "the queue would have {count} labels of {bytes} bytes, and may have {LABELS_MAX} of \
         {LABEL_BYTES_MAX} bytes; remove some"
    );
    Err(ErrorCode::InvalidArgument.with(text).detail("field", "labels"))
}

/// Refuses control characters in the labels of a client. A front end includes labels in its
/// replies, so they must be text that XML can carry.
pub(crate) fn check_label_text(labels: &[wire::Header]) -> Result<(), wire::Error> {
    let is_odd = |character| matches!(character, '\0'..='\x08' | '\x0b' | '\x0c' | '\x0e'..='\x1f' | '\u{fffe}' | '\u{ffff}');
    let Some(label) =
        labels.iter().find(|it| it.name.contains(is_odd) || it.value.contains(is_odd))
    else {
        return Ok(());
    };
    let text = format!("the label `{}` has a control character; remove it", excerpt(&label.name));
    Err(ErrorCode::InvalidArgument.with(text).detail("field", "labels"))
}

/// Refuses a request that expects another owner than `current`.
fn check_owner(
    queue: &str,
    group: &str,
    current: &str,
    change: &wire::OwnerChange,
) -> Result<(), wire::Error> {
    if current == change.from || current == change.to {
        return Ok(());
    }
    let code = if group.is_empty() { ErrorCode::QueueExists } else { ErrorCode::GroupExists };
    let subject = named(queue, group, None);
    let text = match current {
        "" => format!("{subject} no longer has an owner"),
        owner => format!("{subject} is owned by `{owner}`"),
    };
    Err(code.with(text).detail("queue", queue))
}

fn set_owner(owner: &mut String, change: &wire::OwnerChange) -> Result<(), wire::Error> {
    if !change.to.is_empty() {
        check_name("team", &change.to)?;
    }
    owner.clone_from(&change.to);
    Ok(())
}

fn check_group(queue: &Definition, edit: &wire::GroupEdit) -> Result<(), wire::Error> {
    let (of, name) = (&queue.name, &edit.group);
    match (queue.groups.get(name), &edit.create_at, &edit.owner) {
        (Some(_), Some(_), _) => Err(ErrorCode::GroupExists.with(format!(
            "queue `{of}` has a group `{name}` already; `qwer-q group update` changes its options"
        ))),
        (None, None, _) => Err(group_not_found(of, name)),
        (Some(group), None, Some(owner)) => check_owner(of, name, &group.owner, owner),
        _ => Ok(()),
    }
}

/// Returns the error for a change of a group that does not exist.
pub(crate) fn group_not_found(queue: &str, group: &str) -> wire::Error {
    let text = format!(
        "queue `{queue}` has no group `{group}`; if it has had no consumer yet, run `qwer-q group \
         create {group} -q {queue}` first"
    );
    ErrorCode::GroupNotFound.with(text).detail("queue", queue)
}

fn edit_group(queue: &mut Definition, edit: &wire::GroupEdit) -> Result<(), wire::Error> {
    let group = queue.groups.entry(edit.group.clone()).or_default();
    group.pauses = edit.pauses;
    if let Some(changes) = &edit.update {
        let backoff_ms = (queue.options.retry_backoff_first_ms, queue.options.retry_backoff_max_ms);
        group.options = own_options::changed(Scope::Group, group.options, changes, backoff_ms)?;
        if let Some(filter) = &changes.filter {
            group.filter.clone_from(filter);
        }
    }
    edit.owner.as_ref().map_or(Ok(()), |owner| set_owner(&mut group.owner, owner))
}

fn edit_schedule(
    queue: &mut Definition,
    edit: &wire::ScheduleEdit,
    set: &wire::ScheduleSet,
    wall: Millis,
) -> Result<(), wire::Error> {
    check_name("schedule", &set.name)?;
    if name::is_dlq(&queue.name) {
        let text = format!(
            "`{}` holds dead letters, so it has no schedules; name the queue itself",
            queue.name
        );
        return Err(ErrorCode::ReservedQueue.with(text).detail("queue", &queue.name));
    }
    let stored = queue.schedules.get(&set.name).map(|stored| &*stored.definition);
    let set = wire::ScheduleSet { queue: queue.name.clone(), ..set.clone() };
    let mut definition = definition_of(&set, stored.filter(|_| !edit.creates), wall)?;
    definition.message.ttl_ms.take_if(|_| edit.removes_ttl);

    let is_stored =
        stored.is_some_and(|stored| stored.message.payload == definition.message.payload);
    let body = if is_stored { ScheduleBody::Stored } else { ScheduleBody::Given };
    let run_bytes = size_of_run(&item_of(&definition.message));
    queue
        .schedules
        .insert(set.name, Schedule { body, run_bytes, ..stored_schedule(Arc::new(definition)) });
    Ok(())
}

/// Returns a schedule that no request has changed.
pub(crate) fn stored_schedule(definition: Arc<schedule::Definition>) -> Schedule {
    Schedule { definition, begins: None, run_bytes: 0, body: ScheduleBody::Stored }
}

/// Returns the error for a schedule that does not exist.
pub(crate) fn schedule_not_found(queue: &str, name: &str) -> wire::Error {
    let text = format!(
        "queue `{queue}` has no schedule `{}`; see `qwer-q schedule list -q {queue}`",
        excerpt(name)
    );
    ErrorCode::ScheduleNotFound.with(text).detail("queue", queue)
}

/// Validates the name of a queue or group. `what` is the noun for the error.
pub(crate) fn check_name(what: &str, given: &str) -> Result<(), wire::Error> {
    if name::is_valid(given) {
        return Ok(());
    }
    let given = &*excerpt(given);
    Err(ErrorCode::InvalidName.with(format!(
        "{given:?} is not a {what} name: a name has 1 to 251 of A-Z a-z 0-9 . _ -, \
            and does not begin with `.`, `_` or `-`"
    )))
}
