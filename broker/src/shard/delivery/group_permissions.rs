//! Permission checks for group-scoped tokens that depend on the state: the group of a lease, and
//! the mode of a queue.
//!
//! The connection has already checked the group named in the request (`session/permission.rs`).

use qwerq_core::{LeaseId, SessionId};
use qwerq_proto::{Opcode, wire};

use crate::metrics::Denied;
use crate::session::action_of;
use crate::shard::{Shard, denied_to};
use crate::token::{Principal, Right};

impl Shard {
    /// Returns the identity of a connection if one of its permissions is limited to groups.
    pub(super) fn group_scoped_principal(&self, session: SessionId) -> Option<&Principal> {
        self.sessions
            .get(session)
            .map(|session| &session.caller.principal)
            .filter(|principal| principal.names_groups())
    }

    /// Refuses a detached lease of a group for which the token may not consume. Other leases belong
    /// to their connection.
    pub(super) fn check_lease(
        &self,
        session: SessionId,
        opcode: Opcode,
        id: LeaseId,
    ) -> Result<(), wire::Error> {
        let (Some(key), Some(principal)) =
            (self.leader.dispatch.group_of_detached(id), self.group_scoped_principal(session))
        else {
            return Ok(());
        };
        let Some((queue, group)) = self
            .state
            .queue(key.queue)
            .and_then(|queue| Some((queue, queue.groups().get(&key.group)?)))
        else {
            return Ok(());
        };
        principal
            .demand_group(&queue.name, Some(&group.name))
            .inspect_err(|error| self.note_forbidden(session, opcode, &queue.name, error))
    }

    /// Refuses a reader without a group, unless the token may consume the whole stream.
    pub(super) fn check_reader(&self, session: SessionId, stream: &str) -> Result<(), wire::Error> {
        let demanded = self
            .group_scoped_principal(session)
            .map_or(Ok(()), |principal| principal.demand(Right::Consume, stream));
        demanded.inspect_err(|error| self.note_forbidden(session, Opcode::Consume, stream, error))
    }

    /// Counts a permission error for the audit trail.
    #[cold]
    fn note_forbidden(&self, session: SessionId, opcode: Opcode, queue: &str, error: &wire::Error) {
        if let Some(session) = self.sessions.get(session) {
            let denied = Denied {
                action: action_of(opcode).into(),
                queue: queue.into(),
                ..denied_to(&session.caller)
            };
            self.deps.metrics.denials.note(self.clock.wall(), denied, error);
        }
    }
}
