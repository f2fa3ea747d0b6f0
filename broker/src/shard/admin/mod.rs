//! Administration: requests that change queues, groups, contracts, schedules, tokens and dead
//! letters.
//!
//! The receiver of a method shows what it may touch. [`Planner`] validates a change, [`Admin`] adds
//! it to the batch, and [`committer::Committer`] commits it. `tokens.rs` is the shortest example.

pub(super) mod committer;
pub(super) mod tokens;

pub(super) mod contracts;
pub(super) mod dead_letters;
mod define;
mod groups;
pub(super) mod messages;
pub(super) mod queues;
pub(super) mod schedules;

use qwerq_core::entry::Origin;
use qwerq_core::{MessageId, NewMessage, Pending, QueueId};
use qwerq_proto::wire;

use super::commit::log::Log;
use super::connections::reply::Reply;
use super::context::RequestContext;
use super::inspect::{Reader, View};
use crate::replay::MovedMessage;
use dead_letters::redrive_cursors::RedriveCursors;

/// Validates a request and plans its entries, without changing the state or the batch.
pub(super) struct Planner<'a> {
    pub(super) view: View<'a>,
}

/// Lets admin handlers read messages, add entries to the batch and queue replies. It cannot commit.
pub(super) struct Admin<'a> {
    pub(super) context: RequestContext,
    pub(super) view: View<'a>,
    pub(super) reader: Reader<'a>,
    pub(super) log: &'a mut Log,
    pub(super) pending: &'a mut Pending,
    pub(super) replies: &'a mut Vec<Reply>,
    pub(super) redrive_cursors: &'a mut RedriveCursors,
}

impl<'a> Admin<'a> {
    fn planner(&self) -> Planner<'a> {
        Planner { view: self.view }
    }
}

impl Admin<'_> {
    /// Checks a message against the limits of a queue that exists, and counts it there until the
    /// commit.
    pub(super) fn admit(
        &mut self,
        to: QueueId,
        message: &NewMessage<'_>,
        id: MessageId,
    ) -> Result<(), wire::Error> {
        let queue = self.view.state.queue(to).expect("the caller has just found it");
        let now = self.view.clock.now();
        queue
            .admit(self.pending, now, message)
            .map_err(|rejection| self.view.refused(queue, now, &rejection))?;
        self.pending.add(queue, message, id);
        Ok(())
    }

    /// Adds an entry that moves admitted messages.
    pub(super) fn push_moved(&mut self, origin: Origin, messages: Vec<MovedMessage>) {
        self.log.push_moved(self.view.clock.now(), origin, messages);
    }
}
