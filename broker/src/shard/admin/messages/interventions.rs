//! MESSAGE_RETRY, MESSAGE_REJECT and MESSAGE_DROP: an operator acts on one message of one group.
//! The change and its audit record share a batch.
//!
//! The core decides the outcome (`dispatch/lease/intervention.rs`). This module finds the message
//! and builds the errors.

use qwerq_core::dispatch::{GroupKey, Inapplicable, Intervention};
use qwerq_core::stored::Fields;
use qwerq_core::{MessageId, Seq};
use qwerq_proto::tracked::state::WAITING;
use qwerq_proto::{ErrorCode, secret, wire};

use crate::limits::DEAD_LETTER_TEXT_BYTES_MAX;
use crate::session::Action;
use crate::shard::admin::Planner;
use crate::shard::admin::committer::Committer;
use crate::shard::audit::value;
use crate::shard::connections::reply::Handled;
use crate::shard::inspect::messages::{SETTLED, check_id, not_found};
use crate::shard::lookup::{group_of, queue_of};

/// The error of a dead letter if the operator gave no reason.
const NO_REASON: &str = "rejected by an operator";

impl Committer<'_> {
    pub(in crate::shard) fn intervene(
        &mut self,
        name: &wire::MessageName,
        asked: Intervention<'_>,
    ) -> Handled<wire::Done> {
        // Commit first, because a pending settlement takes precedence.
        self.commit()?;
        let (key, seq) = self.planner().target_of(name)?;
        self.push_intervention(name, key, seq, asked)?;
        self.commit()?;
        Ok(wire::Done::default())
    }

    /// Puts the change and its record into the batch.
    fn push_intervention(
        &mut self,
        name: &wire::MessageName,
        key: GroupKey,
        seq: Seq,
        asked: Intervention<'_>,
    ) -> Handled<()> {
        let before = self.view().message_state(key, seq, 1);
        let id = self
            .reader()
            .read_named(key.queue, seq, name, |stored| Fields::of(stored).id())?
            .flatten()
            .map(MessageId);
        let Some(id) = id else {
            let why = if before.state == SETTLED {
                Inapplicable::Settled
            } else {
                Inapplicable::NotFound
            };
            return Err(refusal(name, &before, why).into());
        };

        let error = error_of(asked, &before);
        let (intervention, action, after) = match asked {
            Intervention::Retry => (asked, Action::MessageRetry, "due"),
            Intervention::Reject(_) => {
                (Intervention::Reject(&error), Action::MessageReject, "dead letter")
            }
            Intervention::Drop => (asked, Action::MessageDrop, "dropped"),
        };
        if let Err(why) = self.propose_intervention(key, seq, intervention)? {
            return Err(refusal(name, &before, why).into());
        }

        if asked == Intervention::Retry {
            self.note_interruption(key, seq);
        }
        let mut values =
            vec![value("seq", "", seq), value("id", "", id), value("state", &before.state, after)];
        if let Intervention::Reject(reason) = asked {
            values
                .extend((!reason.is_empty()).then(|| value("reason", "", secret::hidden(&error))));
        }

        let action = action.name().to_owned();
        let queue = name.queue.clone();
        self.push_record(wire::AuditRecord {
            action,
            queue,
            subject: before.group,
            values,
            ..wire::AuditRecord::default()
        });
        Ok(())
    }
}

impl Planner<'_> {
    fn target_of(&self, name: &wire::MessageName) -> Result<(GroupKey, Seq), wire::Error> {
        check_id(name)?;
        let key = self.one_group(&name.queue, &name.group)?;
        let seq = name.seq.ok_or_else(|| {
            ErrorCode::InvalidArgument.with(
                "name the message by its position; MESSAGE_GET returns the position for an \
                    id",
            )
        })?;
        Ok((key, seq))
    }

    /// Returns the named group, or the queue's only group if `group` is empty.
    pub(super) fn one_group(&self, queue: &str, group: &str) -> Result<GroupKey, wire::Error> {
        let queue = queue_of(self.view.state, queue)?;
        let group = match queue.groups().keys().next() {
            _ if !group.is_empty() => group_of(self.view.state, &queue.name, group)?.1,
            Some(only) if queue.groups().len() == 1 => *only,
            _ => {
                let name = &queue.name;
                let groups = queue.groups().len();
                let text = match groups {
                    0 => format!(
                        "queue `{name}` has no group; create one with `qwer-q group create GROUP \
                         -q {name}`"
                    ),
                    _ => format!(
                        "queue `{name}` has {groups} groups; name the group, which `qwer-q group \
                         list -q {name}` shows"
                    ),
                };
                return Err(ErrorCode::GroupRequired.with(text).detail("queue", name));
            }
        };
        Ok(GroupKey { queue: queue.id, group })
    }
}

/// Returns the error text for a dead letter. Without a reason it quotes the last failure, which
/// would otherwise be lost.
fn error_of(asked: Intervention<'_>, state: &wire::MessageState) -> String {
    match (asked, state.failures.last().filter(|last| !last.error.is_empty())) {
        (Intervention::Reject(""), Some(last)) => format!("{NO_REASON} after: {}", last.error),
        (Intervention::Reject(""), None) => NO_REASON.to_owned(),
        (Intervention::Reject(reason), _) => {
            reason[..reason.floor_char_boundary(DEAD_LETTER_TEXT_BYTES_MAX)].to_owned()
        }
        (Intervention::Retry | Intervention::Drop, _) => String::new(),
    }
}

fn refusal(
    name: &wire::MessageName,
    message: &wire::MessageState,
    why: Inapplicable,
) -> wire::Error {
    let queue = &name.queue;
    let wire::MessageState { group, seq, .. } = message;
    let flags = format!("{queue} -g {group} --seq {seq}");
    let (state, text) = match why {
        Inapplicable::NotFound => return not_found(name),
        Inapplicable::Settled | Inapplicable::Settling => (
            SETTLED,
            format!(
                "is settled already for group `{group}`; `qwer-q explain {flags}` says if it is a \
                 dead letter"
            ),
        ),
        Inapplicable::NotTried => (
            WAITING,
            format!(
                "has no attempt to retry in group `{group}`; `qwer-q explain {flags}` says what \
                 it waits for"
            ),
        ),
        Inapplicable::DeadLetter => (
            "dead-letter",
            format!("is a dead letter already; `qwer-q message drop {flags}` settles it"),
        ),
    };
    ErrorCode::WrongMessageState
        .with(format!("message {seq} of `{queue}` {text}"))
        .detail("queue", queue)
        .detail("state", state)
}
