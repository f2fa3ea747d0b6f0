//! Publishing: from a decoded, validated request to an entry in the batch. The payload is copied
//! once, into the batch's buffer.

mod cancel;
mod delayed;
mod keys;
pub(super) mod lane;
mod new_queues;
mod parts;
mod refusals;
pub(super) mod relations;
pub(super) mod rules;
pub(super) mod scheduled;
mod set_review;
mod upgrades;

use bytes::Bytes;
use qwerq_core::dispatch::Reason;
use qwerq_core::entry::{ItemHead, MESSAGES_PER_ENTRY_MAX, Origin};
use qwerq_core::options::{OnInvalid, SchemaMode};
use qwerq_core::stored::{self, Content, key_hash};
use qwerq_core::{
    Admission, DelayedMessage, MessageId, Millis, NewMessage, Pending, Priority, Properties, Queue,
    QueueId, QueueOptions,
};
use qwerq_proto::wire::{self, PublishItem};
use qwerq_proto::{
    DELAY_KEY_BYTES_MAX, ErrorCode, LANE_BYTES_MAX, MESSAGE_ID_BYTES, PRIORITY_MAX, excerpt, name,
};

use super::command::{Command, PublishCommand};
use super::connections::reply::{self, ItemReply, PublishReply, Reply};
use super::context::RequestContext;
use super::find_field::{FindField, hashes_in};
use super::lookup::queue_not_found;
use super::memory::adds_to_replaced;
use super::{Fault, Shard};
use crate::clock::Clock;
use crate::dead_letter::Cause;
use crate::limits::{ATTACHMENT_BYTES_MAX, BATCH_ITEM_BYTES, KEY_BYTES_MAX, MOVED_BYTES};
use crate::policies::contract_required;
use crate::replay::MovedMessage;
use crate::session::check_headers;
use lane::{assign_lanes, check_lane};
use relations::{RelatedItem, UniqueItem};
use rules::enforce_rules;

impl Shard {
    pub(super) fn publish(&mut self, mut command: PublishCommand) -> Result<(), Fault> {
        let context = RequestContext::from(command.requester);
        let queue = match self.publish_target(&command) {
            Ok(Some(queue)) => queue,
            Ok(None) => {
                let name = command.publish.queue.clone();
                let body = self.state.create_queue(&name, self.parts.config.queue_defaults.clone());
                return self.wait_for_queue(Command::Publish(Box::new(command)), &name, body);
            }
            Err(error) => {
                self.refuse_publish(&mut command, &error);
                return Ok(());
            }
        };
        self.pack_rows_if_needed(context, queue);
        self.update_key_memory();
        self.note_publisher(queue, &command);
        let target = self.state.queue(queue).expect("just found or created");
        let checked = self.check_again(queue, &mut command).and_then(|()| {
            enforce_rules(&self.parts, &mut self.leader.rule_time, target, &mut command)
        });
        if let Err(error) = checked.and_then(|()| assign_lanes(&self.parts, target, &mut command)) {
            self.refuse_publish(&mut command, &error);
            return Ok(());
        }

        command
            .violations
            .iter()
            .for_each(|(_, error)| self.parts.metrics.checked(&command.publish.queue, error));
        let find_field = FindField::if_hashing(&self.parts, target);
        let bytes = batch_bytes(&command.publish.items);
        self.reserve_memory(queue, &command, bytes)?;
        let mut is_long = !self.log.has_room(bytes);
        if is_long {
            self.commit()?;
            is_long = !self.log.has_room(bytes);
        }

        let has_relations = command.publish.items.iter().any(relations::are_used);
        if has_relations {
            self.review_parts(queue, &mut command)?;
        }
        let mut items = Vec::with_capacity(command.publish.items.len());

        // An atomic publish is checked and stored at one time. Otherwise a message that it replaces
        // could fall due in between.
        let checked_at = command.publish.atomic.then(|| self.clock.now());
        if checked_at.is_some_and(|now| !self.admits_all(queue, &command, now, &mut items)) {
            self.reply_publish(&mut command, items);
            return Ok(());
        }

        items.clear();
        let mut violations = std::mem::take(&mut command.violations).into_iter().peekable();
        let mut invalid = Vec::new();
        let mut position = 0;
        for chunk in command.publish.items.chunks(MESSAGES_PER_ENTRY_MAX) {
            if is_long && !command.publish.atomic {
                self.make_room(batch_bytes(chunk))?;
            }
            let now = checked_at.unwrap_or_else(|| self.clock.now());
            let entry = self.leader.first_seqs.len() + self.log.len();
            let (mut writer, payload_at) = self.log.begin_publish(now, queue, chunk.len());
            let mut unique = Vec::new();
            for item in chunk {
                let violation =
                    violations.next_if(|(at, _)| *at == position).map(|(_, error)| error);
                let outcome = match violation.filter(|error| {
                    !self.is_repeat(context, &self.leader.pending, queue, item, now, error)
                }) {
                    None => self.admit(context, &self.leader.pending, queue, item, now),
                    Some(error) if self.is_dead_letter(context, queue, item, &error) => {
                        if let Err(refusal) = self.memory.check_new_message() {
                            items.push(ItemReply::Refused(Box::new(refusal)));
                            position += 1;
                            continue;
                        }
                        let id = self.message_id(queue, item, now);
                        self.leader.pending.messages += 1;
                        invalid.push((position, id, error.clone()));
                        items.push(ItemReply::DeadLettered { id, error: Box::new(error) });
                        position += 1;
                        continue;
                    }
                    Some(error) => Err(error),
                };
                let version = command.version_of(position);
                position += 1;
                items.push(match outcome {
                    Err(error) => ItemReply::Refused(Box::new(error)),
                    Ok(Admission::Duplicate { id, seq }) => ItemReply::Duplicate { id, seq },
                    Ok(Admission::DuplicateOfPending { id }) => ItemReply::DuplicateOfPending {
                        id,
                        queue,
                        key: item.idempotency_key.clone(),
                        unique: self.leader.unique.key_of(item),
                    },
                    Ok(Admission::New) => {
                        let at = writer.positioned();
                        let id = self.message_id(queue, item, now);
                        let target = self.state.queue(queue).expect("just found or created");
                        let related =
                            self.related_item(context, &self.leader.pending, target, item, now, id);
                        let (mut head, replaced) = accept(
                            &mut self.leader.pending,
                            target,
                            &self.clock,
                            now,
                            item,
                            id,
                            related.as_deref(),
                        );
                        let (appendix, added) =
                            related.as_deref().map(RelatedItem::appendix).unwrap_or_default();
                        let late = related.as_ref().is_some_and(|related| related.is_late);
                        unique.extend(
                            related
                                .as_ref()
                                .and_then(|related| related.unique_key)
                                .map(|key| UniqueItem { key, id, at }),
                        );
                        let relation = related
                            .filter(|related| !related.relation.is_none())
                            .map(|related| Box::new(related.relation));
                        if let Some(field) = &find_field {
                            head.properties.find =
                                field.hashes(id, version, &item.payload, &item.ordering_key);
                        }

                        let due = head.due;
                        let attachment = &item.attachment;
                        head.size += added
                            + u32::try_from(attachment.len()).expect("an attachment is bounded");
                        let content = content(item, id, self.clock.wall_at(now), version);
                        writer.item_of_publish(
                            self.log.buffer(),
                            head,
                            &item.delay_key,
                            relation,
                            |out| {
                                stored::attachment(out, attachment);
                                content.encode(out);
                                out.extend_from_slice(&appendix);
                            },
                        );
                        if due == 0 {
                            ItemReply::Stored { id, entry, at, replaced, late }
                        } else {
                            ItemReply::Delayed { id, replaced, late }
                        }
                    }
                });
            }
            self.log.end_publish(now, queue, writer, payload_at);
            self.log.note_unique_keys(unique);
        }

        if is_long && command.publish.atomic && !self.log.has_room(0) {
            // There is nothing else in the batch.
            let error = too_long(&command.publish, self.log.bytes());
            self.log.discard();
            self.leader.pending.clear();
            self.refuse_publish(&mut command, &error);
            return Ok(());
        }

        self.dead_letter_invalid(queue, &command, invalid)?;
        if has_relations {
            self.upgrade_originals(context, queue, &command.publish.items, &mut items)?;
        }
        self.reply_publish(&mut command, items);
        Ok(())
    }

    /// Records the contract versions that the publisher uses.
    fn note_publisher(&mut self, queue: QueueId, command: &PublishCommand) {
        let session = command.requester.session;
        let now = self.clock.now();
        if command.item_versions.is_empty() {
            return self.leader.clients.published(session, queue, &command.publish.contract, now);
        }
        for item in &command.publish.items {
            self.leader.clients.published(session, queue, command.contract_of(item), now);
        }
    }

    /// Whether an item that violates the contract is dead-lettered instead of refused. Members of a
    /// fan-in set are always refused, because a dead letter would leave the set waiting.
    fn is_dead_letter(
        &self,
        context: RequestContext,
        queue: QueueId,
        item: &PublishItem,
        error: &wire::Error,
    ) -> bool {
        let queue = self.state.queue(queue).expect("just found or created");
        let options = &queue.options;
        options.on_invalid == OnInvalid::Dlq
            && error.known_code() == Some(ErrorCode::SchemaViolation)
            && check_item(item).is_ok()
            && item.parts.is_none()
            && item.part.is_none()
            && check_lane(self.formats(context), queue, &item.lane, priority_of(item.priority))
                .is_ok()
            && message_size(item) <= u64::from(options.max_message_bytes)
    }

    /// Adds the items that violate the contract to the batch as dead letters.
    fn dead_letter_invalid(
        &mut self,
        queue: QueueId,
        command: &PublishCommand,
        invalid: Vec<(usize, MessageId, wire::Error)>,
    ) -> Result<(), Fault> {
        let mut invalid = invalid.into_iter().peekable();
        while invalid.peek().is_some() {
            let now = self.clock.now();
            let mut messages = Vec::new();
            let mut bytes = 0;
            while messages.len() < MESSAGES_PER_ENTRY_MAX && bytes < MOVED_BYTES {
                let Some((position, id, error)) = invalid.next() else { break };
                let mut message =
                    invalid_message(command, position, id, &error, self.clock.wall_at(now));
                message.head.properties.find = hashes_in(
                    &self.parts,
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

    /// Returns the target queue of a publish, or `None` if it must be created first.
    pub(super) fn publish_target(
        &self,
        command: &PublishCommand,
    ) -> Result<Option<QueueId>, wire::Error> {
        let queue = &command.publish.queue;
        if name::is_dlq(queue) {
            return Err(ErrorCode::ReservedQueue
                .with(format!(
                    "`{queue}` holds dead letters; only the broker writes to it. \
                    Publish to the queue itself."
                ))
                .detail("queue", queue));
        }

        self.check_disk_for_publish()?;
        if let Some(queue) = self.state.queue_named(queue) {
            return Ok(Some(queue.id));
        }
        if command.may_create {
            self.memory.check_not_full()?;
            self.may_create(command.requester.into(), queue).map(|()| None)
        } else {
            Err(queue_not_found(queue))
        }
    }

    /// Validates the payloads if the queue had no contract when the connection checked them, but
    /// has one now.
    fn check_again(&self, queue: QueueId, command: &mut PublishCommand) -> Result<(), wire::Error> {
        if command.schema_version != 0 {
            return Ok(());
        }
        let queue = self.state.queue(queue).expect("just found or created");
        let Some(contract) = self.parts.registry.get(&queue.name) else {
            if self.parts.policies.mode(&queue.name) == SchemaMode::Strict {
                return Err(contract_required(&queue.name));
            }
            return Ok(());
        };

        let Some(active) = contract.active() else { return Ok(()) };
        command.schema_version = active.version;
        let unknown = self.parts.policies.unknown(&queue.name);
        for (at, item) in command.publish.items.iter().enumerate() {
            if let Err(violation) = active.contract.validate(&item.payload, unknown) {
                command.violations.push((at, violation.to_error(active.version)));
            }
        }
        Ok(())
    }

    /// Whether an atomic publish can be stored as a whole; if not, `items` says why.
    fn admits_all(
        &mut self,
        queue: QueueId,
        command: &PublishCommand,
        now: Millis,
        items: &mut Vec<ItemReply>,
    ) -> bool {
        let context = RequestContext::from(command.requester);
        let mut violations = command.violations.iter().peekable();
        let mut pending = self.leader.pending.clone();
        let mut refused = 0;
        let mut verdicts: Vec<Option<wire::Error>> =
            Vec::with_capacity(command.publish.items.len());
        for (at, item) in command.publish.items.iter().enumerate() {
            let violation =
                violations.next_if(|(position, _)| *position == at).map(|(_, error)| error.clone());
            let violation = violation
                .filter(|error| !self.is_repeat(context, &pending, queue, item, now, error));
            let verdict =
                violation.map_or_else(|| self.admit(context, &pending, queue, item, now), Err);
            if matches!(verdict, Ok(Admission::New)) {
                // A part may name the id of an earlier item.
                let id = MessageId(item.id.as_ref().try_into().unwrap_or_default());
                let target = self.state.queue(queue).expect("just found or created");
                let related = self.related_item(context, &pending, target, item, now, id);
                accept(&mut pending, target, &self.clock, now, item, id, related.as_deref());
            }
            refused += usize::from(verdict.is_err());
            verdicts.push(verdict.err());
        }

        if refused == 0 {
            return true;
        }
        let neighbour = || {
            ErrorCode::AtomicRefused.with(format!(
                "{refused} of {} items were refused, and the publish is atomic",
                command.publish.items.len()
            ))
        };
        items.extend(
            verdicts
                .into_iter()
                .map(|verdict| ItemReply::Refused(Box::new(verdict.unwrap_or_else(neighbour)))),
        );
        false
    }

    #[inline]
    fn admit(
        &self,
        context: RequestContext,
        pending: &Pending,
        queue: QueueId,
        item: &PublishItem,
        now: u64,
    ) -> Result<Admission, wire::Error> {
        check_item(item)?;
        let queue = self.state.queue(queue).expect("just found or created");
        check_lane(self.formats(context), queue, &item.lane, priority_of(item.priority))?;
        let message = new_message(item, message_size(item));
        if !item.delay_key.is_empty() {
            self.formats(context).check_flow_control("a delay key")?;
        }

        let replaced = queue.holder_of(pending, now, &item.delay_key);
        let plain = match queue.admit_in_place_of(pending, now, &message, replaced) {
            Ok(Admission::New) if replaced.is_none() || adds_to_replaced(item) => {
                self.memory.check_new_message().map(|()| Admission::New)
            }
            other => other.map_err(|rejection| self.view().refused(queue, now, &rejection)),
        };
        if relations::are_used(item) {
            self.admit_related(context, pending, queue, item, now, plain)
        } else {
            plain
        }
    }

    /// Returns the id that the client chose, or generates one.
    fn message_id(&mut self, queue: QueueId, item: &PublishItem, now: Millis) -> MessageId {
        given_id(&item.id).unwrap_or_else(|| self.ids.next(now, queue))
    }

    fn refuse_publish(&mut self, command: &mut PublishCommand, error: &wire::Error) {
        command
            .publish
            .items
            .iter()
            .for_each(|_| self.parts.metrics.checked(&command.publish.queue, error));
        let errors = reply::for_each_item(error).take(command.publish.items.len());
        let items = errors.map(|error| ItemReply::Refused(Box::new(error))).collect();
        self.reply_publish(command, items);
    }

    fn reply_publish(&mut self, command: &mut PublishCommand, items: Vec<ItemReply>) {
        // For a queue without a contract, every fingerprint is unknown.
        if command.contract_unknown
            || (command.schema_version == 0 && !command.publish.contract.is_empty())
        {
            self.note_unknown_contract(command, &items);
        }

        if items
            .iter()
            .any(|item| matches!(item, ItemReply::Refused(_) | ItemReply::DeadLettered { .. }))
        {
            self.note_refusals(command, &items);
        }

        if !command.rules.warnings.is_empty() {
            self.note_broken_rules(command, &items);
        }
        let traced = std::mem::take(&mut command.traced);
        let traced =
            (!traced.is_empty()).then(|| ((*excerpt(&command.publish.queue)).into(), traced));
        self.leader.replies.push(Reply::Publish(PublishReply {
            requester: command.requester,
            place: command.place.take(),
            schema_version: command.schema_version,
            item_versions: std::mem::take(&mut command.item_versions),
            contract_unknown: command.contract_unknown,
            items,
            received: command.received,
            traced,
        }));
    }
}

/// Counts an admitted item as pending. Returns its head, and whether it replaces a delayed message.
#[inline]
fn accept(
    pending: &mut Pending,
    queue: &Queue,
    clock: &Clock,
    now: Millis,
    item: &PublishItem,
    id: MessageId,
    related: Option<&RelatedItem>,
) -> (ItemHead, bool) {
    let size = message_size(item);
    pending.add(queue, &new_message(item, size), id);
    let deliver_at = related
        .map(|related| related.due)
        .or_else(|| item.deliver_at_ms.map(|wall| clock.when(wall)));
    let (due, expires_at) = times(&queue.options, item, now, deliver_at);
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
        related.note(pending, queue.id, item, id, properties);
    }
    let dedup = (!item.idempotency_key.is_empty()).then(|| (item.idempotency_key.clone(), id));
    (ItemHead { size, properties, due, dedup }, replaced.is_some())
}

/// Builds the dead letter of an item that violates the contract. `now` is wall-clock time.
fn invalid_message(
    command: &PublishCommand,
    position: usize,
    id: MessageId,
    error: &wire::Error,
    now: Millis,
) -> MovedMessage {
    let item = &command.publish.items[position];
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
    let size = message_size(item) + (item.attachment.len() + cause.append(&mut stored)) as u64;
    let size = u32::try_from(size).expect("a frame is smaller");
    MovedMessage {
        head: ItemHead {
            size,
            properties: properties(item, 0).of_dead_letter(),
            due: 0,
            dedup: None,
        },
        stored,
    }
}

/// Returns the error for an atomic publish that does not fit into one batch.
fn too_long(publish: &wire::Publish, bytes: usize) -> wire::Error {
    let text = format!(
        "{} messages take {bytes} bytes in the journal, which is more than can be stored at once; \
         send fewer of them, or not as atomic",
        publish.items.len()
    );
    ErrorCode::InvalidArgument.with(text)
}

fn content(
    item: &PublishItem,
    id: MessageId,
    published_at: Millis,
    schema_version: u32,
) -> Content<'_, impl Iterator<Item = (&str, &str)>> {
    Content {
        id,
        published_at,
        schema_version,
        headers: item.headers.iter().map(|header| (header.name.as_str(), header.value.as_str())),
        ordering_key: &item.ordering_key,
        lane: &item.lane,
        priority: priority_of(item.priority),
        delay_key: &item.delay_key,
        payload: &item.payload,
    }
}

/// Returns the initial properties of an item.
#[inline]
fn properties(item: &PublishItem, expires_at: Millis) -> Properties {
    Properties {
        key: key_hash(&item.ordering_key),
        expires_at,
        lane: key_hash(&item.lane),
        priority: priority_of(item.priority),
        ..Properties::PLAIN
    }
}

/// Converts a validated priority.
#[inline]
pub(crate) fn priority_of(number: Option<u32>) -> Priority {
    number.and_then(Priority::new).unwrap_or(Priority::DEFAULT)
}

/// Returns the logical times at which an item is due (0 for immediately) and expires (0 for never).
/// The TTL counts from the due time.
fn times(
    options: &QueueOptions,
    item: &PublishItem,
    now: Millis,
    deliver_at: Option<Millis>,
) -> (Millis, Millis) {
    let delay = item.delay_ms.unwrap_or(options.delay_ms);
    let due = deliver_at.unwrap_or_else(|| now.saturating_add(delay));
    let expires_at = match item.ttl_ms.unwrap_or(options.message_ttl_ms) {
        0 => 0,
        ttl => due.max(now).saturating_add(ttl),
    };
    (if due > now { due } else { 0 }, expires_at)
}

/// Returns the size that counts against limits: the payload and the headers.
fn message_size(item: &PublishItem) -> u64 {
    let headers: usize =
        item.headers.iter().map(|header| header.name.len() + header.value.len()).sum();
    (item.payload.len() + headers) as u64
}

/// Returns an upper bound for the encoded size of `items` in a batch.
fn batch_bytes(items: &[PublishItem]) -> usize {
    let of = |item: &PublishItem| {
        let headers: usize =
            item.headers.iter().map(|header| header.name.len() + header.value.len() + 16).sum();
        BATCH_ITEM_BYTES
            + item.payload.len()
            + item.attachment.len()
            + headers
            + item.ordering_key.len()
            + item.idempotency_key.len()
            + item.lane.len()
            + 2 * item.delay_key.len()
            + relations::batch_bytes(item)
    };
    items.iter().map(of).sum()
}

fn new_message(item: &PublishItem, size: u64) -> NewMessage<'_> {
    NewMessage { size, lane: &item.lane, idempotency_key: &item.idempotency_key }
}

/// Checks the rules for an item that do not depend on its queue.
#[inline]
fn check_item(item: &PublishItem) -> Result<(), wire::Error> {
    check_headers(&item.headers)?;
    for (what, text, max) in [
        ("ordering_key", &item.ordering_key, KEY_BYTES_MAX),
        ("idempotency_key", &item.idempotency_key, KEY_BYTES_MAX),
        ("lane", &item.lane, LANE_BYTES_MAX),
        ("delay_key", &item.delay_key, DELAY_KEY_BYTES_MAX),
    ] {
        if text.len() > max {
            return Err(ErrorCode::InvalidArgument
                .with(format!("{what} has {} bytes, at most {max} are allowed", text.len())));
        }
    }

    if item.attachment.len() > ATTACHMENT_BYTES_MAX {
        let text = format!(
            "the attachment has {} bytes, at most {ATTACHMENT_BYTES_MAX} are allowed",
            item.attachment.len()
        );
        return Err(ErrorCode::MessageTooLarge.with(text));
    }

    if let Some(number) = item.priority.filter(|number| Priority::new(*number).is_none()) {
        return Err(ErrorCode::InvalidArgument.with(format!(
            "the priority is {number}; use 0 to {PRIORITY_MAX}, where {PRIORITY_MAX} goes first"
        )));
    }

    if item.delay_ms.is_some() && item.deliver_at_ms.is_some() {
        return Err(
            ErrorCode::InvalidArgument.with("a message has a delay or a deliver_at, not both")
        );
    }
    check_id(&item.id)
}

/// Parses an optional message id of a request.
fn given_id(id: &[u8]) -> Option<MessageId> {
    id.try_into().ok().map(MessageId)
}

fn check_id(id: &Bytes) -> Result<(), wire::Error> {
    if id.is_empty() || id.len() == MESSAGE_ID_BYTES {
        return Ok(());
    }
    Err(ErrorCode::InvalidArgument
        .with(format!("a message id has {MESSAGE_ID_BYTES} bytes, this one {}", id.len())))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_delay_is_the_items_or_the_queues_and_a_ttl_counts_from_being_due() {
        let plain = QueueOptions::default();
        let both = QueueOptions { delay_ms: 100, message_ttl_ms: 1_000, ..QueueOptions::default() };
        let item = |delay_ms, deliver_at_ms, ttl_ms| PublishItem {
            delay_ms,
            deliver_at_ms,
            ttl_ms,
            ..PublishItem::default()
        };
        for (options, item, expected) in [
            (&plain, item(None, None, None), (0, 0)),
            (&plain, item(Some(0), None, None), (0, 0)),
            (&plain, item(Some(7), None, Some(5)), (57, 62)),
            (&plain, item(None, Some(90), Some(5)), (90, 95)),
            (&plain, item(None, Some(40), Some(5)), (0, 55)),
            (&both, item(None, None, None), (150, 1_150)),
            (&both, item(Some(0), None, None), (0, 1_050)),
            (&both, item(None, Some(60), Some(0)), (60, 0)),
        ] {
            assert_eq!(times(options, &item, 50, item.deliver_at_ms), expected, "{item:?}");
        }
    }

    #[test]
    fn ids_have_sixteen_bytes() {
        let item = |id: &'static [u8]| PublishItem {
            id: Bytes::from_static(id),
            ..PublishItem::default()
        };
        assert!(check_item(&item(&[])).is_ok());
        assert!(check_item(&item(&[0; 16])).is_ok());
        assert!(check_item(&item(&[0; 15])).is_err());
    }
}
