//! A duplicate by unique key passes its later expiry and its higher priority on to the message that
//! waits.
//!
//! The message keeps its id and payload. A later expiry is changed in place. A higher priority
//! moves the message to a new position, because groups have already sorted it by its old one.

use std::collections::BTreeMap;

use qwerq_core::dispatch::UniqueKey;
use qwerq_core::entry::{ItemHead, Origin};
use qwerq_core::{
    Body, Format, MessageId, MessageMeta, Millis, Priority, Properties, QueueId, Seq, stored,
};

use super::due_and_expiry;
use super::relations::UniqueItem;
use crate::limits::BATCH_ITEM_BYTES;
use crate::replay::MovedMessage;
use crate::session::Items;
use crate::session::item::priority_of;
use crate::shard::connections::reply::{ItemReply, PendingOriginal};
use crate::shard::context::RequestContext;
use crate::shard::{Fault, Shard};

/// A message that expires within this time is upgraded before the shard continues, so that it
/// cannot expire while the batch is written.
const URGENT_MS: u64 = 10_000;

/// Returns `properties` with the later expiry and the higher priority. An expiry of 0 means never.
fn upgraded(properties: Properties, expires_at: Millis, priority: Priority) -> Properties {
    let expires_at = if properties.expires_at == 0 || expires_at == 0 {
        0
    } else {
        expires_at.max(properties.expires_at)
    };
    Properties { expires_at, priority: priority.max(properties.priority), ..properties }
}

/// Whether an upgrade is worth a write. In a burst of equal publishes, each one would add less than
/// 1% to the time to live.
fn is_significant(before: Properties, after: Properties, now: Millis) -> bool {
    let lives_longer = match after.expires_at {
        0 => before.expires_at != 0,
        at => at - before.expires_at > at.saturating_sub(now) / 100,
    };
    lives_longer || after.priority != before.priority
}

impl Shard {
    /// Upgrades the messages of which `items` are duplicates by unique key. `replies` has the
    /// result of each item.
    #[cold]
    pub(super) fn upgrade_originals(
        &mut self,
        context: RequestContext,
        queue: QueueId,
        items: &Items,
        replies: &mut [ItemReply],
    ) -> Result<(), Fault> {
        let now = self.clock.now();
        let mut upgrades = BTreeMap::<UniqueKey, Properties>::new();
        let mut is_urgent = false;
        for (item, reply) in items.iter().zip(replies) {
            let (ItemReply::Duplicate { id, .. } | ItemReply::DuplicateOfPending { id, .. }) =
                *reply
            else {
                continue;
            };

            let Some(key) = self.leader.unique.key_of(item) else { continue };
            let pending = self.leader.pending.unique(queue, key);
            let original = pending
                .or_else(|| self.original(queue, key).map(|(id, _, facts)| (id, facts.properties)));
            let Some((_, before)) = original.filter(|(first, _)| *first == id) else { continue };

            let options = &self.state.queue(queue).expect("just found or created").options;
            let (_, expires_at) = due_and_expiry(options, item, now, Some(now));
            let after = upgraded(
                upgrades.get(&key).copied().unwrap_or(before),
                expires_at,
                priority_of(item.priority),
            );
            if is_significant(before, after, now) {
                upgrades.insert(key, after);
                is_urgent |= pending.is_some()
                    || after.priority != before.priority
                    || before.expires_at < now + URGENT_MS;
                // This form of the reply looks up the position after the commit.
                let original = PendingOriginal { queue, key: String::new(), unique: Some(key) };
                *reply = ItemReply::DuplicateOfPending { id, original: Box::new(original) };
            }
        }

        if upgrades.is_empty() {
            return Ok(());
        }

        // Older nodes of a cluster cannot change an expiry in place.
        let in_place = self.formats(context).check(Format::V0_1_2, "a later expiry").is_ok();
        // No delivery may happen between reading a message and moving it.
        let is_exclusive = is_urgent || !in_place;
        if is_exclusive {
            self.apply_pending()?;
        }

        for (key, wanted) in upgrades {
            self.upgrade(now, queue, key, wanted, in_place)?;
        }
        if is_exclusive { self.apply_pending() } else { Ok(()) }
    }

    /// Adds the entry that raises the expiry and priority of one stored message to `wanted`.
    fn upgrade(
        &mut self,
        now: Millis,
        queue: QueueId,
        key: UniqueKey,
        wanted: Properties,
        in_place: bool,
    ) -> Result<(), Fault> {
        let Some((id, seq, facts)) = self.original(queue, key) else { return Ok(()) };
        let properties = upgraded(facts.properties, wanted.expires_at, wanted.priority);
        let keeps_priority = properties.priority == facts.properties.priority;
        if keeps_priority && in_place {
            self.make_room(BATCH_ITEM_BYTES)?;
            self.log
                .push(now, Body::ExpiryPostponed { queue, seq, expires_at: properties.expires_at });
            return Ok(());
        }

        let Some(mut stored) = self.payloads.with(queue, seq, <[u8]>::to_vec)? else {
            return Ok(());
        };
        if !keeps_priority {
            stored::priority(&mut stored, properties.priority);
        }

        self.make_room(stored.len() + BATCH_ITEM_BYTES)?;
        let head = ItemHead { size: facts.size, properties, due: 0, dedup: None };
        let origin = Origin::Redriven { from: queue, seqs: vec![seq], to: queue, only: None };
        self.log.push_moved(now, origin, vec![MovedMessage { head, stored }]);
        self.log.note_unique_keys(vec![UniqueItem { key, id, at: 0 }]);
        Ok(())
    }

    /// Returns the stored message that holds a unique key. Admission found it unexpired, so the
    /// time that has passed since then is ignored.
    fn original(&self, queue: QueueId, key: UniqueKey) -> Option<(MessageId, Seq, MessageMeta)> {
        let queue = self.state.queue(queue)?;
        let (id, seq) = self.leader.unique.keys.waiting(&self.leader.dispatch, queue, 0, key)?;
        Some((id, seq, queue.messages().get(seq)?))
    }
}
