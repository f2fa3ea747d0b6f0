//! The admission rules: limits and idempotency keys, including pending messages. A duplicate is
//! reported before a full queue.

use std::cmp::Reverse;

use qwerq_core::options::{Mode, OnFull};
use qwerq_core::{Admission, MessageId, Millis, NewMessage, Obstacle, QueueId, Rejection};

use super::Model;

/// A message that was admitted and is not durable yet.
pub(crate) struct PendingItem {
    pub(crate) queue: QueueId,
    pub(crate) size: u32,
    pub(crate) idempotency_key: String,
    pub(crate) id: MessageId,
}

impl Model {
    pub(crate) fn admit(
        &self,
        id: QueueId,
        pending: &[PendingItem],
        now: Millis,
        message: &NewMessage<'_>,
    ) -> Result<Admission, Rejection> {
        let queue = &self.queues[&id];
        let pending: Vec<_> = pending.iter().filter(|item| item.queue == id).collect();
        let name = queue.name.clone();
        let options = &queue.options;
        if message.size > u64::from(options.max_message_bytes) {
            return Err(Rejection::MessageTooLarge {
                queue: name,
                size: message.size,
                max: options.max_message_bytes,
            });
        }

        if !message.idempotency_key.is_empty() {
            let live = || queue.keys.iter().filter(|known| known.until > now);
            if let Some(first) = live().find(|known| known.key == message.idempotency_key) {
                return Ok(Admission::Duplicate { id: first.id, seq: first.seq });
            }
            if let Some(first) =
                pending.iter().find(|item| item.idempotency_key == message.idempotency_key)
            {
                return Ok(Admission::DuplicateOfPending { id: first.id });
            }
            let keyed = pending.iter().filter(|item| !item.idempotency_key.is_empty()).count();
            if u64::try_from(live().count() + keyed).unwrap() >= options.dedup_max_keys {
                return Err(Rejection::DedupFull { queue: name, max: options.dedup_max_keys });
            }
        }

        if options.on_full != OnFull::DropOldest {
            // The largest backlog counts, and among equal ones the oldest message.
            let behind = queue.groups.values().filter_map(|group| {
                let oldest = queue.unsettled(group).next()?.0;
                Some(((Reverse(queue.unsettled(group).count()), oldest), &group.name))
            });
            let holder = behind.min_by_key(|(rank, _)| *rank).map(|(_, name)| name.clone());
            let is_stream = options.mode == Mode::Stream;
            let first_group = queue.groups.values().next().map(|group| group.name.clone());
            let obstacle = match holder {
                _ if is_stream && options.on_full == OnFull::Reject => Obstacle::Stream,
                None if is_stream && !queue.delayed.is_empty() => Obstacle::Delayed,
                None if is_stream => first_group.map_or(Obstacle::NoGroup, Obstacle::Group),
                holder => holder.map_or(Obstacle::NoGroup, Obstacle::Group),
            };
            let awaited = queue.stored.iter().filter(|(seq, _)| queue.counts(**seq));
            let (mut messages, mut bytes) = queue.held(awaited.map(|(_, stored)| stored));
            if !queue.spares_unsettled() || !queue.groups.is_empty() {
                messages += u64::try_from(pending.len()).unwrap();
                bytes += pending.iter().map(|item| u64::from(item.size)).sum::<u64>();
            }
            bytes += message.size;
            for (limit, value, is_hit) in [
                ("max_messages", options.max_messages, messages >= options.max_messages),
                ("max_bytes", options.max_bytes, bytes > options.max_bytes),
            ] {
                if value != 0 && is_hit {
                    let is_too_large = limit == "max_bytes" && message.size > value;
                    let obstacle =
                        if is_too_large { Obstacle::Message(message.size) } else { obstacle };
                    return Err(Rejection::QueueFull { queue: name, limit, value, obstacle });
                }
            }
        }
        Ok(Admission::New)
    }
}
