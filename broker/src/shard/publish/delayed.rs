//! Moves delayed messages that are due into their queue with their payloads, where they get their
//! sequence numbers.

use qwerq_core::entry::{ItemHead, MESSAGES_PER_ENTRY_MAX, Origin};
use qwerq_core::stored::Fields;
use qwerq_core::{DelayedKey, DelayedMessage, MessageId, Millis, QueueId, Set, Space};
use qwerq_storage::store::Write;

use super::relations::{UNIQUENESS_BYTES, append_tally};
use crate::limits::{ATTACHMENT_BYTES_MAX, MESSAGE_BYTES_MAX, MOVED_BYTES};
use crate::replay::MovedMessage;
use crate::shard::{Fault, Shard};

impl Shard {
    /// Whether due messages may move now. They wait for the commit of the previous ones, and for a
    /// checkpoint that must free memory first.
    pub(in crate::shard) fn may_move_due(&self) -> bool {
        !self.leader.pipeline.moves_due() && !self.awaits_checkpoint_for_memory()
    }

    /// Moves the messages that are due, up to the limits of a turn.
    pub(in crate::shard) fn fall_due(&mut self, now: Millis) -> Result<(), Fault> {
        if !self.may_move_due() {
            return Ok(());
        }
        self.leader.more_due = false;
        if self.state.next_due().is_none_or(|at| at > now) || !self.has_room_for(Write::Move) {
            return Ok(());
        }

        let due: Vec<(QueueId, Vec<_>)> = self
            .state
            .due_queues(now)
            .map(|queue| (queue.id, queue.falling_due(now).take(MESSAGES_PER_ENTRY_MAX).collect()))
            .collect();
        for (queue, messages) in due {
            if !self.has_room_for(Write::Move) {
                return Ok(());
            }
            self.leader.more_due |= messages.len() == MESSAGES_PER_ENTRY_MAX;
            if !self.log.has_room(MOVED_BYTES + self.largest_message(queue)) {
                self.leader.more_due = true;
                return Ok(());
            }
            self.move_due(now, queue, &messages)?;
        }
        Ok(())
    }

    /// Returns the size limit of a queue's messages, including the attachment.
    fn largest_message(&self, queue: QueueId) -> usize {
        let without_attachment =
            self.state.queue(queue).map_or(0, |queue| queue.options.max_message_bytes as usize);
        (without_attachment + ATTACHMENT_BYTES_MAX).min(MESSAGE_BYTES_MAX as usize)
    }

    /// Moves delayed messages into their queue. A message that required all its parts to succeed is
    /// dead-lettered instead if they did not.
    pub(in crate::shard) fn move_due(
        &mut self,
        now: Millis,
        queue: QueueId,
        messages: &[(DelayedKey, DelayedMessage)],
    ) -> Result<(), Fault> {
        let mut moved = Vec::with_capacity(messages.len());
        let mut keys = Vec::with_capacity(messages.len());
        let mut bytes = 0;
        let mut dead_letters = Vec::new();
        for (key, message) in messages {
            if bytes >= MOVED_BYTES {
                self.leader.more_due = true;
                break;
            }
            let Some(mut stored) =
                self.payloads.with_in((queue, Space::Delayed), key.number, <[u8]>::to_vec)?
            else {
                continue;
            };

            let owner = self.state.queue(queue).expect("it has due messages");
            let (mut message, tally) =
                owner.fall_due(&mut self.leader.pending, now, *key, *message);
            message.size += tally.map_or(0, |tally| append_tally(&mut stored, tally));
            self.leader.set_retries.close(&self.state, owner, *key);
            if let Some(set) = owner.relations().set(*key).filter(Set::is_unmet) {
                let dead_letter = self.dead_letter_of_set(owner, &set, message, stored, now);
                bytes += dead_letter.stored.len();
                dead_letters.push((*key, dead_letter));
                continue;
            }

            let dedup = self.key_of(queue, &stored);
            bytes += stored.len() + dedup.as_ref().map_or(0, |(key, _)| key.len());
            let uniqueness = owner.delayed().unique_keys().get(key.number).copied();
            bytes += uniqueness.map_or(0, |_| UNIQUENESS_BYTES);
            let head =
                ItemHead { size: message.size, properties: message.properties, due: 0, dedup };
            moved.push(MovedMessage { head, stored, uniqueness });
            keys.push(*key);
        }

        if !keys.is_empty() {
            self.log.push_moved(now, Origin::Due { queue, keys }, moved);
        }
        if !dead_letters.is_empty() {
            let (keys, dead_letters) = dead_letters.into_iter().unzip();
            self.log.push_moved(now, Origin::PartsFailed { queue, keys }, dead_letters);
        }
        Ok(())
    }

    /// Returns the idempotency key of a delayed message. The entry carries it, so that the state
    /// can store the message's position with the key.
    fn key_of(&self, queue: QueueId, stored: &[u8]) -> Option<(String, MessageId)> {
        let id = MessageId(Fields::of(stored).id()?);
        Some((self.state.queue(queue)?.key_of_delayed(id)?.to_owned(), id))
    }
}
