//! QUEUE_PURGE and RECORDS_PURGE: remove all messages or records of a queue, or those that it had
//! when the client counted them.

use std::collections::BTreeSet;

use qwerq_core::entry::MESSAGES_PER_ENTRY_MAX;
use qwerq_core::stored::Fields;
use qwerq_core::{Body, MessageId, QueueId, Space};
use qwerq_proto::wire;

use crate::session::Requester;
use crate::shard::Fault;
use crate::shard::admin::Admin;
use crate::shard::admin::committer::Committer;
use crate::shard::connections::reply::Handled;
use crate::shard::lookup::queue_of;

impl Committer<'_> {
    pub(in crate::shard) fn queue_purge(
        &mut self,
        requester: Requester,
        purge: &wire::QueuePurge,
    ) -> Handled<wire::Purged> {
        // Commit first, so that the purge includes all earlier publishes.
        self.commit()?;
        let queue = queue_of(self.state(), &purge.name)?;
        let id = queue.id;
        let to = queue.next_seq().min(purge.end_seq.unwrap_or(u64::MAX));
        let delayed_to = queue.next_delayed().min(purge.end_delayed.unwrap_or(u64::MAX));
        let messages = queue.stored_below(to, delayed_to);

        self.admin().forget_keys_of_dead_letters(id, to)?;
        self.admin().forget_keys_of_delayed(id, delayed_to)?;
        self.commit_alone(Body::Purged { queue: id, to, delayed_to })?;
        self.planner().note_removal(requester, &purge.name, "a queue was purged");
        Ok(wire::Purged { messages, next_seq: None, searched: None })
    }

    pub(in crate::shard) fn records_purge(
        &mut self,
        requester: Requester,
        purge: &wire::QueuePurge,
    ) -> Handled<wire::Purged> {
        // Commit first, so that the purge includes the records of all earlier acks.
        self.commit()?;
        let Some(stream) = self.state().records(queue_of(self.state(), &purge.name)?) else {
            return Ok(wire::Purged::default());
        };
        let to = stream.next_seq().min(purge.end_seq.unwrap_or(u64::MAX));
        let messages = stream.stored_below(to, 0);

        let body = Body::Purged { queue: stream.id, to, delayed_to: 0 };
        self.commit_change(body)?;
        self.planner().note_removal(requester, &purge.name, "the records of a queue were purged");
        Ok(wire::Purged { messages, ..wire::Purged::default() })
    }
}

impl Admin<'_> {
    /// Forgets the idempotency keys of the delayed messages below the number `end`. The purge does
    /// that by itself only if it leaves no delayed message.
    fn forget_keys_of_delayed(&mut self, id: QueueId, end: u64) -> Result<(), Fault> {
        let queue = self.view.state.queue(id).expect("the caller has just found it");
        let is_kept = |number: &u64| queue.delayed().key_of(*number).is_some();
        let mut kept = (end..queue.next_delayed()).filter(is_kept).peekable();
        if kept.peek().is_none() || !queue.remembers_keys() {
            return Ok(());
        }

        let mut purged: BTreeSet<MessageId> = queue.delayed_with_keys().collect();
        for number in kept {
            let read = |stored: &[u8]| Fields::of(stored).id().map(MessageId);
            if let Some(Some(kept)) =
                self.reader.read_message((id, Space::Delayed), number, read)?
            {
                purged.remove(&kept);
            }
        }

        for ids in Vec::from_iter(purged).chunks(MESSAGES_PER_ENTRY_MAX) {
            let body = Body::DelayedKeysForgotten { queue: id, ids: ids.to_vec() };
            self.log.push(self.view.clock.now(), body);
        }
        Ok(())
    }
}
