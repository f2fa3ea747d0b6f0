//! Counts errors by code, and violations of contracts also by queue.

use std::collections::BTreeMap;
use std::sync::{Mutex, PoisonError};

use qwerq_proto::{ErrorCode, Excerpt, excerpt, wire};

use super::Counter;

/// The maximum number of queues with their own count. Further queues share one.
pub(super) const QUEUES_MAX: usize = 1_000;

/// The placeholder for queues that are not counted individually. No queue has this name, because
/// names begin with a letter or a digit.
pub(super) const OTHER: &str = "_other";

/// Holds the counts of deleted queues, so that sums over all queues never decrease. It has no
/// series of its own.
pub const DELETED_QUEUES: &str = "_deleted";

/// Counts of refusals by code.
#[derive(Debug)]
pub(super) struct ErrorCounts {
    /// In the order of [`ErrorCode::ALL`].
    counts: Box<[Counter]>,
}

impl Default for ErrorCounts {
    fn default() -> ErrorCounts {
        ErrorCounts { counts: ErrorCode::ALL.iter().map(|_| Counter::default()).collect() }
    }
}

impl ErrorCounts {
    pub(super) fn add(&self, code: ErrorCode) {
        let at = ErrorCode::ALL
            .binary_search_by_key(&(code as u32), |code| *code as u32)
            .expect("every code is in the list");
        self.counts[at].add(1);
    }

    /// Every code with its count.
    pub(super) fn all(&self) -> impl Iterator<Item = (ErrorCode, u64)> {
        ErrorCode::ALL.iter().copied().zip(self.counts.iter().map(Counter::get))
    }
}

/// Counts the payloads that a contract refused, by queue and code. A lock is acceptable, because
/// accepted payloads never take it.
#[derive(Debug, Default)]
pub(super) struct Violations {
    queues: Mutex<BTreeMap<Excerpt, BTreeMap<&'static str, u64>>>,
}

impl Violations {
    pub(super) fn add(&self, queue: &str, error: &wire::Error) {
        let Some(code) = error.known_code().filter(|code| is_contracts(*code)) else { return };
        // A panic cannot leave a count half written.
        let mut queues = self.queues.lock().unwrap_or_else(PoisonError::into_inner);
        let queue = excerpt(queue);
        let queue = if queues.len() < QUEUES_MAX || queues.contains_key(&queue) {
            queue
        } else {
            OTHER.into()
        };
        *queues.entry(queue).or_default().entry(code.name()).or_default() += 1;
    }

    /// Moves the counts of a queue to [`DELETED_QUEUES`].
    pub(super) fn forget(&self, queue: &str) {
        let mut queues = self.queues.lock().unwrap_or_else(PoisonError::into_inner);
        for (code, count) in queues.remove(&excerpt(queue)).unwrap_or_default() {
            *queues.entry(DELETED_QUEUES.into()).or_default().entry(code).or_default() += count;
        }
    }

    /// Calls `each` with every queue, code and count.
    pub(super) fn each(&self, mut each: impl FnMut(&str, &str, u64)) {
        let queues = self.queues.lock().unwrap_or_else(PoisonError::into_inner);
        for (queue, codes) in queues.iter() {
            for (code, count) in codes {
                each(queue, code, *count);
            }
        }
    }
}

/// Returns whether `code` reports a refusal because of a contract.
fn is_contracts(code: ErrorCode) -> bool {
    matches!(
        code,
        ErrorCode::SchemaViolation
            | ErrorCode::ContractRequired
            | ErrorCode::ContractUnknown
            | ErrorCode::VersionRetired
            | ErrorCode::ReplyTypeMissing
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_code_has_a_count_of_its_own() {
        let refusals = ErrorCounts::default();
        for (n, code) in ErrorCode::ALL.iter().enumerate() {
            (0..=n).for_each(|_| refusals.add(*code));
        }
        for (n, (code, count)) in refusals.all().enumerate() {
            assert_eq!((code, count), (ErrorCode::ALL[n], n as u64 + 1));
        }
    }

    #[test]
    fn violations_beyond_the_queue_limit_share_one_count() {
        let violations = Violations::default();
        violations.add("orders", &ErrorCode::SchemaViolation.with("bad"));
        violations.add("orders", &ErrorCode::QueueFull.with("not the contract's doing"));
        for queue in 0..QUEUES_MAX + 5 {
            violations.add(&format!("q{queue}"), &ErrorCode::ContractRequired.with("none"));
        }
        let mut told = Vec::new();
        violations.each(|queue, code, count| told.push((queue.to_owned(), code.to_owned(), count)));
        assert_eq!(told.len(), QUEUES_MAX + 1);
        assert!(told.contains(&("orders".to_owned(), "schema-violation".to_owned(), 1)));
        assert!(told.contains(&("_other".to_owned(), "contract-required".to_owned(), 6)));
    }
}
