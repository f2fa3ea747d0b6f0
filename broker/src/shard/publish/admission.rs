//! Admission of published items: whether each is new, a duplicate or refused.
//!
//! The core's `Queue::admit` enforces the limits of a queue. `Pending` holds the messages that are
//! admitted but not applied yet, so that later items are checked against them too.

use qwerq_core::entry::ItemHead;
use qwerq_core::{
    Admission, DelayedMessage, MessageId, Millis, Pending, Queue, QueueId, RetryKey, UniqueKey,
};
use qwerq_proto::ErrorCode;
use qwerq_proto::wire;

use super::lane::check_lane;
use super::relations::{self, RelatedItem};
use super::{due_and_expiry, new_message, properties};
use crate::clock::Clock;
use crate::session::Item;
use crate::session::item::{check_item, message_size, priority_of};
use crate::shard::Shard;
use crate::shard::command::PublishCommand;
use crate::shard::connections::reply::ItemReply;
use crate::shard::memory::adds_to_replaced;

impl Shard {
    /// Decides whether an item is new, a duplicate or refused. It changes nothing.
    #[inline(always)]
    pub(super) fn admit(
        &self,
        pending: &Pending,
        queue: &Queue,
        item: Item<'_>,
        now: Millis,
    ) -> Result<Admission, wire::Error> {
        check_item(&item)?;
        check_lane(queue, &item.lane, priority_of(item.priority))?;
        let message = new_message(item, message_size(item));

        let replaced = queue.holder_of(pending, now, &item.delay_key);
        let plain = match queue.admit_in_place_of(pending, now, &message, replaced) {
            Ok(Admission::New) if replaced.is_none() || adds_to_replaced(item) => {
                self.memory.check_new_message().map(|()| Admission::New)
            }
            other => other.map_err(|rejection| self.view().refused(queue, now, &rejection)),
        };
        if relations::are_used(item) {
            self.admit_related(pending, queue, item, now, plain)
        } else {
            plain
        }
    }

    /// Checks that all items of an atomic publish would be admitted, using a copy of `Pending`.
    ///
    /// # Errors
    /// The refusal of every item, if any of them is refused.
    pub(super) fn check_atomic(
        &self,
        queue: QueueId,
        command: &PublishCommand,
        now: Millis,
    ) -> Result<(), Vec<ItemReply>> {
        let target = self.state.queue(queue).expect("just found or created");
        let items = &command.publish.items;
        let mut violations = command.violations.iter().peekable();
        let mut pending = self.leader.pending.clone();
        let mut refused = 0;
        let mut errors: Vec<Option<wire::Error>> = Vec::with_capacity(items.len());

        for (position, item) in items.iter().enumerate() {
            let violation = violations
                .next_if(|(at, _)| *at == position)
                .map(|(_, error)| error.clone())
                .filter(|error| !self.is_duplicate_of_stored(&pending, queue, item, now, error));
            let admission = match violation {
                Some(error) => Err(error),
                None => self.admit(&pending, target, item, now),
            };

            if matches!(admission, Ok(Admission::New)) {
                // A part may name the id of an earlier item.
                let id = MessageId(item.id.as_ref().try_into().unwrap_or_default());
                let related = self.related_item(&pending, target, item, now, id);
                let (head, _) = add_to_pending(
                    &mut pending,
                    target,
                    &self.clock,
                    now,
                    item,
                    id,
                    related.as_deref(),
                );
                take_unique_key(&mut pending, queue, item, id, &head);
            }
            refused += usize::from(admission.is_err());
            errors.push(admission.err());
        }

        if refused == 0 {
            return Ok(());
        }
        let refused_with_others = || {
            ErrorCode::AtomicRefused.with(format!(
                "{refused} of {} items were refused, and the publish is atomic",
                items.len()
            ))
        };
        let errors = errors.into_iter().map(|error| error.unwrap_or_else(refused_with_others));
        Err(errors.map(|error| ItemReply::Refused(Box::new(error))).collect())
    }
}

/// Counts an admitted item as pending. Returns its head, and whether it replaces a delayed message.
#[inline(always)]
pub(super) fn add_to_pending<'a>(
    pending: &mut Pending,
    queue: &Queue,
    clock: &Clock,
    now: Millis,
    item: Item<'a>,
    id: MessageId,
    related: Option<&RelatedItem>,
) -> (ItemHead<&'a str>, bool) {
    let size = message_size(item);
    pending.add(queue, &new_message(item, size), id);
    let deliver_at = related
        .map(|related| related.due)
        .or_else(|| item.deliver_at_ms.map(|wall| clock.deadline(wall)));
    let (due, expires_at) = due_and_expiry(&queue.options, item, now, deliver_at);
    let size = u32::try_from(size).expect("admission checked the size");
    let properties = properties(item, expires_at);
    let replaced = queue.holder_of(pending, now, &item.delay_key);
    if !item.delay_key.is_empty() {
        pending.pass_delay_key(
            queue.id,
            &item.delay_key,
            replaced,
            (due != 0).then_some((due, DelayedMessage { size, properties })),
        );
    }

    if let Some(related) = related {
        related.note(pending, queue.id, item);
    }
    let key = item.idempotency_key;
    let dedup = (!key.is_empty()).then_some((key, id));
    (ItemHead { size, properties, due, dedup }, replaced.is_some())
}

/// Lets an admitted item hold its unique key while it is pending. Returns the key, if it has one.
#[inline(always)]
pub(super) fn take_unique_key(
    pending: &mut Pending,
    queue: QueueId,
    item: Item<'_>,
    id: MessageId,
    head: &ItemHead<&str>,
) -> Option<UniqueKey> {
    let key = UniqueKey::of(&item.unique_key)?;
    pending.add_unique(queue, key, id, (head.due == 0).then_some(head.properties));
    Some(key)
}

/// Whether `original` is an earlier try of this item. An item with a retry key can also be the
/// duplicate of another publish, by its unique key, set or part.
#[cold]
pub(super) fn is_resent(
    pending: &Pending,
    queue: &Queue,
    item: Item<'_>,
    now: Millis,
    original: MessageId,
) -> bool {
    RetryKey::parse(item.idempotency_key).is_some()
        && matches!(
            queue.admit(pending, now, &new_message(item, message_size(item))),
            Ok(Admission::Duplicate { id, .. } | Admission::DuplicateOfPending { id }) if id == original
        )
}
