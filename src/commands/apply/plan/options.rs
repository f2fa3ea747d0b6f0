//! Plans a queue's options.

use qwerq_core::QueueOptions;
use qwerq_core::options::{Groups, Mode, SchemaMode};
use qwerq_core::wire_options::{merged, options_on_wire};
use qwerq_proto::queue_option::{QUEUE_OPTIONS, given};
use qwerq_proto::{queue_update, wire};

use super::{Change, Kind, Planner, differences};
use crate::commands::apply::wanted::Extent;
use crate::commands::toml_keys;

/// The option `groups` of a queue that `apply` creates. Its other defaults are the broker's.
pub(in crate::commands::apply) const DEFAULT_GROUPS: &str = "declared";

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

        if let Some(found) = self.found {
            if changes == wire::QueueOptions::default() {
                // Even an option with its default value declares a placeholder.
                let is_declared = found.info.is_placeholder && self.wanted.extent == Extent::Queue;
                self.plan.edit.options = is_declared.then_some(changes);
                return;
            }
            let after =
                wire::QueueInfo { options: Some(on_wire(&self.options)), ..found.info.clone() };
            change.notes.extend(queue_update::notes(&changes, &after));
        } else {
            self.plan.edit.creates = true;
            self.plan.edit.is_placeholder = self.wanted.extent != Extent::Queue;
            changes.groups.get_or_insert_with(|| DEFAULT_GROUPS.to_owned());
        }
        self.plan.edit.options = Some(changes);
        self.plan.changes.push(change);
    }
}
