//! [`Matcher`]: a compiled filter with the contract version by which it reads payloads.
//!
//! This module is independent of groups and requests.

use std::sync::Arc;

use qwerq_contracts::registry::{ContractVersion, Registry};
use qwerq_contracts::{Equality, Filter, Unknown};
use qwerq_core::Queue;
use qwerq_core::dispatch::Reason;
use qwerq_core::stored::Fields;
use qwerq_definition::{filter_error, no_contract_for_filter};
use qwerq_proto::{Excerpt, name, wire};

use super::other_versions::OtherVersions;
use crate::dead_letter::{CONTRACT_QUEUE, FAILED_AT, REASON};

/// The queue whose contract a filter on `queue` uses. Dead letters have the contract of the queue
/// that they come from.
pub(crate) fn contract_owner(queue: &str) -> &str {
    queue.strip_suffix(name::DLQ_SUFFIX).unwrap_or(queue)
}

/// The version that a filter on `queue` uses.
pub(crate) fn version_for(registry: &Registry, queue: &str) -> Option<Arc<ContractVersion>> {
    registry.get(contract_owner(queue))?.active().cloned()
}

/// Evaluates a filter on payloads, decoded with one contract version unless it misreads them.
#[derive(Debug, Clone)]
pub(in crate::shard) struct Matcher {
    version: Arc<ContractVersion>,
    filter: Filter,
    others: OtherVersions,
}

impl Matcher {
    /// Compiles a filter on `queue` against the active version. For a request, the connection has
    /// already compiled it into the cache.
    pub(in crate::shard) fn new(
        registry: &Arc<Registry>,
        queue: &str,
        expression: &str,
    ) -> Result<Matcher, wire::Error> {
        let owner = contract_owner(queue);
        let contract = registry.get(owner).unwrap_or_default();
        let version = contract.active().cloned().ok_or_else(|| no_contract_for_filter(owner))?;
        let filter = registry
            .filter(&version.contract, expression)
            .map_err(|error| filter_error(owner, expression, &error))?;
        Ok(Matcher {
            version,
            filter,
            others: OtherVersions::new(registry, queue, contract, expression),
        })
    }

    /// Declares that the messages are dead letters in `holder`, which may number its own versions.
    pub(in crate::shard) fn set_holder(&mut self, holder: &Queue) {
        self.others.holder = Arc::clone(&holder.name);
    }

    /// Returns the compiled filter and its contract version.
    pub(in crate::shard) fn compiled(&self) -> (&Arc<ContractVersion>, &Filter) {
        (&self.version, &self.filter)
    }

    /// Returns the comparison of a field with constants that the filter begins with, if any.
    pub(super) fn equality(&self) -> Option<&Equality> {
        self.filter.equality()
    }

    /// Returns the version and the payload of a message that its own queue's contract has accepted.
    /// Returns `None` for any other message, such as a dead letter.
    pub(super) fn accepted_payload(stored: &[u8]) -> Option<(u32, &[u8])> {
        let message = Fields::of(stored);
        let version = message.schema_version_unless(&[CONTRACT_QUEUE, FAILED_AT, REASON])?;
        let (payload, has_version) = message.payload();
        has_version.then_some((version, payload))
    }

    /// Whether all accepted messages of a version are evaluated by the filter of the active one.
    pub(super) fn reads_unchanged(&self, version: u32) -> bool {
        version == self.version.version
            || !self.others.may_misread(version, &self.version.contract, &self.filter)
    }

    /// Returns the queue that holds the messages.
    pub(super) fn holder(&self) -> &str {
        &self.others.holder
    }

    /// Whether a group's filter matches a payload, or the payload does not decode. Such a dead
    /// letter belongs to no group in particular, so the handlers of all groups learn of it.
    pub(super) fn accepts(&self, payload: &[u8]) -> bool {
        self.filter.matches(payload, 0).unwrap_or_else(|_| {
            self.version.contract.validate_stored(payload, Unknown::Accept).is_err()
        })
    }

    /// Returns warnings about map keys and list indices that the filter reads without a guard.
    pub(in crate::shard) fn warnings(&self) -> &[String] {
        self.filter.warnings()
    }

    /// Whether a group with this filter receives a stored message. It receives none that cannot be
    /// evaluated.
    pub(in crate::shard) fn lets_pass(&self, stored: &[u8]) -> bool {
        // A group's filter may not use `now`.
        self.matches(stored, 0) == Ok(true)
    }

    /// Returns whether a stored message matches, or why it cannot be evaluated.
    pub(super) fn matches(&self, stored: &[u8], now_ms: u64) -> Result<bool, Excerpt> {
        self.matches_counting(stored, now_ms).0
    }

    /// Like [`Self::matches`], but also returns the number of evaluation steps.
    pub(super) fn matches_counting(
        &self,
        stored: &[u8],
        now_ms: u64,
    ) -> (Result<bool, Excerpt>, u64) {
        let mut steps = 0;
        (self.judge(stored, now_ms, &mut steps), steps)
    }

    fn judge(&self, stored: &[u8], now_ms: u64, steps: &mut u64) -> Result<bool, Excerpt> {
        let (payload, has_version) = Fields::of(stored).payload();
        // A dead letter with the reason `invalid` has the version that refused it.
        let is_accepted =
            has_version && Fields::of(stored).header(REASON) != Some(Reason::Invalid.word());
        // Validate a payload that no version has accepted. Otherwise its fields could count as
        // unset, and it would seem not to match.
        if !is_accepted
            && let Err(violation) = self.version.contract.validate_stored(payload, Unknown::Accept)
        {
            return Err(format!("the payload breaks the contract: {}", violation.message).into());
        }

        let mut own = None;
        if is_accepted {
            let active = &self.version.contract;
            own = self.others.filter_for(Fields::of(stored), active, &self.filter).transpose()?;
        }
        let filter = own.as_ref().unwrap_or(&self.filter);
        filter.matches_counting(payload, now_ms, steps).map_err(|error| error.to_string().into())
    }
}
