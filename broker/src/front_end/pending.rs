//! A request of a [`LocalSession`] that has no reply yet, and what happens when it is dropped.
//!
//! Other requests share the session, so dropping one cannot close it. A fetch or a call is
//! cancelled instead, and messages that the fetch has already leased are released.

use std::sync::Arc;

use prost::Message;
use qwerq_proto::{op, wire};
use tokio::runtime::Handle;

use crate::shard::Command;

use super::LocalSession;
use super::replies::{Reply, Ticket};

/// How a request ends if its future is dropped after it was sent.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum OnDrop {
    /// It runs to its end, or until the session closes.
    Finish,
    /// It is cancelled.
    Cancel,
    /// It is cancelled, and the messages in its FETCHED are released.
    Release,
}

/// A request with an id.
pub(super) struct Pending<'a> {
    session: &'a LocalSession,
    pub(super) id: u32,
    /// `None` once the reply has arrived.
    ticket: Option<Ticket>,
    /// `None` until the request has been sent.
    on_drop: Option<OnDrop>,
}

impl Pending<'_> {
    /// Assigns the id of a request that is about to be sent.
    pub(super) fn new(session: &LocalSession) -> Pending<'_> {
        let ticket = session.0.replies.expect();
        Pending { session, id: ticket.id, ticket: Some(ticket), on_drop: None }
    }

    /// Waits for the reply. Call it as soon as the request has been sent.
    pub(super) async fn reply(mut self, on_drop: OnDrop) -> Reply {
        self.on_drop = Some(on_drop);
        let ticket = self.ticket.as_mut().expect("it is taken only at the end");
        let reply = self.session.0.replies.wait(self.session.shared(), ticket).await;
        self.ticket = None;
        reply
    }
}

impl Drop for Pending<'_> {
    fn drop(&mut self) {
        let Some(mut ticket) = self.ticket.take() else { return };
        let open = &self.session.0;
        let (Some(on_drop), Ok(runtime)) = (self.on_drop, Handle::try_current()) else {
            return open.replies.forget(self.id);
        };

        let shared = Arc::clone(self.session.shared());
        let cancel = wire::Cancel { request_id: self.id };
        if on_drop != OnDrop::Finish && !shared.calls.cancel(open.client.session, cancel) {
            shared.send(Command::Cancel(open.client.session, cancel));
        }

        // An unread reply would hold memory, and delay a leader's handover. Only a release keeps the
        // session open, because closing it is what ends a long request.
        let replies = Arc::clone(&open.replies);
        let releaser = (on_drop == OnDrop::Release).then(|| LocalSession(Arc::clone(open)));
        runtime.spawn(async move {
            let reply = replies.wait(&shared, &mut ticket).await;
            replies.outbox.forget_written();
            if let (Some(session), Ok(fetched)) = (releaser, reply) {
                release(&session, wire::Fetched::decode(fetched).unwrap_or_default()).await;
            }
        });
    }
}

/// Returns messages that nobody will receive, without using an attempt.
async fn release(session: &LocalSession, fetched: wire::Fetched) {
    let lease_ids: Vec<_> = fetched.messages.into_iter().map(|message| message.lease_id).collect();
    if !lease_ids.is_empty() {
        let settle = wire::Settle { lease_ids, confirm: true, ..wire::Settle::default() };
        // If the release fails, the leases expire.
        let _ = session.ask(op::Release, &settle).await;
    }
}
