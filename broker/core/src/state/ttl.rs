//! Extends the time to live of a queue's stored messages. It never shortens one or revives an
//! expired message.

use super::State;
use crate::entry::Applied;
use crate::ids::{Millis, QueueId, Seq};

impl State {
    /// Extends the time to live of all unexpired messages. Dispatch need not be notified, because a
    /// sweep that finds nothing schedules the next expiry.
    pub(super) fn ttl_extended(&mut self, now: Millis, id: QueueId, ttl_ms: u64) -> Applied {
        let Some(queue) = self.queues.get_mut(&id) else { return Applied::Nothing };
        let extended = |due: Millis, expires_at: Millis| {
            if expires_at > now { expires_at.max(due.saturating_add(ttl_ms)) } else { expires_at }
        };
        self.dirty
            .chunks
            .extend(queue.messages.change_expiries(extended).into_iter().map(|chunk| (id, chunk)));
        self.dirty.delayed_queues.insert(id);
        self.dirty
            .delayed
            .extend(queue.delayed.change_expiries(extended).into_iter().map(|key| (id, key)));
        Applied::Nothing
    }

    /// Postpones the expiry of one message. The leader has checked that it had not expired, or is
    /// leased.
    pub(super) fn expiry_postponed(
        &mut self,
        id: QueueId,
        seq: Seq,
        expires_at: Millis,
    ) -> Applied {
        let chunk = self
            .queues
            .get_mut(&id)
            .and_then(|queue| queue.messages.postpone_expiry(seq, expires_at));
        self.dirty.chunks.extend(chunk.map(|chunk| (id, chunk)));
        Applied::Nothing
    }
}
