//! [`Matcher`]: a compiled filter with the version of the contract that it reads payloads by, and the errors of one that does not compile.
//!
//! It knows no group and no request.

use std::sync::Arc;

use qwerq_contracts::registry::{ContractVersion, Registry};
use qwerq_contracts::{EXPRESSION_BYTES_MAX, ExpressionError, Filter, Unknown};
use qwerq_core::dispatch::Reason;
use qwerq_core::stored::Fields;
use qwerq_proto::{ErrorCode, Excerpt, excerpt, name, wire};

use crate::dead_letter::REASON;

/// The queue whose contract a filter on `queue` uses. Dead letters have the contract of the queue
/// that they come from.
pub(crate) fn contract_owner(queue: &str) -> &str {
    queue.strip_suffix(name::DLQ_SUFFIX).unwrap_or(queue)
}

/// The version that a filter on `queue` uses.
pub(crate) fn version_for(registry: &Registry, queue: &str) -> Option<Arc<ContractVersion>> {
    registry.get(contract_owner(queue))?.active().cloned()
}

/// Judges payloads as a consumer of one version reads them.
#[derive(Debug, Clone)]
pub(in crate::shard) struct Matcher {
    version: Arc<ContractVersion>,
    filter: Filter,
}

impl Matcher {
    /// A filter on `queue`, under the active version. For a request, its connection has compiled it
    /// before.
    pub(in crate::shard) fn new(
        registry: &Registry,
        queue: &str,
        expression: &str,
    ) -> Result<Matcher, wire::Error> {
        let version =
            version_for(registry, queue).ok_or_else(|| no_contract(contract_owner(queue)))?;
        let filter = registry
            .filter(&version.contract, expression)
            .map_err(|error| invalid(contract_owner(queue), expression, &error))?;
        Ok(Matcher { version, filter })
    }

    /// Whether the filter of a group surely does not match a payload that its version accepts.
    pub(super) fn rejects(&self, payload: &[u8]) -> bool {
        matches!(self.filter.matches(payload, 0), Ok(false))
    }

    pub(in crate::shard) fn uses_now(&self) -> bool {
        self.filter.uses_now()
    }

    /// Sentences about keys and indices that it reads without a guard.
    pub(in crate::shard) fn warnings(&self) -> &[String] {
        self.filter.warnings()
    }

    /// Whether a group with this filter gets a stored message. It gets what cannot be evaluated.
    pub(in crate::shard) fn lets_pass(&self, stored: &[u8]) -> bool {
        // A group's filter may not use `now`.
        self.matches(stored, 0) != Ok(false)
    }

    /// Whether a stored message matches. The error says why it cannot be evaluated.
    pub(super) fn matches(&self, stored: &[u8], now_ms: u64) -> Result<bool, Excerpt> {
        self.matches_counting(stored, now_ms).0
    }

    /// The same, and the steps that it took.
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
        // A payload that no version has accepted may be anything. Its fields would count as not
        // set, and it would seem not to match.
        if !is_accepted
            && let Err(violation) = self.version.contract.validate(payload, Unknown::Accept)
        {
            return Err(format!("the payload breaks the contract: {}", violation.message).into());
        }
        self.filter
            .matches_counting(payload, now_ms, steps)
            .map_err(|error| error.to_string().into())
    }
}

fn no_contract(queue: &str) -> wire::Error {
    let queue = excerpt(queue);
    let text = format!(
        "a filter reads the fields of a contract, and queue `{queue}` has none; register one with \
         `qwer-q contract register -q {queue} -p FILE -m TYPE`"
    );
    ErrorCode::ContractRequired.with(text).detail("queue", queue)
}

fn invalid(queue: &str, expression: &str, error: &ExpressionError) -> wire::Error {
    let mut refusal = ErrorCode::InvalidExpression.with(error.to_string()).detail("queue", queue);
    refusal = refusal.detail("line", error.line).detail("column", error.column);
    if expression.len() <= EXPRESSION_BYTES_MAX {
        refusal = refusal.detail("expression", expression);
    }
    error
        .suggestion
        .iter()
        .fold(refusal, |refusal, suggestion| refusal.detail("suggestion", suggestion))
}
