//! Subscriptions without a group: ROLE_TAIL, and consumers of a stream that name none. They get
//! messages without leases and create nothing.

use qwerq_core::{QueueId, Seq, SubscriptionKey};
use qwerq_proto::wire::start_at::At;
use qwerq_proto::{ErrorCode, wire};

use super::consume::bounds;
use crate::shard::clients::seen::DeclaredContract;
use crate::shard::connections::reply;
use crate::shard::lookup::{queue_of, start_of};
use crate::shard::{Fault, Shard};

impl Shard {
    /// Opens a tail, which follows the end of an existing queue or stream.
    pub(super) fn open_tail(
        &mut self,
        key: SubscriptionKey,
        consume: &wire::Consume,
    ) -> Result<Result<wire::ConsumeAck, wire::Error>, Fault> {
        // An offset is ignored, because a tail that reconnects continues at the end.
        let start = consume.start_at.and_then(|start| start.at);
        let is_elsewhere = matches!(start, Some(At::Beginning(_) | At::TimeMs(_)));
        if is_elsewhere || !consume.group.is_empty() {
            return Ok(Err(ErrorCode::InvalidArgument.with(
                "a tail has no group and begins at the end; subscribe with the role CONSUME \
                    for either, or look back with peek",
            )));
        }

        // The tail begins after everything that was published before this request.
        self.commit()?;
        let queue = match queue_of(&self.state, &consume.queue) {
            Ok(queue) => queue,
            Err(error) => return Ok(Err(error)),
        };
        let id = queue.id;
        let end = queue.next_seq();
        Ok(self.filter_tail(key, consume).and_then(|()| self.begin_reading(key, id, end, consume)))
    }

    /// Opens a reader at the requested position of a stream, by default at its end. If retention
    /// has passed a requested offset, the reader's first message reports the gap.
    pub(super) fn open_reader(
        &mut self,
        key: SubscriptionKey,
        id: QueueId,
        consume: &wire::Consume,
    ) -> Result<Result<wire::ConsumeAck, wire::Error>, Fault> {
        self.commit()?;
        let queue = self.state.queue(id).expect("just found or created");
        let end = wire::StartAt { at: Some(At::End(true)) };
        let start = start_of(queue, &self.clock, Some(consume.start_at.as_ref().unwrap_or(&end)));
        let end_offset = Some(queue.next_seq());
        let declared =
            DeclaredContract { contract: &consume.contract, reads: consume.reads.as_ref() };
        self.leader.clients.subscribes(key.session);
        self.leader.clients.consumed(key.session, id, "", declared, self.clock.now());

        let ack = self.begin_reading(key, id, start, consume);
        Ok(ack.map(|ack| wire::ConsumeAck { start_offset: Some(start), end_offset, ..ack }))
    }

    /// Opens a reader in dispatch at the position `from`.
    fn begin_reading(
        &mut self,
        key: SubscriptionKey,
        queue: QueueId,
        from: Seq,
        consume: &wire::Consume,
    ) -> Result<wire::ConsumeAck, wire::Error> {
        self.leader
            .dispatch
            .read(key, queue, from, bounds(consume))
            .map_err(|rejection| reply::refusal(&rejection))?;
        Ok(wire::ConsumeAck { subscription: consume.subscription, ..wire::ConsumeAck::default() })
    }
}
