//! Adds causes and remedies to the problems that `crate::problems` detects, using details such as
//! lease holders and last errors.
//!
//! The work per problem is bounded. `groups.rs`, `failures.rs` and `lateness.rs` cover groups,
//! `filters.rs` filters, `sets.rs` fan-in sets, `handlers.rs` dead letter handlers, `expiry.rs`
//! expired messages, and `queues.rs`
//! the rest. `next_step.rs` adds them to EXPLAIN. `common.rs` finds the causes by which problems
//! are merged.

mod common;
mod expiry;
mod failures;
mod filters;
mod groups;
mod handlers;
mod lateness;
mod next_step;
mod queues;
mod sets;

use std::sync::Arc;

use qwerq_core::{Millis, Queue, QueueId, Seq, SessionId};
use qwerq_proto::wire;

use crate::problems::{Problem, Report, describe_gap, describe_misread};
use crate::shard::Fault;
use crate::shard::inspect::{Reader, View};

impl Reader<'_> {
    /// Describes problems. The result is `None` for those whose queue or group was deleted since
    /// they were detected.
    pub(in crate::shard) fn causes(
        &mut self,
        problems: &[(Arc<str>, Problem)],
    ) -> Result<Vec<Option<wire::Trouble>>, Fault> {
        let mut described = Vec::new();
        for (queue, problem) in problems {
            described.push(match self.view.state.queue_named(queue) {
                Some(queue) => self.cause(queue.id, *problem)?,
                None => None,
            });
        }
        Ok(described)
    }

    pub(in crate::shard) fn cause(
        &mut self,
        id: QueueId,
        problem: Problem,
    ) -> Result<Option<wire::Trouble>, Fault> {
        let queue = self.view.affected_queue(id);
        let mut report = Report::of_queue(problem.kind(), problem.severity(), &queue.name);
        match problem {
            Problem::Group(group, _) if !queue.groups().contains_key(&group) => return Ok(None),
            Problem::Group(group, symptom) => self.symptom(&mut report, id, group, symptom)?,
            Problem::DeadLetters { stored, .. } => {
                self.stored_dead_letters(&mut report, id, stored)?
            }
            Problem::Refused(_)
            | Problem::UnregisteredContract(_)
            | Problem::InvalidMessages(_) => self.view.publishers(&mut report, queue, problem),
            Problem::Unmatched(_) => self.view.unmatched(&mut report, queue),
            Problem::HeldBack(messages) => self.view.held_back(&mut report, queue, messages),
            Problem::Unevaluated(_) => self.view.unevaluated(&mut report, queue),
            Problem::Starved(group, _) => {
                let described = self.view.starved(&mut report, queue, group);
                return Ok(described.map(|()| report.finish()));
            }
            Problem::Expiring(expired) => self.view.expiring(&mut report, queue, expired),
            Problem::AllFailing(failing) => {
                let described = self.view.most_fail(&mut report, queue, failing);
                return Ok(described.map(|()| report.finish()));
            }
            Problem::LongBackoff(backoff) => {
                let described = failures::describe_backoff(&mut report, queue, backoff);
                return Ok(described.map(|()| report.finish()));
            }
            Problem::Skipped(group, _) => {
                let group = queue.groups().get(&group);
                let gap =
                    group.and_then(|it| self.view.recent_gap(queue, it, self.view.clock.now()));
                return Ok(gap.map(|gap| describe_gap(&queue.name, &gap, problem.severity())));
            }
            Problem::Misread(at, _) => {
                let misreads = self.view.queue_stats(queue, false).misreads;
                let describe = |it| describe_misread(&queue.name, it, problem.severity());
                return Ok(misreads.get(at).map(describe));
            }
            Problem::Handler(backlog) => {
                let described = self.view.handler_is_behind(&mut report, queue, backlog);
                return Ok(described.map(|()| report.finish()));
            }
            Problem::NoResponder => self.view.no_responder(&mut report, queue),
            Problem::Paused(_) => self.view.paused(&mut report, queue),
            Problem::NearFull(percent) => self.view.near_full(&mut report, queue, percent),
            Problem::NeverConsumed(waiting) => {
                self.view.never_consumed(&mut report, queue, waiting)
            }
            Problem::StuckSets(sets) => self.sets_are_stuck(&mut report, queue, sets)?,
            Problem::ScheduleWaits(overdue_ms) => {
                self.view.schedule_waits(&mut report, queue, overdue_ms)
            }
            Problem::ClockSetBack(ahead_ms) => {
                self.view.clock_set_back(&mut report, queue, ahead_ms)
            }
        }
        Ok(Some(report.finish()))
    }
}

impl<'a> View<'a> {
    pub(in crate::shard) fn affected_queue(&self, id: QueueId) -> &'a Queue {
        self.state.queue(id).expect("the caller has just found it")
    }

    pub(in crate::shard) fn client_name(&self, session: SessionId) -> Option<&'a str> {
        self.sessions.get(session).map(|session| &*session.client)
    }

    pub(in crate::shard) fn ago_ms(&self, at: Millis) -> u64 {
        self.clock.now().saturating_sub(at)
    }
}

/// Returns the arrival time of the first stored message at or after `from`.
fn arrival(queue: &Queue, from: Seq) -> Option<Millis> {
    queue.messages().get(queue.messages().next_at(from)?).map(|facts| facts.at)
}
