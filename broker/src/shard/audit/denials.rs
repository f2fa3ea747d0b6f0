//! Counts denied requests, and periodically writes the totals to the audit trail.

use std::time::Duration;

use qwerq_core::Audited;
use qwerq_proto::Excerpt;

use crate::clock::Clock;
use crate::metrics::{Denied, is_denial};
use crate::session::local::LocalRequest;
use crate::session::{Action, Caller, Operation, action_of_control};
use crate::shard::command::Command;
use crate::shard::connections::reply::{self, Reply};
use crate::shard::context::RequestContext;
use crate::shard::{Shard, ShardDeps};

impl Shard {
    /// Returns the number of replies so far, including those not sent yet.
    pub(in crate::shard) fn replies_made(&self) -> usize {
        self.leader.replies_sent + self.leader.replies.len()
    }

    /// Counts a refusal if the command's reply is an error. `before` is [`Shard::replies_made`]
    /// before the command.
    pub(in crate::shard) fn note_refusal(
        &self,
        (action, queue): (&'static str, Excerpt),
        before: usize,
    ) {
        let last = self.leader.replies.last().filter(|_| self.replies_made() > before);
        let Some(Reply::Frames { session, bytes }) = last else { return };
        let (Some(error), Some(session)) = (reply::refusal_in(bytes), self.sessions.get(*session))
        else {
            return;
        };
        if is_denial(&error) {
            let denied = Denied { action: action.into(), queue, ..denied_to(&session.caller) };
            self.deps.metrics.denials.note(self.clock.wall(), denied, &error);
        }
    }

    /// Adds the refusal totals to the batch when they are due, or in the last turn.
    pub(in crate::shard) fn write_denials(&mut self) {
        let is_due = until_denials_due(&self.deps, &self.clock)
            .is_some_and(|left| left.is_zero() || self.stopping);
        if is_due {
            for sum in self.deps.metrics.denials.take() {
                self.audit_log(RequestContext::BROKER).push_audited(Audited::Refusal, sum);
            }
        }
    }
}

/// Returns the time until the refusal totals are due to be written.
pub(in crate::shard) fn until_denials_due(deps: &ShardDeps, clock: &Clock) -> Option<Duration> {
    deps.metrics.denials.until_due(clock.wall()).map(Duration::from_millis)
}

/// Identifies a caller for counting refusals. All connections from one address count together.
pub(crate) fn denied_to(caller: &Caller) -> Denied {
    let from = caller.peer.rsplit_once(':').map_or(&*caller.peer, |(address, _)| address);
    Denied {
        who: caller.principal.to_string().into(),
        from: from.into(),
        by: caller.interface.to_string().into(),
        ..Denied::default()
    }
}

/// The audit action of a command, and its queue.
pub(in crate::shard) fn audit_action(command: &Command) -> Option<(&'static str, Excerpt)> {
    let (action, queue) = match command {
        // A REDRIVE that selects no dead letters refers to no queue.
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
            LocalRequest::Settle(_) | LocalRequest::Redeem(_) => return None,
        },
        Command::Change(_, request, _) => request.audit_action()?,
        _ => return None,
    };
    Some((action, queue.into()))
}
