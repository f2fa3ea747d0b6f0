//! Writes the audit trail: who changed what, from which address, and with what outcome.
//!
//! A record shares a batch with its change, so both become durable together. Denials are aggregated
//! first (`metrics/denied.rs`). The core handles retention.

pub(super) mod backups;
pub(super) mod definition;
pub(super) mod denials;
pub(super) mod schedules;

use std::collections::BTreeSet;

use prost::Message;
use qwerq_core::dispatch::GroupKey;
use qwerq_core::options::SchemaMode;
use qwerq_core::wire_options::options_on_wire;
use qwerq_core::{Audited, Body, GroupEffect, QueueOptions};
use qwerq_proto::name::HANDLER_SUFFIX;
use qwerq_proto::queue_option::given;
use qwerq_proto::{Excerpt, excerpt, secret, wire};

use super::commit::log::Log;
use super::context::RequestContext;
use super::inspect::View;
use crate::session::{Action, Caller};
use crate::timestamp;
use crate::token::Record;

/// The maximum size of a record. Its texts are truncated, and values that do not fit go into
/// further records.
pub(in crate::shard) const RECORD_BYTES_MAX: usize = 4 << 10;

/// Tag and length of a value in a record.
const VALUE_TAGS_BYTES: usize = 3;

/// The outcome of a change that succeeded.
const DONE: &str = "done";

/// Describes a changed value. `before` is empty if the value is new, and `after` if it was removed.
pub(in crate::shard) fn value(
    name: &str,
    before: impl ToString,
    after: impl ToString,
) -> wire::AuditValue {
    wire::AuditValue { name: name.to_owned(), before: before.to_string(), after: after.to_string() }
}

/// The options and labels that differ, as users write them.
fn changed(
    before: &QueueOptions,
    after: &QueueOptions,
    schema_mode: SchemaMode,
) -> Vec<wire::AuditValue> {
    let written = |options| {
        given(&options_on_wire(options, schema_mode))
            .into_iter()
            .map(|(option, value)| (option, option.kind.written(&value)))
    };
    let pairs =
        written(before).zip(written(after)).filter(|((_, before), (_, after))| before != after);
    let label = |options: &QueueOptions, name: &String| {
        options.labels.get(name).map_or_else(String::new, |text| secret::hidden(text).to_string())
    };
    let names: BTreeSet<_> = before.labels.keys().chain(after.labels.keys()).collect();
    let labels =
        names.into_iter().filter(|name| before.labels.get(*name) != after.labels.get(*name));
    let labels = labels.map(|name| {
        value(&format!("label {}", secret::hidden(name)), label(before, name), label(after, name))
    });
    let origin =
        (before.origin != after.origin).then(|| value("origin", &before.origin, &after.origin));
    pairs
        .map(|((option, before), (_, after))| value(option.name, before, after))
        .chain(origin)
        .chain(labels)
        .collect()
}

/// Describes a new token's permissions and expiry.
fn permissions(name: &str, facts: &[u8]) -> Vec<wire::AuditValue> {
    let token = Record::read(facts).to_wire(name, false);
    let end = token.expires_at_ms.map(|end| value("expires_at", "", timestamp::format_ms(end)));
    token.rights.iter().map(|right| value(&right.right, "", &right.queues)).chain(end).collect()
}

/// Truncates the texts of a record, and splits it if it has too many values. Every record passes
/// through here.
fn bounded(mut record: wire::AuditRecord) -> Vec<wire::AuditRecord> {
    let cut = |text: &mut String| *text = excerpt(text).into();
    // No `..`: a new field must be bounded, too.
    let wire::AuditRecord {
        who,
        from,
        by,
        client,
        action,
        queue,
        subject,
        outcome,
        reason,
        values,
        number: _,
        at_ms: _,
        count: _,
        until_ms: _,
    } = &mut record;
    [who, from, by, client, action, queue, subject, outcome].into_iter().for_each(cut);
    *reason = Excerpt::<512>::from(reason.as_str()).into();
    let values = std::mem::take(values);
    let mut full = Vec::new();
    let mut last = record.clone();
    for mut value in values {
        [&mut value.name, &mut value.before, &mut value.after].into_iter().for_each(cut);
        if last.encoded_len() + value.encoded_len() + VALUE_TAGS_BYTES > RECORD_BYTES_MAX {
            full.push(std::mem::replace(&mut last, record.clone()));
        }
        last.values.push(value);
    }
    full.push(last);
    full
}

/// Adds changes to the batch together with their audit records.
pub(super) struct AuditLog<'a> {
    pub(super) view: View<'a>,
    pub(super) log: &'a mut Log,
    /// The request that the records are attributed to.
    pub(super) context: RequestContext,
}

impl AuditLog<'_> {
    /// Adds a change to the batch, with an audit record if that kind of change is audited.
    pub(in crate::shard) fn push_change(&mut self, body: Body) {
        let effect = self.view.effect_of(&body).unwrap_or_default();
        self.push_group_change(body, effect);
    }

    /// Like [`Self::push_change`], for a seek or a deletion whose effect the caller has counted.
    pub(in crate::shard) fn push_group_change(&mut self, body: Body, effect: GroupEffect) {
        let record = self.record_of(&body);
        self.log.push(self.view.clock.now(), body);
        if let Some(mut record) = record {
            record.values.extend(effect_values(effect));
            self.push_record(record);
        }
    }

    /// Adds the audit record of a change that is already in the batch.
    pub(in crate::shard) fn push_record(&mut self, record: wire::AuditRecord) {
        let record = match self.context.session.and_then(|session| self.view.sessions.get(session))
        {
            Some(session) => wire::AuditRecord {
                client: session.client.to_string(),
                ..by(&session.caller, record)
            },
            None => wire::AuditRecord { who: "broker".to_owned(), ..record },
        };
        self.push_done(record);
    }

    /// Puts a record into the batch for a change that was made outside of the shard.
    pub(in crate::shard) fn record_outside_change(
        &mut self,
        caller: &Caller,
        record: wire::AuditRecord,
    ) {
        self.push_done(by(caller, record));
    }

    fn push_done(&mut self, record: wire::AuditRecord) {
        self.push_audited(
            Audited::Change,
            wire::AuditRecord { at_ms: self.view.clock.wall(), outcome: DONE.to_owned(), ..record },
        );
    }

    /// Puts a complete record into the batch.
    pub(in crate::shard) fn push_audited(&mut self, what: Audited, record: wire::AuditRecord) {
        for record in bounded(record) {
            // The number is part of the row's key, so each record of a batch needs its own.
            let number = self.view.state.next_audited() + self.log.len() as u64;
            self.log.push(
                self.view.clock.now(),
                Body::Audited { what, number, record: record.encode_to_vec() },
            );
        }
    }

    /// Builds the audit record of an entry, or returns `None` if it is not audited.
    fn record_of(&self, body: &Body) -> Option<wire::AuditRecord> {
        let state = self.view.state;
        let config = &self.view.deps.config;
        match body {
            Body::QueueCreated { name, options, .. } => {
                let mut values = changed(&self.view.queue_defaults(), options, config.schema_mode);
                for value in &mut values {
                    value.before.clear();
                }
                Some(new_record(Action::QueueCreate.name(), name, "", values))
            }
            Body::QueueUpdated { queue, options } => {
                let queue = state.queue(*queue)?;
                let values = changed(&queue.options, options, config.schema_mode);
                let record = new_record(Action::QueueUpdate.name(), &queue.name, "", values);
                Some(record).filter(|record| !record.values.is_empty())
            }
            Body::HandlerAdded { queue, group, .. } => {
                let queue = state.queue(*queue)?;
                let name = format!("{}{HANDLER_SUFFIX}", queue.groups().get(group)?.name);
                Some(new_record(Action::GroupCreate.name(), &queue.name, &name, Vec::new()))
            }
            Body::QueueDeleted { queue } => {
                let queue = state.queue(*queue)?;
                let values = vec![value("messages", queue.stored_messages(), "")];
                if let Some(handler) = queue.handler() {
                    let (source, group) = state.source_of(handler)?;
                    let name = format!("{}{HANDLER_SUFFIX}", group.name);
                    return Some(new_record(
                        Action::GroupDelete.name(),
                        &source.name,
                        &name,
                        values,
                    ));
                }
                Some(new_record(Action::QueueDelete.name(), &queue.name, "", values))
            }
            Body::Purged { queue, to, .. } if queue.is_records() => {
                let owner = state.queue(queue.owner())?;
                let records = state.queue(*queue).map_or(0, |stream| stream.stored_below(*to, 0));
                let values = vec![value("records", records, 0)];
                Some(new_record(Action::RecordsPurge.name(), &owner.name, "", values))
            }
            Body::Purged { queue, to, delayed_to } => {
                let queue = state.queue(*queue)?;
                let values = vec![value("messages", queue.stored_below(*to, *delayed_to), 0)];
                Some(new_record(Action::QueuePurge.name(), &queue.name, "", values))
            }
            Body::GroupCreated { queue, name, floor, .. } => {
                let queue = state.queue(*queue)?;
                let values = vec![value("position", "", floor)];
                Some(new_record(Action::GroupCreate.name(), &queue.name, name, values))
            }
            Body::GroupDeleted { queue, group } => {
                let queue = state.queue(*queue)?;
                let name = queue.groups().get(group).map_or("", |group| group.name.as_str());
                Some(new_record(Action::GroupDelete.name(), &queue.name, name, Vec::new()))
            }
            Body::Sought { queue, group, to } => {
                let queue = state.queue(*queue)?;
                let group = queue.groups().get(group);
                let (name, floor) =
                    group.map_or(("", 0), |group| (group.name.as_str(), group.ack_floor()));
                let values = vec![value("position", floor, to)];
                Some(new_record(Action::Seek.name(), &queue.name, name, values))
            }
            Body::SchemaVersion { queue, .. }
            | Body::SchemaRefreshed { queue, .. }
            | Body::SchemaActive { queue, .. }
            | Body::SchemaRetired { queue, .. }
            | Body::SchemaDeleted { queue } => {
                let queue = state.queue(*queue)?;
                contract_record(
                    &queue.name,
                    queue.schemas().active().map_or(0, |it| it.version),
                    body,
                )
            }
            Body::Token { name, facts } => {
                let (action, values) = match (facts, state.token(name)) {
                    (None, _) => (Action::TokenRevoke, Vec::new()),
                    (Some(_), Some(_)) => (Action::TokenRotate, Vec::new()),
                    (Some(facts), None) => (Action::TokenCreate, permissions(name, facts)),
                };
                Some(new_record(action.name(), "", name, values))
            }
            // Messages, their settlements, and the broker's own bookkeeping are not audited.
            Body::Epoch { .. }
            | Body::Publish(_)
            | Body::Settle(_)
            | Body::Finished(_)
            | Body::FilteredOut(_)
            | Body::Rerouted(_)
            | Body::AttemptEnded(_)
            | Body::Floor { .. }
            | Body::SchemaFile { .. }
            | Body::Moved(_)
            | Body::Schedule { .. }
            | Body::Removed { .. }
            | Body::CopiesHidden { .. }
            | Body::Declared { .. }
            | Body::Cancelled { .. }
            | Body::SettledThrough { .. }
            | Body::KeysForgotten { .. }
            | Body::KeysEvicted { .. }
            | Body::DelayedKeysForgotten { .. }
            | Body::Leased(_)
            | Body::Claimable(_)
            | Body::TtlExtended { .. }
            | Body::ExpiryPostponed { .. }
            | Body::WallClock { .. }
            | Body::FormatRaised { .. }
            | Body::RowsPacked
            | Body::OffsetsRaised { .. }
            | Body::ClientSeen { .. }
            | Body::ClientsWatched
            | Body::Audited { .. }
            | Body::Skipped { .. } => None,
            // Their requests build these records, because the entry does not show whether a lane
            // was paused or updated.
            Body::Controlled { .. } | Body::FilterSet { .. } => None,
        }
    }

    /// Deletes a group that has been unused for the queue's `group_expiry`. If it had unsettled
    /// messages, this is logged and audited.
    pub(in crate::shard) fn expire_group(&mut self, GroupKey { queue, group }: GroupKey) {
        let body = Body::GroupDeleted { queue, group };
        if let Some(queue) = self.view.state.queue(queue)
            && let Some(group) = queue.groups().get(&group).filter(|group| group.filter().is_some())
        {
            tracing::warn!(
                queue = &*queue.name,
                group = group.name,
                "a group has expired with its filter; create it again before its consumer returns, \
                 and set group_expiry to none if it must keep its position"
            );
        }

        let Some(effect) =
            self.view.effect_of(&body).filter(|effect| *effect != GroupEffect::default())
        else {
            return self.log.push(self.view.clock.now(), body);
        };

        let queue = self.view.state.queue(queue).expect("it has an effect");
        let group = &*queue.groups()[&group].name;
        let queue = &*queue.name;
        tracing::info!(
            queue,
            group,
            effect.dropped,
            effect.removed,
            "a group has expired before it settled its messages (--group-expiry)"
        );
        if self.log.has_room(RECORD_BYTES_MAX) {
            self.push_change(body)
        } else {
            self.log.push(self.view.clock.now(), body)
        }
    }
}

/// Returns the non-zero numbers of messages that a group's seek or deletion affects.
fn effect_values(
    GroupEffect { dropped, removed, repeated }: GroupEffect,
) -> impl Iterator<Item = wire::AuditValue> {
    let counts = [("dropped", dropped), ("removed", removed), ("repeated", repeated)];
    counts.into_iter().filter(|(_, count)| *count > 0).map(|(name, count)| value(name, "", count))
}

/// Builds the audit record of an entry that changes the contract of `queue`. `active` is the version before it, or 0.
fn contract_record(queue: &str, active: u32, body: &Body) -> Option<wire::AuditRecord> {
    let active = if active == 0 { String::new() } else { active.to_string() };
    let (action, subject, values) = match body {
        Body::SchemaVersion { record, .. } => {
            let values = vec![value("version", active, record.version)];
            (Action::SchemaRegister.name(), record.message_type.clone(), values)
        }
        Body::SchemaRefreshed { record, .. } => {
            let values = vec![value("version", record.version, record.version)];
            ("contract.refresh", record.message_type.clone(), values)
        }
        Body::SchemaActive { version, .. } => {
            (Action::SchemaActivate.name(), String::new(), vec![value("version", active, version)])
        }
        Body::SchemaRetired { version, .. } => {
            (Action::SchemaRetire.name(), format!("version {version}"), Vec::new())
        }
        Body::SchemaDeleted { .. } => {
            (Action::SchemaDelete.name(), String::new(), vec![value("version", active, "")])
        }
        _ => return None,
    };
    Some(new_record(action, queue, &subject, values))
}

/// Returns a record without its caller, time and outcome.
fn new_record(
    action: &str,
    queue: &str,
    subject: &str,
    values: Vec<wire::AuditValue>,
) -> wire::AuditRecord {
    wire::AuditRecord {
        action: action.to_owned(),
        queue: queue.to_owned(),
        subject: subject.to_owned(),
        values,
        ..wire::AuditRecord::default()
    }
}

/// Adds the caller to a record.
fn by(caller: &Caller, record: wire::AuditRecord) -> wire::AuditRecord {
    wire::AuditRecord {
        who: caller.principal.to_string(),
        from: caller.peer.to_string(),
        by: caller.interface.to_string(),
        ..record
    }
}
