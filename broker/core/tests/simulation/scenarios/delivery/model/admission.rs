//! The admission rules: limits and idempotency keys, including pending messages. A duplicate is
//! reported before a full queue.

use std::cmp::Reverse;

use qwerq_core::options::{Mode, OnFull};
use qwerq_core::{Admission, MessageId, Millis, NewMessage, Obstacle, QueueId, Rejection, Seq};

use super::Model;
use super::queue::{Queue, Stored};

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
                    let obstacle = match limit {
                        "max_messages" => obstacle(queue, value, |_| 1),
                        _ if message.size > value => Obstacle::Message(message.size),
                        _ => obstacle(queue, value, u64::from),
                    };
                    return Err(Rejection::QueueFull { queue: name, limit, value, obstacle });
                }
            }
        }
        Ok(Admission::New)
    }
}

/// Returns what fills a queue, where a message of some size counts as `amount` toward `limit`.
fn obstacle(queue: &Queue, limit: u64, amount: impl Fn(u32) -> u64) -> Obstacle {
    let counted = |(seq, stored): (Seq, Stored)| queue.counts(seq).then(|| amount(stored.size));
    let delayed: u64 = queue.delayed.values().map(|delayed| amount(delayed.size)).sum();
    let stored = queue.stored.iter().map(|(seq, stored)| (*seq, *stored));
    let total = delayed + stored.filter_map(counted).sum::<u64>();

    // The largest backlog counts, and among equal ones the oldest message.
    let backlogs = queue.groups.values().filter_map(|group| {
        let oldest = queue.unsettled(group).next()?.0;
        let backlog: u64 = queue.unsettled(group).filter_map(counted).sum();
        Some((Reverse(backlog), oldest, &group.name))
    });
    match backlogs.min_by_key(|(backlog, oldest, _)| (*backlog, *oldest)) {
        _ if queue.options.mode == Mode::Stream && !queue.spares_unsettled() => Obstacle::Stream,
        _ if 2 * total < limit => Obstacle::Burst,
        _ if 2 * delayed >= total => Obstacle::Delayed,
        _ if queue.groups.is_empty() => Obstacle::NoGroup,
        Some((Reverse(backlog), _, name)) if 2 * backlog >= total => Obstacle::Group(name.clone()),
        _ => Obstacle::Mixed,
    }
}
