//! Plans a queue's options. Most are set before the contract. Options that name a field, enforced
//! value rules and `groups = "declared"` are set after it, and the dead letter queue is set last.

use std::time::SystemTime;

use qwerq_core::QueueOptions;
use qwerq_core::options::{Groups, Mode, Rules, SchemaMode};
use qwerq_core::wire_options::{merged, options_on_wire};
use qwerq_proto::queue_option::{QUEUE_OPTIONS, given};
use qwerq_proto::{change_effect, queue_update, wire};

use super::{Change, Kind, Loss, Planner, differences};
use crate::commands::apply::steps::{Phase, Step, own_defaults};
use crate::commands::toml_keys;

/// An option that names a field of the contract.
struct FieldOption {
    key: &'static str,
    /// The words between "the queue" and the field name in an error message.
    purpose: &'static str,
    path: fn(&QueueOptions) -> &str,
    on_wire: fn(&mut wire::QueueOptions) -> &mut Option<String>,
}

const FIELD_OPTIONS: [FieldOption; 2] = [
    FieldOption {
        key: "lane_by",
        purpose: "takes its lanes from",
        path: |options| &options.lane_by,
        on_wire: |options| &mut options.lane_by,
    },
    FieldOption {
        key: "find_by",
        purpose: "finds its messages by",
        path: |options| &options.find_by,
        on_wire: |options| &mut options.find_by,
    },
];

/// Returns the fields of `all` that are set in `pattern`.
pub(super) fn part(all: &wire::QueueOptions, pattern: &wire::QueueOptions) -> wire::QueueOptions {
    let mut all = all.clone();
    let mut part = wire::QueueOptions::default();
    for (option, _) in given(pattern) {
        option.transfer(&mut all, &mut part);
    }
    part
}

/// Copies the fields that are set in `from`.
pub(super) fn overlay(to: &mut wire::QueueOptions, from: &wire::QueueOptions) {
    let mut from = from.clone();
    for option in QUEUE_OPTIONS {
        option.transfer(&mut from, to);
    }
}

pub(in crate::commands::apply) fn on_wire(options: &QueueOptions) -> wire::QueueOptions {
    options_on_wire(options, SchemaMode::Permissive)
}

impl Planner<'_> {
    /// Computes the final options with the broker's own code. Returns the changed ones, in the
    /// broker's normalized form. A new queue starts from `of_broker`, the broker's defaults.
    pub(super) fn merge_options(&mut self, of_broker: &wire::QueueOptions) -> wire::QueueOptions {
        let now = self.found.map(|found| &found.options);
        // A newer broker may report a value that this version does not know. Merge the options one
        // by one, so that the others still apply.
        let start = now.unwrap_or(of_broker);
        for (option, _) in given(start) {
            let mut one = wire::QueueOptions::default();
            option.transfer(&mut start.clone(), &mut one);
            self.options_before = merged(&self.options_before, &one, false)
                .unwrap_or_else(|_| self.options_before.clone());
        }

        if now.is_none() {
            self.options_before.groups = Groups::Declared;
        }
        self.options = self.options_before.clone();
        let mut changes = wire::QueueOptions::default();
        for (_, given) in &self.wanted.options {
            let Some(value) = &given.value else { continue };
            let options = match merged(&self.options, value, now.is_none() && value.mode.is_some())
            {
                Ok(options) => options,
                Err(error) => {
                    self.plan.mistakes.note_sentence(
                        &given.place,
                        &error.message,
                        "correct the value",
                    );
                    continue;
                }
            };
            let value = part(&on_wire(&options), value);
            match now.map(|now| part(now, &value)) {
                Some(before) if before == value => continue,
                Some(before) if value.mode.is_some() && !self.may_change_mode => {
                    self.refuse_mode(&given.place, before.mode(), value.mode());
                    continue;
                }
                _ => {}
            }
            overlay(&mut changes, &value);
            self.options = options;
        }
        changes
    }

    pub(super) fn plan_options(&mut self, mut changes: wire::QueueOptions) {
        for option in &FIELD_OPTIONS {
            self.check_field(option);
        }
        self.check_value_rules();
        let longest_wait_ms = self.options_before.retry_backoff_max_ms;
        let before = self
            .found
            .map(|found| toml_keys::of_options(&part(&found.options, &changes), longest_wait_ms))
            .unwrap_or_default();
        let values = differences(&before, &toml_keys::of_options(&changes, longest_wait_ms));
        let mut change =
            Change::new(self.found.is_none(), Kind::Queue, "", &self.wanted.place, values);
        if changes.max_age_ms() > 0 && self.options.mode == Mode::Queue {
            change.notes.push(
                "max_age holds for streams only; message_ttl lets the messages of a queue expire"
                    .to_owned(),
            );
        }

        let dead_letter_queue =
            changes.dead_letter_queue.take_if(|_| !self.options.dead_letter_queue.is_empty());
        let has_changes = dead_letter_queue.is_some() || changes != wire::QueueOptions::default();
        if dead_letter_queue.is_some() {
            self.step(
                Phase::DeadLetters,
                Step::UpdateQueue(Box::new(wire::QueueOptions {
                    dead_letter_queue,
                    ..Default::default()
                })),
            );
        }

        let Some(found) = self.found else {
            let mut options = own_defaults();
            overlay(&mut options, &changes);
            self.step(Phase::Queue, Step::CreateQueue(Box::new(options)));
            return self.plan.changes.push(change);
        };

        if !has_changes {
            return;
        }
        change.notes.extend(queue_update::notes(
            &changes,
            &wire::QueueInfo { options: Some(on_wire(&self.options)), ..found.info.clone() },
        ));
        let erased = change_effect::of_records(&changes, &found.info, SystemTime::now());
        change.notes.extend(erased.iter().cloned());
        self.plan.losses.extend(erased.into_iter().map(|note| (Loss::Records, note)));
        self.plan.changes.push(change);

        // Schedules must satisfy the value rules before the queue enforces them.
        let rules = changes.rules.take_if(|_| self.options.rules == Rules::Enforce);
        // A consumer that starts before its group exists would be refused, and would not try again.
        let groups = changes.groups.take_if(|_| self.options.groups == Groups::Declared);
        let mut fields = wire::QueueOptions::default();
        for option in &FIELD_OPTIONS {
            *(option.on_wire)(&mut fields) =
                self.field_after_contract(option, (option.on_wire)(&mut changes));
        }

        let none = wire::QueueOptions::default;
        let updates = [
            (Phase::Queue, changes),
            (Phase::Lanes, fields),
            (Phase::Finish, wire::QueueOptions { rules, groups, ..none() }),
        ];
        for (phase, options) in updates.into_iter().filter(|(_, options)| *options != none()) {
            self.step(phase, Step::UpdateQueue(Box::new(options)));
        }
    }

    /// Moves a field option out of `change` and returns it, if only the new contract has that
    /// field. If the new contract lacks the old field, `change` clears the option in the meantime.
    fn field_after_contract(
        &self,
        option: &FieldOption,
        change: &mut Option<String>,
    ) -> Option<String> {
        let old_path = (option.path)(&self.options_before);
        let path = (option.path)(&self.options);
        let has_field_now = self
            .contract_before
            .as_ref()
            .is_some_and(|typed| typed.contract.lane_field(path).is_ok());
        let later = change.take_if(|_| !path.is_empty() && !has_field_now)?;
        if !old_path.is_empty()
            && self
                .contract
                .as_ref()
                .is_some_and(|typed| typed.contract.lane_field(old_path).is_err())
        {
            *change = Some("none".to_owned());
        }
        Some(later)
    }

    fn check_field(&mut self, option: &FieldOption) {
        let key = option.key;
        let path = (option.path)(&self.options);
        if path.is_empty() || !self.has_new_contract && path == (option.path)(&self.options_before)
        {
            return;
        }

        let Some(typed) = &self.contract else {
            let what =
                format!("{key} names a field of the contract, and `{}` has none", self.wanted.name);
            let place = self.wanted.place_of(key).unwrap_or(&self.wanted.place);
            return self.plan.mistakes.note(
                place,
                what,
                format!("give the queue a contract with `message`, or remove `{key}`"),
            );
        };

        let Err(wrong) = typed.contract.lane_field(path) else { return };
        match self.wanted.place_of(key) {
            Some(place) => self.plan.mistakes.note(
                place,
                format!("{key} cannot be `{path}`: {}", wrong.cause()),
                wrong.suggestion(),
            ),
            None => {
                let what = format!("the queue {} `{path}`, but {}", option.purpose, wrong.cause());
                let place = self.place_of_contract();
                self.plan.mistakes.note(
                    &place,
                    what,
                    format!("keep the field, or set `{key}` to another field or to \"none\""),
                );
            }
        }
    }

    fn check_value_rules(&mut self) {
        let is_checked = self.options.rules == Rules::Enforce
            && (self.has_new_contract || self.options_before.rules != Rules::Enforce);
        let Some(typed) = self.contract.clone().filter(|_| is_checked) else { return };
        let place =
            self.wanted.place_of("rules").cloned().unwrap_or_else(|| self.place_of_contract());
        for rule in typed.contract.value_rules().invalid_rules() {
            let what = format!("the queue cannot enforce an invalid value rule: {rule}");
            self.plan.mistakes.note(&place, what, "correct the rule, or set `rules = \"warn\"`");
        }
    }
}
