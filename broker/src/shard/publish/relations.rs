//! The options of a message that relate it to others: `max_delay_ms`, `unique_key`, `parts` and
//! `part`.
//!
//! This module validates them, and resolves their effect on an admitted item. The rules are in the
//! core: `admit/relations.rs`, `state/parts.rs` and `dispatch/unique_keys.rs`.

use qwerq_core::options::Mode;
use qwerq_core::{
    Admission, Holder, MessageId, Millis, NewRelation, PartTally, Pending, Queue, QueueId, Set,
    UniqueKey, stored,
};
use qwerq_proto::parts::{
    ACKNOWLEDGED_HEADER, COUNT_HEADER, FAILED_HEADER, MISSING_HEADER, PARTS_MAX,
};
use qwerq_proto::wire;
use qwerq_proto::{DELAY_KEY_BYTES_MAX, ErrorCode, excerpt, name};

use super::parts::duplicate_id;
use crate::session::Item;
use crate::session::item::check_id;
use crate::shard::Shard;

/// The headers of a message that has waited for parts. They stay with it through a dead letter and
/// a redrive.
pub(in crate::shard) const PARTS_HEADERS: [&str; crate::limits::PARTS_HEADERS] =
    [COUNT_HEADER, ACKNOWLEDGED_HEADER, FAILED_HEADER, MISSING_HEADER];

/// The maximum encoded size of these headers, or of the numeric fields of a relation.
const RELATION_BYTES: usize = 192;

/// The maximum encoded size of a unique key, without its text.
pub(super) const UNIQUENESS_BYTES: usize = 40;

/// Converts a set to its wire form.
pub(in crate::shard) fn wire_parts(set: &Set) -> wire::Parts {
    wire::Parts {
        count: set.tally().count,
        group: set.group.to_string(),
        ended: set.ended().to_vec().into(),
        require_success: set.requires_success,
    }
}

/// The effect that these options, and the message that it replaces, have on an admitted item.
pub(super) struct RelatedItem {
    /// When it falls due. That may be now or earlier.
    pub(super) due: Millis,
    pub(super) relation: NewRelation,
    /// Whether it is a part that no message waits for.
    pub(super) is_late: bool,
    /// The outcome of its parts, if it waits for any and is due at once.
    tally: Option<PartTally>,
}

impl RelatedItem {
    /// Makes the item visible to the admission of later publishes. Call it after the item has taken
    /// over its delay key.
    pub(super) fn note(&self, pending: &mut Pending, queue: QueueId, item: Item<'_>) {
        if self.relation.latest != 0 || self.relation.set.is_some() {
            pending.set_holder_relation(
                queue,
                &item.delay_key,
                Holder { latest: self.relation.latest, set: self.relation.set.clone() },
            );
        }
        if let Some(part) = &self.relation.part {
            pending.add_part(queue, part);
        }
    }

    /// Returns the headers to append to the stored message, and the bytes to add to its size.
    pub(super) fn appendix(&self) -> (Vec<u8>, u32) {
        let mut headers = Vec::new();
        let size = self.tally.map_or(0, |tally| append_tally(&mut headers, tally));
        (headers, size + self.relation.set.as_ref().map_or(0, |set| set.tally().bytes()))
    }
}

/// Whether an item has one of these options.
#[inline]
pub(super) fn are_used(item: Item<'_>) -> bool {
    !item.unique_key.is_empty() || has_relation(item)
}

/// Whether an item has one of these options that the state stores as a relation.
#[inline]
fn has_relation(item: Item<'_>) -> bool {
    item.max_delay_ms.is_some() || item.parts.is_some() || item.part.is_some()
}

/// Returns an upper bound for the encoded size of these options in a batch.
#[inline]
pub(super) fn batch_bytes(item: Item<'_>) -> usize {
    item.parts.as_ref().map_or(0, |parts| RELATION_BYTES + parts.group.len() + parts.ended.len())
        + item.part.as_ref().map_or(0, |part| RELATION_BYTES + part.delay_key.len())
        + if item.unique_key.is_empty() { 0 } else { UNIQUENESS_BYTES + item.unique_key.len() }
}

/// Appends the headers with the outcome of the parts to a stored message. Returns the bytes that
/// they add to its size.
pub(super) fn append_tally(stored: &mut Vec<u8>, tally: PartTally) -> u32 {
    let mut size = 0;
    for (name, number) in PARTS_HEADERS.into_iter().zip([
        tally.count,
        tally.acknowledged,
        tally.failed,
        tally.missing(),
    ]) {
        let value = number.to_string();
        stored::header(stored, name, &value);
        size += name.len() + value.len();
    }
    u32::try_from(size).expect("four short headers")
}

impl Shard {
    /// Decides on an item that has one of these options. `plain` is the decision without them.
    #[inline(never)]
    pub(super) fn admit_related(
        &self,
        pending: &Pending,
        queue: &Queue,
        item: Item<'_>,
        now: Millis,
        plain: Result<Admission, wire::Error>,
    ) -> Result<Admission, wire::Error> {
        check(item)?;
        let is_duplicate = duplicate_id(&plain).is_some();
        if let Some(id) = self.repeated_set(pending, queue, item, now, duplicate_id(&plain))? {
            return Ok(Admission::Duplicate { id, seq: None });
        }

        if is_duplicate && item.part.is_none() {
            return plain;
        }
        if queue.options.mode == Mode::Stream
            && (!item.unique_key.is_empty() || item.part.is_some())
        {
            let what = if item.part.is_some() { "a part" } else { "a message with a unique key" };
            let text = format!(
                "`{}` is a stream, whose readers do not settle each message; publish {what} to a \
                 queue",
                queue.name
            );
            return Err(invalid(text));
        }

        // A duplicate takes no space, so it is detected regardless of the queue's limits.
        if let Some(key) = UniqueKey::of(&item.unique_key) {
            if let Some((id, _)) = pending.unique(queue.id, key) {
                return Ok(Admission::DuplicateOfPending { id });
            }
            return match self.leader.dispatch.key_holder(queue, now, key) {
                Some(holder) => Ok(Admission::Duplicate { id: holder.id(), seq: holder.seq() }),
                None => plain,
            };
        }

        match &item.part {
            Some(part) => self.admit_part(pending, queue, item, part, now, plain),
            None => plain,
        }
    }

    /// Resolves the options of an admitted item. Returns `None` if it has neither a relation nor a
    /// delay key.
    #[inline]
    pub(super) fn related_item(
        &self,
        pending: &Pending,
        queue: &Queue,
        item: Item<'_>,
        now: Millis,
        id: MessageId,
    ) -> Option<Box<RelatedItem>> {
        (has_relation(item) || !item.delay_key.is_empty())
            .then(|| self.build_related_item(pending, queue, item, now, id))
    }

    /// Computes the due time, the set and the part of an admitted item.
    #[cold]
    fn build_related_item(
        &self,
        pending: &Pending,
        queue: &Queue,
        item: Item<'_>,
        now: Millis,
        id: MessageId,
    ) -> Box<RelatedItem> {
        let holder = queue.holder_relation(pending, now, &item.delay_key);
        let (due, latest) = holder.limit(now, self.wanted_due(queue, item, now), item.max_delay_ms);
        let set = item.parts.as_ref().and_then(|parts| Shard::new_set(id, parts));
        let part =
            item.part.as_ref().and_then(|part| self.new_part(pending, queue, item, part, now, id));
        // Only a delayed message can be dead-lettered because of its parts, so one that is past its
        // deadline is delayed briefly.
        let due = if set.as_ref().is_some_and(Set::is_unmet) { due.max(now + 1) } else { due };
        let is_late = item.part.is_some() && part.is_none();
        let (relation, tally) = match due > now {
            true => (NewRelation { latest, set, part }, None),
            false => (NewRelation { latest: 0, set: None, part }, set.map(|set| set.tally())),
        };
        Box::new(RelatedItem { due, relation, is_late, tally })
    }

    /// When an item is due by its own delay, or by that of its queue.
    fn wanted_due(&self, queue: &Queue, item: Item<'_>, now: Millis) -> Millis {
        let delayed = || now.saturating_add(item.delay_ms.unwrap_or(queue.options.delay_ms));
        item.deliver_at_ms.map_or_else(delayed, |wall| self.clock.deadline(wall))
    }
}

/// Checks the rules that do not depend on the queue.
fn check(item: Item<'_>) -> Result<(), wire::Error> {
    let has_delay_key = !item.delay_key.is_empty();
    let is_unique = !item.unique_key.is_empty();
    let pairs = [
        (
            is_unique && has_delay_key,
            "a message has a unique key or a delay key, not both; a delay key also deduplicates",
        ),
        (
            is_unique && item.parts.is_some(),
            "a message that waits for parts cannot have a unique key; a repeat of it is a \
             duplicate anyway",
        ),
        (
            is_unique && item.part.is_some(),
            "a part cannot have a unique key, because a duplicate would never end; use an \
             idempotency key",
        ),
        (
            item.max_delay_ms.is_some() && !has_delay_key,
            "max_delay limits how long replacements can postpone a message; give a delay key too",
        ),
        (
            item.max_delay_ms.is_some() && item.parts.is_some(),
            "a message that waits for parts has no max_delay; its delay is its deadline",
        ),
    ];
    if let Some((_, text)) = pairs.into_iter().find(|(is_so, _)| *is_so) {
        return Err(invalid(text));
    }

    if let Some(parts) = &item.parts {
        check_parts(item, parts)?;
    }
    let Some(part) = &item.part else { return Ok(()) };
    if !(1..=DELAY_KEY_BYTES_MAX).contains(&part.delay_key.len()) {
        return Err(invalid(format!(
            "a part names its waiting message by a delay key of 1 to {DELAY_KEY_BYTES_MAX} bytes"
        )));
    }

    if part.delay_key == item.delay_key {
        return Err(invalid(
            "a part cannot have the delay key of its waiting message; give it another one, or none",
        ));
    }
    check_id(&part.id)
}

/// Validates the `parts` option of a waiting message.
fn check_parts(item: Item<'_>, parts: &wire::Parts) -> Result<(), wire::Error> {
    if parts.count > PARTS_MAX {
        return Err(invalid(format!(
            "{} parts, at most {PARTS_MAX} are allowed; make larger parts",
            parts.count
        )));
    }

    if !parts.group.is_empty() && !name::is_valid(&parts.group) {
        return Err(invalid(format!(
            "`{}` cannot be the name of a group; name the group that consumes the parts",
            excerpt(&parts.group)
        )));
    }

    if Set::new(MessageId([0; 16]), parts.count, "", &parts.ended).is_none() {
        return Err(invalid(format!(
            "`ended` does not fit {} parts; leave it empty unless you restore a dump",
            parts.count
        )));
    }

    let has_deadline = item.deliver_at_ms.is_some() || item.delay_ms.is_some_and(|ms| ms > 0);
    match (has_deadline, item.delay_key.is_empty()) {
        (false, _) if parts.ended.is_empty() => {
            Err(invalid("a message that waits for parts needs a delay, which is its deadline"))
        }
        (true, true) if parts.ended.is_empty() => Err(invalid(
            "a message that waits for parts needs a delay key, which the parts use to \
                refer to it",
        )),
        _ => Ok(()),
    }
}

/// Returns an `invalid-argument` error.
pub(super) fn invalid(text: impl Into<String>) -> wire::Error {
    ErrorCode::InvalidArgument.with(text)
}
