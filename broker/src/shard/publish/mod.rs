//! Publishing: from a decoded, validated request to entries in the batch.
//!
//! [`Shard::publish`] lists the steps. `admission.rs` decides on each item, `entries.rs` encodes
//! the new ones, and `invalid.rs` handles those that violate the contract.

mod admission;
mod cancel;
mod delayed;
mod entries;
mod finished_holders;
mod invalid;
mod keys;
pub(super) mod lane;
mod misreads;
mod new_queues;
mod parts;
mod refusals;
pub(super) mod relations;
pub(super) mod rules;
pub(super) mod scheduled;
mod set_review;
mod upgrades;

use qwerq_core::options::SchemaMode;
use qwerq_core::stored::{Content, key_hash};
use qwerq_core::{MessageId, MessageIds, Millis, NewMessage, Properties, QueueId, QueueOptions};
use qwerq_proto::wire;
use qwerq_proto::{ErrorCode, excerpt, name};

use super::command::{Command, PublishCommand};
use super::connections::reply::{self, ItemReply, PublishReply, Reply};
use super::find_field::FindField;
use super::lookup::{check_is_no_router, queue_not_found};
use super::{Fault, Shard};
use crate::limits::BATCH_ITEM_BYTES;
use crate::policies::contract_required;
use crate::session::Item;
use crate::session::item::priority_of;
use crate::session::publish::Publish;
use entries::Written;
use lane::assign_lanes;
use misreads::refuse_misreads;
use rules::enforce_rules;

/// The decisions that apply to all items of one publish.
struct PublishPlan {
    queue: QueueId,
    /// The field whose value is hashed for FIND, if the queue hashes its messages.
    find_field: Option<FindField>,
    /// Whether the estimated size of the items exceeds even an empty batch.
    may_exceed_batch: bool,
    /// Whether any item uses the options in `relations.rs`.
    has_relations: bool,
    /// The indexes of the items that move a stored message by raising its priority, ascending.
    raises: Vec<usize>,
    /// The time at which an atomic publish is both checked and stored. With two different times, a
    /// message that it replaces could fall due in between.
    atomic_at: Option<Millis>,
}

impl Shard {
    /// Handles a PUBLISH: admits its items, adds them to the batch, and queues the reply.
    pub(super) fn publish(&mut self, mut command: PublishCommand) -> Result<(), Fault> {
        let queue = match self.publish_target(&command) {
            Ok(Some(queue)) => queue,
            Ok(None) => return self.create_queue_and_retry(command),
            Err(error) => {
                self.refuse_publish(&mut command, &error);
                return Ok(());
            }
        };

        self.update_key_memory();
        self.note_publisher(queue, &command);
        if let Err(error) = self.finish_validation(queue, &mut command) {
            self.refuse_publish(&mut command, &error);
            return Ok(());
        }

        let plan = self.prepare_batch(queue, &mut command)?;
        if let Some(now) = plan.atomic_at
            && let Err(refusals) = self.check_atomic(queue, &command, now)
        {
            self.reply_publish(&mut command, refusals);
            return Ok(());
        }

        let Written { mut replies, invalid } = self.write_items(&plan, &mut command)?;
        if let Err(error) = self.discard_if_too_large(&plan, &command.publish) {
            self.refuse_publish(&mut command, &error);
            return Ok(());
        }

        self.dead_letter_invalid(queue, &command, invalid)?;
        if plan.has_relations {
            self.upgrade_originals(queue, &command.publish.items, &mut replies)?;
        }
        if !plan.raises.is_empty() {
            // No delivery may happen between reading a message and moving it.
            self.apply_pending()?;
        }
        self.reply_publish(&mut command, replies);
        Ok(())
    }

    /// Adds the target queue of a publish to the batch. The publish runs again after the commit.
    fn create_queue_and_retry(&mut self, command: PublishCommand) -> Result<(), Fault> {
        let name = command.publish.queue.clone();
        let body = self.state.create_queue(&name, self.view().queue_defaults());
        self.wait_for_queue(Command::Publish(Box::new(command)), &name, body)
    }

    /// Repeats the connection's checks where the queue's contract, value rules or `lane_by` have
    /// changed since, refuses payloads that would be misread or shown unmasked, assigns the lanes,
    /// and counts the violations in the metrics.
    fn finish_validation(
        &mut self,
        queue: QueueId,
        command: &mut PublishCommand,
    ) -> Result<(), wire::Error> {
        let target = self.state.queue(queue).expect("just found or created");
        let had_contract = command.schema_version != 0;
        if command.contract_unknown || !had_contract {
            self.check_can_mask(command)?;
        }
        self.validate_if_contract_is_new(queue, command)?;
        if command.contract_unknown || !had_contract && command.schema_version != 0 {
            refuse_misreads(&self.deps.registry, target, command);
        }
        enforce_rules(&self.deps, &mut self.leader.rule_time, target, command)?;
        assign_lanes(&self.deps, target, command)?;

        for (_, error) in &command.violations {
            self.deps.metrics.checked(&command.publish.queue, error);
        }
        Ok(())
    }

    /// Reserves memory and space in the batch for a publish, and reviews its fan-in parts. Commits
    /// the current batch first if the publish does not fit.
    fn prepare_batch(
        &mut self,
        queue: QueueId,
        command: &mut PublishCommand,
    ) -> Result<PublishPlan, Fault> {
        let target = self.state.queue(queue).expect("just found or created");
        let find_field = FindField::if_hashing(&self.deps, target);

        let has_relations =
            command.publish.items.with_options().any(|(_, item)| relations::are_used(item));
        let mut raises = Vec::new();
        if has_relations {
            self.commit_finished_holders(queue, &command.publish)?;
            raises = self.find_raises(queue, &command.publish)?;
        }

        let bytes = batch_bytes(command.publish.items.iter());
        self.reserve_memory(queue, command, bytes)?;
        let mut may_exceed_batch = !self.log.has_room(bytes);
        if may_exceed_batch {
            self.commit()?;
            may_exceed_batch = !self.log.has_room(bytes);
        }

        if has_relations {
            self.review_parts(queue, command)?;
        }

        let atomic_at = command.publish.atomic.then(|| self.clock.now());
        Ok(PublishPlan { queue, find_field, may_exceed_batch, has_relations, raises, atomic_at })
    }

    /// Discards an atomic publish that has been written and turns out not to fit into one batch.
    fn discard_if_too_large(
        &mut self,
        plan: &PublishPlan,
        publish: &Publish,
    ) -> Result<(), wire::Error> {
        if plan.may_exceed_batch && publish.atomic && !self.log.has_room(0) {
            // `prepare_batch` has committed everything else, so the batch holds only this publish.
            let error = too_large_for_batch(publish, self.log.bytes());
            self.log.discard();
            self.leader.pending.clear();
            return Err(error);
        }
        Ok(())
    }

    /// Records the contract versions that the publisher uses.
    fn note_publisher(&mut self, queue: QueueId, command: &PublishCommand) {
        let session = command.requester.session;
        let now = self.clock.now();
        if command.item_versions.is_empty() {
            return self.leader.clients.published(session, queue, &command.publish.contract, now);
        }
        for item in command.publish.items.iter() {
            self.leader.clients.published(session, queue, command.contract_of(item), now);
        }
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
            if queue.options.is_placeholder && command.is_typed() {
                return Err(new_queues::not_declared(&queue.name));
            }
            self.check_replay_for_publish(queue)?;
            return Ok(Some(queue.id));
        }
        if command.may_create {
            self.memory.check_not_full()?;
            check_is_no_router(&self.state, queue)?;
            self.may_create_for(queue, command.is_typed()).map(|()| None)
        } else {
            Err(queue_not_found(queue))
        }
    }

    /// Validates the payloads if the queue had no contract when the connection checked them, but
    /// has one now.
    fn validate_if_contract_is_new(
        &self,
        queue: QueueId,
        command: &mut PublishCommand,
    ) -> Result<(), wire::Error> {
        if command.schema_version != 0 {
            return Ok(());
        }
        let queue = self.state.queue(queue).expect("just found or created");
        let Some(contract) = self.deps.registry.get(&queue.name) else {
            if self.deps.policies.mode(&queue.name) == SchemaMode::Strict {
                return Err(contract_required(&queue.name));
            }
            return Ok(());
        };

        let Some(active) = contract.active() else { return Ok(()) };
        command.schema_version = active.version;
        let unknown = self.deps.policies.unknown(&queue.name);
        for (at, item) in command.publish.items.iter().enumerate() {
            if let Err(error) = item.validate(active, unknown) {
                command.violations.push((at, error));
            }
        }
        Ok(())
    }

    /// Refuses every item of a publish with the same error.
    fn refuse_publish(&mut self, command: &mut PublishCommand, error: &wire::Error) {
        for _ in 0..command.publish.items.len() {
            self.deps.metrics.checked(&command.publish.queue, error);
        }
        let errors = reply::for_each_item(error).take(command.publish.items.len());
        let items = errors.map(|error| ItemReply::Refused(Box::new(error))).collect();
        self.reply_publish(command, items);
    }

    /// Reports refusals and warnings to the metrics, and queues the PUBLISH_ACK for after the
    /// commit.
    fn reply_publish(&mut self, command: &mut PublishCommand, items: Vec<ItemReply>) {
        // For a queue without a contract, every fingerprint is unknown.
        command.contract_unknown |= command.schema_version == 0
            && !command.publish.contract.is_empty()
            && items.iter().any(|item| !matches!(item, ItemReply::Refused(_)));
        if command.contract_unknown {
            self.note_unknown_contract(command, &items);
        }

        let has_failed = |item: &ItemReply| {
            matches!(item, ItemReply::Refused(_) | ItemReply::DeadLettered { .. })
        };
        if items.iter().any(has_failed) {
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
            permit: command.permit.take(),
            schema_version: command.schema_version,
            item_versions: std::mem::take(&mut command.item_versions),
            contract_unknown: command.contract_unknown,
            items,
            received: command.received,
            traced,
        }));
    }
}

/// Returns the error for an atomic publish that does not fit into one batch.
fn too_large_for_batch(publish: &Publish, bytes: usize) -> wire::Error {
    let text = format!(
        "{} messages take {bytes} bytes in the journal, which is more than can be stored at once; \
         send fewer of them, or not as atomic",
        publish.items.len()
    );
    ErrorCode::InvalidArgument.with(text)
}

/// Returns the fields of an item that are stored and delivered.
#[inline]
fn content(
    item: Item<'_>,
    id: MessageId,
    published_at: Millis,
    schema_version: u32,
) -> Content<'_, impl Iterator<Item = (&str, &str)>> {
    let payload = item.payload;
    let item = item.options();
    Content {
        id,
        published_at,
        schema_version,
        headers: item.headers.iter().map(|header| (header.name.as_str(), header.value.as_str())),
        ordering_key: &item.ordering_key,
        lane: &item.lane,
        priority: priority_of(item.priority),
        delay_key: &item.delay_key,
        payload,
    }
}

/// Returns the initial properties of an item.
#[inline]
fn properties(item: Item<'_>, expires_at: Millis) -> Properties {
    Properties {
        key: key_hash(&item.ordering_key),
        expires_at,
        lane: key_hash(&item.lane),
        priority: priority_of(item.priority),
        ..Properties::PLAIN
    }
}

/// Returns the logical times at which an item is due (0 for immediately) and expires (0 for never).
/// The TTL counts from the due time.
#[inline]
fn due_and_expiry(
    options: &QueueOptions,
    item: Item<'_>,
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

/// Returns an upper bound for the encoded size of `items` in a batch.
fn batch_bytes<'a>(items: impl Iterator<Item = Item<'a>>) -> usize {
    let of = |item: Item<'_>| {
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
    items.map(of).sum()
}

/// Returns the bytes that count toward the size of a stored message, but not toward
/// `max_message_bytes`.
#[inline]
fn extra_bytes(item: Item<'_>) -> usize {
    item.attachment.len() + item.unique_key.len()
}

/// Returns the attributes of an item that the core's admission needs.
#[inline]
fn new_message(item: Item<'_>, size: u64) -> NewMessage<'_> {
    NewMessage { size, lane: &item.options().lane, idempotency_key: item.idempotency_key }
}

/// Returns the id that the client chose, or generates one.
#[inline]
fn message_id(ids: &mut MessageIds, queue: QueueId, item: Item<'_>, now: Millis) -> MessageId {
    given_id(&item.id).unwrap_or_else(|| ids.next(now, queue))
}

/// Parses an optional message id of a request.
#[inline]
fn given_id(id: &[u8]) -> Option<MessageId> {
    id.try_into().ok().map(MessageId)
}

#[cfg(test)]
mod tests {
    use qwerq_proto::wire::PublishItem;

    use super::*;

    #[test]
    fn item_delay_overrides_the_queue_delay_and_ttl_counts_from_the_due_time() {
        let plain = QueueOptions::for_new_queues();
        let both =
            QueueOptions { delay_ms: 100, message_ttl_ms: 1_000, ..QueueOptions::for_new_queues() };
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
            assert_eq!(
                due_and_expiry(options, Item::from(&item), 50, item.deliver_at_ms),
                expected,
                "{item:?}"
            );
        }
    }
}
