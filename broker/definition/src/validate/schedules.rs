//! Checks that the queue accepts the message of each schedule. No `force` overrides this, because
//! no publisher would notice that a schedule had stopped.

use std::collections::BTreeMap;

use bytes::Bytes;
use prost::Message as _;
use qwerq_contracts::compatibility::Effect;
use qwerq_contracts::{Contract, Unknown, Violation, descriptor_pool, descriptor_set};

use qwerq_core::Priority;
use qwerq_core::options::{Mode, Rules, SchemaMode};
use qwerq_proto::wire::{self, DefinitionPart};
use qwerq_proto::{ErrorCode, SCHEDULE_RULE, size};

use crate::{Change, Definition, Linked, Mistake, Schedule, ScheduleBody, Sight};

const BODY: &str = "body";

pub(super) fn check(change: &Change, linked: &Linked, mistakes: &mut Vec<Mistake>) {
    let is_strict =
        change.after.options.schema_mode.unwrap_or(linked.schema_mode) == SchemaMode::Strict;
    let unknown = if is_strict { Unknown::Refuse } else { Unknown::Accept };
    let may_harm_any = linked.sight == Sight::Nothing
        && !change.after.schedules.is_empty()
        && may_harm_any_body(change, linked, unknown);

    for (name, schedule) in &change.after.schedules {
        let before = change.before.schedules.get(name).map(|old| &old.definition);
        let is_given = schedule.body == ScheduleBody::Given;
        let is_hidden = !is_given && linked.sight == Sight::Nothing;
        let is_edited = is_given
            || schedule.body != ScheduleBody::Reencoded && before != Some(&schedule.definition);
        let mistake = if is_hidden {
            may_harm_any.then(|| unreadable(name))
        } else if is_edited || change.rechecks_schedules() {
            let violation = violation(&change.after, schedule, unknown, linked.now_ms);
            violation.map(|violation| refused(change, linked, name, &violation))
        } else {
            None
        };
        mistakes.extend(mistake.or_else(|| {
            is_edited.then(|| check_message(&change.after, name, schedule, is_strict, is_hidden))?
        }));
    }
}

/// Returns why the contract refuses the message of a schedule, if it does.
fn violation(
    queue: &Definition,
    schedule: &Schedule,
    unknown: Unknown,
    now_ms: u64,
) -> Option<Violation> {
    let contract = queue.compiled()?;
    let payload = &schedule.definition.message.payload;
    // Only a stored payload may have a time that is out of range.
    let checked = match (&schedule.body, queue.options.rules) {
        (ScheduleBody::Given, Rules::Enforce) => {
            contract.validate_with_rules(payload, unknown, now_ms)
        }
        (ScheduleBody::Given, _) => contract.validate(payload, unknown),
        (_, Rules::Enforce) => contract.validate_stored_with_rules(payload, unknown, now_ms),
        _ => contract.validate_stored(payload, unknown),
    };
    checked.err()
}

fn refused(change: &Change, linked: &Linked, name: &str, violation: &Violation) -> Mistake {
    let queue = &change.after.name;
    let is_given = change.after.schedules[name].body == ScheduleBody::Given;
    // A rule's message can quote any field, and whoever registers it chooses that text.
    let why = if is_given || linked.sight == Sight::Values {
        violation.message.clone()
    } else {
        format!("it is refused ({}); the details may quote a masked field", violation.kind)
    };
    if is_given || !change.rechecks_schedules() {
        let error =
            wire::Error { message: why.clone(), ..violation.to_error(change.after.version()) };
        return Mistake::new(DefinitionPart::Schedule, name, error)
            .key(BODY)
            .what(format!("the queue would refuse the message: {why}"))
            .help("give the schedule a `body` that satisfies the contract");
    }

    let what = format!("queue `{queue}` would refuse the message of its schedule `{name}`: {why}");
    let finding = wire::SchemaFinding {
        rule: SCHEDULE_RULE.to_owned(),
        path: format!("schedule {name}"),
        before: "its message is accepted".to_owned(),
        after: why,
        breaks_new_readers: true,
        what: "the new version refuses the message of a schedule".to_owned(),
        instead: format!(
            "give the schedule a message that is accepted before and after the change, or delete \
             it and create it again afterwards; see `qwer-q schedule list -q {queue}`"
        ),
        version: change.before.version(),
        ..wire::SchemaFinding::default()
    };
    Mistake::misfit((DefinitionPart::Schedule, name), queue, &what, finding, false).key(BODY).help(
        "declare the schedule with another `body`, or delete it with `qwer-q schedule delete`",
    )
}

/// Checks what the queue's options demand of a message. The size of a hidden one is a secret too.
fn check_message(
    queue: &Definition,
    name: &str,
    schedule: &Schedule,
    is_strict: bool,
    is_hidden: bool,
) -> Option<Mistake> {
    let Definition { name: queue, options, contract, .. } = queue;
    let message = &schedule.definition.message;
    let max = u64::from(options.max_message_bytes);
    let mistake = |key, error: wire::Error| {
        Mistake::new(DefinitionPart::Schedule, name, error.detail("queue", queue)).key(key)
    };

    if contract.is_none() && (is_strict || !options.lane_by.is_empty()) {
        let why = if is_strict { "is strict" } else { "takes its lanes from a field" };
        let text = format!(
            "`{queue}` {why}, so its messages need a contract; register one: qwer-q contract \
             register -q {queue} -p FILE -m TYPE"
        );
        Some(mistake(BODY, ErrorCode::ContractRequired.with(text)).help("name one with `message`"))
    } else if options.mode == Mode::Stream
        && (!message.lane.is_empty() || message.priority != Priority::DEFAULT)
    {
        let text =
            format!("`{queue}` is a stream, which delivers in order; remove `lane` and `priority`");
        let key = if message.lane.is_empty() { "priority" } else { "lane" };
        Some(mistake(key, ErrorCode::WrongMode.with(text)))
    } else if schedule.run_bytes > max && !is_hidden {
        let bytes = schedule.run_bytes;
        let text = format!(
            "the message is {bytes} bytes including headers, but the limit of `{queue}` is {}; \
             raise `max_message_bytes`",
            size::format(max)
        );
        let error =
            ErrorCode::MessageTooLarge.with(text).detail("bytes", bytes).detail("limit", max);
        Some(mistake(BODY, error))
    } else {
        None
    }
}

fn unreadable(name: &str) -> Mistake {
    let text = format!(
        "the change may harm the message of schedule `{name}`, which the token may not read; \
         check this change with a token that has `look` for the queue, or `manage` if its \
         contract masks fields"
    );
    Mistake::new(DefinitionPart::Contract, "", ErrorCode::SchemaIncompatible.with(text))
}

/// Whether there is a body that the queue accepts now, but would refuse or misread afterwards.
fn may_harm_any_body(change: &Change, linked: &Linked, unknown: Unknown) -> bool {
    let Some(new) = change.after.compiled().filter(|_| change.rechecks_schedules()) else {
        return false;
    };
    let has_rules = change.after.options.rules == Rules::Enforce && new.value_rules().count() > 0;
    let Some(old) = change.before.compiled().filter(|_| !(has_rules && change.begins_to_enforce()))
    else {
        return true;
    };
    let worst_harmless = if unknown == Unknown::Refuse { Effect::Renamed } else { Effect::Dropped };
    let may_misfit =
        new.reading(old, None).differences().iter().any(|it| it.effect < worst_harmless);
    may_misfit || has_rules && has_new_options(&linked.active_files, new)
}

/// Whether `new` adds or changes an option of the `old` files, which may be a value rule.
fn has_new_options(old: &[Bytes], new: &Contract) -> bool {
    let old = options_of(&descriptor_set(old));
    let new = options_of(&descriptor_set(new.files().iter().map(|file| &file.content)));
    new.iter().any(|(name, options)| old.get(name) != Some(options))
}

/// Returns the encoded options of each message, field and oneof that has any.
fn options_of(set: &[u8]) -> BTreeMap<String, Vec<u8>> {
    let mut options = BTreeMap::new();
    let Ok(pool) = descriptor_pool(set) else { return options };
    for message in pool.all_messages() {
        let fields = message.fields().map(|it| (it.full_name().to_owned(), it.options()));
        let oneofs = message.oneofs().map(|it| (it.full_name().to_owned(), it.options()));
        let all = fields.chain(oneofs).chain([(message.full_name().to_owned(), message.options())]);
        options.extend(all.map(|(name, options)| (name, options.encode_to_vec())));
    }
    options.retain(|_, encoded| !encoded.is_empty());
    options
}
