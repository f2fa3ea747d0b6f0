//! The context that is passed along with a request.

use qwerq_core::SessionId;

use super::Command;
use crate::session::Requester;

/// Identifies the request on whose behalf the shard is working.
#[derive(Debug, Clone, Copy)]
pub(super) struct RequestContext {
    /// The requesting session, or `None` for the broker's own work.
    pub(super) session: Option<SessionId>,
    /// Whether the request's group was created for it while it waited.
    pub(super) created_group: bool,
}

impl RequestContext {
    /// The context of work that no client requested, such as a timer.
    pub(super) const BROKER: Self = RequestContext { session: None, created_group: false };

    /// Returns the context of a newly received command.
    pub(super) fn of(command: &Command) -> Self {
        RequestContext { session: command.session(), created_group: false }
    }
}

impl From<SessionId> for RequestContext {
    fn from(session: SessionId) -> Self {
        RequestContext { session: Some(session), created_group: false }
    }
}

impl From<Requester> for RequestContext {
    fn from(requester: Requester) -> Self {
        requester.session.into()
    }
}
