//! Observers are connections that only send requests about the cluster, so every node accepts them.
//! A follower redirects all other connections to the leader, and closes them.

use std::sync::Arc;

use qwerq_core::SessionId;
use qwerq_proto::{Opcode, encode_frame, wire};
use rustc_hash::FxHashMap;

use crate::calls::Calls;
use crate::session::Outbox;

use crate::shard::command::Command;

/// The observers of this node.
#[derive(Default)]
pub(super) struct Observers {
    outboxes: FxHashMap<SessionId, Arc<Outbox>>,
}

impl Observers {
    /// Adds an observer.
    pub(super) fn add(&mut self, session: SessionId, outbox: &Arc<Outbox>) {
        self.outboxes.insert(session, Arc::clone(outbox));
    }

    /// Answers a command if its session is an observer. Returns whether it is.
    pub(super) fn answer(
        &mut self,
        session: SessionId,
        command: &Command,
        not_leader: impl FnOnce() -> wire::Error,
    ) -> bool {
        let Some(outbox) = self.outboxes.get(&session).map(Arc::clone) else { return false };
        match command {
            Command::Reply { frames, .. } => {
                outbox.append(|out| out.extend_from_slice(frames));
            }
            Command::Closed { .. } => {
                outbox.close();
                self.outboxes.remove(&session);
            }
            other => {
                if let Some(requester) = other.requester() {
                    let error = not_leader();
                    outbox.append(|out| {
                        encode_frame(out, Opcode::Error, requester.request_id, &error)
                    });
                }
            }
        }
        outbox.wake();
        true
    }

    /// Closes all observers.
    pub(super) fn close(&mut self) {
        #[expect(clippy::iter_over_hash_type, reason = "each connection closes on its own")]
        for (_, outbox) in self.outboxes.drain() {
            outbox.close();
        }
    }
}

/// Sends `not-leader` to a connection and closes it. In a planned handover, the connection first
/// answers the calls that are on their way, and then closes itself.
pub(super) fn redirect(
    calls: &Calls,
    session: SessionId,
    outbox: &Outbox,
    not_leader: &wire::Error,
) {
    if calls.dismiss(session, not_leader) {
        return;
    }
    outbox.append(|out| encode_frame(out, Opcode::Error, None, not_leader));
    outbox.close();
}
