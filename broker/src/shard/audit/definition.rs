//! The audit records of a change of a definition: one for each part that differs.

use qwerq_core::Body;
use qwerq_core::controls::GroupOptions;
use qwerq_core::wire_options::own_options_on_wire;
use qwerq_definition::{Change, Group, ScheduleBody};
use qwerq_proto::controls::INHERIT;
use qwerq_proto::queue_option::{Scope, given};
use qwerq_proto::{secret, wire};

use super::schedules::audited;
use super::{AuditLog, changed, contract_record, new_record, value};
use crate::session::Action;
use crate::timestamp;

const GROUP_UPDATE: &str = "group.update";

impl AuditLog<'_> {
    /// Adds the entries of a change to the batch, followed by their audit records.
    pub(in crate::shard) fn push_definition(&mut self, change: &Change, bodies: Vec<Body>) {
        let Change { before, after, is_new } = change;
        let mut records = Vec::new();
        let mut record = |action: &str, subject: &str, values| {
            records.push(new_record(action, &after.name, subject, values))
        };

        let mut options =
            changed(&before.options, &after.options, self.view.deps.config.schema_mode);
        if *is_new {
            for option in &mut options {
                option.before.clear();
            }
            record(Action::QueueCreate.name(), "", options);
        } else if !options.is_empty() {
            record(Action::QueueUpdate.name(), "", options);
        }
        if before.owner != after.owner {
            record(
                Action::QueueUpdate.name(),
                "",
                vec![value("owner", &before.owner, &after.owner)],
            );
        }
        for it in
            bodies.iter().filter_map(|body| contract_record(&after.name, before.version(), body))
        {
            record(&it.action, &it.subject, it.values);
        }

        for (name, new) in &after.groups {
            let old = before.groups.get(name).cloned().unwrap_or_else(|| {
                record(Action::GroupCreate.name(), name, vec![value("position", "", new.start)]);
                Group::default()
            });
            if new.pauses {
                record("group.pause", name, vec![value("paused", "", timestamp::until(None))]);
            }
            let mut values = own_differences(old.options, new.options);
            if old.filter != new.filter {
                values.push(value(
                    "where",
                    secret::hidden(&old.filter),
                    secret::hidden(&new.filter),
                ));
            }
            if !values.is_empty() {
                record(GROUP_UPDATE, name, values);
            }
            if old.owner != new.owner {
                record(GROUP_UPDATE, name, vec![value("owner", &old.owner, &new.owner)]);
            }
        }

        for (name, old) in
            before.schedules.iter().filter(|(name, _)| !after.schedules.contains_key(*name))
        {
            record(Action::ScheduleDelete.name(), name, audited(Some(&old.definition), None));
        }
        for (name, new) in &after.schedules {
            let old = before.schedules.get(name).map(|old| &old.definition);
            if old == Some(&new.definition) && new.begins.is_none() {
                continue;
            }
            let mut values = audited(old.map(|old| &**old), Some(&new.definition));
            // A body that was only encoded again means the same.
            values.retain(|it| new.body != ScheduleBody::Reencoded || it.name != "payload");
            if new.body != ScheduleBody::Reencoded || !values.is_empty() {
                let action =
                    if old.is_some() { Action::ScheduleUpdate } else { Action::ScheduleCreate };
                record(action.name(), name, values);
            }
        }

        for body in bodies {
            self.log.push(self.view.clock.now(), body);
        }
        for record in records {
            self.push_record(record);
        }
    }
}

/// Returns the option overrides of a group or lane that differ.
pub(in crate::shard) fn own_differences(
    before: GroupOptions,
    after: GroupOptions,
) -> Vec<wire::AuditValue> {
    let sides = [before, after].map(|options| given(&own_options_on_wire(options)));
    let differences = Scope::Group.options().filter_map(|option| {
        let [before, after] = sides.each_ref().map(|own| {
            let found = own.iter().find(|(other, _)| other.name == option.name);
            found.map_or_else(|| INHERIT.to_owned(), |(_, value)| option.kind.written(value))
        });
        (before != after).then(|| value(option.name, before, after))
    });
    differences.collect()
}
