//! Published items that violate the contract. They are refused, or dead-lettered if the queue's
//! `on_invalid` option asks for that.

use qwerq_core::dispatch::Reason;
use qwerq_core::entry::{ItemHead, MESSAGES_PER_ENTRY_MAX, Origin};
use qwerq_core::options::OnInvalid;
use qwerq_core::{MessageId, Millis, QueueId, stored};
use qwerq_proto::ErrorCode;
use qwerq_proto::wire;

use super::lane::check_lane;
use super::{PublishPlan, content, extra_bytes, message_id, properties};
use crate::dead_letter::Cause;
use crate::limits::MOVED_BYTES;
use crate::replay::MovedMessage;
use crate::session::Item;
use crate::session::item::{check_item, message_size, priority_of};
use crate::shard::command::PublishCommand;
use crate::shard::connections::reply::ItemReply;
use crate::shard::find_field::hashes_in;
use crate::shard::{Fault, Shard};

/// An item that is dead-lettered once the valid items of its publish are written.
pub(super) struct InvalidItem {
    /// Its position in the publish.
    position: usize,
    id: MessageId,
    error: wire::Error,
}

impl Shard {
    /// Refuses an item that violates the contract, or adds it to `invalid` to be dead-lettered.
    pub(super) fn divert_invalid(
        &mut self,
        plan: &PublishPlan,
        item: Item<'_>,
        position: usize,
        now: Millis,
        error: wire::Error,
        invalid: &mut Vec<InvalidItem>,
    ) -> ItemReply {
        if !self.should_dead_letter(plan.queue, item, &error) {
            return ItemReply::Refused(Box::new(error));
        }
        if let Err(refusal) = self.memory.check_new_message() {
            return ItemReply::Refused(Box::new(refusal));
        }

        let id = message_id(&mut self.ids, plan.queue, item, now);
        self.leader.pending.messages += 1;
        invalid.push(InvalidItem { position, id, error: error.clone() });
        ItemReply::DeadLettered { id, error: Box::new(error) }
    }

    /// Whether an item that violates the contract is dead-lettered instead of refused. Members of a
    /// fan-in set are always refused, because a dead letter would leave the set waiting.
    fn should_dead_letter(&self, queue: QueueId, item: Item<'_>, error: &wire::Error) -> bool {
        let queue = self.state.queue(queue).expect("just found or created");
        let options = &queue.options;
        options.on_invalid == OnInvalid::Dlq
            && error.known_code() == Some(ErrorCode::SchemaViolation)
            && check_item(&item).is_ok()
            && item.parts.is_none()
            && item.part.is_none()
            && check_lane(queue, &item.lane, priority_of(item.priority)).is_ok()
            && message_size(item) <= u64::from(options.max_message_bytes)
    }

    /// Adds the items that violate the contract to the batch as dead letters.
    pub(super) fn dead_letter_invalid(
        &mut self,
        queue: QueueId,
        command: &PublishCommand,
        invalid: Vec<InvalidItem>,
    ) -> Result<(), Fault> {
        let mut invalid = invalid.into_iter().peekable();
        while invalid.peek().is_some() {
            let now = self.clock.now();
            let mut messages = Vec::new();
            let mut bytes = 0;
            while messages.len() < MESSAGES_PER_ENTRY_MAX && bytes < MOVED_BYTES {
                let Some(InvalidItem { position, id, error }) = invalid.next() else { break };
                let mut message =
                    invalid_message(command, position, id, &error, self.clock.wall_at(now));
                message.head.properties.find = hashes_in(
                    &self.deps,
                    self.state.queue(queue).expect("just found or created"),
                    &message.stored,
                );
                bytes += message.stored.len();
                messages.push(message);
            }
            self.make_room(bytes)?;
            self.log.push_moved(now, Origin::Invalid { queue, count: messages.len() }, messages);
        }
        Ok(())
    }
}

/// Builds the dead letter of an item that violates the contract. `now` is wall-clock time.
fn invalid_message(
    command: &PublishCommand,
    position: usize,
    id: MessageId,
    error: &wire::Error,
    now: Millis,
) -> MovedMessage {
    let item = command.publish.items.get(position);
    let mut stored = Vec::new();
    stored::attachment(&mut stored, &item.attachment);
    content(item, id, now, command.version_of(position)).encode(&mut stored);
    let detail = |name: &str| error.details.get(name).map_or("", String::as_str);
    let place = if error.details.contains_key("rule") { "rule" } else { "offset" };
    let text = format!(
        "{}: {} [path={}, {place}={}, version={}]",
        error.name,
        error.message,
        detail("path"),
        detail(place),
        command.version_of(position)
    );
    let cause = Cause {
        stack: "",
        reason: Reason::Invalid.word(),
        error: &text,
        queue: &command.publish.queue,
        seq: None,
        group: None,
        attempts: 0,
        first_at: now,
        now,
    };
    stored::unique_key(&mut stored, &item.unique_key);
    let size = message_size(item) + (extra_bytes(item) + cause.append(&mut stored)) as u64;
    let size = u32::try_from(size).expect("a frame is smaller");
    MovedMessage {
        head: ItemHead {
            size,
            properties: properties(item, 0).of_dead_letter(),
            due: 0,
            dedup: None,
        },
        stored,
        uniqueness: None,
    }
}
