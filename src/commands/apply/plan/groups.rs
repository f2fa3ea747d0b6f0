//! Plans a queue's groups, including their options and filters. Group positions never change.

use qwerq::StartAt;
use qwerq_core::QueueOptions;
use qwerq_core::wire_options::merged;
use qwerq_proto::queue_option::ValueKind;
use qwerq_proto::wire::{self, DefinitionPart};
use qwerq_proto::{ErrorCode, duration};

use super::options::{overlay, part};
use super::{Change, Kind, Planner, differences};
use crate::broker::setup::Group;
use crate::commands::apply::record::Setting;
use crate::commands::apply::wanted;
use crate::commands::toml_keys::{self, Keys};

impl Planner<'_> {
    pub(super) fn plan_groups(&mut self) {
        let (wanted, found) = (self.wanted, self.found);
        for group in &wanted.groups {
            self.plan_group(group, found.and_then(|found| found.groups.get(&group.name)));
        }
        for (name, group) in
            found.filter(|_| self.has_new_contract).iter().flat_map(|found| &found.groups)
        {
            let has_left = wanted.recorded.contains(&Setting::filter(name, &group.filter))
                && wanted.groups.iter().all(|declared| declared.name != *name);
            if has_left
                && self.must_avoid(DefinitionPart::Filter, name, ErrorCode::SchemaIncompatible)
            {
                self.stop_group(name, group);
            }
        }
    }

    /// Removes the filter of a group that has left the file together with the field that the filter
    /// reads, as in a rollback. Its remaining consumers must not receive the other messages.
    fn stop_group(&mut self, name: &str, group: &Group) {
        let edit = self.edit_group(name);
        edit.pauses = true;
        edit.update.get_or_insert_default().filter = Some(String::new());

        let values = differences(&[("where".to_owned(), group.filter.as_str().into())], &[]);
        let note = format!(
            "the contract lacks a field of its filter, so the group is paused; delete it, or \
             declare it again and run `qwer-q group resume {name} -q {}`",
            self.wanted.name
        );
        let change = Change::new(false, Kind::Group, name, &self.wanted.place, values);
        self.plan.changes.push(Change { notes: vec![note], ..change });
    }

    fn plan_group(&mut self, wanted: &wanted::Group, found: Option<&Group>) {
        let before = found.cloned().unwrap_or_default();
        let mut after = before.clone();
        let mut changes = self.own_options(wanted, &mut after.options);
        let mut notes = Vec::new();
        if let Some(filter) = wanted.filter.as_ref().filter(|filter| filter.value != before.filter)
        {
            changes.filter = Some(filter.value.clone());
            after.filter.clone_from(&filter.value);
        }
        if found.is_none() && self.options.group_expiry_ms > 0 {
            notes.push(format!(
                "group_expiry deletes the group after {} without a consumer",
                duration::format_ms(self.options.group_expiry_ms)
            ));
        }

        let from = wanted.from.as_ref().filter(|_| found.is_none());
        let mut keys = self.keys_of(&after);
        keys.splice(0..0, from.map(|(_, text)| ("from".to_owned(), text.as_str().into())));
        let values = differences(&self.keys_of(&before), &keys);
        if found.is_some() && changes == wire::OptionChanges::default() {
            return;
        }
        self.plan.edit.groups.push(wire::GroupEdit {
            group: wanted.name.clone(),
            update: Some(changes),
            create_at: found
                .is_none()
                .then(|| from.map_or(StartAt::Beginning, |from| from.0).into()),
            ..wire::GroupEdit::default()
        });
        self.plan.changes.push(Change {
            notes,
            ..Change::new(found.is_none(), Kind::Group, &wanted.name, &wanted.place, values)
        });
    }

    fn keys_of(&self, group: &Group) -> Keys {
        let filter = Some(&group.filter)
            .filter(|filter| !filter.is_empty())
            .map(|filter| ("where".to_owned(), filter.as_str().into()));
        filter
            .into_iter()
            .chain(toml_keys::of_options(&group.options, self.options.retry_backoff_max_ms))
            .collect()
    }

    /// Applies the file's options to `own`, and returns the differences.
    fn own_options(
        &mut self,
        wanted: &wanted::Group,
        own: &mut wire::QueueOptions,
    ) -> wire::OptionChanges {
        let mut changes = wire::OptionChanges::default();
        for (option, given) in &wanted.options {
            let Some(value) = &given.value else {
                if option.transfer(own, &mut wire::QueueOptions::default()) {
                    changes.inherit.push(option.name.to_owned());
                    own.retry_backoff_max_ms.take_if(|_| option.kind == ValueKind::Backoff);
                }
                continue;
            };
            if let Err(error) = merged(&QueueOptions::for_new_queues(), value, false) {
                self.plan.mistakes.note_sentence(&given.place, &error.message, "correct the value");
            } else if part(own, value) != *value {
                overlay(own, value);
                overlay(changes.set.get_or_insert_default(), value);
            }
        }
        changes
    }
}
