//! The options of a queue. Most are set before the contract; the field of the lanes, enforced value rules and
//! `groups = "declared"` come after it. The dead letter queue comes last.

use qwerq_broker::queue_options::{merged, options_on_wire};
use qwerq_core::QueueOptions;
use qwerq_core::options::{Groups, Mode, Rules, SchemaMode};
use qwerq_proto::queue_option::{QUEUE_OPTIONS, given};
use qwerq_proto::{queue_update, wire};

use super::{Change, Kind, Planner, differences};
use crate::commands::apply::steps::{Phase, Step};
use crate::input::setting::Setting;
use crate::output::keys;

/// The fields of `all` that `pattern` has.
pub(super) fn part(all: &wire::QueueOptions, pattern: &wire::QueueOptions) -> wire::QueueOptions {
    let (mut all, mut part) = (all.clone(), wire::QueueOptions::default());
    for (option, _) in given(pattern) {
        option.transfer(&mut all, &mut part);
    }
    part
}

/// Sets the fields that `from` has.
pub(super) fn overlay(to: &mut wire::QueueOptions, from: &wire::QueueOptions) {
    let mut from = from.clone();
    for option in QUEUE_OPTIONS {
        option.transfer(&mut from, to);
    }
}

pub(super) fn on_wire(options: &QueueOptions) -> wire::QueueOptions {
    options_on_wire(options, SchemaMode::Permissive)
}

impl Planner<'_> {
    /// Finds the final options with the broker's own code. Returns those that must be sent, as the broker writes them.
    pub(super) fn merge_options(&mut self) -> wire::QueueOptions {
        let defaults = QueueOptions::default();
        let now = self.found.map(|found| &found.options);
        // A newer broker may have a word that is unknown here. The other options still count.
        for (option, _) in now.map(given).unwrap_or_default() {
            let mut one = wire::QueueOptions::default();
            option.transfer(&mut now.cloned().unwrap_or_default(), &mut one);
            self.options_before = merged(&self.options_before, &one, false).unwrap_or_else(|_| self.options_before.clone());
        }
        self.options = self.options_before.clone();
        let mut changes = wire::QueueOptions::default();
        for (option, given) in &self.wanted.options {
            let Some(value) = &given.value else { continue };
            let options = match merged(&self.options, value, now.is_none() && value.mode.is_some()) {
                Ok(options) => options,
                Err(error) => {
                    self.plan.mistakes.note_sentence(&given.place, &error.message, "correct the value");
                    continue;
                }
            };
            let value = part(&on_wire(&options), value);
            match now.map(|now| part(now, &value)) {
                Some(before) if before == value => continue,
                Some(before) if before == wire::QueueOptions::default() => {
                    // An older broker does what the default says.
                    if value != part(&on_wire(&defaults), &value) {
                        let what = format!("the broker is too old for `{}`", option.key());
                        self.plan.mistakes.note(&given.place, what, "update the broker, or remove the key");
                    }
                    continue;
                }
                Some(before) if value.mode.is_some() => {
                    let what = format!("`{}` is a {}, and cannot become a {}", self.wanted.name, before.mode(), value.mode());
                    self.plan.mistakes.note(&given.place, what, "choose another name, or delete it first with `qwer-q queue delete`");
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
        self.check_lane_field();
        self.check_value_rules();
        let longest_wait_ms = self.options_before.retry_backoff_max_ms;
        let before = self.found.map(|found| keys::of_options(&part(&found.options, &changes), longest_wait_ms)).unwrap_or_default();
        let values = differences(&before, &keys::of_options(&changes, longest_wait_ms));
        let mut change = Change::new(self.found.is_none(), Kind::Queue, "", &self.wanted.place, values);
        if changes.max_age_ms() > 0 && self.options.mode == Mode::Queue {
            change.notes.push("max_age holds for streams only; message_ttl lets the messages of a queue expire".to_owned());
        }
        let dead_letter_queue = changes.dead_letter_queue.take_if(|_| !self.options.dead_letter_queue.is_empty());
        let has_changes = dead_letter_queue.is_some() || changes != wire::QueueOptions::default();
        if dead_letter_queue.is_some() {
            self.step(Phase::DeadLetters, Step::UpdateQueue(Box::new(wire::QueueOptions { dead_letter_queue, ..Default::default() })));
        }
        let Some(found) = self.found else {
            // A registration creates its queue, and needs no right to manage.
            if !self.has_new_contract || changes != wire::QueueOptions::default() {
                self.step(Phase::Queue, Step::CreateQueue(Box::new(changes)));
            }
            return self.plan.changes.push(change);
        };
        if !has_changes {
            return;
        }
        change
            .notes
            .extend(queue_update::notes(&changes, &wire::QueueInfo { options: Some(on_wire(&self.options)), ..found.info.clone() }));
        self.plan.changes.push(change);
        // Schedules must keep the rules before the queue enforces them.
        let rules = changes.rules.take_if(|_| self.options.rules == Rules::Enforce);
        // A consumer that starts before its group exists would be refused, and would not try again.
        let groups = changes.groups.take_if(|_| self.options.groups == Groups::Declared);
        let has_field_now = self.contract_before.as_ref().is_some_and(|typed| typed.contract.lane_field(&self.options.lane_by).is_ok());
        let lane_by = changes.lane_by.take_if(|_| !self.options.lane_by.is_empty() && !has_field_now);
        let old_path = &self.options_before.lane_by;
        if lane_by.is_some()
            && !old_path.is_empty()
            && self.contract.as_ref().is_some_and(|typed| typed.contract.lane_field(old_path).is_err())
        {
            changes.lane_by = Some("none".to_owned());
        }
        let none = wire::QueueOptions::default;
        let updates = [
            (Phase::Queue, changes),
            (Phase::Lanes, wire::QueueOptions { lane_by, ..none() }),
            (Phase::Finish, wire::QueueOptions { rules, groups, ..none() }),
        ];
        for (phase, options) in updates.into_iter().filter(|(_, options)| *options != none()) {
            self.step(phase, Step::UpdateQueue(Box::new(options)));
        }
    }

    fn check_lane_field(&mut self) {
        let path = &self.options.lane_by;
        if path.is_empty() || !self.has_new_contract && *path == self.options_before.lane_by {
            return;
        }
        let Some(typed) = &self.contract else {
            let what = format!("lane_by names a field of the contract, and `{}` has none", self.wanted.name);
            let place = self.wanted.place_of("lane_by").unwrap_or(&self.wanted.place);
            return self.plan.mistakes.note(place, what, "give the queue a contract with `message`, or remove `lane_by`");
        };
        let Err(wrong) = typed.contract.lane_field(path) else { return };
        match self.wanted.place_of("lane_by") {
            Some(place) => self.plan.mistakes.note(place, format!("lane_by cannot be `{path}`: {}", wrong.cause()), wrong.suggestion()),
            None => {
                let (what, place) = (format!("the queue takes its lanes from `{path}`, but {}", wrong.cause()), self.place_of_contract());
                self.plan.mistakes.note(&place, what, "keep the field, or set `lane_by` to another field or to \"none\"");
            }
        }
    }

    fn check_value_rules(&mut self) {
        let is_checked = self.options.rules == Rules::Enforce && (self.has_new_contract || self.options_before.rules != Rules::Enforce);
        let Some(typed) = self.contract.clone().filter(|_| is_checked) else { return };
        let place = self.wanted.place_of("rules").cloned().unwrap_or_else(|| self.place_of_contract());
        for rule in typed.contract.value_rules().senseless() {
            let what = format!("the queue cannot enforce a value rule that makes no sense: {rule}");
            self.plan.mistakes.note(&place, what, "correct the rule, or set `rules = \"warn\"`");
        }
    }
}
