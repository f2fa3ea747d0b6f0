//! Refuses the publishes that need more memory than the limit allows.

use std::cell::Cell;

use qwerq_core::{Queue, QueueId, RetryKey};
use qwerq_proto::wire;

use super::Memory;
use super::account::{Demand, Level};
use crate::headroom::memory_refusal;
use crate::quantity::bytes;
use crate::runtime;
use crate::session::{Item, Items};
use crate::shard::command::PublishCommand;
use crate::shard::{Fault, Shard};
use crate::token::Right;

/// The memory that a message takes until its commit, besides two copies of its bytes.
const ITEM_BYTES: u64 = 384;

/// While memory is tight, a batch may take this fraction of the headroom.
const BATCH_DIVISOR: u64 = 32;

/// Only this many messages of a publish get the full error. For thousands, the errors would take
/// more memory than the messages.
const EXPLAINED_MAX: usize = 16;

const SHORT_TEXT: &str = "the broker is near its memory limit";

/// The refusal of one publish.
pub(super) struct Refusal {
    error: wire::Error,
    /// The number of messages that it has refused so far.
    messages: Cell<usize>,
}

impl Refusal {
    #[cold]
    fn next_error(&self) -> wire::Error {
        let before = self.messages.replace(self.messages.get() + 1);
        if before < EXPLAINED_MAX { self.error.clone() } else { memory_refusal(SHORT_TEXT) }
    }
}

impl Memory {
    /// Checks that the current publish may add a message.
    #[inline]
    pub(in crate::shard) fn check_new_message(&self) -> Result<(), wire::Error> {
        self.refusal.as_ref().map_or(Ok(()), |refusal| Err(refusal.next_error()))
    }

    /// Checks that the broker may create a queue for a publish, or run a schedule.
    pub(in crate::shard) fn check_not_full(&self) -> Result<(), wire::Error> {
        match &self.account {
            Some(account) if !account.can_afford(0) => Err(memory_refusal(SHORT_TEXT)),
            _ => Ok(()),
        }
    }
}

impl Shard {
    /// Decides whether a publish of `batch_bytes` may add messages; see
    /// [`Memory::check_new_message`]. Duplicates and most replacements need none, and pass anyway.
    #[inline]
    pub(in crate::shard) fn reserve_memory(
        &mut self,
        queue: QueueId,
        command: &PublishCommand,
        batch_bytes: usize,
    ) -> Result<(), Fault> {
        self.memory.refusal = None;
        match self.memory.credit.checked_sub(batch_bytes as u64) {
            Some(credit) => self.memory.credit = credit,
            None => self.reserve_scarce_memory(queue, command, batch_bytes as u64)?,
        }
        Ok(())
    }

    #[cold]
    fn reserve_scarce_memory(
        &mut self,
        queue: QueueId,
        command: &PublishCommand,
        batch_bytes: u64,
    ) -> Result<(), Fault> {
        // A measurement misses what pending messages will take once they are applied.
        let is_batch_full = self.memory.account.as_ref().is_some_and(|account| {
            account.level() > Level::Ample
                && self.memory.uncommitted > account.headroom() / BATCH_DIVISOR
        });
        if is_batch_full {
            self.commit()?;
            self.memory.uncommitted = 0;
        }
        self.measure_memory();

        // Replacements are written even if the publish is refused.
        self.memory.uncommitted += batch_bytes;
        let items = &command.publish.items;
        let has_memory = |shard: &mut Shard| shard.has_memory_for(queue, items, batch_bytes);
        // The largest queues would only fill the freed memory too, and lanes and priorities would
        // stop working just when one publisher floods the broker.
        let is_admitted = has_memory(self)
            || (!self.is_among_largest(queue) && self.free_memory_until(has_memory));
        if is_admitted {
            self.memory.credit = self.memory.credit.saturating_sub(batch_bytes);
        } else {
            let error = self.explain_refusal(command);
            self.memory.refusal = Some(Refusal { error, messages: Cell::new(0) });
            self.note_memory_refusal();
        }
        Ok(())
    }

    fn has_memory_for(&mut self, queue: QueueId, items: &Items, batch_bytes: u64) -> bool {
        let Some(account) = &self.memory.account else { return true };
        let can_afford = account.can_afford(2 * batch_bytes + items.len() as u64 * ITEM_BYTES);
        if can_afford && account.level() < Level::Low {
            return true;
        }

        self.survey_queues();
        let target = self.state.queue(queue).expect("just found or created");
        let demand = Demand {
            queue,
            queue_bytes: self.memory_with_dead_letters(target),
            largest_bytes: self.largest_queue_bytes(),
            is_plain: items.iter().all(is_plain),
            is_consumed: self.leader.dispatch.is_consumed(target, self.clock.now()),
        };
        can_afford && self.memory.account.as_mut().is_some_and(|account| account.admits(demand))
    }

    fn is_among_largest(&self, queue: QueueId) -> bool {
        let Some(account) = &self.memory.account else { return false };
        let target = self.state.queue(queue).expect("just found or created");
        account.is_among_largest(self.memory_with_dead_letters(target), self.largest_queue_bytes())
    }

    fn largest_queue_bytes(&self) -> u64 {
        self.memory.survey.largest_queue.map_or(0, |(_, bytes)| bytes)
    }

    /// Returns the memory of a queue and its `.dlq`. A queue whose messages all become dead letters
    /// grows too, although its own size is steady.
    fn memory_with_dead_letters(&self, queue: &Queue) -> u64 {
        let view = self.view();
        let dead_letters = self.state.queue_named(&queue.dlq_name());
        view.needed_memory_of(queue) + dead_letters.map_or(0, |queue| view.needed_memory_of(queue))
    }

    /// Builds the error. It names the largest queue, if the publisher is allowed to know it.
    fn explain_refusal(&self, command: &PublishCommand) -> wire::Error {
        let account = self.memory.account.as_ref().expect("only a limit causes refusals");
        let session = self.sessions.get(command.requester.session);
        let is_visible = |name: &str| {
            name == command.publish.queue
                || session.is_some_and(|session| session.caller.principal.may(Right::Look, name))
        };
        let largest = self.memory.survey.largest_queue.and_then(|(id, held)| {
            let name = &self.state.queue(id)?.name;
            (held > 0 && is_visible(name))
                .then(|| format!(", and queue `{name}` holds the most, about {}", bytes(held)))
        });

        let text = format!(
            "{SHORT_TEXT}: it uses {} of {}{}; consume or purge messages, or raise the limit",
            bytes(account.used()),
            bytes(account.limit()),
            largest.unwrap_or_default()
        );
        memory_refusal(text).detail("memory_limit", account.limit())
    }

    /// Logs the first refusal after a quiet period.
    fn note_memory_refusal(&mut self) {
        let previous = self.memory.refused_at.replace(runtime::now());
        if previous.is_none_or(|at| runtime::since(at) >= super::REFUSING_FOR) {
            let largest = self.memory.survey.largest_queue.and_then(|(id, _)| self.state.queue(id));
            tracing::warn!(
                largest_queue = largest.map(|queue| &*queue.name),
                "{SHORT_TEXT}, and refuses publishes that need more memory; see `qwer-q status`"
            );
        }
    }
}

/// Whether a stored message takes only a few bytes of memory.
fn is_plain(item: Item<'_>) -> bool {
    !adds_to_replaced(item) && item.delay_key.is_empty() && item.unique_key.is_empty()
}

/// Whether a message needs more memory even if it replaces another under its delay key.
pub(in crate::shard) fn adds_to_replaced(item: Item<'_>) -> bool {
    let key = item.idempotency_key;
    let has_own_key = !key.is_empty() && RetryKey::parse(key).is_none();
    has_own_key || item.parts.is_some() || item.part.is_some()
}
