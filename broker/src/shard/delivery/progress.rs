//! PROGRESS: a handler says how far it is. `admin/messages/progress.rs` keeps the report.

use qwerq_proto::{Opcode, wire};

use crate::session::Requester;
use crate::shard::Shard;
use crate::shard::connections::reply;

impl Shard {
    /// The connection has cut the text to its limit.
    pub(in crate::shard) fn progress(&mut self, requester: Requester, progress: &wire::Progress) {
        let outcome = self.message_leased_to(requester, Opcode::Progress, &progress.lease_id);
        if let Ok((_, message)) = &outcome {
            self.leader.admin.progress.note(
                &self.leader.dispatch,
                *message,
                progress.percent,
                &progress.text,
            );
        }
        if progress.confirm {
            self.leader.replies.push(reply::frame(
                requester,
                Opcode::Settled,
                &super::results::settled_one(outcome.map(drop)),
            ));
        }
    }
}
