//! Moves the messages of any queue to another one, or each dead letter back to its source, in
//! bounded steps. Only front ends request this.
//!
//! A message is validated and written as in a redrive (`redrive.rs`). The front end controls the
//! pace, and tracks where the next step begins.

use std::collections::BTreeMap;

use prost::Message;
use qwerq_core::dispatch::GroupKey;
use qwerq_core::entry::Origin;
use qwerq_core::{Queue, QueueId, Seq, Space};
use qwerq_proto::{ErrorCode, wire};

use super::redrive::{Admitted, RULES_TIME, Transfer, header};
use crate::dead_letter::SOURCE_QUEUE;
use crate::limits::{LISTED_BYTES_MAX, LISTED_MAX};
use crate::runtime;
use crate::session::local::MoveStep;
use crate::session::{Action, Requester};
use crate::shard::Fault;
use crate::shard::admin::committer::Committer;
use crate::shard::admin::{Admin, Planner};
use crate::shard::audit::value;
use crate::shard::connections::reply::Handled;
use crate::shard::dead_letters::arriving_in;
use crate::shard::lookup::queue_of;
use crate::token::Right;
use crate::written_version::contract_queue;

impl Committer<'_> {
    pub(in crate::shard) fn move_messages(
        &mut self,
        requester: Requester,
        step: &MoveStep,
    ) -> Handled<wire::Redriven> {
        // Commit first, to include pending dead letters, and pending publishes that count against a
        // destination's limits.
        self.commit()?;
        let from = queue_of(self.state(), &step.from)?.id;
        if !step.to.is_empty() {
            if step.to == step.from {
                return Err(ErrorCode::InvalidArgument
                    .with(format!("the messages are in `{}` already; name another queue", step.to))
                    .into());
            }
            self.planner().redrive_target(&step.to)?;
        }

        let end = self.planner().found(from).next_seq().min(step.end_seq.unwrap_or(Seq::MAX));
        let max = if step.max == 0 { u64::MAX } else { step.max.into() };
        let next_at = |admin: &Self, seq| {
            admin.planner().found(from).messages().next_at(seq).filter(|seq| *seq < end)
        };
        let mut outcome = wire::Redriven {
            next_seq: next_at(self, step.from_seq),
            end_seq: Some(end),
            ..wire::Redriven::default()
        };
        let mut by_destination = BTreeMap::<_, (Vec<_>, Vec<_>)>::new();
        let mut bytes = 0;
        let began = runtime::now();
        for read in 0..LISTED_MAX {
            let Some(seq) = outcome.next_seq.filter(|_| outcome.redriven < max) else { break };
            bytes += self
                .planner()
                .found(from)
                .messages()
                .get(seq)
                .map_or(0, |facts| facts.size as usize);
            if read > 0 && (bytes > LISTED_BYTES_MAX || runtime::since(began) >= RULES_TIME) {
                break;
            }

            outcome.next_seq = next_at(self, seq + 1);
            if self.planner().is_held(from, seq) {
                continue;
            }
            let decode = |stored: &[u8]| {
                wire::Delivered::decode(stored).expect("what is stored was encoded by us")
            };
            let Some(message) = self.reader().read_message((from, Space::Live), seq, decode)?
            else {
                continue;
            };

            match self.admin().admit_moving(requester, from, seq, &message, &step.to)? {
                Ok((to, (only, moved))) => {
                    self.planner().warn_of_type(from, to, &message, &mut outcome.warnings);
                    let (seqs, messages) = by_destination.entry((to, only)).or_default();
                    seqs.push(seq);
                    messages.push(moved);
                    outcome.redriven += 1;
                }
                Err(error) => {
                    outcome.refused += 1;
                    outcome.refusal.get_or_insert(error);
                }
            }
        }

        for ((to, only), (seqs, messages)) in by_destination {
            if only.is_some() {
                self.hide_later_copies(to);
            }
            self.admin().push_moved(Origin::Redriven { from, seqs, to, only }, messages);
        }
        if outcome.redriven > 0 {
            self.push_record(wire::AuditRecord {
                action: Action::Redrive.name().to_owned(),
                queue: step.from.clone(),
                subject: step.to.clone(),
                values: vec![value("letters", outcome.redriven, "")],
                ..wire::AuditRecord::default()
            });
        }
        self.commit()?;
        Ok(outcome)
    }
}

impl Admin<'_> {
    /// Admits a message to the queue `given`, or to its source if that is empty. In its source,
    /// only the group that dead-lettered it receives it.
    fn admit_moving(
        &mut self,
        requester: Requester,
        from: QueueId,
        seq: Seq,
        message: &wire::Delivered,
        given: &str,
    ) -> Result<Result<(QueueId, Admitted), wire::Error>, Fault> {
        let source = header(message, SOURCE_QUEUE);
        let no_source = || {
            ErrorCode::InvalidArgument
                .with("the message is no dead letter, so it has no source; name a destination")
        };
        let name = if given.is_empty() { source.ok_or_else(no_source) } else { Ok(given) };
        let to = name.and_then(|name| {
            let session = self
                .view
                .sessions
                .get(requester.session)
                .ok_or_else(|| ErrorCode::Cancelled.with("the client has gone"))?;
            session.caller.principal.demand(Right::Publish, name)?;
            let to = self.planner().redrive_target(name)?;
            let holder = &self.planner().found(from).name;
            self.view.screen(requester, holder)?.permit_move(holder, (seq, message), name)?;
            Ok(to)
        });
        let to = match to {
            Ok(to) => to,
            Err(error) => return Ok(Err(error)),
        };

        // A recreated source has no group yet, and keeps the message for its first one.
        let for_all_groups = source != Some(&self.planner().found(to).name)
            || self.planner().found(to).groups().is_empty();
        let contract = contract_queue(self.planner().found(from), message).map(str::to_owned);
        let transfer = Transfer {
            message,
            from,
            to,
            contract: contract.as_deref(),
            for_all_groups,
            omits_key_text: false,
        };
        Ok(self.admit_unchanged(seq, transfer)?.map(|(only, mut message)| {
            message.head.properties = arriving_in(
                self.planner().found(to),
                message.head.properties,
                self.view.clock.now(),
            );
            (to, (only, message))
        }))
    }
}

impl<'a> Planner<'a> {
    /// Whether a consumer holds a message or has hidden it. Moving it would get it handled twice.
    fn is_held(&self, queue: QueueId, seq: Seq) -> bool {
        let now = self.view.clock.now();
        self.found(queue).groups().values().any(|group| {
            let is_hidden = group.attempts().get(&seq).is_some_and(|tried| tried.not_before > now);
            is_hidden
                || self.view.dispatch.holding(GroupKey { queue, group: group.id }, seq).is_some()
        })
    }

    fn found(&self, id: QueueId) -> &'a Queue {
        self.view.state.queue(id).expect("it was found after the last commit")
    }
}
