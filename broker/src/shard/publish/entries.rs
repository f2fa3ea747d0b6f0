//! Encodes the items of a publish as Publish entries of the batch. Each payload is copied once,
//! into the batch's buffer.

use qwerq_core::entry::{ItemWriter, MESSAGES_PER_ENTRY_MAX};
use qwerq_core::{Admission, Millis, stored};

use super::admission::add_to_pending;
use super::invalid::InvalidItem;
use super::relations::{RelatedItem, UniqueItem};
use super::{PublishPlan, batch_bytes, content};
use crate::session::Item;
use crate::shard::command::PublishCommand;
use crate::shard::connections::reply::{ItemReply, PendingOriginal};
use crate::shard::{Fault, Shard};

/// The outcome of writing the items of a publish.
pub(super) struct Written {
    /// One reply per item, in order.
    pub(super) replies: Vec<ItemReply>,
    /// The items that have yet to be dead-lettered.
    pub(super) invalid: Vec<InvalidItem>,
}

/// A Publish entry that is being written.
struct OpenEntry {
    writer: ItemWriter,
    /// The offset of its payload in the batch's buffer.
    payload_at: usize,
    /// Its index in `Leader::first_seqs` once it is applied.
    index: usize,
    now: Millis,
    /// `now` on the wall clock.
    published_at: Millis,
    unique_keys: Vec<UniqueItem>,
}

impl Shard {
    /// Admits each item of a publish, and writes the new ones into the batch.
    pub(super) fn write_items(
        &mut self,
        plan: &PublishPlan,
        command: &mut PublishCommand,
    ) -> Result<Written, Fault> {
        let PublishPlan { context, queue, .. } = *plan;
        let mut violations = std::mem::take(&mut command.violations).into_iter().peekable();
        let mut replies = Vec::with_capacity(command.publish.items.len());
        let mut invalid = Vec::new();

        let items = &command.publish.items;
        for start in (0..items.len()).step_by(MESSAGES_PER_ENTRY_MAX) {
            let chunk = start..items.len().min(start + MESSAGES_PER_ENTRY_MAX);
            if plan.may_exceed_batch && !command.publish.atomic {
                self.make_room(batch_bytes(chunk.clone().map(|position| items.get(position))))?;
            }

            let mut entry = self.open_entry(plan, chunk.len());
            let now = entry.now;
            for position in chunk {
                let item = items.get(position);
                let pending = &self.leader.pending;
                let violation = violations
                    .next_if(|(at, _)| *at == position)
                    .map(|(_, error)| error)
                    .filter(|error| {
                        !self.is_duplicate_of_stored(context, pending, queue, item, now, error)
                    });
                replies.push(match violation {
                    None => self.write_item(plan, &mut entry, item, command.version_of(position)),
                    Some(error) => {
                        self.divert_invalid(plan, item, position, now, error, &mut invalid)
                    }
                });
            }
            self.log.end_publish(now, queue, entry.writer, entry.payload_at);
            self.log.note_unique_keys(entry.unique_keys);
        }
        Ok(Written { replies, invalid })
    }

    /// Begins a Publish entry for up to `items` messages.
    #[inline]
    fn open_entry(&mut self, plan: &PublishPlan, items: usize) -> OpenEntry {
        let now = plan.atomic_at.unwrap_or_else(|| self.clock.now());
        let index = self.leader.first_seqs.len() + self.log.len();
        let (writer, payload_at) = self.log.begin_publish(now, plan.queue, items);
        let published_at = self.clock.wall_at(now);
        OpenEntry { writer, payload_at, index, now, published_at, unique_keys: Vec::new() }
    }

    /// Admits a valid item, and writes it unless it is a duplicate or refused. `version` is the
    /// contract version that validated it.
    #[inline]
    fn write_item(
        &mut self,
        plan: &PublishPlan,
        entry: &mut OpenEntry,
        item: Item<'_>,
        version: u32,
    ) -> ItemReply {
        match self.admit(plan.context, &self.leader.pending, plan.queue, item, entry.now) {
            Ok(Admission::New) => self.write_new_message(plan, entry, item, version),
            Ok(Admission::Duplicate { id, seq }) => ItemReply::Duplicate { id, seq },
            Ok(Admission::DuplicateOfPending { id }) => {
                let original = PendingOriginal {
                    queue: plan.queue,
                    key: item.idempotency_key.clone(),
                    unique: self.leader.unique.key_of(item),
                };
                ItemReply::DuplicateOfPending { id, original: Box::new(original) }
            }
            Err(error) => ItemReply::Refused(Box::new(error)),
        }
    }

    /// Counts an admitted item as pending, and encodes it in the form that consumers receive.
    #[inline]
    fn write_new_message(
        &mut self,
        plan: &PublishPlan,
        entry: &mut OpenEntry,
        item: Item<'_>,
        version: u32,
    ) -> ItemReply {
        let now = entry.now;
        let at = entry.writer.positioned();
        let id = self.message_id(plan.queue, item, now);
        let queue = self.state.queue(plan.queue).expect("just found or created");
        let related = self.related_item(plan.context, &self.leader.pending, queue, item, now, id);
        let pending = &mut self.leader.pending;
        let (mut head, replaced) =
            add_to_pending(pending, queue, &self.clock, now, item, id, related.as_deref());

        let (appendix, added_bytes) =
            related.as_deref().map(RelatedItem::appendix).unwrap_or_default();
        let late = related.as_ref().is_some_and(|related| related.is_late);
        if let Some(key) = related.as_ref().and_then(|related| related.unique_key) {
            entry.unique_keys.push(UniqueItem { key, id, at });
        }
        let relation = related
            .filter(|related| !related.relation.is_none())
            .map(|related| Box::new(related.relation));

        if let Some(field) = &plan.find_field {
            head.properties.find = field.hashes(id, version, item.payload, &item.ordering_key);
        }
        head.size +=
            added_bytes + u32::try_from(item.attachment.len()).expect("an attachment is bounded");

        let is_delayed = head.due != 0;
        let content = content(item, id, entry.published_at, version);
        entry.writer.item_of_publish(self.log.buffer(), head, &item.delay_key, relation, |out| {
            stored::attachment(out, &item.attachment);
            content.encode(out);
            out.extend_from_slice(&appendix);
        });

        if is_delayed {
            ItemReply::Delayed { id, replaced, late }
        } else {
            ItemReply::Stored { id, entry: entry.index, at, replaced, late }
        }
    }
}
