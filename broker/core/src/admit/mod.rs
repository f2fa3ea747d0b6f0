//! Admission control: checks requests against the state and the pending entries before they reach
//! the journal. A rejected request has no effect.

mod delay_keys;
mod key_memory;
mod obstacle;
mod parts;
pub(crate) mod rejection;
mod relations;
mod set_retries;

use std::cell::RefCell;
use std::collections::VecDeque;

use rustc_hash::FxHashMap;

use crate::admit::rejection::{Obstacle, Rejection};
use crate::dedup::KeyHash;
use crate::dedup::retries::{ClientId, Numbers, RetryKey};
use crate::delayed::DelayedMessage;
use crate::dispatch::Held;
use crate::ids::{MessageId, Millis, QueueId, Seq};
use crate::messages::properties::Properties;
use crate::messages::unique_keys::UniqueKey;
use crate::options::{OnFull, QueueOptions};
use crate::queue::Queue;
use crate::queue::lane_counts::LaneCounts;
use crate::stored::key_hash;

pub use key_memory::KeyMemory;
pub use obstacle::Limit;
pub use parts::{KnownPart, PartVerdict};
pub use relations::Holder;
pub use set_retries::{PartConflict, SetRetries};

/// The fields of a new message that admission examines.
#[derive(Debug, Clone, Copy)]
pub struct NewMessage<'a> {
    /// The size of the payload and headers, in bytes.
    pub size: u64,
    /// The lane's name, or an empty string for the unnamed lane.
    pub lane: &'a str,
    /// The idempotency key, or an empty string if there is none.
    pub idempotency_key: &'a str,
}

/// The outcome for a message that was not rejected.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Admission {
    /// It is stored.
    New,
    /// Its idempotency key is known, so nothing is stored.
    Duplicate {
        /// The first message's id.
        id: MessageId,
        /// The first message's position, if it had one when it was accepted.
        seq: Option<Seq>,
    },
    /// Its idempotency key is in a pending batch. The reply must wait until the first message is
    /// durable.
    DuplicateOfPending {
        /// The first message's id.
        id: MessageId,
    },
}

/// The messages that were admitted but are not applied yet: the open batch, and the earlier batches
/// that are still being committed.
#[derive(Debug, Clone, Default)]
pub struct Pending {
    queues: PendingQueues,
    /// The batches that are being committed, oldest first.
    committing: VecDeque<PendingQueues>,
    /// The number of messages that are admitted but not applied yet, summed over all queues.
    total_messages: u64,
    /// The bytes of payload and headers of those messages.
    total_bytes: u64,
    /// The number of messages in the open batch, over all queues.
    pub messages: u64,
    /// The memory left for idempotency keys. The caller updates it before each publish.
    pub key_memory: KeyMemory,
    /// The cause of the last refusal, until the next batch is applied. Finding it takes a pass over
    /// the groups, and a publish may have thousands of messages.
    obstacle: RefCell<Option<(QueueId, Limit, Obstacle)>>,
}

type PendingQueues = FxHashMap<QueueId, PendingQueue>;

#[derive(Debug, Clone, Default)]
struct PendingQueue {
    messages: u64,
    bytes: u64,
    /// Counted only if the queue has `lane_max_messages`.
    lanes: LaneCounts,
    /// The idempotency keys that users chose.
    keys: FxHashMap<KeyHash, MessageId>,
    /// The keys that clients generate for automatic retries.
    retries: FxHashMap<ClientId, Numbers<MessageId>>,
    delay_keys: delay_keys::PendingDelayKeys,
    unique_keys: FxHashMap<UniqueKey, (MessageId, Option<Properties>)>,
}

/// An idempotency key in the form in which it is looked up.
enum LookupKey {
    /// A key that a user chose.
    Own(KeyHash),
    /// A key that a client generated for automatic retries.
    Retry(RetryKey),
}

impl LookupKey {
    /// Parses a retry key, or hashes a user's key with the queue's secret.
    fn new(queue: &Queue, text: &str) -> LookupKey {
        RetryKey::parse(text)
            .map_or_else(|| LookupKey::Own(queue.dedup.hash(text)), LookupKey::Retry)
    }
}

impl PendingQueue {
    /// Returns the id of the pending message with this idempotency key.
    fn id_of(&self, key: &LookupKey) -> Option<&MessageId> {
        match key {
            LookupKey::Retry(key) => self.retries.get(&key.client)?.get(key.number),
            LookupKey::Own(hash) => self.keys.get(hash),
        }
    }
}

impl Pending {
    /// Drops all batches. Call it when all of them have been applied.
    pub fn clear(&mut self) {
        self.queues.clear();
        self.committing.clear();
        self.total_messages = 0;
        self.total_bytes = 0;
        self.messages = 0;
        self.obstacle.take();
    }

    /// Closes the open batch, whose commit now starts, and opens the next. Returns the number of
    /// messages in the closed batch.
    pub fn seal_batch(&mut self) -> u64 {
        self.committing.push_back(std::mem::take(&mut self.queues));
        std::mem::take(&mut self.messages)
    }

    /// Drops the oldest closed batch. Call it when that batch has been applied.
    pub fn batch_applied(&mut self) {
        self.obstacle.take();
        let applied = self.committing.pop_front().unwrap_or_default();
        self.total_messages -= applied.values().map(|queue| queue.messages).sum::<u64>();
        self.total_bytes -= applied.values().map(|queue| queue.bytes).sum::<u64>();
    }

    /// Returns a queue's share of each pending batch, oldest first.
    fn of(&self, queue: QueueId) -> impl DoubleEndedIterator<Item = &PendingQueue> {
        self.committing.iter().chain([&self.queues]).filter_map(move |queues| queues.get(&queue))
    }

    /// Whether a queue could take a message of `size` bytes even if all pending messages were its
    /// own. Unlike [`Pending::stored_after`], this needs no lookup.
    #[inline]
    fn leaves_ample_room(&self, queue: &Queue, size: u64) -> bool {
        let QueueOptions { max_messages, max_bytes, .. } = queue.options;
        let Held { messages, bytes } = queue.counted();
        (max_messages == 0 || messages + self.total_messages < max_messages)
            && (max_bytes == 0 || bytes + self.total_bytes + size <= max_bytes)
    }

    /// Returns the messages and bytes that count toward a queue's limits once all batches are
    /// applied.
    fn stored_after(&self, queue: &Queue) -> (u64, u64) {
        let Held { mut messages, mut bytes } = queue.counted();
        if queue.options.evicts_settled() && queue.groups.is_empty() {
            // No group waits for the pending events.
            return (messages, bytes);
        }
        let mut freed_messages = 0;
        let mut freed_bytes = 0;
        let mut add = |queues: &PendingQueues| {
            if let Some(pending) = queues.get(&queue.id) {
                messages += pending.messages;
                bytes += pending.bytes;
                freed_messages += pending.delay_keys.freed_messages;
                freed_bytes += pending.delay_keys.freed_bytes;
            }
        };
        for queues in &self.committing {
            add(queues);
        }
        add(&self.queues);
        (messages.saturating_sub(freed_messages), bytes.saturating_sub(freed_bytes))
    }

    /// Returns the reason why a publish exceeds a limit of a queue.
    #[cold]
    fn obstacle(&self, queue: &Queue, limit: Limit) -> Obstacle {
        let mut known = self.obstacle.borrow_mut();
        known.take_if(|(id, reached, _)| (*id, *reached) != (queue.id, limit));
        let (.., obstacle) = known.get_or_insert_with(|| (queue.id, limit, queue.obstacle(limit)));
        obstacle.clone()
    }

    /// Records the unique key of an admitted message, and its properties unless it is delayed.
    pub fn add_unique(
        &mut self,
        queue: QueueId,
        key: UniqueKey,
        id: MessageId,
        properties: Option<Properties>,
    ) {
        self.queues.entry(queue).or_default().unique_keys.insert(key, (id, properties));
    }

    /// Returns the pending message that has this unique key, with its properties unless it is
    /// delayed.
    #[must_use]
    pub fn unique(
        &self,
        queue: QueueId,
        key: UniqueKey,
    ) -> Option<(MessageId, Option<Properties>)> {
        self.of(queue).find_map(|pending| pending.unique_keys.get(&key).copied())
    }

    /// Adds an admitted message to the open batch, so that later limit and duplicate checks include
    /// it.
    #[inline(always)]
    pub fn add(&mut self, queue: &Queue, message: &NewMessage<'_>, id: MessageId) {
        let pending = self.queues.entry(queue.id).or_default();
        if queue.options.lane_max_messages != 0 {
            pending.lanes.add(key_hash(message.lane));
        }
        pending.messages += 1;
        pending.bytes += message.size;
        self.messages += 1;
        self.total_messages += 1;
        self.total_bytes += message.size;
        if !message.idempotency_key.is_empty() {
            match LookupKey::new(queue, message.idempotency_key) {
                LookupKey::Retry(key) => {
                    pending.retries.entry(key.client).or_default().insert(key.number, id)
                }
                LookupKey::Own(hash) => {
                    pending.keys.insert(hash, id);
                }
            }
        }
    }
}

impl Queue {
    /// Makes the next lookups of these idempotency keys faster.
    pub fn prefetch_keys<'a>(&self, keys: impl Iterator<Item = &'a str>) {
        self.dedup.prefetch(keys);
    }

    /// Checks a message against the queue's size limit, idempotency keys and capacity.
    ///
    /// # Errors
    /// Returns the [`Rejection`] to send to the publisher.
    pub fn admit(
        &self,
        pending: &Pending,
        now: Millis,
        message: &NewMessage<'_>,
    ) -> Result<Admission, Rejection> {
        self.admit_in_place_of(pending, now, message, None)
    }

    /// Like [`Queue::admit`], for a message that may replace [the holder of its delay
    /// key](Queue::holder_of).
    ///
    /// A replacement reuses the capacity of the replaced message. So even a queue above its limits
    /// accepts it, unless it is larger.
    ///
    /// # Errors
    /// Returns the [`Rejection`] to send to the publisher.
    #[inline(always)]
    pub fn admit_in_place_of(
        &self,
        pending: &Pending,
        now: Millis,
        message: &NewMessage<'_>,
        replaced: Option<DelayedMessage>,
    ) -> Result<Admission, Rejection> {
        let options = &self.options;
        if message.size > u64::from(options.max_message_bytes) {
            return Err(Rejection::MessageTooLarge {
                queue: self.name.to_string(),
                size: message.size,
                max: options.max_message_bytes,
            });
        }

        if !message.idempotency_key.is_empty() {
            let key = LookupKey::new(self, message.idempotency_key);
            let known = match &key {
                LookupKey::Retry(key) => self.retries.get(key, now),
                LookupKey::Own(hash) => {
                    self.dedup.get(*hash, now).map(|first| (first.id, first.seq))
                }
            };
            if let Some((id, seq)) = known {
                return Ok(Admission::Duplicate { id, seq });
            }

            if let Some(id) = pending.of(self.id).find_map(|pending| pending.id_of(&key)) {
                return Ok(Admission::DuplicateOfPending { id: *id });
            }
            if matches!(key, LookupKey::Own(_)) {
                self.check_key_limit(pending, now)?;
            }
        }

        self.check_lane_limit(pending, message, replaced)?;
        self.check_capacity(pending, message, replaced)?;
        Ok(Admission::New)
    }

    /// Checks `lane_max_messages`, counting the pending batches.
    #[inline]
    fn check_lane_limit(
        &self,
        pending: &Pending,
        message: &NewMessage<'_>,
        replaced: Option<DelayedMessage>,
    ) -> Result<(), Rejection> {
        let options = &self.options;
        if options.lane_max_messages != 0 {
            let lane = key_hash(message.lane);
            let coming: u64 =
                pending.of(self.id).map(|pending| pending.lanes.of(lane, pending.messages)).sum();
            let messages = (self.stored_in_lane(lane) + coming)
                .saturating_sub(pending.freed_in_lane(self.id, lane));
            if messages >= options.lane_max_messages
                && replaced.is_none_or(|replaced| replaced.properties.lane != lane)
            {
                return Err(Rejection::LaneFull {
                    queue: self.name.to_string(),
                    lane: message.lane.to_owned(),
                    max: options.lane_max_messages,
                });
            }
        }

        Ok(())
    }

    /// Checks `max_messages` and `max_bytes`, unless the queue evicts old messages when it is full.
    #[inline]
    fn check_capacity(
        &self,
        pending: &Pending,
        message: &NewMessage<'_>,
        replaced: Option<DelayedMessage>,
    ) -> Result<(), Rejection> {
        let options = &self.options;
        if options.on_full != OnFull::DropOldest && !pending.leaves_ample_room(self, message.size) {
            let (messages, bytes) = pending.stored_after(self);
            if options.max_messages != 0 && replaced.is_none() && messages >= options.max_messages {
                return Err(self.full(Limit::Messages, pending.obstacle(self, Limit::Messages)));
            }
            let more =
                message.size.saturating_sub(replaced.map_or(0, |replaced| replaced.size.into()));
            if options.max_bytes != 0
                && (replaced.is_none() || more > 0)
                && bytes + more > options.max_bytes
            {
                let is_too_large = message.size > options.max_bytes;
                let obstacle = if is_too_large {
                    Obstacle::Message(message.size)
                } else {
                    pending.obstacle(self, Limit::Bytes)
                };
                return Err(self.full(Limit::Bytes, obstacle));
            }
        }
        Ok(())
    }

    /// Returns the number of stored messages, including delayed ones.
    #[must_use]
    #[inline]
    pub fn stored_messages(&self) -> u64 {
        self.messages.count() + self.delayed.count()
    }

    /// Returns the bytes of payload and headers of all stored messages, including delayed ones.
    #[must_use]
    #[inline]
    pub fn stored_bytes(&self) -> u64 {
        self.messages.bytes() + self.delayed.bytes()
    }

    /// Whether the queue exceeds `max_messages` or `max_bytes`. Publishes are then refused, or
    /// evict older messages.
    #[must_use]
    pub fn is_over_limits(&self) -> bool {
        let QueueOptions { max_messages, max_bytes, .. } = self.options;
        (max_messages != 0 && self.stored_messages() > max_messages)
            || (max_bytes != 0 && self.stored_bytes() > max_bytes)
    }

    /// Builds the rejection for a queue that has reached a limit.
    fn full(&self, limit: Limit, obstacle: Obstacle) -> Rejection {
        Rejection::QueueFull {
            queue: self.name.to_string(),
            limit: limit.option(),
            value: limit.value(&self.options),
            obstacle,
        }
    }
}
