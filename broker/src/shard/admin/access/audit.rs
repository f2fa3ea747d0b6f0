//! The audit trail: who has changed what, from where, and what came of it.
//!
//! A record goes into the same batch as its change, so that both are durable or neither is.
//! Refusals are summed up first (`metrics/denied.rs`). The core decides how long records are kept.

use std::collections::BTreeSet;
use std::time::Duration;

use prost::Message;
use qwerq_core::options::SchemaMode;
use qwerq_core::{Audited, Body, Queue, QueueId, QueueOptions};
use qwerq_proto::queue_option::given;
use qwerq_proto::{Excerpt, excerpt, secret, wire};

use crate::limits::LISTED_BYTES_MAX;
use crate::metrics::{Denied, is_denial};
use crate::queue_options::options_on_wire;
use crate::session::local::LocalRequest;
use crate::session::{Action, Caller, Operation, action_of_control};
use crate::shard::Parts;
use crate::shard::clock::Clock;
use crate::shard::command::Command;
use crate::timestamp;
use crate::token::Record;

use crate::shard::admin::Admin;
use crate::shard::connections::reply::{self, Reply};

/// Records that AUDIT gives when the request does not say how many, and at most.
const LISTED: (u32, u32) = (100, 1_000);

/// Records that one request looks at.
const LOOKED_AT_MAX: usize = 10_000;

/// Most bytes of a record. Its texts are cut, and values that do not fit go into further records.
pub(in crate::shard::admin) const RECORD_BYTES_MAX: usize = 4 << 10;

/// Tag and length of a value in a record.
const VALUE_TAGS_BYTES: usize = 3;

/// The outcome of a change that succeeded.
const DONE: &str = "done";

/// The audit action of a command, and its queue.
pub(in crate::shard) fn audit_action(command: &Command) -> Option<(&'static str, Excerpt)> {
    let (action, queue) = match command {
        // A REDRIVE that names no dead letters is about no queue.
        Command::Operation(_, operation) if matches!(&**operation, Operation::Redrive(redrive) if redrive.letters.is_none()) =>
        {
            return None;
        }
        Command::Operation(_, operation) if let Operation::Control(control) = &**operation => {
            (action_of_control(control), &*control.queue)
        }
        Command::Operation(_, operation) => (operation.audit_name()?, operation.queue()),
        Command::Local(_, request) => match &**request {
            LocalRequest::Create(change) => (Action::QueueCreate.name(), &*change.name),
            LocalRequest::Update(change) => (Action::QueueUpdate.name(), &*change.name),
            LocalRequest::Move(step) => (Action::Redrive.name(), &*step.from),
            LocalRequest::Redeem(_) => return None,
        },
        Command::Register(register) if !register.dry_run => {
            (Action::SchemaRegister.name(), &*register.queue)
        }
        Command::SchemaActivate(activate) => {
            (Action::SchemaActivate.name(), &*activate.select.queue)
        }
        _ => return None,
    };
    Some((action, queue.into()))
}

/// A value that has changed; what was not there before, or is not any more, is empty.
pub(in crate::shard::admin) fn value(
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
    pairs
        .map(|((option, before), (_, after))| value(option.name, before, after))
        .chain(labels)
        .collect()
}

/// What a new token may do, and until when.
fn rights(name: &str, facts: &[u8]) -> Vec<wire::AuditValue> {
    let token = Record::read(facts).to_wire(name, false);
    let end = token.expires_at_ms.map(|end| value("expires_at", "", timestamp::format_ms(end)));
    token.rights.iter().map(|right| value(&right.right, "", &right.queues)).chain(end).collect()
}

/// Cuts the texts of a record, and splits it if its values are too many. Every record passes
/// through here, whoever has made it.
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
    let (mut full, mut last) = (Vec::new(), record.clone());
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

impl Admin<'_> {
    /// Puts a change into the batch, and a record of it if it is one that operators make.
    pub(in crate::shard) fn push_change(&mut self, body: Body) {
        let record = self.record_of(&body);
        self.push(body);
        if let Some(record) = record {
            self.push_record(record);
        }
    }

    /// Puts a record of a change into the batch, which has the change too.
    pub(in crate::shard::admin) fn push_record(&mut self, record: wire::AuditRecord) {
        let record = match self.own().asking.and_then(|session| self.sessions().get(session)) {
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
            wire::AuditRecord { at_ms: self.clock().wall(), outcome: DONE.to_owned(), ..record },
        );
    }

    /// Puts a complete record into the batch.
    fn push_audited(&mut self, what: Audited, record: wire::AuditRecord) {
        for record in bounded(record) {
            // Each record gets its own number, even for an older version that reads the entry.
            let number = self.state().next_audited() + self.entries_in_batch() as u64;
            self.push(Body::Audited { what, number, record: record.encode_to_vec() });
        }
    }

    /// The record of an entry. `None`: such entries are not audited.
    fn record_of(&self, body: &Body) -> Option<wire::AuditRecord> {
        let schema_mode = self.parts().config.schema_mode;
        let record = |action: &str, queue: &str, subject: String, values| wire::AuditRecord {
            action: action.to_owned(),
            queue: queue.to_owned(),
            subject,
            values,
            ..wire::AuditRecord::default()
        };
        let about = |id: &QueueId,
                     action: &str,
                     tell: &dyn Fn(&Queue) -> (String, Vec<wire::AuditValue>)| {
            let queue = self.state().queue(*id)?;
            let (subject, values) = tell(queue);
            Some(record(action, &queue.name, subject, values))
        };
        let active = |queue: &Queue| {
            queue.schemas().active().map_or_else(String::new, |active| active.version.to_string())
        };
        match body {
            Body::QueueCreated { name, options, .. } => {
                let values = changed(&self.parts().config.queue_defaults, options, schema_mode);
                let values = values
                    .into_iter()
                    .map(|value| wire::AuditValue { before: String::new(), ..value })
                    .collect();
                Some(record(Action::QueueCreate.name(), name, String::new(), values))
            }
            Body::QueueUpdated { queue, options } => {
                about(queue, Action::QueueUpdate.name(), &|queue| {
                    (String::new(), changed(&queue.options, options, schema_mode))
                })
                .filter(|record| !record.values.is_empty())
            }
            Body::QueueDeleted { queue } => about(queue, Action::QueueDelete.name(), &|queue| {
                (String::new(), vec![value("messages", queue.stored_messages(), "")])
            }),
            Body::Purged { queue, .. } if queue.is_records() => {
                about(&queue.owner(), Action::RecordsPurge.name(), &|_| {
                    (
                        String::new(),
                        vec![value(
                            "records",
                            self.state().queue(*queue).map_or(0, Queue::stored_messages),
                            0,
                        )],
                    )
                })
            }
            Body::Purged { queue, .. } => about(queue, Action::QueuePurge.name(), &|queue| {
                (String::new(), vec![value("messages", queue.stored_messages(), 0)])
            }),
            Body::GroupCreated { queue, name, floor, .. } => {
                about(queue, Action::GroupCreate.name(), &|_| {
                    (name.clone(), vec![value("position", "", floor)])
                })
            }
            Body::GroupDeleted { queue, group } => {
                about(queue, Action::GroupDelete.name(), &|queue| {
                    let group = queue.groups().get(group);
                    (
                        group.map_or_else(String::new, |group| group.name.clone()),
                        self.audited_effect(body),
                    )
                })
            }
            Body::Sought { queue, group, to } => about(queue, Action::Seek.name(), &|queue| {
                let group = queue.groups().get(group);
                let (name, floor) = group
                    .map_or_else(Default::default, |group| (group.name.clone(), group.ack_floor()));
                (name, [vec![value("position", floor, to)], self.audited_effect(body)].concat())
            }),
            Body::SchemaVersion { queue, record } => {
                about(queue, Action::SchemaRegister.name(), &|queue| {
                    (
                        record.message_type.clone(),
                        vec![value("version", active(queue), record.version)],
                    )
                })
            }
            Body::SchemaRefreshed { queue, record } => about(queue, "contract.refresh", &|_| {
                (
                    record.message_type.clone(),
                    vec![value("version", record.version, record.version)],
                )
            }),
            Body::SchemaActive { queue, version } => {
                about(queue, Action::SchemaActivate.name(), &|queue| {
                    (String::new(), vec![value("version", active(queue), version)])
                })
            }
            Body::SchemaRetired { queue, version } => {
                about(queue, Action::SchemaRetire.name(), &|_| {
                    (format!("version {version}"), Vec::new())
                })
            }
            Body::SchemaDeleted { queue } => about(queue, Action::SchemaDelete.name(), &|queue| {
                (String::new(), vec![value("version", active(queue), "")])
            }),
            Body::Token { name, facts } => {
                let (action, values) = match (facts, self.state().token(name)) {
                    (None, _) => (Action::TokenRevoke, Vec::new()),
                    (Some(_), Some(_)) => (Action::TokenRotate, Vec::new()),
                    (Some(facts), None) => (Action::TokenCreate, rights(name, facts)),
                };
                Some(record(action.name(), "", name.clone(), values))
            }
            // Messages, what consumers do with them, and what the broker notes for itself.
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
            | Body::Cancelled { .. }
            | Body::SettledThrough { .. }
            | Body::KeysForgotten { .. }
            | Body::DelayedKeysForgotten { .. }
            | Body::Leased(_)
            | Body::TtlExtended { .. }
            | Body::ExpiryPostponed { .. }
            | Body::WallClock { .. }
            | Body::ClientSeen { .. }
            | Body::ClientsWatched
            | Body::Audited { .. }
            | Body::Skipped { .. } => None,
            // `queues/control.rs` makes this record, because the entry does not say whether a lane
            // was paused or updated.
            Body::Controlled { .. } | Body::FilterSet { .. } => None,
        }
    }

    /// How many replies there have been so far, those that wait included.
    pub(in crate::shard) fn replies_made(&self) -> usize {
        self.own().answered + self.waiting_replies().len()
    }

    /// Counts a refusal if the command's reply is an error. `before` is [`Admin::replies_made`]
    /// before the command.
    pub(in crate::shard) fn note_refusal(
        &self,
        (action, queue): (&'static str, Excerpt),
        before: usize,
    ) {
        let last = self.waiting_replies().last().filter(|_| self.replies_made() > before);
        let Some(Reply::Frames { session, bytes }) = last else { return };
        let (Some(error), Some(session)) =
            (reply::refusal_in(bytes), self.sessions().get(*session))
        else {
            return;
        };
        if is_denial(&error) {
            let denied = Denied { action: action.into(), queue, ..denied_to(&session.caller) };
            self.parts().metrics.denials.note(self.clock().wall(), denied, &error);
        }
    }

    /// Puts the sums of refusals into the batch when they are due, or when this is the last turn.
    pub(in crate::shard) fn write_denials(&mut self) {
        let is_due = until_denials_due(self.parts(), self.clock())
            .is_some_and(|left| left.is_zero() || self.is_stopping());
        if is_due {
            for sum in self.parts().metrics.denials.take() {
                self.push_audited(Audited::Refusal, sum);
            }
        }
    }

    /// AUDIT.
    pub(in crate::shard) fn audit(&self, request: &wire::Audit) -> wire::AuditRecords {
        let limit =
            if request.limit == 0 { LISTED.0 } else { request.limit.min(LISTED.1) } as usize;
        let is_wanted = |record: &wire::AuditRecord| {
            (request.queue.is_empty() || record.queue == request.queue)
                && request.since_ms.is_none_or(|since| record.at_ms.max(record.until_ms) >= since)
        };
        // What is still being summed up is newer than all records.
        let mut records = if request.before.is_none() {
            self.parts().metrics.denials.so_far()
        } else {
            Vec::new()
        };
        records.retain(is_wanted);
        let (mut last, mut bytes, mut is_more) = (0, 0, false);
        for (looked_at, (number, _, record)) in
            self.state().audited_before(request.before.unwrap_or(u64::MAX)).enumerate()
        {
            if looked_at >= LOOKED_AT_MAX || records.len() >= limit || bytes >= LISTED_BYTES_MAX {
                is_more = true;
                break;
            }
            last = number;
            // A newer version may have written what this one does not read.
            let Ok(decoded) = wire::AuditRecord::decode(record) else { continue };
            if is_wanted(&decoded) {
                bytes += record.len();
                records.push(wire::AuditRecord { number: Some(number), ..decoded });
            }
        }
        wire::AuditRecords { records, next: is_more.then_some(last) }
    }
}

/// How long until the sums of refusals are to be written.
pub(in crate::shard) fn until_denials_due(parts: &Parts, clock: &Clock) -> Option<Duration> {
    parts.metrics.denials.until_due(clock.wall()).map(Duration::from_millis)
}

/// Adds the caller to a record.
fn by(caller: &Caller, record: wire::AuditRecord) -> wire::AuditRecord {
    wire::AuditRecord {
        who: caller.who.to_string(),
        from: caller.peer.to_string(),
        by: caller.way.to_string(),
        ..record
    }
}

/// The caller as refusals are counted: all connections from one address count together.
pub(crate) fn denied_to(caller: &Caller) -> Denied {
    let from = caller.peer.rsplit_once(':').map_or(&*caller.peer, |(address, _)| address);
    Denied {
        who: caller.who.to_string().into(),
        from: from.into(),
        by: caller.way.to_string().into(),
        ..Denied::default()
    }
}
