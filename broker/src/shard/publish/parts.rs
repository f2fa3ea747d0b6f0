//! Admits the waiting message and the parts of a set, so that publishing the whole set again is
//! safe.
//!
//! The core's `admit/parts.rs` has the rules for one part, and this file computes the digests that
//! they compare. `set_review.rs` checks a request as a whole before any of its parts is admitted.

use std::borrow::Cow;

use qwerq_core::{
    Admission, MessageId, Millis, Part, PartIdentity, PartVerdict, Pending, Queue, RetryKey, Set,
    State,
};
use qwerq_proto::wire;
use qwerq_proto::{ErrorCode, excerpt};
use sha2::{Digest, Sha256};

use super::given_id;
use super::relations::invalid;
use crate::session::Item;
use crate::shard::lookup::group_of;
use crate::shard::{Shard, ShardDeps};

/// The advice at the end of each error about a retry.
pub(super) const ADVICE: &str = "repeat the set with the same parts in the same order, or cancel \
    its waiting message to start over";

impl Shard {
    /// Returns the id of the waiting message that an item repeats. `by_key` is the message that has
    /// the item's idempotency key.
    ///
    /// # Errors
    /// When the item describes a set that differs from the open one, and cannot replace it.
    pub(super) fn repeated_set(
        &self,
        pending: &Pending,
        queue: &Queue,
        item: Item<'_>,
        now: Millis,
        by_key: Option<MessageId>,
    ) -> Result<Option<MessageId>, wire::Error> {
        let Some(parts) = opened_set(item) else { return Ok(None) };
        let holder = queue.holder_relation(pending, now, &item.delay_key);
        let Some(set) = holder.set.as_ref().filter(|set| by_key.is_none_or(|id| id == set.id))
        else {
            return Ok(None);
        };

        if holder.repeated_by(parts.count, &parts.group).is_some()
            && set.requires_success == parts.require_success
        {
            return Ok(Some(set.id));
        }

        if by_key.is_none() && !queue.has_known_parts(pending, now, &item.delay_key) {
            return Ok(None);
        }

        let difference = match set.tally().count {
            count if count != parts.count => format!("{count} parts, not {}", parts.count),
            _ if *set.group != parts.group => "another group".to_owned(),
            _ if set.requires_success => "success required".to_owned(),
            _ => "failures accepted".to_owned(),
        };
        let key = excerpt(&item.delay_key);
        Err(invalid(format!("the set `{key}` is already open with {difference}; {ADVICE}"))
            .detail("delay_key", key))
    }

    /// Decides on a part. `plain` is the decision for the same message without a set.
    pub(super) fn admit_part(
        &self,
        pending: &Pending,
        queue: &Queue,
        item: Item<'_>,
        part: &wire::Part,
        now: Millis,
        plain: Result<Admission, wire::Error>,
    ) -> Result<Admission, wire::Error> {
        let by_key = duplicate_id(&plain);
        let Some((waits_in, set)) = waiting_set(&self.state, pending, queue, part, now) else {
            return if by_key.is_some() {
                plain
            } else {
                self.admit_late_part(queue, item, part, plain)
            };
        };

        if by_key.is_some() && (!set.has_roster || RetryKey::parse(item.idempotency_key).is_some())
        {
            return plain;
        }
        check_part(&self.state, queue, part, &set)?;

        if let Some(known) =
            waits_in.known_part(&self.state, pending, now, &part.delay_key, &set, part.index)
        {
            match known.verdict(queue.id, given_id(&item.id), digest(&self.deps, queue, item)) {
                _ if by_key == Some(known.identity.id) && !known.is_lost() => return plain,
                // A duplicate takes no space, so this also applies if the queue is full.
                PartVerdict::Skip => {
                    return Ok(Admission::Duplicate { id: known.identity.id, seq: known.seq });
                }
                PartVerdict::Store | PartVerdict::Changed => {}
            }
        }

        let Some(id) = by_key else { return plain };
        let text = format!(
            "part {} has the idempotency key of message {id}, which cannot count for the set \
             `{}`; publish the part with another key, or without one",
            part.index,
            excerpt(&part.delay_key)
        );
        Err(invalid(text).detail("index", part.index))
    }

    /// Decides on a part that no message waits for.
    fn admit_late_part(
        &self,
        queue: &Queue,
        item: Item<'_>,
        part: &wire::Part,
        plain: Result<Admission, wire::Error>,
    ) -> Result<Admission, wire::Error> {
        let waits_in: &str = if part.queue.is_empty() { &queue.name } else { &part.queue };
        let Some(set) = given_id(&part.id) else {
            let waits_in = excerpt(waits_in);
            let key = excerpt(&part.delay_key);
            let text = format!(
                "no message of queue `{waits_in}` waits for parts under the delay key `{key}`; \
                 publish that message first, unless it was already released"
            );
            return Err(ErrorCode::MessageNotFound.with(text).detail("queue", waits_in));
        };

        let closed = |waits_in: &Queue| {
            self.leader.set_retries.closed_part(waits_in.id, &part.delay_key, set, part.index)
        };
        match self.state.queue_named(waits_in).and_then(closed) {
            // A message with the same id comes from loading a dump, and is not a retry.
            Some(first)
                if given_id(&item.id) != Some(first.id)
                    && first.digest == digest(&self.deps, queue, item) =>
            {
                Ok(Admission::Duplicate { id: first.id, seq: None })
            }
            _ => plain,
        }
    }

    /// Builds the set of an admitted waiting message. It has no roster if it comes from a dump.
    pub(super) fn new_set(id: MessageId, parts: &wire::Parts) -> Option<Set> {
        let mut set = Set::new(id, parts.count, &parts.group, &parts.ended)?;
        set.has_roster = parts.ended.is_empty();
        set.requires_success = parts.require_success;
        Some(set)
    }

    /// Links an admitted part to its set. Returns `None` if the part is late.
    pub(super) fn new_part(
        &self,
        pending: &Pending,
        queue: &Queue,
        item: Item<'_>,
        part: &wire::Part,
        now: Millis,
        id: MessageId,
    ) -> Option<Part<Box<str>>> {
        let (waits_in, set) = waiting_set(&self.state, pending, queue, part, now)?;
        let identity = set.has_roster.then(|| {
            let own = digest(&self.deps, queue, item);
            let known =
                waits_in.known_part(&self.state, pending, now, &part.delay_key, &set, part.index);
            let digest =
                known.map_or(own, |known| known.next_digest(queue.id, given_id(&item.id), own));
            PartIdentity { id, digest }
        });
        Some(Part {
            queue: waits_in.id,
            waiting: part.delay_key.as_str().into(),
            index: part.index,
            is_dead_letter: false,
            identity,
        })
    }
}

/// Returns the id of the original message, if the decision is a duplicate.
pub(super) fn duplicate_id(decision: &Result<Admission, wire::Error>) -> Option<MessageId> {
    match decision {
        Ok(Admission::Duplicate { id, .. } | Admission::DuplicateOfPending { id }) => Some(*id),
        Ok(Admission::New) | Err(_) => None,
    }
}

/// The set that an item opens, unless it restores one from a dump.
pub(super) fn opened_set(item: Item<'_>) -> Option<&wire::Parts> {
    item.options().parts.as_deref().filter(|parts| parts.ended.is_empty())
}

/// The set that waits for a part of `queue`, and the queue of its message.
pub(super) fn waiting_set<'a>(
    state: &'a State,
    pending: &Pending,
    queue: &'a Queue,
    part: &wire::Part,
    now: Millis,
) -> Option<(&'a Queue, Set)> {
    let queue = if part.queue.is_empty() { queue } else { state.queue_named(&part.queue)? };
    let set = queue.holder_relation(pending, now, &part.delay_key).set?;
    (part.id.is_empty() || part.id[..] == set.id.0).then_some((queue, set))
}

/// Hashes the content of a part. Headers are left out, because a trace context differs with each
/// attempt. The result is stored, so this function must not change.
pub(super) fn digest(deps: &ShardDeps, queue: &Queue, item: Item<'_>) -> u64 {
    let payload = normalized_payload(deps, queue, item.payload);

    let mut hash = Sha256::new();
    for field in
        [queue.name.as_bytes(), item.ordering_key.as_bytes(), item.lane.as_bytes(), &*payload]
    {
        hash.update((field.len() as u64).to_le_bytes());
        hash.update(field);
    }
    u64::from_le_bytes(hash.finalize()[..8].try_into().expect("eight bytes"))
}

/// Sorts the maps in a payload if its queue has a contract, because encoders write map entries in
/// any order.
pub(super) fn normalized_payload<'a>(
    deps: &ShardDeps,
    queue: &Queue,
    payload: &'a [u8],
) -> Cow<'a, [u8]> {
    let sorted = deps
        .registry
        .get(&queue.name)
        .and_then(|contract| Some(contract.active()?.contract.with_sorted_maps(payload)));
    sorted.map_or(Cow::Borrowed(payload), Cow::Owned)
}

/// Checks a part of `queue` against the set that waits for it.
fn check_part(
    state: &State,
    queue: &Queue,
    part: &wire::Part,
    set: &Set,
) -> Result<(), wire::Error> {
    let count = set.tally().count;
    if part.index >= count {
        return Err(invalid(format!(
            "the part has the index {}, but its message waits for {count} parts; count them from 0",
            part.index
        )));
    }
    if set.group.is_empty() || queue.groups().is_empty() {
        return Ok(());
    }
    group_of(state, &queue.name, &set.group).map(drop)
}
