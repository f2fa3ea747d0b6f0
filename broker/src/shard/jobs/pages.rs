//! Paged requests: searches, dumps, redrives, stepwise purges and moves. The client keeps the
//! cursor and requests one page at a time, so each request is a single-step job.
//!
//! If the turn has no budget left, the request waits in the queue of its session, and later
//! commands wait behind it (`waiting.rs`).

use qwerq_core::SessionId;
use qwerq_proto::{ErrorCode, Opcode, encode_frame};

use super::budget::Meter;
use super::{Job, Remainder};
use crate::session::Operation;
use crate::session::local::LocalRequest;
use crate::shard::waiting::Reason;
use crate::shard::{Command, Fault, Shard};

/// Whether a command asks for a page.
#[inline]
pub(in crate::shard) fn is_page(command: &Command) -> bool {
    match command {
        Command::Operation(_, operation) | Command::LargeReply(_, operation, _) => {
            match &**operation {
                Operation::Peek(peek) => !peek.filter.is_empty(),
                Operation::Dump(_)
                | Operation::RecordList(_)
                | Operation::DeadLetters(_)
                | Operation::DeadLettersByError(_)
                | Operation::DeadLettersPurge(_)
                | Operation::MessagesPurge(_)
                | Operation::Redrive(_) => true,
                _ => false,
            }
        }
        Command::Local(_, request) => matches!(**request, LocalRequest::Move(_)),
        _ => false,
    }
}

/// Replaces a waiting page request with an error reply. A client that has only shut down its
/// sending side still gets one reply for each request.
pub(in crate::shard) fn cancel(command: &mut Command) {
    if let Some(requester) = command.requester().filter(|_| is_page(command)) {
        let error = ErrorCode::Cancelled.with(
            "the connection was closed before the request \
            began; keep it open until the reply arrives",
        );
        let mut frames = Vec::new();
        encode_frame(&mut frames, Opcode::Error, requester.request_id, &error);
        *command = Command::Reply { session: requester.session, frames };
    }
}

/// The page that a session waits for.
struct NextPage(SessionId);

impl Job for NextPage {
    fn step(self: Box<Self>, shard: &mut Shard, _: &mut Meter) -> Result<Remainder, Fault> {
        shard.resume(Reason::Job(self.0)).map(|()| None)
    }
}

impl Shard {
    /// Queues a job for a page that this turn has no budget for. Returns the session that must wait
    /// for it.
    #[inline]
    pub(in crate::shard) fn defer_page(&mut self, command: &Command) -> Option<SessionId> {
        if !self.leader.jobs.budget.is_spent() || !is_page(command) {
            return None;
        }
        command
            .session()
            .inspect(|session| self.leader.jobs.push_first(*session, Box::new(NextPage(*session))))
    }
}
