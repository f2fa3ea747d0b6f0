//! A duplicate by unique key passes its later expiry and its higher priority on to the message that
//! holds the key.
//!
//! The message keeps its id and payload. A later expiry is changed in place. A higher priority
//! moves the message to a new position, because groups have already sorted it by its old one. So a
//! message that has started keeps its priority, and a delayed message keeps both.
//!
//! Messages get their positions in the order of the request. So a stored message moves while the
//! items are written, between the new ones. All other upgrades follow the last item.

use std::collections::{BTreeMap, BTreeSet};

use qwerq_core::entry::{ItemHead, Origin};
use qwerq_core::{
    Body, MessageId, MessageMeta, Millis, Priority, Properties, QueueId, Seq, UniqueKey,
    Uniqueness, stored,
};

use super::relations::UNIQUENESS_BYTES;
use super::{batch_bytes, due_and_expiry};
use crate::limits::BATCH_ITEM_BYTES;
use crate::replay::MovedMessage;
use crate::session::item::priority_of;
use crate::session::publish::Publish;
use crate::session::{Item, Items};
use crate::shard::connections::reply::{ItemReply, PendingOriginal};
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

/// Returns the reply to a duplicate whose original may move. Its position is looked up after the
/// commit.
fn reply_after_upgrade(queue: QueueId, key: UniqueKey, id: MessageId, resent: bool) -> ItemReply {
    let original = PendingOriginal { queue, key: String::new(), unique: Some(key) };
    ItemReply::DuplicateOfPending { id, original: Box::new(original), resent }
}

/// The combined effect of a request's duplicates on one message.
#[derive(Clone, Copy)]
struct Upgrade {
    wanted: Properties,
    /// The index of the item that decides the message's new position.
    item: usize,
}

/// The message that holds a unique key, as far as an upgrade needs it.
#[derive(Clone, Copy)]
struct Original {
    id: MessageId,
    properties: Properties,
    /// Whether no group has started it, so that it may move.
    is_waiting: bool,
}

impl Shard {
    /// Returns the indexes of the items that raise the priority of a message from an earlier
    /// request, one for each message. If there are any, the batch is applied first, because moving
    /// a message needs its current state.
    pub(super) fn find_raises(
        &mut self,
        queue: QueueId,
        publish: &Publish,
    ) -> Result<Vec<usize>, Fault> {
        let mut keys = BTreeSet::new();
        let mut raises = Vec::new();
        for (index, item) in publish.items.with_options() {
            let Some(key) = UniqueKey::of(&item.unique_key) else { continue };
            let Some(original) = self.pending_or_stored_original(queue, key) else { continue };
            let is_higher = priority_of(item.priority) > original.properties.priority;
            if is_higher && original.is_waiting && keys.insert(key) {
                raises.push(index);
            }
        }
        if raises.is_empty() {
            return Ok(raises);
        }

        self.apply_pending()?;
        if publish.atomic {
            // The new messages must stay in one batch. If the moves do not fit between them, they
            // follow the last item.
            let mut bytes = batch_bytes(publish.items.iter());
            for key in keys {
                let Some((_, seq, _)) = self.original(queue, key) else { continue };
                let stored_bytes = self.payloads.with(queue, seq, <[u8]>::len)?;
                bytes += stored_bytes.unwrap_or(0) + 2 * BATCH_ITEM_BYTES + UNIQUENESS_BYTES;
            }
            if !self.log.has_room(bytes) {
                raises.clear();
            }
        }
        Ok(raises)
    }

    /// Moves the stored message whose priority `item` raises, unless the item was refused. The
    /// caller must apply the batch before the next delivery.
    #[cold]
    pub(super) fn raise_original(
        &mut self,
        now: Millis,
        queue: QueueId,
        item: Item<'_>,
        reply: &mut ItemReply,
    ) -> Result<(), Fault> {
        let ItemReply::Duplicate { id, resent, .. } = *reply else { return Ok(()) };
        let Some(key) = UniqueKey::of(&item.unique_key) else { return Ok(()) };
        let original = self.original(queue, key).filter(|(original, ..)| original.id == id);
        let Some((original, ..)) = original else { return Ok(()) };

        let wanted = self.upgraded_by(queue, item, original.properties, now);
        *reply = reply_after_upgrade(queue, key, id, resent);
        self.upgrade(now, queue, key, wanted)
    }

    /// Upgrades the messages of which `items` are duplicates by unique key. `replies` has the
    /// result of each item.
    #[cold]
    pub(super) fn upgrade_originals(
        &mut self,
        queue: QueueId,
        items: &Items,
        replies: &mut [ItemReply],
    ) -> Result<(), Fault> {
        let now = self.clock.now();
        let mut upgrades = BTreeMap::<UniqueKey, Upgrade>::new();
        let mut is_urgent = false;
        for (index, (item, reply)) in items.iter().zip(replies).enumerate() {
            let (ItemReply::Duplicate { id, resent, .. }
            | ItemReply::DuplicateOfPending { id, resent, .. }) = *reply
            else {
                continue;
            };

            let Some(key) = UniqueKey::of(&item.unique_key) else { continue };
            let original = self.pending_or_stored_original(queue, key);
            let Some(original) = original.filter(|original| original.id == id) else { continue };
            let before = original.properties;

            let earlier =
                upgrades.get(&key).copied().unwrap_or(Upgrade { wanted: before, item: index });
            let mut after = self.upgraded_by(queue, item, earlier.wanted, now);
            if !original.is_waiting {
                after.priority = before.priority;
            }
            if is_significant(before, after, now) {
                let is_raised = after.priority != earlier.wanted.priority;
                let item = if is_raised { index } else { earlier.item };
                upgrades.insert(key, Upgrade { wanted: after, item });
                is_urgent |= self.leader.pending.unique(queue, key).is_some()
                    || after.priority != before.priority
                    || before.expires_at < now + URGENT_MS;
                *reply = reply_after_upgrade(queue, key, id, resent);
            }
        }

        if upgrades.is_empty() {
            return Ok(());
        }

        // No delivery may happen between reading a message and moving it.
        if is_urgent {
            self.apply_pending()?;
        }

        // The keys are hashes, so the order of the map is random.
        let mut upgrades = Vec::from_iter(upgrades);
        upgrades.sort_unstable_by_key(|(_, upgrade)| upgrade.item);
        for (key, Upgrade { wanted, .. }) in upgrades {
            self.upgrade(now, queue, key, wanted)?;
        }
        if is_urgent { self.apply_pending() } else { Ok(()) }
    }

    /// Adds the entry that raises the expiry and priority of one stored message to `wanted`.
    fn upgrade(
        &mut self,
        now: Millis,
        queue: QueueId,
        key: UniqueKey,
        wanted: Properties,
    ) -> Result<(), Fault> {
        let Some((original, seq, facts)) = self.original(queue, key) else { return Ok(()) };
        let priority =
            if original.is_waiting { wanted.priority } else { facts.properties.priority };
        let properties = upgraded(facts.properties, wanted.expires_at, priority);
        if !is_significant(facts.properties, properties, now) {
            return Ok(());
        }

        if properties.priority == facts.properties.priority {
            self.make_room(BATCH_ITEM_BYTES)?;
            self.log
                .push(now, Body::ExpiryPostponed { queue, seq, expires_at: properties.expires_at });
            return Ok(());
        }

        let Some(mut stored) = self.payloads.with(queue, seq, <[u8]>::to_vec)? else {
            return Ok(());
        };
        stored::priority(&mut stored, properties.priority);

        self.make_room(stored.len() + BATCH_ITEM_BYTES + UNIQUENESS_BYTES)?;
        let head = ItemHead { size: facts.size, properties, due: 0, dedup: None };
        let origin = Origin::Redriven { from: queue, seqs: vec![seq], to: queue, only: None };
        let uniqueness = Some(Uniqueness { key, id: original.id });
        self.log.push_moved(now, origin, vec![MovedMessage { head, stored, uniqueness }]);
        Ok(())
    }

    /// Returns the properties of a message after its duplicate `item` was published at `now`.
    fn upgraded_by(
        &self,
        queue: QueueId,
        item: Item<'_>,
        before: Properties,
        now: Millis,
    ) -> Properties {
        let options = &self.state.queue(queue).expect("just found or created").options;
        let (_, expires_at) = due_and_expiry(options, item, now, Some(now));
        upgraded(before, expires_at, priority_of(item.priority))
    }

    /// Returns the message that holds a unique key, even if its batch has not been applied. Returns
    /// `None` if it is delayed.
    fn pending_or_stored_original(&self, queue: QueueId, key: UniqueKey) -> Option<Original> {
        match self.leader.pending.unique(queue, key) {
            Some((id, properties)) => {
                Some(Original { id, properties: properties?, is_waiting: true })
            }
            None => self.original(queue, key).map(|(original, ..)| original),
        }
    }

    /// Returns the stored message that holds a unique key, unless it is delayed. Admission found it
    /// unexpired or running, so its expiry is ignored.
    fn original(&self, queue: QueueId, key: UniqueKey) -> Option<(Original, Seq, MessageMeta)> {
        let queue = self.state.queue(queue)?;
        let holder = self.leader.dispatch.key_holder(queue, 0, key)?;
        let seq = holder.seq()?;
        let facts = queue.messages().get(seq)?;
        let is_waiting = self.leader.dispatch.is_waiting(queue, 0, seq);
        let original = Original { id: holder.id(), properties: facts.properties, is_waiting };
        Some((original, seq, facts))
    }
}
