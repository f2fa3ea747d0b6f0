//! The shard's share of enforcing value rules on a publish. The connection has already evaluated
//! them (`net/rules.rs`), so the shard does so only if the enforced rules have changed meanwhile.
//! No message that violates them is stored after the reply to that change.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use qwerq_contracts::Unknown;
use qwerq_core::options::Rules;
use qwerq_core::{Admission, Millis, Pending, Queue, QueueId};
use qwerq_proto::ErrorCode;
use qwerq_proto::wire;

use crate::metrics::arrival_ms;
use crate::runtime;
use crate::session::Item;
use crate::shard::command::PublishCommand;
use crate::shard::connections::reply::ItemReply;
use crate::shard::{Shard, ShardDeps};

/// The maximum time that the shard spends on evaluating rules in each [`PERIOD`]. Further publishes
/// must be retried.
const ALLOWED: Duration = Duration::from_millis(100);
const PERIOD: Duration = Duration::from_secs(1);

/// When the current period began, and how much of it the shard has spent on rules.
#[derive(Debug, Default)]
pub(in crate::shard) struct RuleTime {
    began: Option<Instant>,
    spent: Duration,
}

impl RuleTime {
    /// Runs `work`, unless the time for this period is used up.
    fn spend<T>(&mut self, work: impl FnOnce() -> T) -> Option<T> {
        let began = runtime::now();
        if self.began.is_none_or(|period| began - period >= PERIOD) {
            *self = RuleTime { began: Some(began), spent: Duration::ZERO };
        }
        let done = (self.spent < ALLOWED).then(work);
        self.spent += runtime::since(began);
        done
    }
}

/// Checks the payloads against the rules that the queue enforces now, unless the connection already
/// has.
pub(super) fn enforce_rules(
    deps: &ShardDeps,
    time: &mut RuleTime,
    queue: &Queue,
    command: &mut PublishCommand,
) -> Result<(), wire::Error> {
    if queue.options.rules != Rules::Enforce {
        return Ok(());
    }
    let Some(contract) = deps.registry.get(&queue.name) else { return Ok(()) };
    let Some(active) = contract.enforced() else { return Ok(()) };
    if command.rules.enforced_by.as_ref().is_some_and(|seen| Arc::ptr_eq(seen, active)) {
        return Ok(());
    }

    let now_ms = arrival_ms(command.received);
    let mut violations: BTreeMap<usize, wire::Error> =
        std::mem::take(&mut command.violations).into_iter().collect();
    for (at, item) in command.publish.items.iter().enumerate() {
        if violations.contains_key(&at) {
            continue;
        }
        let checked = time
            .spend(|| item.check(&contract, active, Unknown::Accept, now_ms))
            .ok_or_else(|| {
                let text = format!(
                    "the value rules of `{}` have changed while this publish waited; send it again",
                    queue.name
                );
                ErrorCode::Overloaded.with(text).retry_after_ms(10)
            })?;
        violations.extend(checked.err().map(|error| (at, error)));
    }
    command.violations = violations.into_iter().collect();
    Ok(())
}

impl Shard {
    /// Whether an item that violates a value rule is a duplicate of a stored message. The original
    /// satisfied the rules when it was stored, and a refusal would make its publisher believe that
    /// it was not.
    #[cold]
    pub(super) fn is_duplicate_of_stored(
        &self,
        pending: &Pending,
        queue: QueueId,
        item: Item<'_>,
        now: Millis,
        error: &wire::Error,
    ) -> bool {
        let queue = self.state.queue(queue).expect("just found or created");
        error.details.contains_key("rule")
            && self
                .admit(pending, queue, item, now)
                .is_ok_and(|admission| !matches!(admission, Admission::New))
    }

    /// Reports the new messages of a publish that violate a rule which the queue only warns about.
    #[cold]
    pub(super) fn note_broken_rules(&self, command: &PublishCommand, replies: &[ItemReply]) {
        let stored = command.rules.warnings.iter().filter(|(at, _)| {
            matches!(replies[*at], ItemReply::Stored { .. } | ItemReply::Delayed { .. })
        });
        let broken: Vec<_> =
            stored.map(|(at, error)| (error, command.publish.items.get(*at).payload)).collect();
        self.deps.metrics.note_broken_rules(self.sender_and_queue(command), &broken);
    }
}
