//! Validates the `dead_letter_queue` option: the target must exist, form no cycle, and have no
//! conflicting contract.
//!
//! Two contracts *agree* if they have the same message type and share a version, so either queue
//! can be upgraded first.

use qwerq_contracts::registry::Registry;
use qwerq_core::options::Mode;
use qwerq_core::{Queue, SchemaRecord};
use qwerq_proto::{DEAD_LETTER_RULE, ErrorCode, name, wire};

use crate::shard::admin::Planner;
use crate::shard::lookup::{queue_of, version_with};

impl<'a> Planner<'a> {
    /// Checks the `dead_letter_queue` option of a new or existing queue. An empty `target` means
    /// none.
    pub(in crate::shard::admin) fn check_dead_letter_queue(
        &self,
        name: &str,
        target: &str,
    ) -> Result<(), wire::Error> {
        let source = self.view.state.queue_named(name);
        if target.is_empty()
            || source.is_some_and(|source| source.options.dead_letter_queue == target)
        {
            return Ok(());
        }

        let refused = |why: String| {
            let text = format!("`{target}` cannot be the dead letter queue of `{name}`: {why}");
            Err(ErrorCode::InvalidArgument.with(text).detail("field", "dead_letter_queue"))
        };
        if name::is_dlq(name) {
            return refused(
                "a `.dlq` keeps its messages; set the option on the queue that they come from"
                    .to_owned(),
            );
        }

        if self.view.state.creates_dead_letter_cycle(name, target) {
            return refused(
                "its dead letters would come back to it in a circle; name another queue".to_owned(),
            );
        }

        let found = queue_of(self.view.state, target)?;
        if found.options.mode == Mode::Stream {
            return refused("it is a stream; name a queue".to_owned());
        }
        match found.schemas().active() {
            Some(active)
                if source.is_none_or(|source| {
                    !agrees(
                        &self.view.deps.registry,
                        source,
                        found,
                        &active.message_type,
                        &active.fingerprint,
                    )
                }) =>
            {
                refused(format!(
                    "it has another contract ({}); register the same contract for both queues \
                     first, or name a queue without one",
                    active.message_type
                ))
            }
            _ => Ok(()),
        }
    }

    /// The finding for a version that would leave a queue and its dead letter queue with contracts
    /// that do not agree.
    pub(in crate::shard::admin) fn dead_letters_broken_by(
        &self,
        queue: &Queue,
        message_type: &str,
        fingerprint: &[u8; 32],
    ) -> Option<wire::SchemaFinding> {
        let target = self.typed_target(queue).map(|target| (queue, target, target));
        let sources = self
            .view
            .state
            .dead_letter_sources(&queue.name)
            .filter(|_| queue.options.mode == Mode::Queue);
        let mut pairs = target.into_iter().chain(sources.map(|source| (source, queue, source)));
        let (source, target, other) = pairs.find(|(.., other)| {
            !agrees(&self.view.deps.registry, other, queue, message_type, fingerprint)
        })?;
        let source = &source.name;
        let target = &target.name;
        Some(wire::SchemaFinding {
            rule: DEAD_LETTER_RULE.to_owned(),
            path: format!("queue {}", other.name),
            before: format!("`{target}` takes the dead letters of `{source}`"),
            after: "the two queues have different contracts".to_owned(),
            breaks_new_readers: true,
            what: "a dead letter queue has no contract, or that of its sources".to_owned(),
            instead: format!(
                "register a contract for `{source}` first and the same one for `{target}`, or \
                 remove the option: qwer-q queue update {source} --dead-letter-queue none"
            ),
            version: queue.schemas().active().map_or(0, |active| active.version),
            ..wire::SchemaFinding::default()
        })
    }

    /// Checks a version that is to become the active one of a queue. `force` does not override
    /// this.
    pub(in crate::shard::admin) fn check_dead_letter_contracts(
        &self,
        queue: &Queue,
        message_type: &str,
        fingerprint: &[u8; 32],
    ) -> Result<(), wire::Error> {
        let Some(wire::SchemaFinding { before, instead, .. }) =
            self.dead_letters_broken_by(queue, message_type, fingerprint)
        else {
            return Ok(());
        };
        let text =
            format!("{before}, so it cannot have another contract, even with --force; {instead}");
        Err(ErrorCode::SchemaIncompatible
            .with(text)
            .detail("queue", &queue.name)
            .detail("rule", DEAD_LETTER_RULE))
    }

    /// Like [`Self::check_dead_letter_contracts`], for a registered version.
    pub(in crate::shard::admin) fn check_version_suits_dead_letters(
        &self,
        queue: &Queue,
        version: &SchemaRecord,
    ) -> Result<(), wire::Error> {
        self.check_dead_letter_contracts(queue, &version.message_type, &version.fingerprint)
    }

    /// Refuses to delete a queue's contract while its dead letter queue has one.
    pub(in crate::shard::admin) fn check_dead_letters_need_no_contract(
        &self,
        queue: &Queue,
    ) -> Result<(), wire::Error> {
        let Some(target) = self.typed_target(queue) else { return Ok(()) };
        let name = &queue.name;
        let target = &target.name;
        let text = format!(
            "the dead letters of `{name}` go to `{target}`, which has a contract; delete that one \
             first, or run `qwer-q queue update {name} --dead-letter-queue none`"
        );
        Err(ErrorCode::InvalidArgument.with(text).detail("queue", name))
    }

    fn typed_target(&self, source: &Queue) -> Option<&'a Queue> {
        self.view
            .state
            .named_dead_letter_queue(source)
            .filter(|target| target.schemas().active().is_some())
    }
}

/// Whether the contract of `other` agrees with that of `queue`, whose active version has this type
/// and fingerprint.
fn agrees(
    registry: &Registry,
    other: &Queue,
    queue: &Queue,
    message_type: &str,
    fingerprint: &[u8; 32],
) -> bool {
    let contract = registry.get(&queue.name);
    let compiled = contract.iter().flat_map(|contract| contract.versions());
    let sorted = compiled.map(|version| version.contract.sorted_fingerprint());
    let stored = queue.schemas().versions().iter().map(|version| &version.fingerprint);
    let mut fingerprints = stored.chain(sorted).chain([fingerprint]);

    other.schemas().active().is_some_and(|active| active.message_type == message_type)
        && fingerprints.any(|fingerprint| version_with(registry, other, fingerprint).is_some())
}
