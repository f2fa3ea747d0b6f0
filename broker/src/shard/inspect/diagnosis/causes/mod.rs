//! Adds causes and remedies to the problems that `crate::troubles` detects, using details such as
//! lease holders and last errors.
//!
//! The work per problem is bounded. `groups.rs` and `lateness.rs` cover groups, `filters.rs`
//! filters, `sets.rs` fan-in sets, and `queues.rs` the rest. `next_step.rs` adds them to EXPLAIN.
//! `common.rs` finds the causes by which problems are merged.

mod common;
mod filters;
mod groups;
mod lateness;
mod next_step;
mod queues;
mod sets;

use std::sync::Arc;

use qwerq_core::{Millis, Queue, QueueId, Seq, SessionId};
use qwerq_proto::wire;

use crate::shard::Fault;
use crate::shard::inspect::{Reader, View};
use crate::troubles::{Report, Trouble};

impl Reader<'_> {
    /// Describes troubles. It returns `None` for those whose queue or group was deleted since they
    /// were found.
    pub(in crate::shard) fn causes(
        &mut self,
        troubles: &[(Arc<str>, Trouble)],
    ) -> Result<Vec<Option<wire::Trouble>>, Fault> {
        let mut described = Vec::new();
        for (queue, trouble) in troubles {
            described.push(match self.view.state.queue_named(queue) {
                Some(queue) => self.cause(queue.id, *trouble)?,
                None => None,
            });
        }
        Ok(described)
    }

    pub(in crate::shard) fn cause(
        &mut self,
        id: QueueId,
        trouble: Trouble,
    ) -> Result<Option<wire::Trouble>, Fault> {
        let queue = self.view.troubled(id);
        let mut report = Report::of_queue(trouble.kind(), trouble.severity(), &queue.name);
        match trouble {
            Trouble::Group(group, _) if !queue.groups().contains_key(&group) => return Ok(None),
            Trouble::Group(group, symptom) => self.symptom(&mut report, id, group, symptom)?,
            Trouble::DeadLetters { stored, .. } => {
                self.stored_dead_letters(&mut report, id, stored)?
            }
            Trouble::Refused(_)
            | Trouble::UnregisteredContract(_)
            | Trouble::InvalidMessages(_) => self.view.publishers(&mut report, queue, trouble),
            Trouble::Unmatched(_) => self.view.unmatched(&mut report, queue),
            Trouble::Unevaluated(_) => self.view.unevaluated(&mut report, queue),
            Trouble::NoResponder => self.view.no_responder(&mut report, queue),
            Trouble::Paused(_) => self.view.paused(&mut report, queue),
            Trouble::NearFull(percent) => self.view.near_full(&mut report, queue, percent),
            Trouble::NeverConsumed(waiting) => {
                self.view.never_consumed(&mut report, queue, waiting)
            }
            Trouble::StuckSets(sets) => self.view.sets_are_stuck(&mut report, queue, sets),
            Trouble::ScheduleWaits(overdue_ms) => {
                self.view.schedule_waits(&mut report, queue, overdue_ms)
            }
            Trouble::ClockSetBack(ahead_ms) => {
                self.view.clock_set_back(&mut report, queue, ahead_ms)
            }
        }
        Ok(Some(report.finish()))
    }
}

impl<'a> View<'a> {
    pub(in crate::shard) fn troubled(&self, id: QueueId) -> &'a Queue {
        self.state.queue(id).expect("the caller has just found it")
    }

    pub(in crate::shard) fn client_name(&self, session: SessionId) -> Option<&'a str> {
        self.sessions.get(session).map(|session| &*session.client)
    }

    pub(in crate::shard) fn ago_ms(&self, at: Millis) -> u64 {
        self.clock.now().saturating_sub(at)
    }
}

/// When the first stored message from a position on has arrived.
fn arrival(queue: &Queue, from: Seq) -> Option<Millis> {
    queue.messages().get(queue.messages().next_at(from)?).map(|facts| facts.at)
}
