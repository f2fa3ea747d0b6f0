//! Counts messages that the broker accepts with a warning, and logs the warning at a limited rate.
//!
//! Such a message breaks a value rule, or its client was generated from a contract that the queue
//! does not have. The registry detects both cases.

use std::collections::BTreeMap;
use std::sync::{LazyLock, Mutex, PoisonError};
use std::time::{Duration, Instant};

use qwerq_proto::{ErrorCode, excerpt, wire};

use super::error_counts::{DELETED_QUEUES, OTHER, QUEUES_MAX};
use super::refusals::field_of;
use super::{Metrics, Outcome, Refusal, Sent};

/// The shortest time between two warnings of one kind about one queue.
const WARN_AGAIN: Duration = Duration::from_secs(600);

/// The error that the list of refusals shows for messages with an unknown contract.
static UNKNOWN_CONTRACT: LazyLock<wire::Error> = LazyLock::new(|| {
    ErrorCode::ContractUnknown.with(
        "the client was generated from a contract that this queue does not have, so others may \
         misread its messages; register that contract with `qwer-q apply`",
    )
});

/// The counts of one kind of warning, by queue. Only a request with a warning takes the lock.
#[derive(Debug, Default)]
pub struct Warnings(Mutex<BTreeMap<String, Seen>>);

#[derive(Debug)]
struct Seen {
    messages: u64,
    warned: Instant,
}

impl Warnings {
    /// Counts messages for `queue`, which must be a valid name. Returns the total if a log line is
    /// due.
    fn add(&self, queue: &str, messages: u64) -> Option<u64> {
        // A panic cannot leave a count half written.
        let mut queues = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        let key =
            if queues.len() < QUEUES_MAX || queues.contains_key(queue) { queue } else { OTHER };
        let so_far = match queues.get_mut(key) {
            Some(seen) if seen.warned.elapsed() < WARN_AGAIN => {
                seen.messages += messages;
                return None;
            }
            Some(seen) => seen.messages + messages,
            None => messages,
        };
        queues.insert(key.to_owned(), Seen { messages: so_far, warned: Instant::now() });
        Some(so_far)
    }

    /// Moves the count of a queue to [`DELETED_QUEUES`].
    pub(super) fn forget(&self, queue: &str) {
        let mut queues = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some(seen) = queues.remove(queue) {
            queues
                .entry(DELETED_QUEUES.to_owned())
                .or_insert(Seen { messages: 0, ..seen })
                .messages += seen.messages;
        }
    }

    /// Each queue with its count.
    #[must_use]
    pub fn counts(&self) -> Vec<(String, u64)> {
        let queues = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        queues.iter().map(|(queue, seen)| (queue.clone(), seen.messages)).collect()
    }
}

impl Metrics {
    /// Records and counts accepted messages from a client whose contract the queue does not have.
    /// `payload` is a sample.
    pub(crate) fn note_unknown_contract(&self, sent: Sent<'_>, payload: &[u8], messages: u64) {
        if let Some(so_far) = self.unknown_contracts.add(sent.queue, messages) {
            tracing::warn!(
                queue = sent.queue,
                client = &*excerpt(sent.sender.client),
                messages = so_far,
                "a client was generated from a contract that this queue does not have, so others \
                 may misread its messages; register that contract with `qwer-q apply`, or \
                 refuse such clients with --schema-mode strict"
            );
        }
        self.note_refusals(
            sent,
            [Refusal { outcome: Outcome::Accepted, error: &UNKNOWN_CONTRACT, payload, messages }],
        );
    }

    /// Logs that a consumer waits for `queue`, which must be a valid name.
    pub(crate) fn note_early_consumer(&self, queue: &str, client: &str) {
        if self.early_consumers.add(queue, 1).is_some() {
            tracing::warn!(
                queue,
                client = &*excerpt(client),
                "a consumer waits for a queue that does not exist, and its worker handles nothing \
                 meanwhile; create the queue with `qwer-q apply`"
            );
        }
    }

    /// Records and counts the accepted messages of one request that break a value rule. `broken`
    /// holds each violation with its payload.
    pub(crate) fn note_broken_rules(&self, sent: Sent<'_>, broken: &[(&wire::Error, &[u8])]) {
        let Some((first, _)) = broken.first() else { return };
        if let Some(so_far) = self.rule_warnings.add(sent.queue, broken.len() as u64) {
            let detail = |name: &str| first.details.get(name).map_or("", String::as_str);
            tracing::warn!(
                queue = sent.queue,
                client = &*excerpt(sent.sender.client),
                field = &*excerpt(&field_of(detail("path"))),
                rule = &*excerpt(detail("rule")),
                messages = so_far,
                "a message breaks a value rule and was accepted; see `qwer-q queue refusals`"
            );
        }
        self.note_refusals(
            sent,
            broken.iter().map(|(error, payload)| Refusal::of(Outcome::Accepted, error, payload)),
        );
    }
}
