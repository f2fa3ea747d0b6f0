//! Caches recent receives by `ReceiveRequestAttemptId`, so that a client can retry after losing the
//! response.
//!
//! The cache is in memory only. Losing an entry loses no messages: they are redelivered after their
//! visibility timeout.

use std::collections::VecDeque;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use bytes::Bytes;
use prost::Message as _;
use qwerq_broker::front_end::Received;

/// How long SQS remembers a receive.
const TTL: Duration = Duration::from_secs(300);

/// Limits on the number of cached receives and the total size of their messages. The oldest entries
/// are evicted first.
const COUNT_MAX: usize = 1_000;
const BYTES_MAX: usize = 16 << 20;

/// The messages that a receive returned, and its time.
#[derive(Clone)]
pub(super) struct Attempt {
    pub(super) received: Vec<Received>,
    pub(super) at_ms: u64,
}

struct Cached {
    key: String,
    attempt: Attempt,
    bytes: usize,
    since: Instant,
}

/// Recent receives, oldest first. An entry is removed when one of its messages is deleted or has
/// its visibility changed.
#[derive(Default)]
pub(crate) struct Attempts(Mutex<VecDeque<Cached>>);

impl Attempts {
    pub(super) fn find(&self, key: &str) -> Option<Attempt> {
        self.lock().iter().find(|cached| cached.key == key).map(|cached| cached.attempt.clone())
    }

    pub(super) fn keep(&self, key: String, attempt: &Attempt) {
        let mut all = self.lock();
        all.retain(|cached| cached.key != key);
        if attempt.received.is_empty() {
            return;
        }
        let bytes = attempt
            .received
            .iter()
            .map(|received| received.message.encoded_len() + received.attachment.len())
            .sum();
        all.push_back(Cached { key, attempt: attempt.clone(), bytes, since: Instant::now() });
        let mut total: usize = all.iter().map(|cached| cached.bytes).sum();
        while total > BYTES_MAX || all.len() > COUNT_MAX {
            total -= all.pop_front().map_or(0, |oldest| oldest.bytes);
        }
    }

    /// Evicts the receives that returned any of these receipts.
    pub(super) fn forget<'a>(&self, receipts: impl Iterator<Item = &'a Bytes> + Clone) {
        let is_used =
            |received: &Received| receipts.clone().any(|receipt| *receipt == received.receipt);
        self.lock().retain(|cached| !cached.attempt.received.iter().any(is_used));
    }

    fn lock(&self) -> MutexGuard<'_, VecDeque<Cached>> {
        // A panic cannot leave the data inconsistent.
        let mut all = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        while all.front().is_some_and(|oldest| oldest.since.elapsed() > TTL) {
            all.pop_front();
        }
        all
    }
}
