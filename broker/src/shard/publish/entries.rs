//! Encodes the items of a publish as Publish entries of the batch. Each payload is copied once,
//! into the batch's buffer.

use qwerq_core::entry::{ItemHead, ItemWriter, MESSAGES_PER_ENTRY_MAX};
use qwerq_core::{Admission, MessageId, Millis, UniqueKey, Uniqueness, stored};

use super::admission::{add_to_pending, is_resent, take_unique_key};
use super::invalid::InvalidItem;
use super::relations::RelatedItem;
use super::{PublishPlan, batch_bytes, content, extra_bytes, message_id};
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
}

/// A message that admission has accepted and counted.
struct Admitted<'a> {
    item: Item<'a>,
    id: MessageId,
    /// The contract version that validated it.
    version: u32,
    head: ItemHead<&'a str>,
    related: Option<Box<RelatedItem>>,
    uniqueness: Option<Box<Uniqueness>>,
    /// Whether it replaces a delayed message.
    replaced: bool,
}

impl Shard {
    /// Admits each item of a publish, and writes the new ones into the batch.
    pub(super) fn write_items(
        &mut self,
        plan: &PublishPlan,
        command: &mut PublishCommand,
    ) -> Result<Written, Fault> {
        let PublishPlan { queue, .. } = *plan;
        let mut violations = std::mem::take(&mut command.violations).into_iter().peekable();
        let items = &command.publish.items;
        let target = self.state.queue(queue).expect("just found or created");
        target.prefetch_keys(items.idempotency_keys());

        let mut replies = Vec::with_capacity(items.len());
        let mut invalid = Vec::new();
        let mut raises = plan.raises.iter().copied().peekable();
        let may_exceed_batch = plan.may_exceed_batch || !plan.raises.is_empty();

        while replies.len() < items.len() {
            // An entry ends early at an item that moves a stored message, which needs its own entry.
            let start = replies.len();
            let limit = items.len().min(start + MESSAGES_PER_ENTRY_MAX);
            let raise = raises.next_if(|position| *position < limit);
            let end = raise.map_or(limit, |position| position + 1);
            if may_exceed_batch && !command.publish.atomic {
                self.make_room(batch_bytes((start..end).map(|position| items.get(position))))?;
            }

            let mut entry = self.open_entry(plan, end - start);
            let now = entry.now;
            while let Some((position, error)) =
                violations.next_if(|(at, _)| (replies.len()..end).contains(at))
            {
                self.write_valid_items(plan, &mut entry, command, position, &mut replies);
                let item = items.get(position);
                let pending = &self.leader.pending;
                if !self.is_duplicate_of_stored(pending, queue, item, now, &error) {
                    let reply = self.divert_invalid(plan, item, position, now, error, &mut invalid);
                    replies.push(reply);
                }
            }
            self.write_valid_items(plan, &mut entry, command, end, &mut replies);
            self.log.end_publish(now, queue, entry.writer, entry.payload_at);
            if let Some(position) = raise {
                self.raise_original(now, queue, items.get(position), &mut replies[position])?;
            }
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
        OpenEntry { writer, payload_at, index, now, published_at }
    }

    /// Admits the items before position `end` that have no reply yet, and writes those that are
    /// neither duplicates nor refused.
    ///
    /// This loop runs for every message. Its steps are always inlined, because passing their large
    /// arguments and results through memory would cost more than the steps themselves.
    fn write_valid_items(
        &mut self,
        plan: &PublishPlan,
        entry: &mut OpenEntry,
        command: &PublishCommand,
        end: usize,
        replies: &mut Vec<ItemReply>,
    ) {
        let now = entry.now;
        let queue = self.state.queue(plan.queue).expect("just found or created");

        for position in replies.len()..end {
            let item = command.publish.items.get(position);
            match self.admit(&self.leader.pending, queue, item, now) {
                Ok(Admission::New) => {
                    let id = message_id(&mut self.ids, queue.id, item, now);
                    let related = self.related_item(&self.leader.pending, queue, item, now, id);
                    let pending = &mut self.leader.pending;
                    let clock = &self.clock;
                    let (head, replaced) =
                        add_to_pending(pending, queue, clock, now, item, id, related.as_deref());
                    let uniqueness = take_unique_key(pending, queue.id, item, id, &head)
                        .map(|key| Box::new(Uniqueness { key, id }));

                    let version = command.version_of(position);
                    let message =
                        Admitted { item, id, version, head, related, uniqueness, replaced };
                    entry.write(plan, self.log.buffer(), message, replies);
                }
                Ok(Admission::Duplicate { id, seq }) => {
                    let resent = is_resent(&self.leader.pending, queue, item, now, id);
                    replies.push(ItemReply::Duplicate { id, seq, resent });
                }
                Ok(Admission::DuplicateOfPending { id }) => {
                    let resent = is_resent(&self.leader.pending, queue, item, now, id);
                    let original = Box::new(PendingOriginal {
                        queue: queue.id,
                        key: item.idempotency_key.to_owned(),
                        unique: UniqueKey::of(&item.unique_key),
                    });
                    replies.push(ItemReply::DuplicateOfPending { id, original, resent });
                }
                Err(error) => replies.push(ItemReply::Refused(Box::new(error))),
            }
        }
    }
}

impl OpenEntry {
    /// Encodes a message into `out` in the form that consumers receive, and adds its reply.
    #[inline(always)]
    fn write(
        &mut self,
        plan: &PublishPlan,
        out: &mut Vec<u8>,
        message: Admitted<'_>,
        replies: &mut Vec<ItemReply>,
    ) {
        let Admitted { item, id, version, mut head, related, uniqueness, replaced } = message;
        let at = self.writer.positioned();
        let mut appendix = None;
        let mut relation = None;
        let mut late = false;
        if let Some(related) = related {
            let (headers, added_bytes) = related.appendix();
            appendix = Some(headers);
            head.size += added_bytes;
            late = related.is_late;
            relation = (!related.relation.is_none()).then(|| Box::new(related.relation));
        }

        if let Some(field) = &plan.find_field {
            head.properties.find = field.hashes(id, version, item.payload, &item.ordering_key);
        }
        head.size += u32::try_from(extra_bytes(item)).expect("attachments and keys are bounded");

        let is_delayed = head.due != 0;
        let published_at = self.published_at;
        self.writer.item_with(out, head, &item.delay_key, relation, uniqueness, |out| {
            stored::attachment(out, &item.attachment);
            content(item, id, published_at, version).encode(out);
            stored::unique_key(out, &item.unique_key);
            if let Some(headers) = &appendix {
                out.extend_from_slice(headers);
            }
        });

        if is_delayed {
            replies.push(ItemReply::Delayed { id, replaced, late });
        } else {
            replies.push(ItemReply::Stored { id, entry: self.index, at, replaced, late });
        }
    }
}
