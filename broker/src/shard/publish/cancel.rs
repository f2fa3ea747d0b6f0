//! CANCEL_DELAYED: removes a message that is not due yet.
//!
//! A cancel by delay key joins the batch like a publish, so many of them share a sync. A cancel by
//! id must read stored messages. It is a job. The reply waits for the commit, so `removed` is
//! durable.

use qwerq_core::entry::Cancelled;
use qwerq_core::{Body, DelayedKey, QueueId};
use qwerq_proto::{MESSAGE_ID_BYTES, Opcode, wire};

use crate::session::Requester;
use crate::shard::connections::reply;
use crate::shard::jobs::budget::Meter;
use crate::shard::jobs::delayed_search::{DelayedSearch, Stop, check_name};
use crate::shard::jobs::{Job, Remainder};
use crate::shard::lookup::queue_of;
use crate::shard::{Fault, Shard};

/// The search for a delayed message by its id.
struct CancelById {
    requester: Requester,
    search: DelayedSearch,
}

impl Job for CancelById {
    fn step(mut self: Box<Self>, shard: &mut Shard, meter: &mut Meter) -> Result<Remainder, Fault> {
        match self.search.resume(shard, meter)? {
            Stop::Found(key) if shard.cancel_at(self.requester, self.search.queue, key)? => {
                Ok(None)
            }
            Stop::Found(_) | Stop::Yield => Ok(Some(self)),
            Stop::End => {
                shard.answer_cancel(self.requester, false);
                Ok(None)
            }
        }
    }
}

impl Shard {
    /// Handles CANCEL_DELAYED, by delay key or by id.
    pub(in crate::shard) fn cancel_delayed(
        &mut self,
        requester: Requester,
        cancel: &wire::CancelDelayed,
    ) -> Result<(), Fault> {
        let found = check_name(cancel, "cancel")
            .and_then(|()| Ok(queue_of(&self.state, &cancel.queue)?.id));
        match (found, <[u8; MESSAGE_ID_BYTES]>::try_from(cancel.id.as_ref())) {
            (Err(error), _) => self.leader.replies.push(reply::error(requester, &error)),
            (Ok(queue), Err(_)) => self.cancel_by_key(requester, queue, &cancel.delay_key),
            (Ok(queue), Ok(id)) => {
                // The message may be in a batch that is not applied yet.
                self.commit()?;
                let found =
                    self.state.queue(queue).expect("no batch deletes a queue beside other entries");
                let job = CancelById { requester, search: DelayedSearch::new(found, id) };
                self.start_job(requester.session, Box::new(job))?;
            }
        }
        Ok(())
    }

    /// Cancels the delayed message that holds `delay_key`, if there is one.
    fn cancel_by_key(&mut self, requester: Requester, queue: QueueId, delay_key: &str) {
        let now = self.clock.now();
        // A message can only have a delay key if all nodes read format 4, so no format check is
        // needed.
        let gone = self.state.queue(queue).expect("just found").holder_of(
            &self.leader.pending,
            now,
            delay_key,
        );
        if gone.is_some() {
            self.leader.pending.pass_delay_key(queue, delay_key, gone, None);
            self.log.push(
                now,
                Body::Cancelled { queue, which: Cancelled::ByDelayKey(delay_key.to_owned()) },
            );
        }
        self.answer_cancel(requester, gone.is_some());
    }

    /// Removes the message that the search found, unless it is due or gone by now. Returns whether
    /// the cancel has been answered.
    fn cancel_at(
        &mut self,
        requester: Requester,
        queue: QueueId,
        key: DelayedKey,
    ) -> Result<bool, Fault> {
        // A pending entry may remove it.
        self.commit()?;
        let now = self.clock.now();
        if key.due <= now
            || self.state.queue(queue).is_none_or(|queue| queue.delayed().get(key).is_none())
        {
            return Ok(false);
        }

        // Admission does not account for this entry, so commit it at once.
        self.log.push(now, Body::Cancelled { queue, which: Cancelled::At(key) });
        self.answer_cancel(requester, true);
        self.commit()?;
        Ok(true)
    }

    /// Queues the reply to a cancel.
    fn answer_cancel(&mut self, requester: Requester, removed: bool) {
        self.leader.replies.push(reply::frame(
            requester,
            Opcode::DelayedCancelled,
            &wire::DelayedCancelled { removed },
        ));
    }
}
